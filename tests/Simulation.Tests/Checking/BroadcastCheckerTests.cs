using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Checking;

namespace GrainKeeper.Simulation.Tests.Checking;

/// <summary>Tests the check of each ZAB property: a correct history passes, a manipulated one fails with the property's name.</summary>
public sealed class BroadcastCheckerTests
{
    private readonly FakeServer[] _servers = [new(1), new(2), new(3)];
    private readonly BroadcastChecker _checker = new(
        new EventLoop(), new QuorumConfiguration(Zxid.Zero, [.. Enumerable.Range(1, 3).Select(i => new Member(new ServerId(i), MemberRole.Participant))]));

    public BroadcastCheckerTests()
    {
        _checker.Disks = _servers;
        foreach (var server in _servers)
        {
            _checker.Started(server);
        }
    }

    private FakeServer Leader => _servers[0];

    private FakeServer Follower => _servers[1];

    private FakeServer Third => _servers[2];

    [Fact]
    public void Checker_accepts_valid_history()
    {
        Establish();
        Commit(Leader, One);
        Commit(Leader, Two);
        Step(Follower, ReplicaRole.Following, 1, Z(1, 2));
        Assert.Equal([Z(1, 1), Z(1, 2)], _checker.Sequence.Select(c => c.Txn.Zxid));
    }

    [Fact]
    public void Checker_detects_transaction_that_was_never_proposed()
    {
        Establish();
        Violates("primary integrity", () => Step(Follower, ReplicaRole.Following, 1, Zxid.Zero, Follower.Append(One)));
    }

    [Fact]
    public void Checker_detects_transaction_with_altered_bytes()
    {
        Establish();
        Step(Leader, ReplicaRole.Leading, 1, Zxid.Zero, Leader.Append(One));
        Violates("integrity", () => Step(Follower, ReplicaRole.Following, 1, Zxid.Zero, Follower.Append(T(1, 1, "other"))));
    }

    [Fact]
    public void Checker_detects_transaction_after_wrong_predecessor()
    {
        Establish();
        Commit(Leader, One);
        Commit(Leader, Two);
        Reestablish(2);
        Step(Leader, ReplicaRole.Leading, 2, Z(1, 2), Leader.Append(T(2, 1)));
        Violates("total order", () => Step(Third, ReplicaRole.Following, 2, Zxid.Zero, Third.Append(T(2, 1))));
    }

    [Fact]
    public void Checker_detects_gap_in_transactions_of_one_epoch()
    {
        Establish();
        Violates("local primary order", () => Step(Leader, ReplicaRole.Leading, 1, Zxid.Zero, Leader.Append(Two)));
    }

    [Fact]
    public void Checker_detects_transaction_of_earlier_epoch_after_later_one()
    {
        Establish();
        Commit(Leader, One);
        Reestablish(2);
        Step(Follower, ReplicaRole.Following, 2, Z(1, 1));
        Commit(Leader, T(2, 1));
        Violates("local primary order", () => Step(Leader, ReplicaRole.Leading, 2, Z(2, 1), Leader.Append(Two)));
    }

    [Fact]
    public void Checker_detects_commit_of_transaction_missing_from_log()
    {
        Establish();
        Commit(Leader, One);
        Violates("agreement", () => Step(Third, ReplicaRole.Following, 1, Z(1, 1)));
    }

    [Fact]
    public void Checker_detects_leader_that_lacks_committed_transaction()
    {
        Establish();
        Commit(Leader, One);
        Third.Promise(2).Enter(2).Store(T(2, 1));
        Follower.Promise(2).Enter(2);
        Leader.Promise(2).Enter(2);
        Violates("leader has all committed", () => Step(Third, ReplicaRole.Leading, 2, Zxid.Zero));
    }

    [Fact]
    public void Checker_detects_two_leaders_in_one_epoch()
    {
        Establish();
        Violates("one leader per epoch", () => Step(Follower, ReplicaRole.Leading, 1, Zxid.Zero));
    }

    [Fact]
    public void Checker_detects_leader_serving_before_quorum_persisted_its_epoch()
    {
        Leader.Promise(1).Enter(1);
        Follower.Promise(1);
        Violates("epoch durable before serving", () => Step(Leader, ReplicaRole.Leading, 1, Zxid.Zero));
    }

    [Fact]
    public void Checker_detects_leader_leaving_discovery_before_promises_are_durable()
    {
        Leader.Promise(1);
        Violates("promises are durable", () => _checker.Stepped(Leader, Leader.Be(ReplicaRole.Leading, ZabPhase.Synchronization, 1, Zxid.Zero), []));
    }

    [Fact]
    public void Checker_detects_commit_before_quorum_is_durable()
    {
        Establish();
        Leader.Store(One);
        Violates("committed is durable", () => Step(Leader, ReplicaRole.Leading, 1, Z(1, 1), Leader.Append(One)));
    }

    [Fact]
    public void Checker_detects_decreasing_commit_position()
    {
        Establish();
        Commit(Leader, One);
        Violates("commits never fall", () => Step(Leader, ReplicaRole.Leading, 1, Zxid.Zero));
    }

    [Fact]
    public void Checker_detects_truncation_of_committed_transaction()
    {
        Establish();
        Commit(Leader, One);
        Violates("committed transactions are never truncated", () => Step(Follower, ReplicaRole.Following, 1, Zxid.Zero, Follower.Truncate(Zxid.Zero)));
    }

