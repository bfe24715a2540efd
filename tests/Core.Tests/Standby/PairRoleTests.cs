using System.Text;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests the role changes of an ensemble with one server. The test plays the other ensemble.</summary>
public class PairRoleTests
{
    private readonly TestServer _server = new TestEnsemble(1).Leader;
    private readonly StandbyRecord _standby;

    public PairRoleTests()
    {
        var servers = new StandbyEnsemble("us", [new StandbyServer(_server.Id, "us1:2180")]);
        _standby = new StandbyRecord
        {
            Pair = 7, Generation = 1, IsSecond = true, IsComplete = true, Base = _server.Peer.AcceptedEpoch,
            First = servers, Second = servers, Key = new byte[32],
        };
    }

    private (PairRole Role, bool Serves) State =>
        (_server.Core.Status.Standby?.Role ?? PairRole.Alone, _server.Core.Status.Serving);

    [Fact]
    public void Detached_standby_cannot_be_promoted_or_become_active_even_after_a_restart()
    {
        Assert.Null(Command(new StandbyCommand.SetRecord(_standby)));
        Assert.Null(Command(new StandbyCommand.GiveTicket(9)));

        Assert.Null(Command(new StandbyCommand.LeavePair(7, PairRole.Standby, PairRole.Detached)));

        AssertRefused("no longer valid", new StandbyCommand.Promote(9, 2, IsStated: true));
        _server.Ensemble.Kill(_server);
        _server.Restart();
        AssertRefused("no complete copy", new StandbyCommand.GiveTicket(9));
        AssertRefused("detached standby", new StandbyCommand.SetRecord(_standby with { Pair = 8, IsSecond = false }));
        Assert.Equal((PairRole.Detached, false), State);
    }

