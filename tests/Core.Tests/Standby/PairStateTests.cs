using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Reconfiguration;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Replica.Transactions;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

public sealed class PairStateTests
{
    private readonly TestServer _server = new TestEnsemble(1).Leader;

    [Theory]
    [InlineData("origin=1f,0,3", 0x1f, 3)]
    [InlineData("origin=1f,0,-1", 0x1f, null)]
    [InlineData("origin=1f,5,3", 0, null)]
    [InlineData("origin=1f,0", 0, null)]
    [InlineData("origin=x,0,3", 0, null)]
    [InlineData("origin=1f,x,3", 0, null)]
    [InlineData("origin=1f,0,x", 0, null)]
    [InlineData("origin=1f,0,99999999", 0, null)]
    public void Note_of_the_origin_counts_only_in_the_ensemble_that_wrote_it(string field, long history, int? witness)
    {
        var data = Encoding.ASCII.GetBytes($"0 0 0 0 {field}");
        var create = TestTransactions.Create(_server.State.Tree, Lineage.StoredPath, data);
        _server.State.Replay(new Txn(Zxid.Of(new Epoch(9), 1), TxnKind.Application, create));

        var evidence = OriginNote.Read(_server.State);

        Assert.Equal((history, witness), (evidence.Noted.Value, evidence.Witness?.Value));
    }

    [Fact]
    public void Ensembles_of_a_pair_have_different_origins()
    {
        var standby = new TestEnsemble(1).Leader;
        _server.Join(_server.CreateRecord());
        standby.Command(new StandbyCommand.SetRecord(standby.CreateRecord() with { IsSecond = true }));

        Assert.NotEqual(OriginNote.Read(_server.State).OfPair, OriginNote.Read(standby.State).OfPair);
    }

    [Theory]
    [InlineData(8, true, sizeof(long))]
    [InlineData(0, true, 0)]
    [InlineData(8, false, 0)]
    public void Standby_reports_the_age_of_its_copy_in_the_pings_of_the_own_client(
        int keptResults, bool isStandby, int bytes)
    {
        _server.Command(new StandbyCommand.SetRecord(_server.CreateRecord() with { IsSecond = isStandby }));
        var client = new TestClient(_server, keptResults: keptResults).Connect(readOnly: true);

        var reply = client.Write(ReservedXid.Ping, OpCode.Ping, []);

        Assert.Equal(bytes, reply!.Body.Length);
    }

    [Theory]
    [InlineData(false, true, false)]
    [InlineData(true, true, true)]
    [InlineData(true, false, false)]
    public void Sessions_survive_a_switch_only_with_the_shared_key_of_a_complete_pair(
        bool hasKey, bool isComplete, bool usesKey)
    {
        var key = Enumerable.Repeat((byte)1, hasKey ? 32 : 0).ToArray();
        var before = new TestClient(_server).Connect();
        _server.Command(
            new StandbyCommand.SetRecord(_server.CreateRecord() with { SessionKey = key, IsComplete = isComplete }));
        Assert.Equal(usesKey ? "its session gets a new password" : null, before.CloseReason);

        var after = new TestClient(_server).Connect(session: before.SessionId, password: before.Password);

        Assert.Equal((before.SessionId, usesKey), (after.SessionId, !after.Password.SequenceEqual(before.Password)));
        Assert.Equal(
            before.SessionId, new TestClient(_server).Connect(4_000, before.SessionId, after.Password).SessionId);
        Assert.Equal(0, new TestClient(_server).Connect(4_000, before.SessionId, new byte[16]).SessionId);
    }

    [Theory]
    [InlineData(true, true)]
    [InlineData(false, false)]
    public void Restarted_leader_takes_the_permission_of_a_learner_only_after_a_promotion(
        bool awaitsReturn, bool serves)
    {
        var ensemble = new TestEnsemble(3);
        var (first, next) = (ensemble.Leader, ensemble[1]);
        first.Command(new StandbyCommand.SetRecord(first.CreateRecord() with { AwaitsReturn = awaitsReturn }));
        ensemble.Kill(first);
        first.Restart();
        first.Run(new ReplicaInput.Tick());
        Assert.False(first.Core.Status.Serving);

        ensemble.Forge(next, first, [(byte)ForwardingMessageKind.Permitted]);

        Assert.Equal(serves, first.Core.Status.Serving);
    }

