using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Limits;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Cluster.Tests.Replicas;

/// <summary>Tests how much data the trees of a server may still add in total.</summary>
public sealed class DataCapacityTests
{
    private const long Megabyte = 1 << 20;
    private static readonly ServerId _self = new(3);
    private static readonly QuorumConfiguration _quorum = new(Zxid.Zero, Enumerable.Range(1, 3).Select(n => new Member(new ServerId(n), MemberRole.Participant)));
    private readonly DiskCapacity _disk = new(new ServerLimits { LogSegment = 64 * Megabyte });
    private readonly DataCapacity _capacity;
    private HeapUsage _memory = new(7_000 * Megabyte, 100 * Megabyte, 1, null);

    public DataCapacityTests() => _capacity = new DataCapacity(new MemoryCapacity(() => _memory, static _ => { }), _disk);

    [Fact]
    public void Capacity_is_limited_by_a_majority_but_not_by_a_single_peer()
    {
        Assert.Null(_capacity.FindShortage(0));
        Receive(1, 10, 20, 0);
        Assert.Equal((5_900, 6_400), Of(0));
        Receive(2, 30, 50, 0);
        Assert.Equal((30, 50), Of(0));

        // The other servers' trees grow by the same amount.
        _capacity.AddTreeBytes(25 * Megabyte);
        Assert.Equal((5, 25), Of(1_000));
        Receive(1, 0, 1, 10_000);
        Assert.Equal((5, 25), Of(19_999));
        Assert.Equal((5_875, 6_375), Of(20_000));
    }

    [Fact]
    public void Witness_does_not_make_up_for_a_server_with_less_capacity()
    {
        var quorum = new QuorumConfiguration(Zxid.Zero, _quorum.Members.Select(m => m.Id.Value == 1 ? m with { Role = MemberRole.Witness } : m));
        Receive(2, 30, 50, 0);
        Assert.Equal(30 * Megabyte, _capacity.GetAvailable(_self, quorum, 0).PersistentData);
    }

    [Fact]
    public void Own_memory_shortage_limits_capacity_alone_but_disk_shortage_only_in_a_majority()
    {
        _memory = _memory with { Live = 4_300 * Megabyte, Collection = 2 };
        Assert.Equal((1_700, 2_200), Of(0));
        Assert.Equal(1_700 * Megabyte, _capacity.FindShortage(0)?.PersistentData);

        _disk.Update(new DiskUsage(10 * Megabyte, 390 * Megabyte));
        Assert.Equal((1_700, 2_200), Of(0));
        Assert.Equal((75 * Megabyte, -6 * Megabyte), _capacity.FindShortage(0) is { } own ? (own.PersistentData, own.Log) : default);
        Assert.True(_capacity.GetAvailable(_self, _quorum, 0).Log > 0);

        _capacity.SetPeerCapacity(new ServerId(1), new AvailableCapacity(500 * Megabyte, 600 * Megabyte, 7 * Megabyte), 0);
        Assert.Equal((500, 600), Of(0));
        Assert.Equal(7 * Megabyte, _capacity.GetAvailable(_self, _quorum, 0).Log);
        _disk.AddLoggedBytes(2 * Megabyte, 0, 0);
        Assert.Equal(5 * Megabyte, _capacity.GetAvailable(_self, _quorum, 0).Log);
    }

    [Fact]
    public void Records_of_transactions_use_up_the_disk_and_then_delay_new_transactions()
    {
        var (memory, tree) = (_capacity.Transactions, NewTree());
        _disk.Update(new DiskUsage(100 * Megabyte, 300 * Megabyte));

        tree.SetRecords(new(1, 0, 70 * Megabyte));
        memory.Records!.SetCapacity(_disk.Available.PersistentData);
        Assert.Equal((5 * Megabyte, null), (_disk.Available.PersistentData, Shortage(TransactionStage.Begin)));

        tree.SetRecords(new(1, 0, 75 * Megabyte));
        memory.Records.SetCapacity(_disk.Available.PersistentData);
        Assert.Matches("^transactions take 78643200 bytes in snapshots", Shortage(TransactionStage.Begin));
        Assert.Null(Shortage(TransactionStage.Vote));

        // Some transactions can still delete data.
        _capacity.AddTreeBytes(75 * Megabyte);
        tree.SetRecords(new(1, 0, Megabyte));
        memory.Records.SetCapacity(_disk.Available.PersistentData);
        Assert.Equal((-Megabyte, null), (_disk.Available.PersistentData, Shortage(TransactionStage.Begin)));
    }

    private DataCapacity.Tree NewTree() => new(
        _capacity,
        new ClientMemoryLimiter(new ServerLimits(), NullLogger<ClientMemoryLimiter>.Instance),
        _self,
        static () => _quorum,
        static _ => true);

    private string? Shortage(TransactionStage stage) => _capacity.Transactions.FindShortage(stage);

    private void Receive(int server, long lasting, long passing, long now) => _capacity.SetPeerCapacity(new ServerId(server), new AvailableCapacity(lasting * Megabyte, passing * Megabyte, long.MaxValue), now);

    private (long Lasting, long Passing) Of(long now) => _capacity.GetAvailable(_self, _quorum, now) is var availableCapacity ? (availableCapacity.PersistentData / Megabyte, availableCapacity.EphemeralData / Megabyte) : default;
}
