using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Runs three replicas and the <see cref="RecoveryProcedure"/> through successive losses.</summary>
public sealed class LossChainTests
{
    private const int EpochsOfSwitch = 65_536;

    private readonly TestEnsemble _ensemble = new(3);

    /// <summary>An empty disk after <c>grainkeeper accept-loss</c>.</summary>
    private static DiskImage Accepted => new() { EmptyReason = EmptyReason.LossAccepted };

    [Fact]
    [Trait("Tier", "Full")]
    public void Tokens_rise_through_any_chain_of_restores_recoveries_switches_and_migrations()
    {
        for (var seed = 0; seed < 100; seed++)
        {
            new LossChainTests().RunChain(seed);
        }
    }

    [Theory]
    [InlineData("recovered")]
    [InlineData("interrupted")]
    [InlineData("marked")]
    [InlineData("undeclared")]
    [InlineData("restored")]
    public void Disk_of_a_trial_does_not_disturb_a_serving_quorum(string kind)
    {
        var (original, trial) = Fork(kind);
        Start(trial, original, original);
        Elect(new(3), 2, 3);
        var (client, epoch) = (new TestClient(_ensemble[2]).Connect(), _ensemble[3].Peer.AcceptedEpoch);

        Elect(new(3), 1);
        SurveyAll();

        Assert.Equal("/later", client.Create("/later"));
        Assert.Equal([true, false, false], _ensemble.Servers.Select(s => s.Peer.IsExcluded));
        Assert.Equal((epoch, trial.Last), (_ensemble[3].Peer.AcceptedEpoch, _ensemble[1].Image.Last));
    }

    [Theory]
    [InlineData("recovered")]
    [InlineData("interrupted")]
    [InlineData("restored")]
    public void Disk_of_a_trial_gets_no_promise_if_it_wins_an_election(string kind)
    {
        var (original, trial) = Fork(kind);
        Start(trial, original, original);

        Elect(new(1));

        Assert.All([2, 3], id => Assert.Equal(original.AcceptedEpoch, _ensemble[id].Peer.AcceptedEpoch));
    }

    [Theory]
    [InlineData("recovered", false)]
    [InlineData("recovered", true)]
    [InlineData("restored", false)]
    [InlineData("restored", true)]
    public void Quorum_stops_only_for_a_successor_that_serves_at_a_listed_address(string kind, bool isElsewhere)
    {
        var (original, _) = Fork(kind);
        var successor = _ensemble[1].Core.Summary;
        Start(original, original, original);
        Elect(new(3), 2, 3);

        _ensemble[3].Run(
            new ReplicaInput.Zab(new ZabInput.PeerSurveyed(new(1), successor) { IsElsewhere = isElsewhere }));

        Assert.Equal(isElsewhere ? ReplicaCondition.Complete : ReplicaCondition.Foreign, _ensemble[3].Peer.Condition);
    }

    [Fact]
    public void Trial_and_real_recovery_with_the_same_epoch_do_not_mix()
    {
        var (original, trial) = Fork("recovered");
        Start(null, original, null);
        Recover(new());
        var real = _ensemble[3].Image.Copy();
        trial.Loss = trial.Loss with { Tag = new(99) };
        Start(trial, real, real);

        Elect(new(1));
        SurveyAll();

        Assert.Equal((trial.Loss.Epoch, real.AcceptedEpoch), (real.Loss.Epoch, _ensemble[2].Peer.AcceptedEpoch));
        Assert.Equal([true, false, false], _ensemble.Servers.Select(s => s.Peer.IsExcluded));
        Assert.Equal(real.Loss, ReplicaSummary.Decode(_ensemble[2].Core.Summary.Encode()).Loss);
    }

