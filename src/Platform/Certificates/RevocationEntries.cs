using System.Formats.Asn1;

namespace GrainKeeper.Platform.Certificates;

/// <summary>
/// The revoked certificates of a list. They stay encoded, and an index adds four bytes for each, because objects for
/// them would need many times the size of the list. Thread-safe.
/// </summary>
internal sealed class RevocationEntries
{
    private const AsnEncodingRules Rules = AsnEncodingRules.BER;

    private static readonly Comparer<ReadOnlyMemory<byte>> Ascending =
        Comparer<ReadOnlyMemory<byte>>.Create((one, other) => Compare(one.Span, other.Span));

    private readonly ReadOnlyMemory<byte> _encoded;

    // The positions of the entries, by serial number. Most loads only validate a file, and need no index.
    private readonly Lazy<int[]> _sorted;

    /// <param name="encoded">The content of the field <c>revokedCertificates</c>.</param>
    /// <exception cref="AsnContentException">An entry is malformed.</exception>
    public RevocationEntries(ReadOnlyMemory<byte> encoded)
    {
        _encoded = encoded;
        var count = 0;
        foreach (var position in Positions())
        {
            Validate(position);
            count++;
        }

        _sorted = new(() => Sort(count), LazyThreadSafetyMode.PublicationOnly);
    }

    /// <summary>The serial numbers, with the times of their revocation in UTC.</summary>
    public IEnumerable<(byte[] SerialNumber, DateTime RevokedAt)> All =>
        Positions().Select(position => (NumberAt(position).ToArray(), TimeAt(position)));

    /// <summary>Returns the serial numbers of some lists in ascending order, each once.</summary>
    public static IEnumerable<ReadOnlyMemory<byte>> Merge(IEnumerable<RevocationEntries> lists)
    {
        var next = new PriorityQueue<(RevocationEntries List, int Index), ReadOnlyMemory<byte>>(Ascending);
        foreach (var list in lists)
        {
            Enqueue(list, 0);
        }

        var last = ReadOnlyMemory<byte>.Empty;
        while (next.TryDequeue(out var entry, out var number))
        {
            Enqueue(entry.List, entry.Index + 1);
            if (!number.Span.SequenceEqual(last.Span))
            {
                yield return last = number;
            }
        }

        void Enqueue(RevocationEntries list, int index)
        {
            if (index < list._sorted.Value.Length)
            {
                next.Enqueue((list, index), list.NumberAt(list._sorted.Value[index]));
            }
        }
    }

    /// <summary>Returns when a certificate was revoked, in UTC; null if it has no entry.</summary>
    /// <param name="number">Its serial number in the shortest encoding.</param>
    public DateTime? Find(ReadOnlySpan<byte> number) => PositionOf(number) is { } position ? TimeAt(position) : null;

    public bool IsSupersetOf(RevocationEntries other) =>
        _encoded.Span.StartsWith(other._encoded.Span)
        || other._sorted.Value.All(position => PositionOf(other.NumberAt(position).Span) is not null);

    /// <summary>Compares two integers in the shortest two's complement.</summary>
    private static int Compare(ReadOnlySpan<byte> one, ReadOnlySpan<byte> other)
    {
        var order = SignedLength(one).CompareTo(SignedLength(other));
        return order != 0 ? order : one.SequenceCompareTo(other);

        static int SignedLength(ReadOnlySpan<byte> number) => number[0] < 0x80 ? number.Length : -number.Length;
    }

    private static DateTime ReadTime(ReadOnlySpan<byte> fields, out int length) =>
        (Asn1Tag.Decode(fields, out _).HasSameClassAndValue(Asn1Tag.UtcTime)
            ? AsnDecoder.ReadUtcTime(fields, Rules, out length)
            : AsnDecoder.ReadGeneralizedTime(fields, Rules, out length)).UtcDateTime;

    private IEnumerable<int> Positions()
    {
        for (var position = 0; position < _encoded.Length;)
        {
            AsnDecoder.ReadSequence(_encoded.Span[position..], Rules, out _, out _, out var length);
            yield return position;
            position += length;
        }
    }

    private void Validate(int position)
    {
        var fields = FieldsAt(position).Span;
        AsnDecoder.ReadIntegerBytes(fields, Rules, out var number);
        ReadTime(fields[number..], out var time);
        if (fields[(number + time)..] is { IsEmpty: false } extensions)
        {
            AsnDecoder.ReadSequence(extensions, Rules, out _, out _, out _);
        }
    }

    private int[] Sort(int count)
    {
        var positions = new int[count];
        var index = 0;
        foreach (var position in Positions())
        {
            positions[index++] = position;
        }

        // Of two entries with one number, the first applies.
        Array.Sort(positions, (one, other) =>
            Compare(NumberAt(one).Span, NumberAt(other).Span) is not 0 and var order ? order : one - other);
        return positions;
    }

    private int? PositionOf(ReadOnlySpan<byte> number)
    {
        var sorted = _sorted.Value;
        var (low, high) = (0, sorted.Length);
        while (low < high)
        {
            var middle = (low + high) / 2;
            (low, high) = Compare(NumberAt(sorted[middle]).Span, number) < 0 ? (middle + 1, high) : (low, middle);
        }

        return low < sorted.Length && NumberAt(sorted[low]).Span.SequenceEqual(number) ? sorted[low] : null;
    }

    private ReadOnlyMemory<byte> FieldsAt(int position)
    {
        AsnDecoder.ReadSequence(_encoded.Span[position..], Rules, out var start, out var length, out _);
        return _encoded.Slice(position + start, length);
    }

    private ReadOnlyMemory<byte> NumberAt(int position)
    {
        // Sorting calls this most often. Nearly all entries have lengths of one byte.
        if (_encoded.Span[position..] is [_, < 0x80, _, < 0x80 and var size, ..])
        {
            return _encoded.Slice(position + 4, size);
        }

        var fields = FieldsAt(position);
        AsnDecoder.ReadEncodedValue(fields.Span, Rules, out var start, out var length, out _);
        return fields.Slice(start, length);
    }

    private DateTime TimeAt(int position)
    {
        var fields = FieldsAt(position).Span;
        AsnDecoder.ReadIntegerBytes(fields, Rules, out var number);
        return ReadTime(fields[number..], out _);
    }
}
