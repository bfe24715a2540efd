using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests an ensemble of three whose server 1 lacks the last write, after other disks were emptied.</summary>
public class RestoreTests
{
    private const int Ephemeral = 1;
    private const int ClockEpoch = 122_163_200;

    private readonly TestEnsemble _ensemble = new(3);

    private readonly TestClient _idle;
    private readonly TestClient _writer;
    private readonly TestClient _program;
    private readonly Zxid _copied;
    private readonly Zxid _last;

    public RestoreTests()
    {
        (_idle, _writer) = (new TestClient(_ensemble[3]).Connect(), new TestClient(_ensemble[3]).Connect());
        _program = new TestClient(_ensemble[3]).Connect();
        foreach (var path in new[] { "/shop", "/shop/grainkeeper", "/shop/grainkeeper/transactions" })
        {
            _program.Create(path);
        }

        BeginTransaction(_program, 1);
        _idle.Create("/shop/owner", flags: Ephemeral);
        _copied = _ensemble[1].State.LastApplied;
        _ensemble.Kill(_ensemble[1]);
        _writer.Create("/lock");
        _last = _ensemble[3].State.LastApplied;
        _ensemble.Kill(_ensemble[2]);
        _ensemble.Kill(_ensemble[3]);
    }

    [Theory]
    [InlineData(EmptyReason.Unknown)]
    [InlineData(EmptyReason.LossAccepted)]
    internal void Restored_tree_knows_what_it_may_have_lost_and_expires_the_clients_that_saw_it(EmptyReason reason)
    {
        _ensemble[2].Empty(reason);
        _ensemble[3].Empty(reason);

        var (lineage, epoch) = Lead(1, order: reason == EmptyReason.Unknown ? new(new ServerId(1)) : null);

        Assert.True(lineage.MayHaveLost(_last.Epoch.Value + 1_000));
        Assert.False(lineage.MayHaveLost(epoch.Value));
        Assert.Equal((_idle.SessionId, 0), (Attach(_idle, _copied), Attach(_writer, _last)));
        _ensemble.Servers.ForEach(_ensemble.Kill);
        Assert.Equal(lineage, Lead(2).Lineage);
    }

    [Fact]
    public void Other_tree_refuses_clients_while_the_root_tree_is_being_restored()
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;

        shop.Run(new ReplicaInput.RootStandbyChanged(new(null, 0, long.MaxValue) { IsRestoring = true }));