    [Fact]
    public void Declaration_that_an_earlier_version_has_never_recorded_stops_no_server()
    {
        var stale = new LossRecord(_ensemble[1].Peer.HistoryId, Token().Epoch, LossStage.Declared);
        var old = _ensemble[1].Core.Summary with { Loss = stale };
        _ensemble[3].Run(new ReplicaInput.Zab(new ZabInput.PeerSurveyed(new(1), old)));
        Assert.Null(_ensemble[3].Peer.StateDifference);
        _ensemble[1].Image.Loss = stale;
        Start([.. _ensemble.Servers.Select(s => s.Image.Copy())]);

        SurveyAll();
        Elect(new(1));

        Assert.All(_ensemble.Servers, s => Assert.Equal((true, default), (s.Core.Status.Serving, s.Image.Loss)));
    }

    [Fact]
    public void Returned_majority_stays_stopped_when_its_successor_no_longer_serves()
    {
        var (lost, recovered) = Fork("recovered");
        Start(recovered, lost, lost);
        _ensemble[3].Peer.NoteAcceptedEpoch(recovered.AcceptedEpoch.Next());
        Elect(new(3), 2, 3);
        var client = new TestClient(_ensemble[3]).Connect();

        _ensemble[3].Run(new ReplicaInput.Zab(new ZabInput.LossReported(new(1), recovered.Loss)));
        SurveyAll();
        SurveyAll();

        Assert.NotNull(client.CloseReason);
        Assert.Equal([true, false, true], _ensemble.Servers.Select(s => s.Peer.IsExcluded));
        Assert.Equal([new StoredRival(new(1), lost.HistoryId, Prevails: true)], _ensemble[3].Peer.Survey.ToStored());
    }

    [Theory]
    [InlineData(-3)]
    [InlineData(3)]
    public void Copy_that_is_marked_as_restored_joins_the_others_late(int seconds)
    {
        var (late, recovered) = Fork("recovered");
        late.AcceptedEpoch = new(recovered.Loss.Epoch.Value + seconds);
        late.Loss = new(late.HistoryId, late.AcceptedEpoch, LossStage.Declared);
        Start(late, recovered, recovered);
        Elect(new(3), 2, 3);

        Elect(new(3));
        Elect(new(3));

        Assert.All(_ensemble.Servers, s => Assert.Equal((true, recovered.Loss), (s.Core.Status.Serving, s.Image.Loss)));
    }

    [Fact]
    public void Recovery_without_any_readable_record_records_a_loss()
    {
        var token = Token();
        Start(null, null, null);

        Recover(new(From: new(3)));

        Assert.True(LineageNode.Read(_ensemble[1].State.Tree).MayHaveLost(token.Epoch.Value));
    }

    [Fact]
    public void Next_leader_records_a_loss_whose_first_leader_has_failed_before_its_transaction()
    {
        var token = Token();
        Start(_ensemble[3].Image.Copy(), null, null);
        Recover(new(Above: token));
        var interrupted = _ensemble[2].Image.Copy();
        interrupted.Truncate(token);
        interrupted.Loss = interrupted.Loss with { Stage = LossStage.Declared };
        Start(null, interrupted, interrupted);
        _ensemble.Kill(_ensemble[1]);

        _ensemble.Elect(3);

        Assert.Equal(interrupted.Loss with { Epoch = new(1_001), Stage = LossStage.Recorded }, _ensemble[3].Image.Loss);
        Assert.True(_ensemble[3].State.IsCutOff(new Zxid(token.Value + 1)));
    }

    [Fact]
    public void Server_that_has_followed_a_recovery_with_an_earlier_version_keeps_its_data()
    {
        Token();
        Start(_ensemble[3].Image.Copy(), null, null);
        Recover(new());
        _ensemble[2].Image.Loss = default;
        Start([.. _ensemble.Servers.Select(s => s.Image.Copy())]);

        _ensemble[2].Run(new ReplicaInput.Zab(new ZabInput.LossReported(new(1), _ensemble[1].Image.Loss)));
        Elect(new(1));

        Assert.True(_ensemble[2].Core.Status.Serving);
    }

