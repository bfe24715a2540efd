using GrainKeeper.Core.Quorum;
using GrainKeeper.Storage.ZooKeeper;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// Restores a tree from a snapshot in ZooKeeper's format, with requests like those of clients: all servers apply them, and nodes that are already equal do not change. Versions and timestamps start again.
/// </summary>
/// <param name="trees">The trees of this server.</param>
public sealed class SnapshotRestore(ITreeTransfer trees)
{
    private const int MaxInFlight = 8;

    /// <summary>Restores the tree.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="snapshot">The snapshot. It is verified completely before anything is changed.</param>
    /// <param name="cancellationToken">Stops the restore, possibly halfway: changes that were already made remain.</param>
    /// <exception cref="ImportException">The snapshot is damaged, or a change was rejected; the message says which.</exception>
    /// <exception cref="IOException">This server does not serve the tree, or has stopped serving it.</exception>
    public async Task<RestoreReport> RunAsync(string tree, Stream snapshot, CancellationToken cancellationToken)
    {
        var wanted = await Task.Factory.StartNew(() => Read(snapshot), cancellationToken, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        var present = await trees.CopyAsync(tree, cancellationToken) ?? throw new IOException($"tree {tree} is not served here at present: try again, or use another server");
        var plan = new TreeRestorePlan(wanted, present.Tree);
        await using var session = new InternalSession();
        await session.BeginAsync(sink => trees.OpenInternal(tree, sink), cancellationToken);
        var inFlight = new Queue<(Task<ErrorCode> Outcome, string First)>();
        foreach (var request in plan.Requests())
        {
            if (inFlight.Count == MaxInFlight)
            {
                await CheckAsync(inFlight.Dequeue(), cancellationToken);
            }

            inFlight.Enqueue((await session.SendAsync(request.Type, request.End(), cancellationToken), request.First));
        }

        while (inFlight.TryDequeue(out var last))
        {
            await CheckAsync(last, cancellationToken);
        }

        return new RestoreReport(session.LastSeen > present.LastApplied ? session.LastSeen : present.LastApplied, plan.Created, plan.Changed, plan.Deleted, plan.Warnings);
    }

    private static ImportedTree Read(Stream snapshot)
    {
        var tree = ZooKeeperSnapshotReader.Read(snapshot, "the snapshot");
        return tree.Nodes.FirstOrDefault(n => n.Value.Acl is null).Key is { } path
            ? throw new ImportException($"the snapshot has no ACL for {path}, because the node was created while the snapshot was written: take another snapshot")
            : tree;
    }

    private static async Task CheckAsync((Task<ErrorCode> Outcome, string First) request, CancellationToken cancellationToken)
    {
        if (await request.Outcome.WaitAsync(cancellationToken) is not ErrorCode.Ok and var error)
        {
            throw new ImportException($"a change of {request.First} or of nodes after it was rejected: {error}. Stop the clients, and restore again: completed changes are skipped");
        }
    }
}

/// <summary>The result of a restore.</summary>
/// <param name="Last">The last transaction of the tree at the end of the restore.</param>
/// <param name="Created">The number of created nodes.</param>
/// <param name="Changed">The number of nodes that got other data or another ACL.</param>
/// <param name="Deleted">The number of deleted nodes, which the snapshot does not contain.</param>
/// <param name="Warnings">Warnings for the administrator.</param>
public sealed record RestoreReport(Zxid Last, int Created, int Changed, int Deleted, IReadOnlyList<string> Warnings);