    [Fact]
    public void Lease_needs_a_majority_of_grants_in_the_present_generation()
    {
        var (calls, effects, isCurrent) = (new RemoteCalls(0), new List<Effect>(), false);
        var remote =
            new StandbyEnsemble("us", [.. Enumerable.Range(1, 7).Select(id => new StandbyServer(new(id), ""))]);
        var lease = new StandbyLease(calls);
        lease.Renew(_server.CreateRecord() with { Second = remote, Lease = 9 }, 0, _ => isCurrent, _ => { });
        calls.Flush(effects);

        var ends = effects.Cast<ReplicaEffect.AskRemote>().Select((ask, server) =>
        {
            isCurrent = server > 0;
            calls.OnAnswered(ask.Ticket, server == 1 ? default : new StandbyAnswer.Permitted().Encode());
            return lease.End;
        });

        Assert.Equal([0, 0, 0, 0, 0, 9, 9], ends.ToList());
    }

    [Fact]
    public void Only_a_serving_leader_outside_of_a_pair_aligns_its_epoch()
    {
        var (leader, highest) = (_server.Core.Status, new Epoch(9));
        _server.Join(_server.CreateRecord());
        ReplicaStatus?[] others =
        [
            null, leader with { Role = ReplicaRole.Following }, leader with { Serving = false },
            leader with { Standby = _server.Core.Status.Standby },
        ];

        Assert.Equal(new ReplicaInput.AlignEpoch(highest), EpochAlignment.Check(leader, highest));
        Assert.All(others, other => Assert.Null(EpochAlignment.Check(other, highest)));
    }

    [Fact]
    public void New_core_needs_the_state_of_the_root_tree_only_after_a_pair_a_loss_or_a_deletion()
    {
        var none = new RootStandbyState(null, 0, 0);
        RootStandbyState[] states =
        [
            none, none with { Record = StandbyRecordTests.Record },
            none with { Lineage = new(new Epoch(1), default, 0) },
            none with { Floor = new Epoch(1) }, none with { HasCopyMark = true },
        ];

        Assert.Equal([false, true, true, true, false], states.Select(state => state.IsNeededAfterLoad(isRoot: false)));
        Assert.Equal([false, false, false, false, true], states.Select(state => state.IsNeededAfterLoad(isRoot: true)));
    }

    [Fact]
    public void First_inconsistency_of_any_tree_is_reported()
    {
        var status = new StandbyStatus(StandbyRecordTests.Record, StandbyMode.Following, IsPermitted: false);

        Assert.Equal("fuzzy", MixedHistories.Find([null, status, status with { Inconsistency = "fuzzy" }]));
    }

    [Fact]
    public void Late_results_for_a_copier_are_ignored_without_one()
    {
        ReplicaInput[] inputs =
        [
            new ReplicaInput.AloneSaved(1), new ReplicaInput.TransactionsReached(1, DependencyResult.Abandoned),
            new ReplicaInput.RemoteAnswered(1, new StandbyAnswer.Permitted().Encode()),
            new ReplicaInput.Zab(new ZabInput.LogRead(long.MinValue + 1, [])),
        ];
        Array.ForEach(inputs, _server.Run);
        Assert.Empty(_server.StandbyEffects);
        _server.Join(_server.CreateRecord());
        _server.StandbyEffects.Clear();

        Array.ForEach(inputs, _server.Run);

        Assert.Equal((0, true), (_server.StandbyEffects.Count, _server.Core.Status.Serving));
    }

