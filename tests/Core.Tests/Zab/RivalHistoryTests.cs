using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests which reports make a server stop for another history, and which release it.</summary>
public sealed class RivalHistoryTests
{
    private static readonly ReplicaSummary Idle = Report(2) with { History = Other };
    private static readonly ReplicaSummary Serving = Idle with { Serves = true };

    private static readonly ReplicaSummary Recovered =
        Report(2) with { Serves = true, CurrentEpoch = new(5), Loss = new(Own, new(5), LossStage.Recorded) };

    [Fact]
    public void Only_usable_data_of_another_history_or_branch_is_a_conflict()
    {
        static bool Conflicts(ZabProbe server, ReplicaSummary r) => server.Survey(r).Peer.StateDifference is not null;
        static ZabProbe Unwritten() => new ZabProbe(1, 3).Seed(1).Start();

        Assert.True(Conflicts(Started(), Idle));
        Assert.True(Conflicts(Started(), Serving with { LastZxid = default }));
        Assert.True(Conflicts(Unwritten().Follow(), Idle));
        Assert.False(Conflicts(Unwritten(), Idle));
        Assert.False(Conflicts(Started(), Idle with { LastZxid = default }));
        Assert.False(Conflicts(Started(), Idle with { History = default }));
        Assert.False(Conflicts(Started(), Idle with { Condition = ReplicaCondition.Damaged }));
        Assert.False(Conflicts(Started(), Recovered with { Condition = ReplicaCondition.Damaged }));
        Assert.False(Conflicts(Started(disk: d => d.HistoryId = default), Idle));
    }

