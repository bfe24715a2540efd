using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Elections;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Trees;
using Orleans.Concurrency;
using Orleans.GrainDirectory;

namespace GrainKeeper.Grains;

/// <summary>Receives calls for this server's part in a tree's elections, and passes them to its <see cref="ElectionHost"/>.</summary>
[PinnedToServer]
[GrainDirectory(NullGrainDirectory.Name)]
[KeepAlive]
[Reentrant]
internal sealed class FastLeaderElectionGrain(LocalServer local, TreeHosts trees, GrainKeeperServerOptions options) : Grain, IFastLeaderElectionGrain
{
    private ServerGrainKey _key;

    /// <inheritdoc/>
    public override Task OnActivateAsync(CancellationToken cancellationToken)
    {
        _key = local.ParseLocalKey(this.GetPrimaryKeyString());
        this.DeactivateWithoutTree(_key.Tree);
        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public override async Task OnDeactivateAsync(DeactivationReason reason, CancellationToken cancellationToken)
    {
        if (trees.Find(_key.Tree) is { } tree)
        {
            await tree.ResetAsync();
        }
    }

    /// <inheritdoc/>
    public Task<PeerBatchAck> DeliverPeerBatch(PeerBatch batch) => Task.FromResult(
        Start()?.Deliver(batch) ?? new PeerBatchAck(PeerBatchOutcome.NotReady, 0, "the tree does not run on this server (yet)"));

    /// <inheritdoc/>
    public async Task<ElectionStatus> GetStatus() => Start() is { } election
        ? await election.GetStatusAsync()
        : new ElectionStatus(_key.Tree, _key.Server.Value, options.ElectionAlgorithm, ServerRole.Stopped, 0, 0, 0, 0, 0);

    /// <summary>Starts the election with the first call; null if it must not run.</summary>
    private ElectionHost? Start() => trees.Find(_key.Tree)?.StartElection();
}