    [Theory]
    [InlineData(false, "1 2", "this needs reconfigEnabled")]
    [InlineData(true, "1 8 9", "too few servers of the new list are synchronized")]
    [InlineData(true, "1", "the new list is invalid")]
    [InlineData(true, "1 2", null)]
    public void Detached_standby_changes_its_servers_by_the_rules_of_a_client(
        bool isEnabled, string voters, string? refusal)
    {
        var leader = ServerChanges.Start(ServerChanges.Options with { Reconfiguration = isEnabled }).Leader;
        leader.Command(new StandbyCommand.SetRecord(
            (leader.CreateRecord() with { IsSecond = true }).WithServers(
                [.. leader.Peer.Configuration.Participants.Select(id => new StandbyServer(id, "us"))],
                [new(new(1), "eu")])));
        leader.Command(new StandbyCommand.LeavePair(7, PairRole.Standby, PairRole.Detached));
        var members = Encoding.UTF8.GetBytes(ServerChanges.Lines([.. voters.Split(' ').Select(id => id[0] - '0')]));

        Expect.Refusal(refusal, leader.Try(new StandbyCommand.Reconfigure(default, default, members)));
        Assert.Equal(refusal is null ? 2 : 3, leader.Peer.Configuration.Participants.Count);
    }

    [Fact]
    public void Only_a_synchronized_replica_has_the_record_that_another_tree_waits_for()
    {
        var dependency = new TransactionDependency("root", TransactionLogProbe.TreeKey(), MustBeDecided: false);
        Assert.False(_server.Core.Has(dependency));
        _server.MustPrepare(1, (OpCode.Create, Frames.Create("/a")));
        Assert.True(_server.Core.Has(dependency));

        _server.Ensemble.Kill(_server);
        _server.Restart();

        Assert.False(_server.Core.Has(dependency));
    }

    [Theory]
    [InlineData(0, true)]
    [InlineData(-3_600_000, false)]
    [InlineData(3_600_000, false)]
    public void Rebuilt_ensemble_stops_serving_only_for_a_recent_claim_of_its_pair(long age, bool isDetached)
    {
        var rebuilt = new TestEnsemble(1).Leader;
        var claim = new StandbyQuestion.Claim(rebuilt.CreateRecord(), rebuilt.Ensemble.Now.Wall + age);

        Assert.Equal("the claim has been received", rebuilt.Request(claim));
        Assert.Equal(isDetached, rebuilt.State.Standby is { IsDetached: true });
    }

    [Theory]
    [InlineData(true, 1)]
    [InlineData(false, 0)]
    public void Standby_with_a_complete_copy_claims_its_pair_once_a_second(bool isComplete, int claims)
    {
        _server.Command(
            new StandbyCommand.SetRecord(_server.CreateRecord() with { IsSecond = true, IsComplete = isComplete }));

        _server.Answer(_server.LastAsked<StandbyQuestion.Fetch>(), StandbyAnswer.NotInPair);
        _server.Answer(_server.LastAsked<StandbyQuestion.Position>(), StandbyAnswer.NotInPair);

        Assert.Equal(claims, _server.Asked<StandbyQuestion.Claim>().Length);
    }

    [Fact]
    public void Tree_that_was_promoted_with_the_other_ensemble_does_not_match_the_root_tree()
    {
        var root = _server.CreateRecord() with { Generation = 3 };
        var (promotedThere, promotedHere) = (root.Promote(4, default), root.Promote(5, default));

        Assert.NotNull(MixedHistories.DescribePromoted("shop", promotedThere, root));
        Assert.NotNull(MixedHistories.DescribePromoted("shop", root, promotedThere));
        Assert.Null(MixedHistories.DescribePromoted("shop", promotedHere, root));
        Assert.Null(MixedHistories.DescribePromoted("shop", root with { Generation = 2 }, promotedThere));
    }

    [Fact]
    public void Leader_that_has_ignored_a_forwarded_request_steps_down_instead_of_serving()
    {
        var ensemble = new TestEnsemble(3);
        var leader = ensemble.Leader;
        leader.Join(leader.CreateRecord());
        ensemble.Kill(leader);
        leader.Restart();
        leader.Run(new ReplicaInput.Tick());
        var epoch = leader.Peer.CurrentEpoch;

        ensemble.Forge(ensemble[1], leader, [1]);
        leader.Permit();

        Assert.True(leader.Peer.CurrentEpoch > epoch);
    }

