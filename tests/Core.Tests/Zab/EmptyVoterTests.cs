using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests when servers without data complete a quorum, and when a loss is then recorded.</summary>
public sealed class EmptyVoterTests
{
    [Theory]
    [InlineData(EmptyReason.Unknown, false, Discovering, 0)]
    [InlineData(EmptyReason.Unknown, true, Synchronizing, 2)]
    [InlineData(EmptyReason.LossAccepted, false, Synchronizing, 2)]
    [InlineData(EmptyReason.NothingToRecover, false, Synchronizing, 0)]
    internal void Quorum_that_may_lack_commits_records_a_loss(
        EmptyReason reason, bool isOrdered, string state, int loss)
    {
        var leader = Losing(Started()).Step(isOrdered ? Order() : new ZabInput.Tick());

        PromiseEmpty(leader, 2, reason);

        Assert.Equal((state, loss), (leader.State, leader.Disk.Image.Loss.Epoch.Value));
        Assert.Equal(loss / 2, leader.Messages.OfType<LossInfo>().Count());
    }

    [Theory]
    [InlineData(false, false, Discovering)]
    [InlineData(true, false, Synchronizing)]
    [InlineData(true, true, Discovering)]
    public void Too_few_copies_continue_without_an_order_only_if_the_list_has_grown(
        bool hasGrown, bool isExplicit, string state)
    {
        var leader = Grown("ppp", new() { ExplicitFounding = isExplicit });
        leader.Application.HasGrown = hasGrown;

        Assert.Equal(Discovering, PromiseEmpty(leader, 2).State);
        Assert.Equal(state, PromiseEmpty(leader, 3).State);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Reason_for_waiting_says_how_to_get_a_secret_if_no_order_can_be_authorized(bool takesOrders)
    {
        var options = new ZabOptions { TakesOrders = takesOrders, ExplicitFounding = true };
        ZabProbe[] leaders = [Started("ppp", options), Emptied(options: options)];

        Assert.All(leaders, leader => Assert.Equal(
            !takesOrders,
            PromiseEmpty(leader, 2).Wait(250).Awaited!.Reason.Contains("set secretFile", StringComparison.Ordinal)));
    }

    [Fact]
    public void No_loss_is_recorded_if_the_servers_with_data_meet_every_quorum()
    {
        var leader = PromiseEmpty(Losing(Started("pp", new() { ExplicitFounding = true })), 2);

        Assert.Equal((Synchronizing, default), (leader.State, leader.Disk.Image.Loss));
    }

    [Theory]
    [InlineData(EmptyReason.Unknown, 0)]
    [InlineData(EmptyReason.LossAccepted, 2)]
    internal void Order_for_new_servers_waits_for_all_and_covers_no_accepted_loss(EmptyReason third, int loss)
    {
        var leader = PromiseEmpty(Losing(Started()).Step(Order() with { AreEmptyVotersNew = true }), 2);
        Assert.Equal(Discovering, leader.State);

        Assert.Equal((Synchronizing, loss), (PromiseEmpty(leader, 3, third).State, leader.Disk.Image.Loss.Epoch.Value));
    }

    [Theory]
    [InlineData(0, EmptyReason.Unknown)]
    [InlineData(1, EmptyReason.Unknown, true)]
    [InlineData(0, EmptyReason.LossAccepted, true)]
    internal void Empty_ensemble_has_a_loss_only_if_the_operator_states_it(
        int lost, EmptyReason reason, params bool[] asked)
    {
        var (leader, questions) = (Emptied().Step(Order() with { Lost = new(lost) }), new List<bool>());
        leader.Application.EpochAfterLoss = isStated =>
        {
            questions.Add(isStated);
            return null;
        };

        Assert.Equal(asked.Length == 0 ? Synchronizing : Discovering, PromiseEmpty(leader, 2, reason).State);
        Assert.Equal(asked, questions);
    }

    [Fact]
    public void Leader_never_enters_an_epoch_below_that_of_a_loss()
    {
        var leader = Started().Step(Order());
        leader.Application.EpochAfterLoss = isStated => new(isStated ? 99 : 50);

        PromiseEmpty(leader, 2).AssertLeft("must not be used again");
        Assert.Equal(1, leader.Peer.CurrentEpoch.Value);
        Assert.Equal(50, PromiseEmpty(leader, 2).Peer.CurrentEpoch.Value);
        Assert.Equal(new(Own, new(50), LossStage.Declared) { Tag = Own }, leader.Disk.Image.Loss);
    }

    [Fact]
    public void Ordered_leader_waits_only_for_connected_voters_and_only_if_commits_may_be_missing()
    {
        Assert.Equal(Synchronizing, PromiseEmpty(Started().Step(Order()).Survey(Report(2)), 2).State);
        Assert.Equal(Synchronizing, Started().Step(Order()).Survey(Report(3)).Discover(2).Promise(2, Z(1, 3)).State);
    }

    [Theory]
    [InlineData(true, 0, Synchronizing)]
    [InlineData(false, 1, Synchronizing)]
    [InlineData(true, 1, Discovering)]
    public void Adopted_list_needs_a_whole_quorum_with_data(bool adopts, uint version, string state)
    {
        var options = TestOptions.Shipped with { AdoptsConfigurations = adopts, ExplicitFounding = true };
        var leader = new ZabProbe(1, Servers("pp", new(version)), options).Seed(1, T(1, 1)).Start();

        Assert.Equal(state, PromiseEmpty(leader, 2).State);
    }

    [Theory]
    [InlineData(true, Synchronizing)]
    [InlineData(false, Discovering)]
    public void Copy_of_another_ensemble_is_founded_without_an_order(bool isCopy, string state)
    {
        var leader = Emptied(options: new() { ExplicitFounding = true });
        leader.IsCopy = isCopy;

        Assert.Equal(state, PromiseEmpty(leader, 2).State);
    }

    [Theory]
    [InlineData(99, false, 0)]
    [InlineData(0, true, 0)]
    [InlineData(0, false, 1)]
    public void Any_trace_of_a_history_on_an_observer_prevents_a_founding(long id, bool hasTransactions, int epoch)
    {
        var leader = Emptied("pppo").Elect(1).Join(2, 0, origin: default(HistoryOrigin)).FlushAll();
        leader.Join(4, 0, origin: new(new(id), hasTransactions, default)).Promise(4, Z(epoch, (uint)epoch));

        Assert.Equal(Discovering, leader.Promise(2, default).State);
    }

    [Theory]
    [InlineData(3, EmptyReason.Unknown, Synchronizing)]
    [InlineData(4, EmptyReason.Unknown, Discovering)]
    [InlineData(4, EmptyReason.LossAccepted, Synchronizing)]
    internal void Observer_with_more_data_stops_a_loss_that_is_not_accepted(uint last, EmptyReason reason, string state)
    {
        var report = Report(4) with { LastZxid = Z(1, last) };

        Assert.Equal(state, PromiseEmpty(PromiseEmpty(Grown("pppo").Survey(report), 2), 3, reason).State);
        Assert.Equal(Synchronizing, Started("pppo").Survey(report).Discover(2).Promise(2, Z(1, 3)).State);
    }

    [Fact]
    public void New_tree_is_not_founded_beside_a_server_that_has_it()
    {
        var unknown = new ReplicaSummary(new(3), ReplicaCondition.Unknown);

        Assert.Equal(Discovering, new ZabProbe(1, 3).Start().Survey(Report(3)).Discover(2).Promise(2, default).State);
        Assert.Equal(Synchronizing, new ZabProbe(1, 3).Start().Survey(unknown).Discover(2).Promise(2, default).State);
    }

    [Fact]
    public void Witness_counts_as_empty_only_by_an_answer_to_the_present_wait()
    {
        var empty = new ZabInput.WitnessIsEmpty(new(3), new(2));
        var leader = PromiseEmpty(Grown("ppw").Step(empty), 2);

        Assert.Equal(Discovering, leader.Step(empty).Wait(250).Step(empty with { Epoch = new(1) }).State);
        Assert.Equal(empty.Witness, leader.Awaited!.Witness);
        Assert.Equal(Synchronizing, leader.Step(empty).State);
        Assert.False(leader.Changed.AwaitedVoters);
        Assert.False(leader.Step(new ZabInput.StepDown("")).Changed.AwaitedVoters);
    }

    [Fact]
    public void Awaited_voter_with_a_repeated_promise_needs_another_epoch()
    {
        var leader = PromiseEmpty(Started("pppo"), 2).Wait(250);
        var again = new AckEpoch(new(1), Z(1, 3), default, NewlyAccepted: false);
        Assert.Null(leader.Awaited!.Witness);

        Assert.Equal(Discovering, leader.Join(4, 2).Receive(4, again).State);
        leader.Join(3, 2).Receive(3, again).AssertLeft("server 3 is needed");
        Assert.True(leader.Changed.AwaitedVoters);
        Assert.Null(Emptied(options: new() { ExplicitFounding = true }).Elect(1).Wait(250).Awaited);
    }

    [Fact]
    public void Late_empty_voter_gets_data_only_after_a_quorum_without_it_has_confirmed_the_leader()
    {
        var leader = PromiseEmpty(Started("pppo").Discover(2).Promise(2, Z(1, 3)), 3);
        Assert.Equal(["2: UPTODATE at 1.3", "2: CONFIRM 1"], leader.Answer(2, new AckNewLeader(Z(1, 3))));
        Assert.Empty(leader.Receive(2, new Pong()).Reads);

        Assert.Equal("3: DIFF to 1.3", leader.Receive(2, new LeadershipConfirmed(1)).CompleteAllReads().TakeSent()[0]);
        Assert.Equal(["2: CONFIRM 2"], PromiseEmpty(leader, 3).CompleteAllReads().TakeSent());
        Assert.Equal("4: DIFF to 1.3", PromiseEmpty(leader, 4).CompleteAllReads().TakeSent()[0]);
    }

    [Fact]
    public void Server_with_a_lost_history_votes_during_an_order_and_after_it_has_followed()
    {
        var server = Started(disk: d => d.Lose()).Step(Order());
        server.Wait(10_000).AssertLeft("a recovery is ordered");
        server.Wait(1).AssertLeft("order has ended");

        server.Join(2, 1).Step(new ZabInput.EstablishedLeaderFound(new(3), new(2)));
        Assert.Equal(["3: FOLLOWERINFO 1", "2: LEAVING"], server.TakeSent());
        Assert.Equal(
            ReplicaCondition.Complete,
            server.Step(new ZabInput.RecoveryOrdered(new(3))).Follow().Peer.Condition);
    }

    [Fact]
    public void Accepted_loss_is_ignored_once_its_server_has_entered_an_epoch()
    {
        var leader = Losing(Started()).Elect(1).Join(2, 1, origin: new(Own, true, EmptyReason.LossAccepted));

        Assert.Equal(["enter 2"], leader.FlushAll().Promise(2, Z(1, 3)).Writes);
    }

    [Fact]
    public void Order_restarts_the_time_of_its_leader_and_ends_only_the_wait_of_another_one()
    {
        var leader = PromiseEmpty(Started().Survey(Report(3)), 2).Step(new ZabInput.RecoveryOrdered(new(3)));

        Assert.Equal(Discovering, leader.WaitWith(9_000, 2).Step(Order()).State);
        Assert.Equal(Synchronizing, leader.Step(new ZabInput.PeerSurveyed(new(3), null)).Wait(1_500).State);
    }

    [Fact]
    public void Accepted_loss_outranks_a_longer_log_even_beside_another_empty_server()
    {
        Assert.Equal(Synchronizing, PromiseEmpty(Emptied("ppo").Survey(Report(3)), 2, EmptyReason.LossAccepted).State);
        Assert.Equal(
            EmptyReason.NothingToRecover,
            new ZabProbe(1, 3).Start().Survey(Report(3)).Peer.ReportedOrigin.EmptyReason);
    }

    [Theory]
    [InlineData(1, 0)]
    [InlineData(0, 1)]
    public void Leader_with_an_epoch_or_a_transaction_does_not_wait_like_a_founder(int entered, int logged)
    {
        var leader = new ZabProbe(1, 3).Seed(1, Ts(1, 1, (uint)logged));
        leader.Disk.Image.CurrentEpoch = new(entered);

        Assert.Equal(Synchronizing, leader.Start().Survey(Report(3)).Discover(2).Promise(2, default).State);
    }

    private static ZabInput.RecoveryOrdered Order() => new(new ServerId(1));

    private static ZabProbe Grown(string roles, ZabOptions? options = null)
    {
        var server = Started(roles, options);
        server.Application.HasGrown = true;
        return server;
    }

    private static ZabProbe Losing(ZabProbe server)
    {
        server.Application.EpochAfterLoss = _ => new(2);
        return server;
    }

    private static ZabProbe PromiseEmpty(ZabProbe leader, int learner, EmptyReason reason = default) => leader
        .Elect(1).Join(learner, 0, origin: new(default, false, reason)).FlushAll().Promise(learner, default).FlushAll();
}
