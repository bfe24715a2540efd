using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the replay of the log when a server starts.</summary>
public class LogReplayTests
{
    private const int Nodes = 30_000;

    [Theory]
    [InlineData(1)]
    [InlineData(1_000)]
    [InlineData(-1)]
    [InlineData(0.001)]
    [Trait("Tier", "Full")]
    public void Expected_log_size_affects_only_the_memory_reserved_for_replay(double factor)
    {
        var log = Creates();
        var plain = Replay(log, 0);
        var prepared = Replay(log, (long)(factor * log.Sum(p => (long)p.Length)));

        Assert.Equal(CopyOf(plain), CopyOf(prepared));

        // A correct estimate reserves two array entries of four bytes for each node. A wrong estimate may reserve at most eight times as much.
        var max = factor > 1 ? 64 : 9;
        Assert.InRange(prepared.Tree.ReservedBytes - plain.Tree.ReservedBytes, 0, (long)max * Nodes);
    }

    [Fact]
    public void Replay_of_SetData_allocates_no_memory()
    {
        const int changes = 1_000;
        var state = Replay([TestTransactions.Create(new DataTree(), "/a", new byte[128])], 0);
        var log = Enumerable.Range(1, 2 * changes).Select(i => TestTransactions.SetData("/a", new byte[128], i)).ToArray();
        var zxid = state.LastApplied;
        long before = 0;
        for (var i = 0; i < log.Length; i++)
        {
            // The first half of the changes warms up the code.
            before = i == changes ? GC.GetAllocatedBytesForCurrentThread() : before;
            state.Replay(zxid = zxid.Next(), TxnKind.Application, log[i]);
        }

        Assert.Equal(0, GC.GetAllocatedBytesForCurrentThread() - before);
        Assert.Equal(2 * changes, state.Tree.Get("/a").Stat.Version);
    }

    [Fact]
    public void Prefetching_of_valid_and_damaged_transactions_does_not_change_the_result_of_replay()
    {
        byte[][] log = [.. Creates(100), .. Sets(100)];
        var state = new ReplicaState();
        var zxid = Zxid.Of(new Epoch(1), 0);
        for (var i = 0; i < log.Length; i++)
        {
            var damaged = log[i].ToArray();
            damaged[i % damaged.Length] ^= 0xff;
            state.Prefetch(damaged);
            state.Prefetch(log[i / 2]);
            state.Prefetch(log[i].AsSpan(0, i % log[i].Length));
            state.Replay(zxid = zxid.Next(), TxnKind.Application, log[i]);
        }

        Assert.Equal(CopyOf(Replay(log, 0)), CopyOf(state));
    }

    [Fact]
    public void Each_replayed_transaction_allows_a_new_batch_of_prefetches()
    {
        var log = Sets(NodePrefetcher.BatchSize);
        var state = new ReplicaState();
        bool[] expected = [.. Enumerable.Repeat(true, log.Length - 1), false];

        Assert.Equal(expected, log.Select(payload => state.Prefetch(payload)).ToArray());
        state.Replay(Zxid.Of(new Epoch(1), 1), TxnKind.Application, Creates(1)[0]);
        Assert.Equal(expected, log.Select(payload => state.Prefetch(payload)).ToArray());
    }

    private static byte[][] Creates(int count = Nodes)
    {
        var tree = new DataTree();
        var log = new byte[count][];
        for (var i = 0; i < count; i++)
        {
            log[i] = TestTransactions.Create(tree, $"/instance-{i}", new byte[128]);
            tree.ApplyNext(log[i]);
        }

        return log;
    }

    private static byte[][] Sets(int count) => [.. Enumerable.Range(0, count).Select(i => TestTransactions.SetData($"/instance-{i}", new byte[i], 1))];

    private static ReplicaState Replay(byte[][] log, long expected)
    {
        var state = new ReplicaState();
        state.ExpectReplay(expected);
        var zxid = Zxid.Of(new Epoch(1), 0);
        foreach (var payload in log)
        {
            state.Replay(zxid = zxid.Next(), TxnKind.Application, payload);
        }

        return state;
    }

    private static byte[] CopyOf(ReplicaState state)
    {
        var copy = new ArrayBufferWriter<byte>();
        var reader = state.Tree.OpenState();
        while (reader.ReadNext(copy, int.MaxValue))
        {
        }

        return copy.WrittenSpan.ToArray();
    }
}
