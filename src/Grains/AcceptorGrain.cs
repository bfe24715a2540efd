using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Transactions;
using Orleans.Concurrency;
using Orleans.GrainDirectory;

namespace GrainKeeper.Grains;

/// <summary>Receives calls for this server's Paxos Commit acceptor, and for the Paxos Commit leaders that run on this server.</summary>
[PinnedToServer]
[GrainDirectory(NullGrainDirectory.Name)]
[KeepAlive]
[Reentrant]
internal sealed class AcceptorGrain(LocalServer local, TransactionHosts servers) : Grain, IAcceptorGrain
{
    /// <inheritdoc/>
    public override Task OnActivateAsync(CancellationToken cancellationToken)
    {
        var key = local.ParseLocalKey(this.GetPrimaryKeyString());
        return key.Tree == TreeName.Root
            ? Task.CompletedTask
            : throw new ServerUnavailableException($"acceptor '{key}': a server has one acceptor, '{ServerGrainKey.Format(TreeName.Root, key.Server)}'");
    }

    /// <inheritdoc/>
    public Task<PeerBatchOutcome> DeliverCommitBatch(CommitBatch batch)
    {
        var outcome = servers.Router.Check(batch) ?? servers.Router.Deliver(servers.Acceptor, batch);
        var isFull = outcome == PeerBatchOutcome.Accepted && servers.IsAcceptorNearlyFull;
        return Task.FromResult(isFull ? PeerBatchOutcome.NearlyFull : outcome);
    }
}