        Assert.Equal(RestoreSession.Unfinished, new TestClient(shop).Connect().CloseReason);
    }

    [Fact]
    public void Program_with_a_transaction_from_before_the_restore_loses_its_session_and_so_cannot_commit()
    {
        _ensemble[2].Empty(EmptyReason.Unknown);
        _ensemble[3].Empty(EmptyReason.Unknown);

        Lead(1, order: new(new ServerId(1)));

        Assert.Equal(0, Attach(_program, _copied));
        var later = new TestClient(_ensemble[3]).Connect();
        BeginTransaction(later, 2);
        Assert.Equal(later.SessionId, Attach(later, _ensemble[3].State.LastApplied));
    }

    [Theory]
    [InlineData(false, ClockEpoch)]
    [InlineData(true, 8)]
    public void Leader_uses_its_clock_unless_the_order_has_applied_the_rule(bool isApplied, int expected)
    {
        LossStage? declares = isApplied ? LossStage.Declared : null;
        _ensemble[2].Empty(EmptyReason.Unknown);
        _ensemble[3].Empty(EmptyReason.Unknown);

        var (lineage, epoch) = Lead(1, order: new(new ServerId(1)) { Lost = new Epoch(7), Declares = declares });

        Assert.Equal((expected, epoch), (epoch.Value, lineage.CompleteFrom));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Recovery_without_any_trace_of_the_history_records_a_loss()
    {
        _ensemble.Servers.ForEach(s => s.Empty(EmptyReason.Unknown));

        var (lineage, epoch) = Lead(1, order: new(new ServerId(1)) { Lost = new Epoch(1) });

        Assert.True(lineage.MayHaveLost(_last.Epoch.Value + 1_000));
        Assert.Equal(epoch, lineage.CompleteFrom);
    }

    [Fact]
    public void Healthy_tree_follows_the_epochs_of_a_recovered_one_without_a_loss()
    {
        var server = new TestEnsemble(1).Leader;
        new TestClient(server).Connect();

        Assert.Equal([1, 150_000, ClockEpoch], [Align(150_000, 4), Align(150_000, 2), Align(ClockEpoch, 6)]);
        var started = server.TransactionLogEvents.OfType<TransactionLogEvent.LeadershipStarted>();
        Assert.Equal([default, default, default], started.Select(s => s.Lineage));

        int Align(int highest, int seconds)
        {
            while (seconds-- > 0 && EpochAlignment.Check(server.Core.Status, new Epoch(highest)) is { } input)
            {
                server.Run(input);
                server.Ensemble.Advance(1_000);
            }

            return server.Peer.CurrentEpoch.Value;
        }
    }

    [Fact]
    public void Server_beside_a_damaged_majority_names_the_remedy()
    {
        _ensemble[1].Restart();

        Assert.Null(ReportDamage(2));
        Assert.Equal("server 2, 3 has damaged data, and the others are no majority: run 'gk recover'", ReportDamage(3));

        string? ReportDamage(int id)
        {
            var peer = new ReplicaSummary(new ServerId(id), ReplicaCondition.Damaged);
            _ensemble[1].Step(new ReplicaInput.Zab(new ZabInput.PeerSurveyed(peer.Server, peer)));
            return _ensemble[1].Core.Status.LeadershipObstacle;
        }
    }

    [Fact]
    public void Growing_by_new_servers_skips_no_epoch_and_loses_nothing()
    {
        _ensemble[1].Empty(EmptyReason.Unknown);
        _ensemble[2].Empty(EmptyReason.Unknown);

        var (lineage, epoch) = Lead(3, order: new(new ServerId(3)) { AreEmptyVotersNew = true });

        Assert.Equal((default(Lineage), _last.Epoch.Next()), (lineage, epoch));
        Assert.Equal(_program.SessionId, Attach(_program, _last));
    }

    [Fact]
    public void Tree_from_before_the_restore_of_the_root_continues_in_its_epoch()
    {
        var server = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        new TestClient(server).Connect();

        server.Run(new ReplicaInput.RootStandbyChanged(new RootStandbyState(null, 0, 0)
        {
            Lineage = new Lineage(new Epoch(300_000), default, 0),
        }));

        Assert.Equal((300_000, true), (server.Peer.CurrentEpoch.Value, server.Core.Status.Serving));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Replica_learns_the_ends_of_epochs_only_from_serving_peers_of_its_history()
    {
        Lead(3);
        new TestClient(_ensemble[3]).Connect();
        var (summary, older) = (_ensemble[3].Core.Summary, new EpochEnd(_copied, new Epoch(9)));
        Assert.Equal([new EpochEnd(_last, _last.Epoch.Next())], summary.EpochEnds);

        Assert.Contains(older, Report(summary));
        Assert.DoesNotContain(older, Report(summary with { Serves = false }));
        Assert.DoesNotContain(older, Report(summary with { History = new HistoryId(77) }));

        IReadOnlyList<EpochEnd> Report(ReplicaSummary peer)
        {
            var received = ReplicaSummary.Decode((peer with { EpochEnds = [older] }).Encode());
            _ensemble[1].Step(new ReplicaInput.Zab(new ZabInput.PeerSurveyed(peer.Server, received)));
            return _ensemble[1].Core.EpochEnds;
        }
    }

    [Fact]
    public void Replacing_a_minority_of_the_disks_loses_nothing()
    {
        _ensemble[2].Empty(EmptyReason.Unknown);

        var (lineage, epoch) = Lead(3);

        Assert.Equal((default(Lineage), _last.Epoch.Next()), (lineage, epoch));
        Assert.Equal(_writer.SessionId, Attach(_writer, _last));
        Assert.Equal(_program.SessionId, Attach(_program, _copied));
    }

    [Fact]
    public void New_tree_begins_in_the_epoch_of_a_restored_root_and_has_lost_nothing()
    {
        var server = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }, elect: false)[1];
        server.Step(new ReplicaInput.RootStandbyChanged(new(null, 0, 0) { Floor = new Epoch(ClockEpoch) }));

        server.Ensemble.Elect(1);

        Assert.Equal((ClockEpoch, 0), (server.Peer.CurrentEpoch.Value, server.Core.Gaps.Count));
    }

    [Fact]
    public void Epoch_of_a_restore_by_version_0_4_shows_the_loss() =>
        Assert.True(Lead(3, accepted: new Epoch(3_000_000)).Lineage.MayHaveLost(_last.Epoch.Value));

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Epoch_of_a_finished_migration_neither_shows_nor_hides_a_loss(bool isLost)
    {
        _ensemble.Servers[..(isLost ? 2 : 0)].ForEach(s => s.Empty(EmptyReason.LossAccepted));

        var (lineage, _) = Lead(3, accepted: new Epoch(Core.Migration.MigrationRules.EpochsOfMigration + 1));

        Assert.Equal(isLost, lineage.MayHaveLost(_last.Epoch.Value));
    }

    [Theory]
    [InlineData(59_999, null)]
    [InlineData(60_000, "the machines' clocks differ")]
    public void Restore_waits_while_the_clock_of_an_emptied_server_differs(long ahead, string? obstacle)
    {
        _ensemble.Servers[1..].ForEach(s => s.Empty(EmptyReason.LossAccepted));
        _ensemble.Servers.ForEach(s => s.Restart());
        foreach (var (id, clock) in new[] { (2, _ensemble.Now.Wall + ahead), (3, 0) })
        {
            var report = _ensemble[id].Core.Summary with { Clock = clock };
            _ensemble[1].Step(new ReplicaInput.Zab(new ZabInput.PeerSurveyed(report.Server, report)));
        }

        _ensemble[1].Run(new ReplicaInput.Tick());

        Expect.Refusal(obstacle, _ensemble[1].Core.Status.LeadershipObstacle);
        Assert.Equal(obstacle is null, _ensemble[1].Core.Status.Serving);
    }

    [Fact]
    public void Held_connection_with_an_open_transaction_does_not_continue_after_a_restore()
    {
        _ensemble.Servers.ForEach(s => s.Restart());
        _ensemble.Elect(3);
        var (idle, program) = (new TestClient(_ensemble[1]).Connect(), new TestClient(_ensemble[1]).Connect());
        BeginTransaction(program, 2);

        _ensemble.Servers[1..].ForEach(_ensemble.Kill);
        _ensemble.Servers[1..].ForEach(s => s.Empty(EmptyReason.LossAccepted));
        _ensemble.Servers[1..].ForEach(s => s.Restart());
        _ensemble[1].Run(new ReplicaInput.Tick());

        Assert.Equal(ErrorCode.Ok, idle.Exists("/shop").Error);
        Assert.Equal("its session cannot continue here after an election", program.CloseReason);
    }

    private static void BeginTransaction(TestClient program, int id)
    {
        program.Create($"/shop/grainkeeper/transactions/{id}");
        program.Create($"/shop/grainkeeper/transactions/{id}/owner", flags: Ephemeral);
    }

    private long Attach(TestClient before, Zxid seen) => new TestClient(_ensemble[2])
        .Connect(session: before.SessionId, password: before.Password, seen: seen.Value).SessionId;

    /// <summary>Starts all servers. A restore needs a second election, for its epoch.</summary>
    private (Lineage Lineage, Epoch Epoch) Lead(
        int leader, Epoch accepted = default, ZabInput.RecoveryOrdered? order = null)
    {
        _ensemble.Servers.ForEach(s => s.Restart());
        _ensemble[leader].Peer.NoteAcceptedEpoch(accepted);
        if (order is not null)
        {
            _ensemble[leader].Step(new ReplicaInput.Zab(order));
        }

        for (var i = 0; i < 2 && !_ensemble[leader].Core.Status.Serving; i++)
        {
            _ensemble.Servers.ForEach(s => s.Step(new ReplicaInput.Zab(new ZabInput.Elected(new ServerId(leader)))));
            _ensemble.Run();
        }

        var started = _ensemble.Leader.TransactionLogEvents.OfType<TransactionLogEvent.LeadershipStarted>().Last();
        return (started.Lineage, started.Epoch);
    }
}