    [Fact]
    public void Only_a_server_outside_the_epoch_may_drop_a_transaction_that_a_standby_has_copied_again()
    {
        CopyAsThirdInEpoch5();
        Reestablish(6);
        Step(Leader.Store(One), ReplicaRole.Leading, 6, Zxid.Zero, Leader.Append(One));
        CommitCopyInEpoch6();

        InstallEmptyState(Third, 5);

        Assert.Equal((1, Z(1, 1)), (_checker.Installs, _checker.LastCommitted));
        Violates("committed transactions are never truncated", () => InstallEmptyState(Follower, 6));
    }

    [Fact]
    public void Checker_detects_loss_of_a_copy_that_the_next_leader_of_a_standby_has_kept()
    {
        CopyAsThirdInEpoch5();
        Step(Leader.Store(One), ReplicaRole.Following, 5, Zxid.Zero, Leader.Append(One));
        CommitCopyInEpoch6();

        Violates("committed transactions are never truncated", () => InstallEmptyState(Third, 5));
    }

    [Fact]
    public void Checker_detects_committed_transaction_lost_from_disk()
    {
        Establish();
        Commit(Leader, One);
        Follower.Image.Truncate(Zxid.Zero);
        Violates("committed is durable", () => _checker.DiskChanged(Follower));
    }

    [Fact]
    public void Checker_detects_decreasing_epoch()
    {
        Establish();
        Leader.Image.CurrentEpoch = default;
        _checker.DiskChanged(Follower);
        Follower.Image.AcceptedEpoch = default;
        Violates("epochs", () => _checker.DiskChanged(Follower));
    }

    [Fact]
    public void Checker_detects_server_exposing_uncommitted_state()
    {
        Establish();
        Violates("serves all committed data", () => _checker.Stepped(
            Follower, Follower.Be(ReplicaRole.Following, ZabPhase.Broadcast, 1, Zxid.Zero, applied: Z(1, 1)), []));
    }

    [Fact]
    public void Checker_detects_follower_serving_without_commits_of_earlier_epochs()
    {
        Establish();
        Commit(Leader, One);
        Reestablish(2);
        Violates("serves all committed data", () => Step(Third, ReplicaRole.Following, 2, Zxid.Zero));
    }

    [Fact]
    public void Checker_detects_reused_disk_token()
    {
        Establish();
        var append = Leader.Append(One);
        Step(Leader, ReplicaRole.Leading, 1, Zxid.Zero, append);
        Violates("disk tokens grow", () => Step(Leader, ReplicaRole.Leading, 1, Zxid.Zero, append));
    }

    private static Txn One => T(1, 1);

    private static Txn Two => T(1, 2);

    private static Zxid Z(int epoch, uint counter) => Zxid.Of(new Epoch(epoch), counter);

    private static Txn T(int epoch, uint counter, string bytes = "bytes") => new(Z(epoch, counter), TxnKind.Application, System.Text.Encoding.ASCII.GetBytes(bytes));

    private static void Violates(string property, Action action) =>
        Assert.Equal(property, Assert.Throws<PropertyViolatedException>(action).Property);

    private void CopyAsThirdInEpoch5()
    {
        var active = new BroadcastCheckerTests();
        active.Establish();
        active.Commit(active.Leader, One);
        _checker.Source = active._checker;
        Array.ForEach(_servers, server => _checker.DiskChanged(server.Promise(5).Enter(5)));
        Step(Third.Store(One), ReplicaRole.Leading, 5, Zxid.Zero, Third.Append(One));
    }

    private void CommitCopyInEpoch6()
    {
        Step(Follower.Store(One), ReplicaRole.Following, 6, Zxid.Zero, Follower.Append(One));
        Reestablish(6);
        Step(Leader, ReplicaRole.Leading, 6, Z(1, 1));
    }

    private void InstallEmptyState(FakeServer server, int epoch) => _checker.Stepped(
        server,
        server.Be(ReplicaRole.Following, ZabPhase.Synchronization, epoch, Zxid.Zero),
        [new ZabEffect.CommitSnapshotInstall(Zxid.Zero, server.Token + 1)]);

    private void Establish() => Reestablish(1);

    private void Reestablish(int epoch)
    {
        foreach (var server in new[] { Leader, Follower })
        {
            server.Promise(epoch).Enter(epoch);
            _checker.DiskChanged(server);
        }

        Step(Leader, ReplicaRole.Leading, epoch, _checker.LastCommitted);
    }

    private void Commit(FakeServer leader, Txn txn)
    {
        Step(leader, ReplicaRole.Leading, txn.Zxid.Epoch.Value, _checker.LastCommitted, leader.Append(txn));
        Step(Follower, ReplicaRole.Following, txn.Zxid.Epoch.Value, Follower.Status.LastCommitted, Follower.Append(txn));
        leader.Store(txn);
        Follower.Store(txn);
        Step(leader, ReplicaRole.Leading, txn.Zxid.Epoch.Value, txn.Zxid);
    }

    private void Step(FakeServer server, ReplicaRole role, int epoch, Zxid committed, params Effect[] effects) =>
        _checker.Stepped(server, server.Be(role, ZabPhase.Broadcast, epoch, committed), effects);
}
