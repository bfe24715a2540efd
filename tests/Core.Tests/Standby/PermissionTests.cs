using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests the rules by which at most one ensemble of a pair serves.</summary>
public sealed class PermissionTests
{
    private static readonly Zxid Latest = new(long.MaxValue);
    private static readonly StandbyEnsemble Three = new("us", [new(new(1), "a"), new(new(2), "b"), new(new(3), "c")]);

    private readonly TestServer _server = new TestEnsemble(1).Leader;

    private StandbyStatus Status => _server.Core.Status.Standby!;

    [Theory]
    [InlineData(3, true, "Permitted", 4)]
    [InlineData(5, true, "Permitted", 6)]
    [InlineData(1, true, "generation 3 has begun", 4)]
    [InlineData(3, false, "its data is older", 4)]
    public void Standby_permits_only_an_ensemble_with_the_latest_generation_and_data(
        int generation, bool hasAll, string expected, int next)
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { IsSecond = true, Generation = 3 }));

        Expect.Refusal(
            expected, _server.Request(new StandbyQuestion.Permission(7, generation, hasAll ? Latest : default, 0)));
        Assert.Equal(next, Status.NextGeneration);
    }

    [Theory]
    [InlineData(true, "Permitted")]
    [InlineData(false, "tree shop of the other ensemble ends with 0x0")]
    public void Other_tree_objects_only_to_older_data(bool hasAll, string expected)
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        shop.Run(new ReplicaInput.RootStandbyChanged(new(shop.CreateRecord(), 1, long.MaxValue)));

        Expect.Refusal(expected, shop.Request(new StandbyQuestion.Permission(7, 1, hasAll ? Latest : default, 0)));
    }

    [Theory]
    [InlineData(1, 1)]
    [InlineData(2, 3)]
    public void Serving_ensemble_permits_nothing_and_outbids_a_later_promotion(int claimed, int generation)
    {
        _server.Join(_server.CreateRecord());

        var answer = _server.Request(new StandbyQuestion.Permission(7, claimed, Latest, claimed));

        Assert.Equal(("this ensemble is active", generation), (answer, _server.State.Standby!.Generation));
    }

    [Fact]
    public void Restarted_ensemble_serves_only_with_the_permission_of_a_majority()
    {
        _server.Join(_server.CreateRecord() with { Second = Three });
        Restart();
        var earlier = _server.Asked<StandbyQuestion.Permission>()[^3..];
        _server.Ensemble.Advance(250);
        var asked = _server.Asked<StandbyQuestion.Permission>()[^3..];

        _server.Answer(asked[0].Ticket, new StandbyAnswer.Permitted());
        _server.Answer(earlier[0].Ticket, new StandbyAnswer.Permitted());
        _server.Answer(asked[1].Ticket, new StandbyAnswer.Refused(1, null, "busy"));
        _server.Run(new ReplicaInput.RemoteAnswered(earlier[1].Ticket, default));
        Assert.Equal((false, "busy"), (_server.Core.Status.Serving, Status.Problem));
        Assert.Equal("tree root does not serve generation 1 yet", _server.Request(Fetch(1)));
        Assert.Equal("this ensemble is not active", _server.Request(new StandbyQuestion.Position(7, 1)));
        _server.Answer(earlier[2].Ticket, new StandbyAnswer.Permitted());

        Assert.Equal((true, ""), (_server.Core.Status.Serving, Status.Problem));
        Assert.Equal("Diverged", _server.Request(Fetch(1)));
        Assert.Equal("generation 2 is not known here yet", _server.Request(Fetch(2)));
    }

    [Fact]
    public void Ensemble_that_learns_of_a_later_generation_ignores_late_permissions()
    {
        _server.Join(_server.CreateRecord() with { Second = Three });
        Restart();
        var asked = _server.Asked<StandbyQuestion.Permission>()[^3..];

        _server.Answer(asked[0].Ticket, new StandbyAnswer.Refused(2, null, "generation 2 has begun"));
        Array.ForEach(asked[1..], ask => _server.Answer(ask.Ticket, new StandbyAnswer.Permitted()));

        Assert.Equal((false, false, PairRole.Standby), (_server.Core.Status.Serving, Status.IsPermitted, Status.Role));
    }

    [Theory]
    [InlineData(1, true)]
    [InlineData(2, false)]
    public void Serving_ensemble_stops_when_a_probe_shows_that_it_was_replaced(int generation, bool serves)
    {
        _server.Join(_server.CreateRecord());
        _server.Ensemble.Advance(StandbyPermission.Interval);

        _server.Answer(
            _server.LastAsked<StandbyQuestion.Position>(), new StandbyAnswer.Refused(generation, null, "no"));

        Assert.Equal((serves, serves), (_server.Core.Status.Serving, Status.IsPermitted));
        Assert.Equal(serves ? PairRole.Active : PairRole.Standby, Status.Role);
    }

    [Fact]
    public void Serving_ensemble_stops_when_the_renewal_of_its_lease_shows_that_it_was_replaced()
    {
        _server.Join(_server.CreateRecord() with { Lease = 4_000 });
        _server.Ensemble.Advance(1_000);

        _server.Answer(_server.LastAsked<StandbyQuestion.Permission>(), new StandbyAnswer.Refused(2, null, "no"));

        Assert.Equal((false, PairRole.Standby), (_server.Core.Status.Serving, Status.Role));
    }

    [Fact]
    public void Read_that_is_the_first_input_after_the_end_of_the_lease_is_not_answered()
    {
        _server.Join(_server.CreateRecord() with { Lease = 4_000 });
        var client = new TestClient(_server).Connect(40_000);

        _server.Ensemble.Jump(4_000);
        client.Send(OpCode.Exists, Frames.PathWatch("/"));

        Assert.Equal((0, true), (client.Received.Count, client.CloseReason is not null));
    }

    [Fact]
    public void Permission_for_an_earlier_leadership_does_not_count()
    {
        _server.Join(_server.CreateRecord());
        Restart();
        var earlier = _server.LastAsked<StandbyQuestion.Permission>();
        _server.Run(new ReplicaInput.Zab(new ZabInput.StepDown("the test elects")));

        _server.Answer(earlier, new StandbyAnswer.Permitted());

        Assert.False(_server.Core.Status.Serving);
    }

    [Fact]
    public void Ticket_for_a_promotion_ends_when_the_other_ensemble_gives_its_permission()
    {
        _server.Join(_server.CreateRecord());
        Restart();
        Assert.Null(_server.Try(new StandbyCommand.GiveTicket(9)));

        _server.Permit();

        Expect.Refusal("no longer valid", _server.Try(new StandbyCommand.Promote(9, 3, IsStated: true)));
    }

    [Fact]
    public void Promoted_ensemble_loses_its_permission_when_all_its_servers_were_suspended()
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { AwaitsReturn = true }));

        _server.Ensemble.Jump(StandbyPermission.Lifetime + 1);
        _server.Run(new ReplicaInput.Tick());

        Assert.Equal((ZabPhase.Broadcast, false), (_server.Peer.Phase, _server.Core.Status.Serving));
    }

    [Theory]
    [InlineData(9_999, false)]
    [InlineData(10_000, true)]
    public void Empty_tree_serves_when_its_request_has_timed_out(int wait, bool serves)
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }, elect: false)[1];
        shop.Run(new ReplicaInput.RootStandbyChanged(new(shop.CreateRecord(), 1, long.MaxValue)));

        shop.Ensemble.Advance(wait);

        Assert.Equal(serves, shop.Core.Status.Serving);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Only_an_empty_tree_serves_without_an_answer(bool isEmpty)
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }, elect: !isEmpty)[1];
        var root = new ReplicaInput.RootStandbyChanged(new(shop.CreateRecord(), 1, long.MaxValue));
        if (!isEmpty)
        {
            shop.Run(root);
            shop.Ensemble.Kill(shop);
            shop.Restart();
        }

        shop.Run(root);
        shop.Run(new ReplicaInput.RemoteAnswered(shop.LastAsked<StandbyQuestion.Permission>(), default));

        Assert.Equal(isEmpty, shop.Core.Status.Serving);
    }

    [Theory]
    [InlineData(true, 4_999, "the leases of the active ensemble have not ended yet")]
    [InlineData(true, 5_000, null)]
    [InlineData(false, 5_000, "stop it, and state that with --stopped")]
    public void Promotion_without_a_statement_waits_until_the_leases_have_ended(
        bool isKnownThere, long wait, string? refusal)
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { IsSecond = true, Lease = 4_000 }));
        Assert.Equal(0, Status.LeaseWait);
        _server.Answer(_server.LastAsked<StandbyQuestion.Position>(), new StandbyAnswer.Reached(Zxid.Zero));
        Assert.Equal(12_500, Status.LeaseWait);
        _server.Ensemble.Advance(8_000);
        _server.Answer(isKnownThere ? 0 : _server.LastAsked<StandbyQuestion.Fetch>(), StandbyAnswer.NotInPair);
        Assert.Null(_server.Try(new StandbyCommand.GiveTicket(9)));

        _server.Ensemble.Advance(wait);

        Expect.Refusal(refusal, _server.Try(new StandbyCommand.Promote(9, 2, IsStated: false)));
        Assert.Equal(refusal is null, _server.Core.Status.Serving);
    }

    [Theory]
    [InlineData(2, "generation 2 cannot follow 3")]
    [InlineData(5, "generation 5 cannot follow 3")]
    [InlineData(6, null)]
    public void Promotion_needs_a_later_generation_of_its_own_ensemble(int generation, string? refusal)
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { IsSecond = true, Generation = 3 }));
        _server.Command(new StandbyCommand.GiveTicket(9));

        Assert.Equal(refusal, _server.Try(new StandbyCommand.Promote(9, generation, IsStated: true)));
    }

    [Fact]
    public void Promotion_has_priority_for_five_seconds_and_ends_after_a_minute()
    {
        var ticket = new PromotionTicket();
        ticket.Give(9, 0);
        ticket.RequireCheck(8);

        ticket.Promote(2, 0);

        Assert.False(ticket.ChecksTrees || ticket.HasPriority(2, 0) || ticket.HasPriority(1, 5_000));
        Assert.True(ticket.HasPriority(1, 4_999));
        Assert.Equal((2, null), (ticket.GetPromotion(60_000), ticket.GetPromotion(60_001)));
    }

    [Fact]
    public void Requests_for_another_pair_are_refused()
    {
        Assert.Equal(RefusalCodec.NotInPair, _server.Request(Fetch(1)));
        Assert.Null(
            _server.Try(new StandbyCommand.SetRecord(null)) ?? _server.Try(new StandbyCommand.SetTreesCopied(true)));
        Expect.Refusal("belongs to no pair", _server.Try(new StandbyCommand.Switch(5)));
        Expect.Refusal("belongs to no pair", _server.Try(new StandbyCommand.CheckTrees(5)));
        _server.Join(_server.CreateRecord());

        Assert.Equal(RefusalCodec.NotInPair, _server.Request(new StandbyQuestion.Position(8, 1)));
        Assert.Equal("Found", _server.Request(new StandbyQuestion.FindServer(7, 1, new ServerId(1))));
        Assert.Equal("server 2 is not recorded yet", _server.Request(new StandbyQuestion.FindServer(7, 1, new(2))));
        Assert.Equal("this ensemble is active", _server.Try(new StandbyCommand.GiveTicket(9)));
    }

    [Fact]
    public void Detached_standby_permits_the_other_ensemble_and_refuses_everything_else()
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { IsSecond = true }));
        Expect.Refusal("does not serve", _server.Try(new StandbyCommand.AcceptTrees()));

        _server.Command(new StandbyCommand.LeavePair(7, PairRole.Standby, PairRole.Detached));
        _server.StandbyEffects.Clear();
        _server.Ensemble.Advance(2_000);

        Assert.Empty(_server.Asked<StandbyQuestion>());
        Assert.Equal("Permitted", _server.Request(new StandbyQuestion.Permission(7, 1, Zxid.Zero, 0)));
        Assert.Equal("us has left the pair", _server.Request(Fetch(1)));
    }

    [Fact]
    public void New_pair_keeps_the_key_of_the_session_passwords()
    {
        _server.Join(_server.CreateRecord() with { SessionKey = Enumerable.Repeat((byte)1, 32).ToArray() });
        Assert.Null(_server.Try(new StandbyCommand.SetRecord(null)));

        _server.Command(
            new StandbyCommand.SetRecord(_server.CreateRecord() with { Pair = 8, SessionKey = new byte[32] }));

        Assert.Equal((8L, (byte)1), (_server.State.Standby!.Pair, _server.State.Standby.SessionKey.Span[0]));
    }

    [Fact]
    public void Promoted_ensemble_keeps_its_permission_after_the_restart_of_its_leader()
    {
        var ensemble = new TestEnsemble(3);
        var leader = ensemble.Leader;
        leader.Command(new StandbyCommand.SetRecord(leader.CreateRecord() with { AwaitsReturn = true }));
        ensemble.Kill(leader);
        leader.Restart();
        leader.Run(new ReplicaInput.Tick());
        Assert.False(leader.Core.Status.Serving);

        ensemble.Advance(1_000);

        Assert.All(ensemble.Servers, server => Assert.True(server.Core.Status.Serving));
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(1, false)]
    [InlineData(2, true)]
    public void Promotion_needs_the_consent_of_a_quorum(int consenting, bool isPromoted)
    {
        var ensemble = new TestEnsemble(3);
        var leader = ensemble.Leader;
        leader.Command(new StandbyCommand.SetRecord(leader.CreateRecord() with { Generation = 2 }));
        foreach (var server in ensemble.Servers.TakeLast(consenting))
        {
            server.Command(new StandbyCommand.GiveTicket(9));
            server.Step(new ReplicaInput.StandbyCommanded(2, new StandbyCommand.Promote(9, 3, IsStated: true)));
        }

        leader.Run(new ReplicaInput.Tick());

        Assert.Equal(isPromoted ? 3 : 2, leader.State.Standby!.Generation);
    }

    [Fact]
    public void Server_that_takes_part_in_a_promotion_permits_nothing()
    {
        var ensemble = new TestEnsemble(3);
        var (leader, follower) = (ensemble.Leader, ensemble.Follower);
        leader.Command(new StandbyCommand.SetRecord(leader.CreateRecord() with { Generation = 2 }));
        follower.Command(new StandbyCommand.GiveTicket(9));
        follower.Command(new StandbyCommand.Promote(9, 3, IsStated: true));
        var question = new StandbyQuestion.Permission(7, 2, Latest, 0);

        Assert.Equal("this ensemble is being promoted", follower.Request(question));
        ensemble.Advance(5_000);
        Assert.Equal("Permitted", follower.Request(question));
        Expect.Refusal("no longer valid", follower.Try(new StandbyCommand.Promote(9, 3, IsStated: true)));
    }

    [Fact]
    public void Active_ensemble_without_a_complete_standby_needs_no_permission()
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { IsComplete = false }));

        Restart();

        Assert.True(_server.Core.Status.Serving);
    }

    [Fact]
    public void Other_tree_does_not_change_the_record_and_ignores_the_generation_in_a_refusal()
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }, elect: false)[1];
        shop.Run(new ReplicaInput.RootStandbyChanged(new(shop.CreateRecord(), 1, long.MaxValue)));

        shop.Answer(shop.LastAsked<StandbyQuestion.Permission>(), new StandbyAnswer.Refused(2, null, "no"));

        Assert.Equal(PairRole.Active, shop.Core.Status.Standby!.Role);
        Assert.Equal("the tree cannot be closed now", shop.Try(new StandbyCommand.Close(5)));
        Expect.Refusal("cannot change its record", shop.Try(new StandbyCommand.SetRecord(null)));
        Expect.Refusal("belongs to no pair", shop.Try(new StandbyCommand.CheckTrees(5)));
        Expect.Refusal("not closed for this switch", shop.Try(new StandbyCommand.Reopen(5)));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Ensemble_whose_voters_differ_from_the_record_neither_permits_nor_switches(bool isStandby)
    {
        var server = new TestEnsemble(3)[3];
        server.Command(new StandbyCommand.SetRecord(server.CreateRecord() with { Generation = isStandby ? 2 : 1 }));
        server.Ensemble.Kill(server);
        server.Committed = new QuorumConfiguration(Zxid.Zero, [new Member(server.Id, MemberRole.Participant)]);
        server.Restart();
        server.Run(new ReplicaInput.Tick());
        if (!isStandby)
        {
            server.Permit();
        }

        Expect.Refusal("servers 3 vote, but the pair began with 1, 2, 3", isStandby
            ? server.Request(new StandbyQuestion.Permission(7, 2, Latest, 0))
            : server.Try(new StandbyCommand.Switch(5)));
    }

    [Fact]
    public void Ensemble_that_has_the_permission_and_waits_for_its_lease_permits_nothing()
    {
        _server.Join(_server.CreateRecord() with { Lease = 4_000 });
        _server.Ensemble.Advance(4_000);
        _server.Run(new ReplicaInput.Tick());
        Assert.False(_server.Core.Status.Serving);

        Assert.Equal("this ensemble is active", _server.Request(new StandbyQuestion.Permission(7, 2, Latest, 2)));
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, true)]
    public void Switch_needs_a_standby_with_a_complete_copy_of_the_present_history(bool isComplete, bool awaitsReturn)
    {
        _server.Command(new StandbyCommand.SetRecord(
            _server.CreateRecord() with { IsComplete = isComplete, AwaitsReturn = awaitsReturn }));

        Expect.Refusal("has no complete copy yet", _server.Try(new StandbyCommand.Switch(5)));
    }

    [Theory]
    [InlineData(8, PairRole.Alone)]
    [InlineData(7, PairRole.Active)]
    internal void Standby_leaves_only_its_own_pair_and_does_not_become_active_by_that(long pair, PairRole role)
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { IsSecond = true }));

        Expect.Refusal("not belong", _server.Try(new StandbyCommand.LeavePair(pair, PairRole.Standby, role)));
        Assert.Equal(PairRole.Standby, Status.Role);
    }

    [Theory]
    [InlineData(0, 0)]
    [InlineData(8, 9)]
    public void Promotion_needs_the_last_ticket_of_the_server(long given, long shown)
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { IsSecond = true }));
        _server.Command(new StandbyCommand.GiveTicket(given));

        Expect.Refusal("no longer valid", _server.Try(new StandbyCommand.Promote(shown, 2, IsStated: true)));
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(4_000, true)]
    public void Promotion_needs_a_statement_if_the_active_ensemble_obeys_no_lease(int lease, bool awaitsReturn)
    {
        _server.Command(new StandbyCommand.SetRecord(
            _server.CreateRecord() with { IsSecond = true, Lease = lease, AwaitsReturn = awaitsReturn }));
        _server.Answer(_server.LastAsked<StandbyQuestion.Position>(), new StandbyAnswer.Reached(Zxid.Zero));
        _server.Command(new StandbyCommand.GiveTicket(9));
        _server.Ensemble.Advance(13_000);

        Expect.Refusal("--stopped", _server.Try(new StandbyCommand.Promote(9, 2, IsStated: false)));
    }

    [Theory]
    [InlineData(false, 9_000, true)]
    [InlineData(false, 10_000, false)]
    [InlineData(true, 10_000, true)]
    public void Permission_ends_after_ten_seconds_without_a_leader_unless_the_ensemble_was_promoted(
        bool awaitsReturn, int pause, bool serves)
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { AwaitsReturn = awaitsReturn }));
        _server.Step(new ReplicaInput.Zab(new ZabInput.StepDown("the test elects")));
        _server.Ensemble.Advance(pause);

        _server.Run(new ReplicaInput.Tick());

        Assert.Equal((serves, serves), (_server.Core.Status.Serving, Status.IsPermitted));
    }

    [Theory]
    [InlineData(1, "its data is older")]
    [InlineData(3, "Permitted")]
    public void Standby_permits_older_data_only_after_a_later_promotion(int promotion, string expected)
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { IsSecond = true }));

        Expect.Refusal(expected, _server.Request(new StandbyQuestion.Permission(7, 3, Zxid.Zero, promotion)));
    }

    [Fact]
    public void Replaced_ensemble_without_the_permission_permits_its_successor()
    {
        _server.Join(_server.CreateRecord());
        Restart();

        Expect.Refusal("its data is older", _server.Request(new StandbyQuestion.Permission(7, 2, Zxid.Zero, 0)));
        Assert.Equal(1, _server.State.Standby!.Generation);
        Assert.Equal("Permitted", _server.Request(new StandbyQuestion.Permission(7, 2, Zxid.Zero, 2)));
        Assert.Equal(PairRole.Standby, Status.Role);
    }

    [Fact]
    public void Ensemble_without_the_permission_neither_switches_nor_records_servers()
    {
        _server.Join(_server.CreateRecord());
        Restart();
        var last = _server.Peer.LastLogged;

        Expect.Refusal("is not active", _server.Try(new StandbyCommand.Switch(5)));
        _server.Request(new StandbyQuestion.Servers(7, 1, [.. Three.Servers.Take(2)]));

        Assert.Equal(last, _server.Peer.LastLogged);
    }

    [Fact]
    public void Active_ensemble_reports_its_position_only_for_its_own_generation()
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { Generation = 3 }));

        Assert.Equal("Reached", _server.Request(new StandbyQuestion.Position(7, 3)));
        Assert.Equal("this ensemble is not active", _server.Request(new StandbyQuestion.Position(7, 2)));
    }

    [Fact]
    public void Server_that_has_promised_the_epoch_of_a_promotion_permits_nothing_even_after_a_restart()
    {
        var record = _server.CreateRecord() with { IsSecond = true };
        _server.Command(new StandbyCommand.SetRecord(record));
        _server.Image.AcceptedEpoch = record.PromotionEpoch(2);
        _server.Restart();
        var question = new StandbyQuestion.Permission(7, 1, Latest, 0);

        // The first request also elects a leader with an ordinary epoch.
        Assert.Equal("this ensemble is being promoted", _server.Request(question));
        Assert.Equal("Permitted", _server.Request(question));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Ensemble_obeys_the_lease_once_it_has_one_and_the_standby_has_caught_up(bool wasPromoted)
    {
        _server.Command(new StandbyCommand.SetRecord(
            _server.CreateRecord() with { Lease = 4_000, IsComplete = wasPromoted, AwaitsReturn = wasPromoted }));
        _server.Fetch(_server.State.LastApplied);
        Assert.True(_server.Core.Status.Serving);

        _server.Permit();
        _server.Ensemble.Advance(4_000);

        Assert.Equal((true, false), (Status.Record.IsComplete, _server.Core.Status.Serving));
    }

    [Theory]
    [InlineData(2)]
    [InlineData(1)]
    public void Other_tree_loses_its_permission_when_the_other_ensemble_becomes_active(int recorded)
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        var record = shop.CreateRecord();
        shop.Run(new ReplicaInput.RootStandbyChanged(new(record, 1, long.MaxValue)));

        shop.Run(new ReplicaInput.RootStandbyChanged(new(record with { Generation = recorded }, 2, 0)));
        shop.Run(new ReplicaInput.RootStandbyChanged(new(record with { Generation = 3 }, 3, long.MaxValue)));

        Assert.False(shop.Core.Status.Serving);
        shop.Permit();
        Assert.True(shop.Core.Status.Serving);
    }

    [Fact]
    public void Tree_that_is_closed_for_a_switch_does_not_serve_under_its_next_leader()
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        shop.Run(new ReplicaInput.RootStandbyChanged(new(shop.CreateRecord(), 1, long.MaxValue)));
        shop.Command(new StandbyCommand.Close(5));

        shop.Run(new ReplicaInput.Zab(new ZabInput.StepDown("the test elects")));

        Assert.Equal((ZabPhase.Broadcast, false), (shop.Peer.Phase, shop.Core.Status.Serving));
    }

    [Theory]
    [InlineData(7, 3)]
    [InlineData(8, 1)]
    public void Tree_that_was_closed_in_an_earlier_generation_or_pair_writes_the_present_record_and_serves(
        long pair, int generation)
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        var record = shop.CreateRecord();
        shop.Run(new ReplicaInput.RootStandbyChanged(new(record, 1, long.MaxValue)));
        shop.Run(new ReplicaInput.Zab(new ZabInput.StepDown("the test moves to an epoch of the pair")));
        shop.Command(new StandbyCommand.Close(5));
        shop.Restart();

        shop.Run(new ReplicaInput.RootStandbyChanged(
            new(record with { Pair = pair, Generation = generation }, generation, long.MaxValue)));
        shop.Permit();

        var own = shop.State.Standby!;
        Assert.Equal((pair, generation, 0, true), (own.Pair, own.Generation, own.Switch, shop.Core.Status.Serving));
    }

    [Fact]
    public void Other_tree_deletes_its_record_when_the_pair_has_ended()
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        shop.Run(new ReplicaInput.RootStandbyChanged(new(shop.CreateRecord(), 1, long.MaxValue)));
        Assert.NotNull(shop.State.Standby);

        shop.Run(new ReplicaInput.RootStandbyChanged(new(null, 0, long.MaxValue)));

        Assert.Equal((null, true), (shop.State.Standby, shop.Core.Status.Serving));
    }

    [Fact]
    public void Other_tree_continues_in_a_later_epoch_after_a_promotion_and_is_not_copied_before()
    {
        var standby = new CopyingStandby();
        var promoted = standby.Record.Promote(2, Zxid.Zero);
        Expect.Refusal("does not serve generation 1", standby.Shop.Request(Fetch(1)));
        Expect.Refusal("has no complete copy", standby.Shop.Try(new StandbyCommand.GiveTicket(9)));

        standby.Shop.Run(new ReplicaInput.RootStandbyChanged(new(promoted, 2, long.MaxValue)));

        Assert.True(standby.Shop.Core.Status.Serving);
        Assert.All(standby.Shop.Log, txn => Assert.True(txn.Zxid.Epoch >= promoted.PromotionEpoch(2)));
    }

    private static StandbyQuestion.Fetch Fetch(int generation) => new(7, generation, default, default, false, 1, 0);

    private void Restart()
    {
        _server.Ensemble.Kill(_server);
        _server.Restart();
        _server.Run(new ReplicaInput.Tick());
    }
}
