using System.Diagnostics;
using System.Text;
using GrainKeeper.Contracts.Restore;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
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
    private static readonly TimeSpan _electionTimeout = TimeSpan.FromSeconds(30);

    /// <summary>The limits of the servers.</summary>
    internal ReplicaOptions Options { get; init; } = new();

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
        var plan = new TreeRestorePlan(wanted, present.Tree, Options.MaxFrame);
        if (wanted.Nodes.FirstOrDefault(n => IsTooLarge(n.Key, n.Value, present.Tree)).Key is { } large)
        {
            throw new ImportException($"the path and data of {large} exceed jute.maxbuffer, {Options.MaxFrame} bytes: "
                + "raise it on all servers, and restore again. Nothing was changed");
        }

        var ephemerals = wanted.Nodes.Count(n => n.Value.Owner.Kind == NodeKind.Ephemeral);
        plan.Warnings.Add($"not restored: versions, times, zxids, transaction records, {ephemerals} ephemeral nodes");
        if (!IsEarlierStateOf(present, wanted) && !await TryRaiseEpochAsync(tree, wanted, present, cancellationToken))
        {
            plan.Warnings.Add("fencing tokens may be lower than those of the snapshot's ensemble, because a pair or "
                + "a leader of an earlier version keeps its epoch: end the pair or upgrade, and run 'gk raise-epoch'");
        }

        await using var session = new InternalSession();
        await session.BeginAsync(sink => trees.OpenInternal(tree, sink), cancellationToken);
        Check(await SendAsync(session, plan.Nodes(), cancellationToken));
        var sequences = await SendAsync(session, plan.Sequences(), cancellationToken);
        if (sequences.Error == ErrorCode.BadArguments)
        {
            plan.Warnings.Add($"sequence numbers are lower than before, for example below {sequences.First}, because "
                + "the leader runs an earlier version: upgrade all servers, and restore again");
        }
        else
        {
            Check(sequences);
        }

        Check(await SendAsync(session, plan.Quotas(), cancellationToken));
        var last = session.LastSeen > present.LastApplied ? session.LastSeen : present.LastApplied;
        return new RestoreReport(last, plan.Created, plan.Changed, plan.Deleted, plan.Warnings);
    }

    /// <summary>
    /// Whether the snapshot was taken from this tree, whose zxids then already exceed those of the snapshot. The proof
    /// is a shared session, or a node that the same transaction has changed.
    /// </summary>
    private static bool IsEarlierStateOf(ReplicaState present, ImportedTree wanted) =>
        wanted.NewestZxid <= present.LastApplied.Value
        && (wanted.Sessions.Any(s => present.Sessions.TryGetTimeout(s, out _))
            || wanted.Nodes.Any(n => n.Value.Stat.Mzxid != 0
                && present.Tree.TryFind(Encoding.UTF8.GetBytes(n.Key), out var there)
                && (there.Stat.Mzxid, there.Stat.Mtime) == (n.Value.Stat.Mzxid, n.Value.Stat.Mtime)));

    /// <summary>Whether a node must be written, and no request within jute.maxbuffer can do that.</summary>
    private bool IsTooLarge(string path, ImportedNode node, DataTree present) =>
        node.Owner.Kind != NodeKind.Ephemeral
        && RestoreFrames.FieldsOfSetData + Encoding.UTF8.GetByteCount(path) + node.Data?.Length > Options.MaxFrame
        && !(present.TryFind(Encoding.UTF8.GetBytes(path), out var there) && there.Data.SequenceEqual(node.Data));

    /// <summary>Writes the <see cref="EpochFloor"/>, and waits for the election that it causes.</summary>
    private async Task<bool> TryRaiseEpochAsync(
        string tree, ImportedTree wanted, ReplicaState present, CancellationToken token)
    {
        // A snapshot does not contain its own time, so the last change stands for it.
        var changed = wanted.Nodes.Values.Select(n => n.Stat.Mtime).DefaultIfEmpty().Max();
        var age = changed <= 0 ? 0 : Math.Max(0, DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() - changed);
        var floor = EpochFloor.After(new Zxid(wanted.NewestZxid), TimeSpan.FromMilliseconds(age));
        if (present.LastApplied.Epoch >= floor || present.Standby is not null)
        {
            return present.LastApplied.Epoch >= floor;
        }

        var (path, data) = (Encoding.ASCII.GetBytes(EpochFloor.Path), EpochFloor.Encode(floor));
        var node = new CopiedNode(path, data, DataIsNull: false, AclList.ReadOnly, CreateMode.Persistent, Ttl: 0);
        for (var begun = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(begun) < _electionTimeout;)
        {
            try
            {
                await using var session = new InternalSession();
                await session.BeginAsync(sink => trees.OpenInternal(tree, sink), token);
                var created = await session.SendAsync(node.Type, RestoreRequests.Create(node), token);
                var exists = await created.WaitAsync(token) == ErrorCode.NodeExists;
                if (session.LastSeen.Epoch >= floor)
                {
                    return true;
                }

                if (exists)
                {
                    var body = RestoreRequests.SetData(path, data, isNull: false);
                    await (await session.SendAsync(OpCode.SetData, body, token)).WaitAsync(token);
                }
            }
            catch (IOException)
            {
                // The election closes all connections.
            }

            await Task.Delay(100, token);
        }

        return false;
    }

    /// <summary>Sends changes until one fails.</summary>
    /// <returns>The error, with the first path of the failed request.</returns>
    private async Task<(ErrorCode Error, string First)> SendAsync(
        InternalSession session, IEnumerable<RestoreBatch> changes, CancellationToken token)
    {
        var inFlight = new Queue<(Task<ErrorCode> Outcome, string First)>();
        using var requests = RestoreBatch.Combine(changes, Options.MaxFrame).GetEnumerator();
        while (true)
        {
            while (inFlight.Count < MaxInFlight && requests.MoveNext())
            {
                var (type, body, first) = requests.Current;
                if (RequestHeader.Size + body.Length > Math.Max(Options.MaxFrame, RestoreFrames.MaxLength))
                {
                    throw new ImportException($"{first} needs a request of {RequestHeader.Size + body.Length} bytes, "
                        + $"and jute.maxbuffer is {Options.MaxFrame}: raise it on all servers, and restore again");
                }

                inFlight.Enqueue((await session.SendAsync(type, body, token), first));
            }

            if (!inFlight.TryDequeue(out var oldest))
            {
                return (ErrorCode.Ok, string.Empty);
            }

            if (await oldest.Outcome.WaitAsync(token) is not ErrorCode.Ok and var error)
            {
                return (error, oldest.First);
            }
        }
    }

    private static ImportedTree Read(Stream snapshot)
    {
        var tree = ZooKeeperSnapshotReader.Read(snapshot, "the snapshot");
        return tree.Nodes.FirstOrDefault(n => n.Value.Acl is null).Key is { } path
            ? throw new ImportException($"the snapshot has no ACL for {path}, because the node was created while the snapshot was written: take another snapshot")
            : tree;
    }

    private static void Check((ErrorCode Error, string First) result)
    {
        if (result.Error != ErrorCode.Ok)
        {
            var remedy = result.Error == ErrorCode.QuotaExceeded
                ? "The leader runs an earlier version. Upgrade it or remove the quota"
                : "Stop the clients";
            throw new ImportException($"a change of {result.First} or of nodes after it was rejected: {result.Error}. "
                + $"{remedy}, and restore again: completed changes are skipped");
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
