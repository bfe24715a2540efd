using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.Log;

/// <summary>
/// Verifies the checksums of possible records by one pass over a segment. Clients can store data that looks like many headers with long, overlapping payloads, and
/// reading each payload separately would take quadratic time.
/// </summary>
internal sealed class RecordCandidates(IStorageFile file, ulong salt)
{
    private const int ReadSize = 512 * 1024;

    private readonly List<(long Start, int Length, uint HeaderState, uint Checksum)> _payloads = [];

    public int Count => _payloads.Count;

    /// <summary>Adds a header that is possible at its offset.</summary>
    public void Add(long offset, ReadOnlySpan<byte> header)
    {
        var record = LogRecordHeader.Read(header);
        _payloads.Add((offset + LogFormat.RecordHeaderSize, record.Length, LogFormat.BeginChecksum(salt, offset, header), record.Checksum));
    }

    /// <summary>Removes all candidates, and returns the offset of the first valid one; null if none is valid.</summary>
    public long? TakeFirstValid()
    {
        long[] positions = [.. _payloads.Select(p => p.Start).Concat(_payloads.Select(p => p.Start + p.Length)).Order()];
        var states = StatesAt(positions);
        uint StateAt(long position) => states[Array.BinarySearch(positions, position)];

        // A CRC is linear, so the states before and after a range of the file determine what that range adds to any other state.
        var index = _payloads.FindIndex(p => p.Checksum == Crc32C.Finish(Crc32C.AddZeros(p.HeaderState ^ StateAt(p.Start), p.Length) ^ StateAt(p.Start + p.Length)));
        long? offset = index < 0 ? null : _payloads[index].Start - LogFormat.RecordHeaderSize;
        _payloads.Clear();
        return offset;
    }

    /// <summary>Returns, for each of the ascending positions, the state of a checksum over the file from the first position up to that one.</summary>
    private uint[] StatesAt(long[] positions)
    {
        var states = new uint[positions.Length];
        if (positions.Length == 0)
        {
            return states;
        }

        var buffer = new byte[Math.Min(ReadSize, positions[^1] - positions[0])];
        Span<byte> unread = [];
        var (at, state) = (positions[0], 0u);
        for (var i = 0; i < positions.Length; i++)
        {
            while (at < positions[i])
            {
                if (unread.IsEmpty)
                {
                    // A short read is ignored. It occurs if the file is truncated during a dump, and only makes the checksums mismatch.
                    _ = file.Read(at, buffer);
                    unread = buffer;
                }

                var length = (int)Math.Min(unread.Length, positions[i] - at);
                state = Crc32C.Add(state, unread[..length]);
                unread = unread[length..];
                at += length;
            }

            states[i] = state;
        }

        return states;
    }
}
