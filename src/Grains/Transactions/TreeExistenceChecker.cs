using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Checks whether a tree exists. This server cannot decide that alone: its copy of the root tree may be out of date and lack new trees, and a tree that does
/// not run here may just not have started yet. So the leader of the root tree is queried, and a quorum confirms its leadership after the query has arrived.
/// </summary>
/// <remarks>
/// A host asks about the trees of silent participants after three resends of a decision. Before the decision it asks
/// with the first repeated Prepare, so that a mistyped name does not block the other participants. In Paxos Commit a
/// deleted participant then starts a ballot, because a re-created tree may still vote.
/// </remarks>
/// <param name="self">This server.</param>
/// <param name="trees">The trees that run on this server.</param>
/// <param name="grains">Creates references to the leader's grain.</param>
/// <param name="liveness">Which peers are up.</param>
/// <param name="timeout">The timeout of the query.</param>
/// <param name="logger">Receives the reason if the leader does not answer.</param>
internal sealed class TreeExistenceChecker(ServerId self, TreeHosts trees, IGrainFactory grains, IPeerLiveness liveness, TimeSpan timeout, ILogger logger)
{
    // Reading the records of this role only serves as a barrier. The role never exists.
    private static readonly TransactionRoleKey ProbeRole = new(new TransactionId(TreeName.Root, 1, 1), TransactionRole.Coordinator);
    private readonly Lock _gate = new();
    private Task<string[]?> _asking = Task.FromResult<string[]?>(null);
    private Task<string[]?>? _next;

    /// <summary>Whether a tree was deleted or never existed. False also if that is unknown at present.</summary>
    public async Task<bool> IsDeletedAsync(string tree) =>
        // A tree that runs on this server exists, or this server will soon learn of its deletion; the next call then queries the leader.
        tree != TreeName.Root && trees.Find(tree) is null && await AskAsync() is { } listed && !listed.Contains(tree, StringComparer.Ordinal);

    /// <summary>Returns the trees except the root tree, if this server leads the root tree and a quorum confirms that after the call; otherwise null. For other servers.</summary>
    public async Task<string[]?> ListAsync()
    {
        if (trees.Find(TreeName.Root)?.Replica is not { } replica
            || await replica.InspectAsync(ReplicaReportParts.None, 0) is not { Status: { Role: ReplicaRole.Leading } before }
            || await replica.TransactionLogClient.ReadAsync(before.CurrentEpoch.Value, ProbeRole) is null)
        {
            return null;
        }

        // If the state was reloaded in the meantime, it may be older than the barrier.
        return await replica.InspectAsync(ReplicaReportParts.Trees, int.MaxValue) is { } view && view.Status.Role == ReplicaRole.Leading && view.Status.CurrentEpoch == before.CurrentEpoch
            ? [.. view.Report.Trees.Select(t => t.Name)]
            : null;
    }

    // Many callers query at the same time when a tree was deleted, so only one query runs at a time. A running query may have
    // started before a caller arrived, and its result may be too old for that caller. Such callers therefore share the next query.
    private Task<string[]?> AskAsync()
    {
        lock (_gate)
        {
            if (_next is not null)
            {
                return _next;
            }

            return _asking.IsCompleted ? _asking = AskLeaderAsync() : _next = AskAfterAsync(_asking);
        }
    }

    private async Task<string[]?> AskAfterAsync(Task<string[]?> last)
    {
        await ((Task)last).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ForceYielding);
        Task<string[]?> mine;
        lock (_gate)
        {
            _next = null;
            mine = _asking = AskLeaderAsync();
        }

        return await mine;
    }

    private async Task<string[]?> AskLeaderAsync()
    {
        await Task.Yield();
        if (trees.Find(TreeName.Root)?.Replica?.Leader is not { } leader)
        {
            return null;
        }

        var answer = grains.GetGrain<ITransactionMonitorGrain>(ServerGrainKey.Format(TreeName.Root, leader)).ListTrees();
        answer.Ignore();
        try
        {
            return await answer.WaitAsync(timeout, leader == self ? CancellationToken.None : liveness.DownToken(leader));
        }
        catch (Exception e)
        {
            logger.LogDebug("Server {Leader} does not return the list of trees: {Problem}", leader, e.Message);
            return null;
        }
    }
}