    [Fact]
    public void Quorum_of_another_history_stops_a_server_once_it_does_not_serve()
    {
        var server = Started().Follow().Survey(Idle).Survey(Idle with { Server = new(3) });
        Assert.Equal(Following, server.State);

        Assert.Empty(server.Disconnect(3).Changed.Rivals);
        server.Survey(Idle).AssertLeft($"server 2 (history {Other})");
        Assert.Equal([new StoredRival(new(2), Other, false), new(new(3), Other, false)], server.Changed.Rivals);
        server.Elect(1).Survey(Report(3)).AssertLeft("no other history prevails");
        Assert.Contains("server 2 has data", server.Peer.StateDifference, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(ReplicaCondition.Complete, true)]
    [InlineData(ReplicaCondition.Foreign, false)]
    internal void History_that_has_served_prevails_until_it_has_stopped_itself(ReplicaCondition condition, bool stays)
    {
        var server = Started().Survey(Serving).Survey(Idle with { Condition = condition });

        Assert.Equal((stays, stays ? 1 : 2), (server.Peer.IsExcluded, server.Application.Events.Count));
    }

    [Fact]
    public void Running_server_forgets_a_rival_that_has_disconnected()
    {
        Assert.Null(Started().Survey(Idle).Step(new ZabInput.PeerSurveyed(new(2), null)).Peer.StateDifference);
    }

    [Theory]
    [InlineData(2, true, true, false)]
    [InlineData(2, true, false, true)]
    [InlineData(2, false, true, true)]
    [InlineData(9, true, true, true)]
    public void Copy_of_a_member_at_another_address_stops_no_serving_server(
        int id, bool serves, bool isElsewhere, bool stops)
    {
        var server = serves ? Started().Follow() : Started();

        server.Survey(Serving with { Server = new(id), Configuration = Servers("pp", Z(1, 1)) }, isElsewhere);

        Assert.Equal(stops, server.Peer.IsExcluded);
    }

    [Theory]
    [InlineData(99, false)]
    [InlineData(98, true)]
    public void Restored_server_does_not_stop_for_the_history_that_it_has_replaced(long replaced, bool stops)
    {
        var server = Started(disk: d => d.Loss = new(new(replaced), new(1), LossStage.Recorded));

        Assert.Equal(stops, server.Survey(Serving).Peer.IsExcluded);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Successor_stops_a_server_only_if_it_serves_at_a_listed_address(bool isRestored)
    {
        var successor = Recovered with { History = isRestored ? Other : Own };
        var ahead = Started(disk: d => (d.AcceptedEpoch, d.CurrentEpoch) = (new(5), new(5)));
        ahead.Disk.Image.Loss = successor.Loss with { Tag = new(1) };

        Started().Follow().Survey(successor).AssertLeft("which were recovered");
        Assert.False(Started().Survey(successor, isElsewhere: true).Peer.IsExcluded);
        Assert.False(Started().Survey(successor with { Serves = false }).Peer.IsExcluded);
        Assert.False(Started().Survey(successor with { Server = new(9) }).Peer.IsExcluded);
        Assert.False(
            ahead.Start().Survey(successor with { Loss = successor.Loss with { Tag = new(2) } }).Peer.IsExcluded);
    }

    [Fact]
    public void Only_the_operator_releases_a_server_that_has_a_successor()
    {
        var idle = Recovered with { Serves = false };
        var server = Started().Survey(idle).Survey(idle with { Server = new(3) });
        server.AssertLeft("only one of them has taken part in a recovery");

        Assert.Equal(2, server.Survey(Recovered).Survey(Report(2)).Survey(Report(3)).Application.Events.Count);
        server.Disk.Image.Rivals = server.Changed.Rivals;
        Assert.Equal(0, server.Start().Peer.NextDeadline);

        Assert.True(server.Survey(Report(2)).Survey(Report(3)).Peer.IsExcluded);
        Assert.False(server.Step(new ZabInput.RecoveryOrdered(new(1))).Peer.IsExcluded);
        Assert.False(Recalling(new StoredRival(new(2), Own, Prevails: false)).Peer.IsExcluded);
    }

    [Fact]
    public void Files_that_are_back_in_their_ensemble_forget_only_the_strangers_from_before_the_restart()
    {
        var (stranger, home) = (new StoredRival(new(9), Other, true), Report(3) with { Serves = true });
        var unnamed = Started(disk: d => (d.HistoryId, d.Rivals) = (default, [stranger]));

        Assert.False(Recalling(stranger).Survey(home).Peer.IsExcluded);
        Assert.True(Recalling(stranger).Survey(Report(3)).Peer.IsExcluded);
        Assert.True(Recalling(stranger).Survey(home with { History = Other }).Survey(Report(3)).Peer.IsExcluded);
        Assert.True(Recalling(stranger with { Server = new(2) }).Survey(home).Peer.IsExcluded);
        Assert.True(Recalling(stranger with { History = Own }).Survey(home).Peer.IsExcluded);
        Assert.True(Started().Survey(Serving with { Server = new(9) }).Survey(home).Peer.IsExcluded);
        Assert.True(unnamed.Survey(home with { History = default }).Peer.IsExcluded);
    }

    [Theory]
    [InlineData(99, true)]
    [InlineData(0, false)]
    public void Data_without_an_identity_is_checked_again_after_a_restart_if_its_rival_has_changed(long id, bool stays)
    {
        var server = Started(disk: d => (d.HistoryId, d.Rivals) = (default, [new(new(2), Other, true)]));
        var report = Idle with { History = new(id) };

        Assert.Equal(stays, server.Survey(report).Peer.IsExcluded);
        Assert.True(Started().Survey(Serving).Survey(report).Peer.IsExcluded);
    }

    [Theory]
    [InlineData(0, 1, true, true)]
    [InlineData(1, 1, true, false)]
    [InlineData(0, 2, true, false)]
    [InlineData(5, 5, true, true)]
    [InlineData(5, 5, false, false)]
    public void Refusal_stops_a_learner_if_a_quorum_has_continued_without_it(
        int loss, int epoch, bool serves, bool stops)
    {
        var server = Started().Seed(2);
        server.Disk.Image.Loss = loss == 1 ? new(Own, new(2), LossStage.Recorded) : default;

        var refusal = new ZabMessage.OtherBranch(new(new(loss), new(epoch), new(epoch), serves));
        server.Start().Elect(3).Receive(3, refusal).Wait(250);

        Assert.Equal((Looking, stops), (server.State, server.Peer.IsExcluded));
    }

    [Fact]
    public void Survey_ends_only_when_a_serving_server_knows_that_its_peer_has_the_same_history()
    {
        static bool Continues(ZabProbe server, ReplicaSummary r) => server.Survey(r).Peer.NeedsSurvey(new(2));
        var (server, unnamed) = (Started().Follow(), Report(2) with { History = default });

        Assert.True(Continues(server, Report(3)));
        Assert.False(Continues(server, Report(2)));
        Assert.True(Continues(server, unnamed));
        Assert.True(Continues(server, Idle with { LastZxid = default }));
        Assert.True(Continues(server, Report(2, ReplicaCondition.Empty)));
        Assert.True(Continues(server, Recovered with { Serves = false }));
        Assert.True(Continues(Started(), Report(2)));
        Assert.True(Continues(Started(disk: d => d.HistoryId = default).Follow(), unnamed));
    }

    [Theory]
    [InlineData("pp", ReplicaCondition.Damaged, true)]
    [InlineData("pp", ReplicaCondition.HistoryLost, true)]
    [InlineData("ppp", ReplicaCondition.Damaged, false)]
    internal void Lack_of_copies_is_reported_if_damaged_voters_prevent_a_quorum(
        string roles, ReplicaCondition condition, bool lacks)
    {
        var server = Started(roles).Survey(Report(2, condition) with { LastZxid = default });

        Assert.Equal(lacks, server.Peer.Survey.FindLackOfCopies() is not null);
        Assert.Null(server.Elect(1).Peer.Survey.FindLackOfCopies());
    }

    [Fact]
    public void Lack_of_copies_in_a_proposed_list_shows_during_discovery()
    {
        var leader = Started("p").Establish().Reconfigure("pp").FlushAll().Survey(Report(2, ReplicaCondition.Damaged));
        Assert.Null(leader.Peer.Survey.FindLackOfCopies());

        Assert.Contains(
            "server 2 has damaged",
            leader.Wait(1_000).Elect(1).Peer.Survey.FindLackOfCopies(), StringComparison.Ordinal);
        Assert.Null(leader.Survey(Report(2)).Peer.Survey.FindLackOfCopies());
        Assert.Null(leader.Survey(Report(2, ReplicaCondition.Empty)).Peer.Survey.FindLackOfCopies());
    }

    [Fact]
    public void Stopped_server_without_transactions_does_not_adopt_the_other_history_by_itself()
    {
        var server = new ZabProbe(1, 3).Seed(1);
        server.Disk.Image.Rivals = [new(new(2), Other, true)];

        Assert.True(server.Start().Survey(Serving).Peer.IsExcluded);
    }

    [Fact]
    public void Branch_whose_loss_the_state_has_is_no_rival()
    {
        var server = Started().Elect(3);
        server.Application.RecordedLoss = new(1);

        Assert.Null(
            server.Receive(3, new ZabMessage.OtherBranch(new(new(1), new(1), new(1), true))).Peer.StateDifference);
    }

    [Fact]
    public void Released_server_forgets_the_rivals_that_have_disconnected()
    {
        var server = Started().Survey(Idle).Survey(Idle with { Server = new(3) });

        Assert.Null(server.Step(new ZabInput.PeerSurveyed(new(2), null)).Survey(Report(3)).Peer.StateDifference);
    }

    [Fact]
    public void New_witness_is_no_damaged_voter()
    {
        var server = Started("ppw").Survey(Report(2, ReplicaCondition.Damaged));

        server.Survey(EmptyReport(3) with { Condition = ReplicaCondition.HistoryLost });

        Assert.Null(server.Peer.Survey.FindLackOfCopies());
    }

    private static ZabProbe Recalling(StoredRival rival) => Started(disk: d => d.Rivals = [rival]);
}