    [Fact]
    public void Declared_rollback_ends_a_session_that_has_already_continued()
    {
        var (client, seen) = (new TestClient(_ensemble[2]).Connect(), Token());

        Recover(new(IsRolledBack: true));

        Assert.NotNull(client.CloseReason);
        Assert.Equal(0, new TestClient(_ensemble[2])
            .Connect(session: client.SessionId, password: client.Password, seen: seen.Value).SessionId);
    }

    [Fact]
    public void Ensemble_that_is_founded_for_a_backup_starts_no_transactions_until_it_admits_clients()
    {
        Start(null, null, null);
        var procedure = new RecoveryProcedure(new());
        Finish(procedure, root => procedure.Found(root, new Epoch(500)));
        Start([.. _ensemble.Servers.Select(s => s.Image.Copy())]);
        _ensemble[3].TransactionLogEvents.Clear();
        _ensemble.Elect(3);
        Assert.All(_ensemble.Servers, s => Assert.True(s.Core.Status.IsRestoring));
        Assert.Empty(_ensemble[3].TransactionLogEvents);

        Finish(procedure, procedure.Admit);

        Assert.Equal(501, Token().Epoch.Value);
        Assert.Single(_ensemble[3].TransactionLogEvents.OfType<TransactionLogEvent.LeadershipStarted>());
    }

    [Fact]
    public void Accepted_loss_waits_while_the_clock_precedes_the_data()
    {
        Token();
        _ensemble.Jump(-LossEpoch.ClockTolerance);
        Start(_ensemble[3].Image.Copy(), Accepted, Accepted);

        Elect(new(1));

        Assert.Contains("set the clocks", _ensemble[1].Core.Status.LeadershipObstacle, StringComparison.Ordinal);
        Assert.Equal(ZabPhase.Discovery, _ensemble[1].Peer.Phase);
    }

    [Fact]
    public void Accepted_loss_does_not_cover_an_unfinished_copy()
    {
        var (client, names) = (new TestClient(_ensemble[3]).Connect(), 0);
        while (names < 4)
        {
            client.Create($"/{names++}", new string('x', 300_000));
        }

        var begun = _ensemble[3].State.LastApplied;
        _ensemble[3].SaveSnapshot(() => client.Create($"/{names++}"));
        var unfinished = _ensemble[3].Image.Copy();
        unfinished.Truncate(begun);
        Start(unfinished, Accepted, Accepted);

        Elect(new(1));

        Assert.Equal("its copy is unfinished: run 'gk recover'", _ensemble[1].Core.Status.LeadershipObstacle);
    }

    private void RunChain(int seed)
    {
        var (random, highest, copies) = (new Random(seed), Token(), new List<DiskImage>());
        for (var step = 0; step < 12; step++)
        {
            copies.Add(_ensemble[1].Image.Copy());
            _ensemble.Jump(1_000L << random.Next(22));

            // The operator names the highest token if 'gk status' has asked for that, and sometimes without a need.
            var isAhead = LossEpoch.TimeOf(highest.Epoch.Next()) > _ensemble.Now.Wall;
            var above = isAhead || random.Next(4) == 0 ? highest : default;
            var (copy, kind) = (copies[random.Next(copies.Count)], random.Next(7));
            switch (kind)
            {
                case 0 when !isAhead:
                    Start(copy, Accepted, Accepted);
                    Elect(new(1));
                    Elect(new(1));
                    break;
                case 0 or 1:
                    Start(copy, null, null);
                    Recover(new(Above: above));
                    break;
                case 2:
                    Start(copy, copy, copy);
                    Recover(new(Above: above, IsRolledBack: true));
                    break;
                case 3:
                    Start(null, null, null);
                    var procedure = new RecoveryProcedure(new());
                    var first = LossEpoch.Choose(_ensemble.Now.Wall, copy.Last.Epoch, above.Epoch);
                    Finish(procedure, root => procedure.Found(root, first));
                    Finish(procedure, procedure.Admit);
                    break;
                default:
                    // An election, a switch or a migration: only its distance matters here.
                    Start(copies[^1], copies[^1], copies[^1]);
                    var skipped = kind == 4 ? 0 : kind == 5 ? EpochsOfSwitch : MigrationRules.EpochsOfMigration;
                    _ensemble[1].Peer.NoteAcceptedEpoch(new Epoch(highest.Epoch.Value + skipped));
                    Elect(new(1));
                    break;
            }

            var (token, lineage) = (Token(), LineageNode.Read(_ensemble[1].State.Tree));
            Assert.True(
                token > highest && lineage.MayHaveLost(highest.Epoch.Value) == (kind < 4),
                $"seed {seed}, step {step} of kind {kind}: {token} after {highest}, {lineage}");
            highest = token;
        }
    }

