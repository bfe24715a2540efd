using GrainKeeper.Contracts;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Finds the end of transactions whose home tree was deleted, for their commit barriers. All participants have logged
/// their votes before a barrier names the transaction. So it has finished when no tree has an unsettled role of it.
/// </summary>
/// <param name="trees">The trees of this server.</param>
/// <param name="finished">Receives each finished transaction, on any thread.</param>
internal sealed class DeletedHomeCheck(TreeHosts trees, Action<TransactionId> finished)
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);
    private readonly Lock _gate = new();
    private HashSet<TransactionId> _awaited = [];
    private Task _check = Task.CompletedTask;

    /// <summary>Notes that a barrier waits for a transaction. The caller repeats this while it waits.</summary>
    public void OnAwaited(TransactionId id)
    {
        if (trees.Find(id.Home) is { } home && IsHomeOf(home, id))
        {
            return;
        }

        lock (_gate)
        {
            _awaited.Add(id);
            if (_check.IsCompleted)
            {
                (var ids, _awaited) = (_awaited, []);
                _check = Task.WhenAll(Task.Run(() => CheckAsync(ids)), Task.Delay(Interval));
                _check.Ignore();
            }
        }
    }

    /// <summary>Reports those of some transactions that have no home and are known to have finished.</summary>
    public async Task CheckAsync(HashSet<TransactionId> ids)
    {
        try
        {
            // The first pass avoids the writes of the second while a participant is in doubt.
            await KeepFinishedAsync(ids, catchUp: false);
            await KeepFinishedAsync(ids, catchUp: true);
            ids.ToList().ForEach(finished);
        }
        catch (Exception e) when (e is IOException or OperationCanceledException)
        {
            // A tree does not serve here. The barriers ask again.
        }
    }

    private static bool IsHomeOf(TreeHost tree, TransactionId id) => new TransactionIdSequence(
        tree.Context.Tree, id.Incarnation, TransactionHostLeadershipListener.FirstIdOf(tree.Context.Created))
        .IsInRange(id);

    private async Task KeepFinishedAsync(HashSet<TransactionId> ids, bool catchUp)
    {
        if (ids.Count == 0)
        {
            return;
        }

        foreach (var tree in (await RemoveUnfinishedAsync(trees.Find(TreeName.Root), ids, catchUp)).Trees)
        {
            var host = trees.Find(tree.Name);
            await RemoveUnfinishedAsync(host?.Context.Created == tree.Created ? host : null, ids, catchUp);
        }
    }

    private async Task<ReplicaReport> RemoveUnfinishedAsync(TreeHost? host, HashSet<TransactionId> ids, bool catchUp)
    {
        var replica = host?.Replica ?? throw new IOException("the tree does not run on this server");
        using var timeout = new CancellationTokenSource(Timeout);
        await using var session = new InternalSession();
        if (catchUp)
        {
            // Opening a session is a write, so this replica then has all that was committed before.
            await session.BeginAsync(sink => trees.OpenInternal(replica.Tree, sink), timeout.Token);
        }

        var report = replica.InspectAsync(core =>
        {
            ids.RemoveWhere(id => IsHomeOf(host, id));
            ids.ExceptWith(core.Queries.UnsettledTransactions);
            return core.Status.Serving ? core.Report(ReplicaReportParts.Trees, int.MaxValue) : null;
        });
        return await report.WaitAsync(timeout.Token) ?? throw new IOException("the tree has no leader");
    }
}
