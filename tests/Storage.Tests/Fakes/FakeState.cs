using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;

namespace GrainKeeper.Storage.Tests.Fakes;

/// <summary>A state that consists of the set of applied transactions, which reveals missing and repeated ones.</summary>
internal sealed class FakeState : IRecoveryTarget
{
    public const int PrefetchBatch = 4;

    private SortedDictionary<long, string> _applied = [];

    public IReadOnlyDictionary<long, string> Applied => _applied;

    public Zxid LastApplied { get; private set; }

    public int SlicesRestored { get; private set; }

    public List<Zxid> Replayed { get; } = [];

    /// <summary>The number of transactions replayed without a copy of their payload.</summary>
    public int ReplayedWithoutCopy { get; private set; }

    /// <summary>The payloads passed to <see cref="Prefetch"/>, each with the number of transactions that had been replayed by then.</summary>
    public List<(string Payload, int Replayed)> Prefetched { get; } = [];

    public bool Prefetch(ReadOnlySpan<byte> payload)
    {
        Prefetched.Add((Encoding.UTF8.GetString(payload), Replayed.Count));
        return Prefetched.Count % PrefetchBatch != 0;
    }

    public void Apply(Txn txn)
    {
        _applied[txn.Zxid.Value] = Encoding.UTF8.GetString(txn.Payload.Span);
        LastApplied = txn.Zxid;
    }

    public void Replay(Txn txn)
    {
        if (Replayed.Count > 0)
        {
            Assert.True(Replayed[^1].IsDirectlyBefore(txn.Zxid), $"{txn.Zxid} replayed after {Replayed[^1]}");
        }

        Replayed.Add(txn.Zxid);
        Apply(txn);
    }

    public void Replay(Zxid zxid, TxnKind kind, ReadOnlySpan<byte> payload)
    {
        ReplayedWithoutCopy++;
        Replay(new Txn(zxid, kind, payload.ToArray()));
    }

    /// <summary>Returns the state in slices of a number of transactions.</summary>
    public List<byte[]> Slices(int perSlice)
    {
        var slices = new List<byte[]>();
        foreach (var chunk in _applied.Chunk(perSlice))
        {
            var writer = new ArrayBufferWriter<byte>();
            foreach (var (zxid, text) in chunk)
            {
                var bytes = Encoding.UTF8.GetBytes(text);
                BinaryPrimitives.WriteInt64LittleEndian(writer.GetSpan(8), zxid);
                writer.Advance(8);
                BinaryPrimitives.WriteInt32LittleEndian(writer.GetSpan(4), bytes.Length);
                writer.Advance(4);
                writer.Write(bytes);
            }

            slices.Add(writer.WrittenSpan.ToArray());
        }

        return slices;
    }

    public IStateWriter BeginRestore() => new Restore(this);

    private sealed class Restore(FakeState owner) : IStateWriter
    {
        private readonly SortedDictionary<long, string> _applied = [];
        private int _slices;

        public void Write(ReadOnlySpan<byte> slice)
        {
            _slices++;
            while (!slice.IsEmpty)
            {
                if (slice.Length < 12 || BinaryPrimitives.ReadInt32LittleEndian(slice[8..]) is var length && (length < 0 || length > slice.Length - 12))
                {
                    throw new FormatException("no entry of the fake state");
                }

                _applied[BinaryPrimitives.ReadInt64LittleEndian(slice)] = Encoding.UTF8.GetString(slice.Slice(12, length));
                slice = slice[(12 + length)..];
            }
        }

        public void Complete(Zxid zxid)
        {
            owner._applied = _applied;
            owner.LastApplied = zxid;
            owner.SlicesRestored = _slices;
        }
    }
}