    [Theory]
    [InlineData(2, 1, true)]
    [InlineData(3, 1, false)]
    [InlineData(2, 2, false)]
    public void Active_leader_records_one_changed_voter_of_the_standby_of_its_generation(
        int voters, int generation, bool isRecorded)
    {
        var standby = new TestEnsemble(1).Leader;
        _server.Join(_server.CreateRecord());
        standby.Command(new StandbyCommand.SetRecord(standby.CreateRecord() with { IsSecond = true }));
        var report = new StandbyQuestion.Servers(
            7, generation, [.. Enumerable.Range(1, voters).Select(id => new StandbyServer(new(id), "host"))]);

        Assert.Equal(("Permitted", "Permitted"), (_server.Request(report), standby.Request(report)));

        var counts = (_server.State.Standby!.Remote.Servers.Count, standby.State.Standby!.Remote.Servers.Count);
        Assert.Equal((isRecorded ? 2 : 1, 1), counts);
    }

    [Theory]
    [InlineData(null, false, false)]
    [InlineData(false, true, false)]
    [InlineData(true, true, true)]
    public void Report_for_a_recovery_states_the_role_in_a_pair(bool? isSecond, bool isPaired, bool isStandby)
    {
        _server.Command(new StandbyCommand.SetRecord(
            isSecond is { } side ? _server.CreateRecord() with { IsSecond = side } : null));

        Assert.Equal((isPaired, isStandby), (_server.Core.Summary.IsPaired, _server.Core.Summary.IsStandby));
    }

    [Fact]
    public void Gaps_are_the_valid_fields_of_the_lineage_and_the_promotions_of_the_pair()
    {
        var data = "0 0 0 0 5:2 x:3 6:x 7:4:4"u8.ToArray();
        var promoted = (_server.CreateRecord() with { IsSecond = true }).Promote(2, new Zxid(8));
        var create = TestTransactions.Create(_server.State.Tree, Lineage.StoredPath, data);
        _server.State.Replay(new Txn(Zxid.Of(new(9), 1), TxnKind.Application, create));
        _server.State.Replay(new Txn(Zxid.Of(new(9), 2), TxnKind.Application, StandbyTranslation.Encode(promoted, 0)));

        Assert.Equal([5L, 8], _server.Core.Gaps.Select(gap => gap.Last.Value));
        Assert.True(_server.State.IsCutOff(Zxid.Of(new Epoch(10), 1)));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Restarted_tree_with_the_record_of_a_pair_waits_for_the_root_tree(bool wasPaired)
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        shop.Run(new ReplicaInput.RootStandbyChanged(new(wasPaired ? shop.CreateRecord() : null, 1, long.MaxValue)));
        shop.Restart();
        shop.Run(new ReplicaInput.Tick());

        shop.Ensemble.Advance(StandbyPermission.Lifetime - 1);
        Assert.Equal(!wasPaired, shop.Core.Status.Serving);
        shop.Ensemble.Advance(1);
        shop.Run(new ReplicaInput.Tick());
        Assert.True(shop.Core.Status.Serving);
    }

    [Fact]
    public void Tree_is_not_closed_for_a_switch_while_its_leader_cannot_propose()
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop", Zab = new() { MaxOutstanding = 1 } }).Leader;
        shop.Run(new ReplicaInput.RootStandbyChanged(new(shop.CreateRecord(), 1, long.MaxValue)));
        shop.ConfirmsWrites = false;
        new TestClient(shop).Connect();

