using System.Buffers;
using System.Text;
using System.Text.Unicode;
using GrainKeeper.Console.Commands;

namespace GrainKeeper.Console.History;

/// <summary>Shortens the old and the new data of a change to the places where they differ, in linear time.</summary>
internal static class DataExcerpts
{
    private const int MaxLength = 32;
    private const int MaxContext = 20;
    private const int MaxBytes = 8;
    private const int MaxPlaces = 5;
    private static readonly SearchValues<char> ItemEnds = SearchValues.Create(",;>\n");
    private static readonly (string From, string To) More = (string.Empty, "(more: see -o json)");

    /// <summary>Returns the printable lines of both sides. Unknown data is null.</summary>
    internal static List<(string From, string To)> Of(ReadOnlyMemory<byte>? before, ReadOnlyMemory<byte>? after)
    {
        if (before is not { } old || after is not { } now || Utf8.IsValid(old.Span) != Utf8.IsValid(now.Span))
        {
            return [(StartOf(before), StartOf(after))];
        }

        var common = old.Span.CommonPrefixLength(now.Span);
        var isText = Utf8.IsValid(old.Span);
        return isText && Math.Max(old.Length, now.Length) <= MaxLength ? [(StartOf(old), StartOf(now))]
            : common == old.Length && common == now.Length ? [(StartOf(old), "(unchanged)")]
            : isText ? Compare(Encoding.UTF8.GetString(old.Span), Encoding.UTF8.GetString(now.Span))
            : [(BytesAt(old.Span, common), BytesAt(now.Span, common))];
    }

    private static string StartOf(ReadOnlyMemory<byte>? data) => data is not { } known ? string.Empty
        : !Utf8.IsValid(known.Span) ? $"({known.Length} bytes)"
        : Quote(Encoding.UTF8.GetString(known.Span[..Math.Min(known.Length, 4 * MaxLength)]), 0, MaxLength);

    private static string BytesAt(ReadOnlySpan<byte> data, int offset) => $"({data.Length} bytes)"
        + (offset == data.Length ? null
            : $" at {offset}: {Convert.ToHexStringLower(data[offset..Math.Min(data.Length, offset + MaxBytes)])}");

    /// <summary>Compares items such as lines, and the parts of JSON, XML and connection strings.</summary>
    private static List<(string From, string To)> Compare(string old, string now)
    {
        var places = new List<(string From, string To)>();
        var isCut = false;
        for (var (i, j) = (0, 0); i < old.Length || j < now.Length;)
        {
            var from = ItemAt(old, i);
            var to = ItemAt(now, j);
            if (!from.SequenceEqual(to))
            {
                if (places.Count == MaxPlaces)
                {
                    return [.. places, More];
                }

                // If one of the items comes later on the other side, those before it there were added or removed.
                var (added, removed) = (Find(now, j, from), Find(old, i, to));
                from = added < removed ? default : from;
                to = removed < added ? default : to;
                var skipped = Math.Max(0, from.CommonPrefixLength(to) - MaxContext);
                places.Add((Show(old, i, from, to, skipped), Show(now, j, to, from, skipped)));
                isCut |= !from.EndsWith(to[Math.Min(to.Length, skipped + MaxLength)..])
                    || !to.EndsWith(from[Math.Min(from.Length, skipped + MaxLength)..]);
            }

            (i, j) = (i + from.Length, j + to.Length);
        }

        return isCut ? [.. places, More] : places;
    }

    private static ReadOnlySpan<char> ItemAt(string text, int start)
    {
        var rest = text.AsSpan(start);
        var end = rest.IndexOfAny(ItemEnds) + 1;
        return end == 0 ? rest : rest[..(rest[end..].StartsWith('\n') ? end + 1 : end)];
    }

    /// <summary>Returns the distance to an item, if it is near enough that all before it can be shown.</summary>
    private static int Find(string text, int start, ReadOnlySpan<char> item)
    {
        for (var distance = 0; distance <= MaxPlaces; distance++, start += ItemAt(text, start).Length)
        {
            if (ItemAt(text, start).SequenceEqual(item))
            {
                return distance;
            }
        }

        return int.MaxValue;
    }

    private static string Show(string text, int start, ReadOnlySpan<char> item, ReadOnlySpan<char> other, int skipped)
    {
        // Indentation and the line's end are omitted, unless they are the difference.
        var (first, end) = item.Trim().IsEmpty || item.Trim().SequenceEqual(other.Trim()) ? (0, item.Length)
            : (item.Length - item.TrimStart().Length, item.TrimEnd().Length);
        first = other.IsEmpty ? first : Math.Min(first, item.CommonPrefixLength(other));
        return item.IsEmpty ? "(nothing)" : Quote(text, start + Math.Clamp(skipped, first, end), start + end);
    }

    private static string Quote(string text, int start, int end)
    {
        end = Math.Min(Math.Min(end, text.Length), start + MaxLength);

        // A backslash must differ from an escape, and a no-break space from a space.
        var shown = TerminalText.Escape(text[start..end].Replace(@"\", @"\\", StringComparison.Ordinal))
            .Replace("\u00a0", @"\u00a0", StringComparison.Ordinal);
        return $"'{(start > 0 ? "…" : null)}{shown}{(end < text.Length ? "…" : null)}'";
    }
}
