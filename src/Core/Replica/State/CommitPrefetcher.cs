using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.State;

/// <summary>Loads committed transactions, and the nodes that they change, into the processor's cache before they are applied.</summary>
internal sealed class CommitPrefetcher(ReplicaState state, ZabHistory history)
{
    private readonly NodePrefetcher _nodes = new();
    private Zxid _prefetched;

    /// <summary>Prefetches a batch that begins with the next transaction, unless an earlier batch included it or only a few are committed.</summary>
    /// <exception cref="FormatException">A transaction is corrupt.</exception>
    public void BeforeApply(Zxid next)
    {
        if (next > _prefetched && history.LastCommitted.Value - next.Value + 1 >= NodePrefetcher.MinBatchSize)
        {
            PrefetchBatch(history.RecentLog);
        }
    }

    private void PrefetchBatch(RecentTxnLog log)
    {
        var first = log.IndexAfter(state.LastApplied);
        var end = Math.Min(log.IndexAfter(history.LastCommitted), first + NodePrefetcher.BatchSize);
        for (var i = first; i < end; i++)
        {
            CacheLine.PrefetchStart(log[i].Payload.Span);
        }

        for (var i = first; i < end; i++)
        {
            _nodes.AddTransaction(Membership.ChangeOf(log[i]));
            _prefetched = log[i].Zxid;
        }

        _nodes.Load(state.Tree);
    }
}
