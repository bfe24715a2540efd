using System.Runtime.CompilerServices;
using GrainKeeper.Common;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests server 1 while a snapshot arrives for which it has released its tree.</summary>
public sealed class ReleasedStateTests
{
    private readonly TestEnsemble _ensemble = new(
        3,
        new ReplicaOptions { MaxBytesBesideCopy = 0, Zab = new ZabOptions { RecentTxns = 1, MaxDiffBytes = 0 } });

    [Fact]
    public void Old_tree_is_freed_before_the_copy_arrives()
    {
        var old = BeginCopy();
        GC.Collect();
        Assert.False(old.IsAlive);
        Assert.Equal(ServiceState.Copying.Refusal, new TestClient(_ensemble[1]).Connect(12_000).CloseReason);

        _ensemble.Release(_ensemble[3], _ensemble[1]);
        _ensemble.Run();

        Assert.True(_ensemble[1].Core is { IsStateReleased: false, Status.Serving: true });
        Assert.Equal(_ensemble[3].State.Tree.Count, _ensemble[1].State.Tree.Count);
    }

    [Fact]
    public void Interrupted_copy_restarts_the_replica_instead_of_voting()
    {
        BeginCopy();
        var effects = new List<Effect>();

        _ensemble[1].Core.Step(new ReplicaInput.Zab(new ZabInput.PeerLost(_ensemble[3].Id)), _ensemble.Now, effects);

        Assert.IsType<ZabEffect.Restart>(effects[^1]);
        Assert.Single(effects.OfType<ZabEffect.AbandonSnapshotInstall>());
        Assert.Empty(effects.OfType<ZabEffect.RoleChanged>());
    }

    [MethodImpl(MethodImplOptions.NoInlining)]
    private WeakReference BeginCopy()
    {
        var (learner, leader) = (_ensemble[1], _ensemble[3]);
        var reader = new TestClient(learner).Connect(12_000);
        reader.Create("/old");
        reader.Exists("/old", watch: true);
        var old = new WeakReference(learner.State.Tree.Store);
        _ensemble.Cut(learner, leader);
        var client = new TestClient(leader).Connect(12_000);
        Array.ForEach(["/a", "/b", "/c"], path => client.Create(path));
        _ensemble.Heal(learner, leader);
        _ensemble.Hold(leader, learner);
        learner.Step(new ReplicaInput.Zab(new ZabInput.Elected(leader.Id)));
        while (!learner.Core.IsStateReleased)
        {
            _ensemble.Run();
            Assert.True(_ensemble.DeliverOne(leader, learner));
        }

        return old;
    }
}