    [Fact]
    public void Active_ensemble_refuses_commands_for_another_pair_or_role()
    {
        Assert.Null(Command(new StandbyCommand.SetRecord(_standby with { IsSecond = false })));

        AssertRefused("a pair already", new StandbyCommand.SetRecord(_standby with { Pair = 8 }));
        AssertRefused("that pair", new StandbyCommand.LeavePair(8, PairRole.Active, PairRole.Alone));
        AssertRefused("has changed", new StandbyCommand.LeavePair(7, PairRole.Standby, PairRole.Alone));
        AssertRefused("has changed", new StandbyCommand.LeavePair(7, PairRole.Active, PairRole.Detached));

        Assert.Equal((PairRole.Active, true), State);
        new TestClient(_server).Connect().Create("/a");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Lineage_remains_after_the_end_of_the_pair_and_a_restart(bool isPromoted)
    {
        Assert.Null(Command(new StandbyCommand.SetRecord(_standby)));
        if (isPromoted)
        {
            Assert.Null(Command(new StandbyCommand.GiveTicket(9)));
            Assert.Null(Command(new StandbyCommand.Promote(9, 2, IsStated: true)));
        }

        Assert.Null(Command(new StandbyCommand.SetRecord(null)));
        _server.Ensemble.Kill(_server);
        _server.StandbyEffects.Clear();
        _server.Restart();
        Elect();

        var complete = isPromoted ? _standby.PromotionEpoch(6) : _standby.FollowingEpoch(1);
        Assert.Equal(
            new Lineage(complete, _standby.ActiveEpoch(1), isPromoted ? 0 : 7) { Id = isPromoted ? 7 : ~7 },
            _server.StandbyEffects.OfType<ReplicaEffect.StandbyChanged>().Last().State.Lineage);
        Assert.Equal((PairRole.Alone, true), State);
    }

    [Theory]
    [InlineData(0, 5)]
    [InlineData(4, 9)]
    public void Detach_skips_the_generations_of_the_other_ensembles_unknown_promotions(int stated, int generation)
    {
        Assert.Null(Command(new StandbyCommand.SetRecord(_standby)));
        Assert.Null(Command(new StandbyCommand.GiveTicket(9)));
        Assert.Null(Command(new StandbyCommand.Promote(9, 2, IsStated: true)));

        _server.Command(
            new StandbyCommand.LeavePair(7, PairRole.Active, PairRole.Alone) { UnknownPromotions = stated });

        Assert.Equal((PairRole.Alone, true), State);
        Assert.Equal(_standby.PromotionEpoch(generation + 1), _server.Peer.CurrentEpoch);
        Assert.Equal(_server.Peer.CurrentEpoch, LineageNode.Read(_server.State.Tree).CompleteFrom);
    }

    [Fact]
    public void Ensembles_of_a_pair_share_an_identity_that_the_active_one_keeps_in_later_pairs()
    {
        var active = default(Lineage).With(_standby with { IsSecond = false });

        Assert.Equal((7, 7), (active.Id, default(Lineage).With(_standby).Id));
        Assert.Equal(7, active.With(_standby with { Pair = 9 }).Id);
        Assert.Equal(active, Lineage.Decode(active.Encode()));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Only_a_client_that_saw_lost_writes_loses_its_session_after_the_end_of_the_pair(bool isPromoted)
    {
        var client = new TestClient(_server).Connect();
        Assert.Null(Command(new StandbyCommand.SetRecord(_standby)));
        var copied = _server.State.LastApplied.Value;
        if (isPromoted)
        {
            Assert.Null(Command(new StandbyCommand.GiveTicket(9)));
            Assert.Null(Command(new StandbyCommand.Promote(9, 2, IsStated: true)));
        }

        Assert.Null(Command(new StandbyCommand.SetRecord(null)));

        Assert.Equal((client.SessionId, 0), (Attach(copied), Attach(copied + 1)));
        Assert.Null(_server.Core.Status.Rollback);

        long Attach(long seen) =>
            new TestClient(_server).Connect(session: client.SessionId, password: client.Password, seen: seen).SessionId;
    }

    [Theory]
    [InlineData("/grainkeeper/transactions/1/owner", true)]
    [InlineData("/grainkeeper/transactions/1/other", false)]
    [InlineData("/grainkeeper/owner", false)]
    [InlineData("/owner", false)]
    public void Program_with_an_open_transaction_loses_its_session_in_a_promotion(string ephemeral, bool isLost)
    {
        var program = new TestClient(_server).Connect();
        program.Create("/grainkeeper");
        program.Create("/grainkeeper/transactions");
        program.Create("/grainkeeper/transactions/1");
        program.Create(ephemeral, flags: 1);
        Assert.Null(Command(new StandbyCommand.SetRecord(_standby)));
        Assert.Null(Command(new StandbyCommand.GiveTicket(9)));
        Assert.Null(Command(new StandbyCommand.Promote(9, 2, IsStated: true)));

        var again = new TestClient(_server).Connect(session: program.SessionId, password: program.Password);

        Assert.Equal(
            isLost ? (0, "the session has expired") : (program.SessionId, null), (again.SessionId, again.CloseReason));
    }

    [Fact]
    public void Promoted_ensemble_does_not_ask_the_lost_one_after_a_time_without_a_leader()
    {
        Assert.Null(Command(new StandbyCommand.SetRecord(_standby)));
        Assert.Null(Command(new StandbyCommand.GiveTicket(9)));
        Assert.Null(Command(new StandbyCommand.Promote(9, 2, IsStated: true)));

        _server.Step(new ReplicaInput.Zab(new ZabInput.StepDown("no quorum")));
        _server.Ensemble.Advance(14_000);
        Elect();
        _server.Ensemble.Advance(2_000);

        Assert.Equal((PairRole.Active, true), State);
    }

    [Fact]
    public void Partial_promotion_obstructs_the_active_ensemble_for_five_seconds()
    {
        var ticket = new PromotionTicket();
        ticket.Promote(2, 0);

        Assert.Equal((true, false), (ticket.HasPriority(1, 4_999), ticket.HasPriority(1, 5_000)));
    }

    [Fact]
    public void Detached_standby_changes_its_server_list_and_a_standby_does_not()
    {
        var list = string.Join('\n', Enumerable.Range(1, 3).Select(i => $"server.{i}=us{i}:1:2:participant;3"));
        var options = new ReplicaOptions { Reconfiguration = true, Membership = Encoding.ASCII.GetBytes(list) };
        var ensemble = new TestEnsemble(3, options);
        var (leader, remove) = (ensemble.Leader, new StandbyCommand.Reconfigure(default, "1"u8.ToArray(), default));
        var servers = new StandbyEnsemble("us", [.. ensemble.Servers.Select(s => new StandbyServer(s.Id, "us:1"))]);
        Assert.Null(Command(new StandbyCommand.SetRecord(_standby with { Second = servers }), leader));
        Assert.Contains("not a detached standby", Command(remove, leader), StringComparison.Ordinal);
        Assert.Null(Command(new StandbyCommand.LeavePair(7, PairRole.Standby, PairRole.Detached), leader));
        var move = new StandbyCommand.Reconfigure("server.1=other:1:2:participant;3"u8.ToArray(), default, default);
        Assert.Contains("the new list is invalid", Command(move, leader), StringComparison.Ordinal);

        Assert.Null(Command(remove, leader));

        Assert.Equal([new ServerId(2), new ServerId(3)], ensemble[2].Committed.Participants);
        Assert.Equal((PairRole.Detached, false), (leader.Core.Status.Standby!.Role, leader.Core.Status.Serving));
    }

    [Fact]
    public void Detached_standby_with_another_tree_keeps_its_server_list()
    {
        var list = string.Join('\n', Enumerable.Range(1, 3).Select(i => $"server.{i}=us{i}:1:2:participant;3"));
        var leader = new TestEnsemble(
            3, new() { Reconfiguration = true, Membership = Encoding.ASCII.GetBytes(list), SkipAcl = true }).Leader;
        new TestClient(leader).Connect().Create("/zookeeper/trees/shop");
        Assert.Null(leader.Try(new StandbyCommand.SetRecord(leader.CreateRecord() with { Generation = 2 })));
        Assert.Null(leader.Try(new StandbyCommand.LeavePair(7, PairRole.Standby, PairRole.Detached)));

        Expect.Refusal(
            "no tree other than root", leader.Try(new StandbyCommand.Reconfigure(default, "1"u8.ToArray(), default)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Short_lease_counts_only_after_earlier_permissions_have_ended()
    {
        Assert.Null(Command(new StandbyCommand.SetRecord(_standby with { Lease = 2_000 })));
        var position = _server.StandbyEffects.OfType<ReplicaEffect.AskRemote>()
            .Last(a => StandbyQuestion.Decode(a.Question.Span) is StandbyQuestion.Position);
        _server.Step(new ReplicaInput.RemoteAnswered(position.Ticket, new StandbyAnswer.Reached(default).Encode()));
        Assert.Null(Command(new StandbyCommand.GiveTicket(9)));
        var promote = new StandbyCommand.Promote(9, 2, IsStated: false);

        _server.Ensemble.Advance(12_000);
        AssertRefused("have not ended", promote);
        _server.Ensemble.Advance(500);

        Assert.Equal(2_500, _server.Core.Status.Standby!.LeaseWait);
        Assert.Null(Command(promote));
        Assert.Equal((PairRole.Active, true), State);
    }

    [Fact]
    public void Server_abandons_a_promotion_for_which_its_elections_find_no_quorum()
    {
        var ticket = new PromotionTicket();
        ticket.Promote(2, 0);

        ticket.OnElected(20_000);
        ticket.OnElected(24_000);
        Assert.Equal(2, ticket.GetPromotion(24_000));
        ticket.OnElected(25_000);

        Assert.Null(ticket.GetPromotion(25_000));
    }

    private void AssertRefused(string reason, StandbyCommand command) =>
        Assert.Contains(reason, Command(command), StringComparison.Ordinal);

    private string? Command(StandbyCommand command, TestServer? leader = null)
    {
        leader ??= _server;
        leader.StandbyEffects.Clear();
        leader.Step(new ReplicaInput.StandbyCommanded(1, command));
        leader.Ensemble.Run();
        Elect(leader);
        return Assert.Single(leader.StandbyEffects.OfType<ReplicaEffect.StandbyCommandCompleted>()).Problem;
    }

    /// <summary>Elects the server if it has stepped down. A promotion needs two elections.</summary>
    private void Elect(TestServer? leader = null)
    {
        leader ??= _server;
        for (var i = 0; i < 2 && leader.Core.Status.Phase == ZabPhase.Election; i++)
        {
            leader.Ensemble.Servers.ForEach(s => s.Step(new ReplicaInput.Zab(new ZabInput.Elected(leader.Id))));
            leader.Ensemble.Run();
        }
    }
}
