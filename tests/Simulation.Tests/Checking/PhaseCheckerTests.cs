using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Checking;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Simulation.Tests.Checking;

/// <summary>A leader and a learner, which both have one transaction of epoch 1, begin epoch 2.</summary>
public sealed class PhaseCheckerTests
{
    private static readonly Zxid _last = Zxid.Of(new Epoch(1), 1);
    private readonly FakeServer _leader = new(1);
    private readonly FakeServer _learner = new(2);
    private readonly PhaseChecker _checker;

    public PhaseCheckerTests()
    {
        var members = Enumerable.Range(1, 3).Select(i => new Member(new ServerId(i), MemberRole.Participant));
        var broadcast = new BroadcastChecker(new EventLoop(), new QuorumConfiguration(Zxid.Zero, members));
        broadcast.Started(_leader.Promise(2).Enter(1).Store(new Txn(_last, TxnKind.Application, default)));
        broadcast.Started(_learner.Promise(2).Enter(1).Store(_leader.Image.Log[0]));
        _checker = new PhaseChecker(broadcast);
        Answer(Promise(2, _last));
    }

    [Fact]
    public void Checker_detects_promise_that_is_not_durable() =>
        Violates("ACKEPOCH follows a durable promise", () => Answer(Promise(3, _last)));

    [Fact]
    public void Checker_detects_leader_behind_its_quorum()
    {
        Answer(Promise(2, _last.Next()));
        Violates("the initial history is the latest of a quorum", () => Lead(new SyncDiff(_last)));
    }

    [Fact]
    public void Checker_detects_snapshot_and_truncation_before_a_common_transaction()
    {
        const string Property = "a synchronization removes nothing of the initial history";
        Lead(new SyncSnapshot(_last, _last));
        Violates(Property, () => Lead(new SyncSnapshot(Zxid.Zero, _last)));
        Violates(Property, () => Lead(new SyncTruncate(Zxid.Zero, _last)));
    }

    [Fact]
    public void Checker_detects_learner_that_joins_without_epoch_or_history()
    {
        const string Property = "a learner stores history and epoch before it joins";
        Violates(Property, () => Answer(new AckNewLeader(_last)));
        _learner.Enter(2);
        Violates(Property, () => Answer(new AckNewLeader(_last.Next())));
        Answer(new AckNewLeader(_last));
    }

    [Fact]
    public void Checker_detects_acknowledgement_beyond_the_disk() =>
        Violates("only durable transactions are acknowledged", () => Answer(new Ack(_last.Next())));

    [Fact]
    public void Checker_detects_support_for_a_leader_after_a_later_promise()
    {
        _learner.Enter(2).Promise(3);
        Assert.All<ZabMessage>(
            [new AckNewLeader(_last), new Ack(_last), new LeadershipConfirmed(1)],
            message => Violates("a learner supports no leader before its latest promise", () => Answer(message)));
    }

    private static AckEpoch Promise(int epoch, Zxid last) => new(new Epoch(1), last, Zxid.Zero, true, new Epoch(epoch));

    private static void Violates(string property, Action action) =>
        Assert.Equal(property, Assert.Throws<PropertyViolatedException>(action).Property);

    private void Answer(ZabMessage message) => Send(_learner, ReplicaRole.Following, _leader, message);

    private void Lead(ZabMessage message) => Send(_leader, ReplicaRole.Leading, _learner, message);

    private void Send(FakeServer from, ReplicaRole role, FakeServer to, ZabMessage message) => _checker.Stepped(
        from, from.Be(role, ZabPhase.Synchronization, 2, Zxid.Zero), [new ZabEffect.Send(to.Id, new(1, 0, message))]);
}
