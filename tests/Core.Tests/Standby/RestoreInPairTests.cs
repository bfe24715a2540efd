using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests an active ensemble of three whose only remaining disk lacks the last write.</summary>
public class RestoreInPairTests
{
    private readonly TestEnsemble _ensemble = new(3);

    private readonly StandbyRecord _record;
    private readonly TestClient _writer;
    private readonly Zxid _copied;
    private readonly Zxid _lost;

    public RestoreInPairTests()
    {
        var leader = _ensemble.Leader;
        leader.Command(new StandbyCommand.SetRecord(_record = leader.CreateRecord()));
        _writer = new TestClient(leader).Connect();
        _copied = _ensemble[1].State.LastApplied;
        _ensemble.Kill(_ensemble[1]);
        _writer.Create("/lock");
        _lost = leader.State.LastApplied;
        foreach (var server in _ensemble.Servers.Skip(1))
        {
            _ensemble.Kill(server);
            server.Empty(EmptyReason.LossAccepted);
        }

        _ensemble.Servers.ForEach(s => s.Restart());
        _ensemble[1].Run(new ReplicaInput.Tick());
    }

    [Fact]
    public void Restored_ensemble_knows_of_the_loss_although_its_standby_has_nothing_newer()
    {
        _ensemble[1].Permit();

        var started = _ensemble[1].TransactionLogEvents.OfType<TransactionLogEvent.LeadershipStarted>().Last();
        Assert.True(started.Lineage.MayHaveLost(_record.ActiveEpoch(1).Value + 1_000));
        Assert.False(started.Lineage.MayHaveLost(started.Epoch.Value));
        Assert.True(started.Epoch < _record.FollowingEpoch(1));
        Assert.All(
            _ensemble[1].StandbyEffects.OfType<ReplicaEffect.StandbyChanged>().TakeLast(2),
            c => Assert.True(c.State.ServesUntil == 0 || c.State.Lineage == started.Lineage));
        var again = new TestClient(_ensemble[1])
            .Connect(session: _writer.SessionId, password: _writer.Password, seen: _lost.Value);
        Assert.Equal(0, again.SessionId);
        Assert.True(_ensemble[1].State.IsCutOff(_lost));
    }

    [Fact]
    public void Restored_ensemble_writes_nothing_before_the_standby_has_compared_its_data()
    {
        _ensemble.Advance(1_000);

        Assert.Equal((_copied, false), (_ensemble[1].Peer.LastLogged, _ensemble[1].Core.Status.Serving));
    }

    [Fact]
    public void Server_that_has_kept_running_while_the_others_lost_their_disks_asks_for_its_permission_again()
    {
        var ensemble = new TestEnsemble(3);
        var (survivor, leader) = (ensemble[1], ensemble.Leader);
        leader.Command(new StandbyCommand.SetRecord(leader.CreateRecord()));
        var writer = new TestClient(leader).Connect();
        var copied = survivor.State.LastApplied;
        ensemble.Cut(survivor, leader);
        writer.Create("/lock");
        foreach (var server in ensemble.Servers.Skip(1))
        {
            ensemble.Kill(server);
            server.Empty(EmptyReason.LossAccepted);
        }

        ensemble.Heal(survivor, leader);
        ensemble[2].Restart();
        ensemble[3].Restart();
        survivor.Run(new ReplicaInput.Tick());

        Assert.Equal((copied, false), (survivor.Peer.LastLogged, survivor.Core.Status.Serving));
        survivor.Permit();
        Assert.True(survivor.Core.Status.Serving);
    }

    [Fact]
    public void Another_tree_leaves_an_epoch_from_before_the_restore_of_root()
    {
        var tree = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        var epoch = _record.EpochAfterRestore(_copied.Epoch);

        tree.Run(new ReplicaInput.RootStandbyChanged(
            new RootStandbyState(_record, 1, long.MaxValue) { Lineage = default(Lineage).WithLossBefore(epoch) }));

        Assert.Equal(epoch, tree.Peer.CurrentEpoch);
    }
}