        Assert.Equal("the tree cannot be closed now", shop.Try(new StandbyCommand.Close(5)));
        shop.Confirm();
        Assert.Equal("pending", shop.Try(new StandbyCommand.Close(5)));
    }

    [Fact]
    public void Only_the_leader_steps_down_for_a_new_lineage()
    {
        var shop = new TestEnsemble(3, new ReplicaOptions { Tree = "shop" });
        var input = new ReplicaInput.RootStandbyChanged(new(null, 0, 0) { Lineage = new(new Epoch(1), default, 0) });

        shop[1].Step(input);
        shop[3].Step(input);

        Assert.Equal((true, false), (shop[1].Core.Status.Serving, shop[3].Core.Status.Serving));
    }

    [Theory]
    [InlineData(3, "participant", 1, true)]
    [InlineData(4, "participant", 1, false)]
    [InlineData(3, "participant", 2, false)]
    [InlineData(3, "witness", 1, false)]
    public void Voters_match_the_record_only_with_its_ids_and_equal_votes(
        int third, string role, int weight, bool matches)
    {
        var record = new TestEnsemble(3).Leader.CreateRecord();
        var lines = $"{ServerChanges.Lines(1, 2)},server.{third}=h:1:2:{role}"
            + (weight == 1 ? "" : $",group.1=1:2:3,weight.3={weight}");

        var problem = record.FindServerListProblem(MembershipListFormat.Parse(lines.Replace(',', '\n')).ToQuorum());

        Expect.Refusal(matches ? null : "but the pair began with 1, 2, 3", problem);
    }

    [Fact]
    public void Restore_does_not_leave_the_epochs_of_the_active_ensemble()
    {
        var record = _server.CreateRecord();
        var (end, late) = (record.FollowingEpoch(1).Value, new Epoch(record.FollowingEpoch(1).Value - 2_048));

        Assert.Equal(end - 1, record.EpochAfterRestore(new Epoch(late.Value - 1)).Value);
        Assert.Equal(Epoch.None, record.EpochAfterRestore(late));
    }

    [Theory]
    [InlineData(true, true)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    public void Tree_issues_the_passwords_of_a_complete_pair_only_with_its_second_record(bool isComplete, bool hasOne)
    {
        var root = _server.CreateRecord() with { IsComplete = isComplete };

        var own = StandbyRecordRules.ForTree(root, hasOne ? root : null, 1, default);

        Assert.Equal(isComplete && hasOne, own.IsComplete);
    }

    [Fact]
    public void Password_of_an_ended_pair_is_valid_after_a_start_from_a_snapshot()
    {
        _server.Join(_server.CreateRecord() with { SessionKey = Enumerable.Repeat((byte)1, 32).ToArray() });
        var before = new TestClient(_server).Connect();
        before.Create("/a");
        Assert.Null(before.CloseReason ?? _server.Try(new StandbyCommand.SetRecord(null)));
        _server.SaveSnapshot();
        _server.Restart();
        _server.Run(new ReplicaInput.Tick());

        var after = new TestClient(_server).Connect(session: before.SessionId, password: before.Password);

        Assert.Equal(before.SessionId, after.SessionId);
    }

    [Fact]
    public void Server_that_has_the_permission_gives_no_ticket_during_an_election()
    {
        _server.Join(_server.CreateRecord());
        _server.Step(new ReplicaInput.Zab(new ZabInput.StepDown("the test elects")));
        Assert.Equal("this ensemble is active", _server.Try(new StandbyCommand.GiveTicket(9)));

        _server.Restart();

        Assert.Null(_server.Try(new StandbyCommand.GiveTicket(9)));
    }

    [Theory]
    [InlineData(7, 0)]
    [InlineData(8, 1)]
    public void First_copy_saves_the_nodes_of_a_tree_unless_they_are_of_the_same_pair(long pair, int saves)
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        var record = shop.CreateRecord();
        shop.Run(new ReplicaInput.RootStandbyChanged(new(record, 1, long.MaxValue)));
        new TestClient(shop).Connect().Create("/own");

        shop.Run(new ReplicaInput.RootStandbyChanged(
            new(record with { Pair = pair, IsSecond = true, NeedsCopy = true }, 1, 0)));

        Assert.Equal(
            (saves, 1 - saves),
            (shop.StandbyEffects.OfType<ReplicaEffect.SaveAlone>().Count(), shop.Asked<StandbyQuestion.Copy>().Length));
    }
}