    /// <summary>Returns a disk, and what a recovery or restore has made of it.</summary>
    private (DiskImage Original, DiskImage Later) Fork(string kind)
    {
        Token();
        var (original, procedure) = (_ensemble[3].Image.Copy(), new RecoveryProcedure(new()));
        original.HistoryId = new HistoryId(77);
        Start(kind == "restored" ? null : original, null, null);
        Finish(procedure, root => kind == "restored"
            ? procedure.Found(root, new Epoch(500), original.HistoryId)
            : procedure.Recover([root], 0));
        var later = _ensemble[1].Image.Copy();
        if (kind is "interrupted" or "marked")
        {
            later.Truncate(original.Last);
            later.Loss = later.Loss with { Stage = LossStage.Declared };
            later.CurrentEpoch = kind == "marked" ? original.CurrentEpoch : later.CurrentEpoch;
        }

        later.Loss = kind == "undeclared" ? default : later.Loss;
        return (original, later);
    }

    private void SurveyAll() => _ensemble.Servers.ForEach(server => _ensemble.Servers.FindAll(s => s != server)
        .ForEach(s => server.Run(new ReplicaInput.Zab(new ZabInput.PeerSurveyed(s.Peer.Self, s.Core.Summary)))));

    private Zxid Token()
    {
        Assert.NotEqual(0, new TestClient(_ensemble.Leader).Connect().SessionId);
        return _ensemble.Leader.State.LastApplied;
    }

    /// <summary>Restarts all servers with other disks; null stands for an empty one.</summary>
    private void Start(params DiskImage?[] disks)
    {
        _ensemble.Servers.ForEach(_ensemble.Kill);
        foreach (var (server, disk) in _ensemble.Servers.Zip(disks))
        {
            server.Image.Restore(disk ?? new DiskImage());
            server.Restart();
        }
    }

    private void Elect(ServerId leader, params int[] only)
    {
        _ensemble.Servers.FindAll(s => only.Length == 0 || only.Contains(s.Peer.Self.Value))
            .ForEach(s => s.Step(new ReplicaInput.Zab(new ZabInput.Elected(leader))));
        _ensemble.Run();
    }

    private void Recover(RecoveryRequest request)
    {
        var procedure = new RecoveryProcedure(request);
        Finish(procedure, root => procedure.Recover([root], 0));
    }

    private void Finish(RecoveryProcedure procedure, Func<TreeReports, RecoveryAction> step)
    {
        for (var round = 0; round < 20; round++)
        {
            var reports = _ensemble.Servers.ConvertAll(s => s.Core.Summary with { Clock = _ensemble.Now.Wall });
            switch (step(new("root", reports, _ensemble[1].Peer.Leader)))
            {
                case RecoveryAction.Ask question:
                    procedure.Confirm(question);
                    break;
                case RecoveryAction.Wait wait:
                    foreach (var (_, replica, kind, details, _) in wait.Orders)
                    {
                        _ensemble[replica.Server.Value].Run(new ReplicaInput.RecoveryOrdered(kind, details));
                    }

                    Elect(wait.Tree.Plan.Leader);
                    break;
                case var end:
                    Assert.True(end is RecoveryAction.Done, $"{end}");
                    return;
            }
        }

        Assert.Fail("the procedure does not end");
    }
}
