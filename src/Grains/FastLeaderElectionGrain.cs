using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Election;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Grains.Election;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Trees;
using Orleans.Concurrency;
using Orleans.GrainDirectory;

namespace GrainKeeper.Grains;

/// <summary>Owns this server's part in the leader elections of one tree. Its key is <c>tree/server</c>.</summary>
/// <remarks>
/// <para>
/// <see cref="TreeManager"/> calls the grain when the tree starts, and the first call creates the election. The
/// election ends with the activation or the tree.
/// </para>
/// <para>
/// Whenever the replica of <see cref="ZNodeTreeGrain"/> has no leader, it starts a round with its epoch and last zxid.
/// The election grains exchange votes through <see cref="DeliverPeerBatch"/>, and adopt the best one: the highest
/// epoch, then zxid, then server id. When a quorum agrees, each grain reports the winner to the replica on its silo.
/// </para>
/// </remarks>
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

    /// <summary>Creates the election, and connects its result to the replica, which then leads or follows.</summary>
    private static ElectionHost CreateElection(TreeHost tree) =>
        new(tree.Context, result => tree.Replica?.ReportElection(result));

    /// <summary>
    /// Starts the election unless it runs; null if it must not run. Every call checks this, because the activation
    /// can outlive a tree that is deleted and created again.
    /// </summary>
    private ElectionHost? Start() => trees.Find(_key.Tree)?.GetOrStartElection(CreateElection);
}
