using System.Buffers;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Writes and reads the slices of a state that contain the records of atomic commit. Without records no slices are written,
/// so earlier versions can read such a state.
/// </summary>
internal sealed class TransactionRecordSerializer(IEnumerable<TransactionRecordSet> roles)
{
    /// <summary>The first byte of a slice.</summary>
    public const byte Section = (byte)'A';

    private const byte Format = 1;
    private readonly IEnumerator<TransactionRecordSet> _roles = roles.GetEnumerator();
    private TransactionRecordSet? _role;
    private int _entry;

    public bool IsDone => (_role ??= _roles.MoveNext() ? _roles.Current : null) is null;

    /// <summary>Writes the next slice. A record is never split.</summary>
    public void WriteNext(IBufferWriter<byte> output, int targetBytes)
    {
        var writer = new CompactWriter(output);
        writer.Byte(Section);
        writer.Byte(Format);
        for (var size = 0; !IsDone && size < targetBytes;)
        {
            if (_role!.Entries.Count > 0)
            {
                var entry = _role.Entries[_entry++];
                writer.Unsigned((uint)entry.Length + 1UL);
                writer.Raw(entry.Span);
                size += entry.Length;
            }

            if (_entry == _role.Entries.Count)
            {
                if (_role.IsFinished)
                {
                    var key = new ArrayBufferWriter<byte>();
                    TransactionRecordCodec.EncodeKey(key, _role.Key);
                    writer.Unsigned(1);
                    writer.Bytes(key.WrittenSpan);
                }

                _role = null;
                _entry = 0;
            }
        }

        writer.Unsigned(0);
    }

    /// <summary>Reads a slice.</summary>
    /// <exception cref="FormatException">The bytes are not a valid slice.</exception>
    public static void Read(ReadOnlySpan<byte> slice, TransactionRecordTable into)
    {
        var reader = new CompactReader(slice);
        reader.Byte("section");
        var format = reader.Byte("format");
        if (format != Format)
        {
            throw new FormatException($"a slice of atomic commit has format {format}; this program reads format {Format}");
        }

        while (true)
        {
            var entry = reader.NullableBytes("record", out var isEnd);
            if (isEnd)
            {
                break;
            }

            if (entry.IsEmpty)
            {
                into.Finish(TransactionRecordCodec.DecodeKey(reader.Bytes("key").ToArray()));
                continue;
            }

            var bytes = entry.ToArray();
            into.Append(TransactionRecordCodec.KeyOf(bytes), bytes);
        }

        reader.ExpectEnd("a slice of atomic commit");
    }
}
