using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Restore;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Platform.Calls;
using GrainKeeper.Storage.ZooKeeper;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// Restores a tree from a snapshot in ZooKeeper's format, with requests like those of clients: all servers apply them,
/// and nodes that are already equal do not change. Versions are raised, never lowered. Timestamps start again.
/// </summary>
/// <param name="trees">The trees of this server.</param>
internal sealed class SnapshotRestore(ITreeTransfer trees)
{
    private const int MaxInFlight = 8;
    private const int MaxVersionsInFlight = 250;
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
        var ephemerals = wanted.Nodes.Count(n => n.Value.Owner.Kind == NodeKind.Ephemeral);
        plan.Warnings.Add($"not restored: times, zxids, transaction records, {ephemerals} ephemeral nodes");
        await using var session = new InternalSession();
        await new RestorePipeline
        {
            Check = () => wanted.Nodes.FirstOrDefault(n => IsTooLarge(n.Key, n.Value, present.Tree)).Key is { } large
                ? throw new ImportException($"the path and data of {large} exceed jute.maxbuffer, {Options.MaxFrame} "
                    + "bytes: raise it on all servers, and restore again. Nothing was changed")
                : Task.CompletedTask,
            RaiseTokens = () => RaiseTokensAsync(tree, wanted, present, plan.Warnings, cancellationToken),
            WriteNodes = async () =>
            {
                await session.BeginAsync(sink => trees.OpenInternal(tree, sink), cancellationToken);
                Check(await SendAsync(session, plan.Nodes(), cancellationToken));
            },
            RaiseSequences = () => RaiseSequencesAsync(session, plan, cancellationToken),
            WriteQuotas = async () => Check(await SendAsync(session, plan.Quotas(), cancellationToken)),
            RaiseVersions = () => RaiseVersionsAsync(session, plan, cancellationToken),
        }.RunAsync();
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

    private async Task RaiseTokensAsync(
        string tree, ImportedTree wanted, ReplicaState present, List<string> warnings, CancellationToken token)
    {
        if (IsEarlierStateOf(present, wanted))
        {
            return;
        }

        // A snapshot does not contain its own time, so the last change stands for it.
        var changed = wanted.Nodes.Values.Select(n => n.Stat.Mtime).DefaultIfEmpty().Max();
        var time = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        var floor = LossEpoch.Choose(time, new Epoch(Math.Min(new Zxid(wanted.NewestZxid).Epoch.Value, LossEpoch.Max)));
        if (LossEpoch.FindClockProblem([time], changed) is { } problem)
        {
            warnings.Add($"fencing tokens may be lower until you run 'gk raise-epoch', because {problem}");
        }
        else if (ErrorCode.Ok
            != await RestorePipeline.RaiseEpochAsync(new EpochSession(trees, tree), floor, _electionTimeout, token))
        {
            warnings.Add("fencing tokens may be lower than those of the snapshot's ensemble, because the standby is "
                + "down: repair that, and run 'gk raise-epoch'");
        }
    }

    private async Task RaiseSequencesAsync(InternalSession session, TreeRestorePlan plan, CancellationToken token) =>
        Check(await SendAsync(session, plan.Sequences(), token));

    private async Task RaiseVersionsAsync(InternalSession session, TreeRestorePlan plan, CancellationToken token)
    {
        // The servers may have deleted an empty container already.
        var versions = await SendAsync(session, plan.Versions(), MaxVersionsInFlight, ErrorCode.NoNode, token);
        if (versions.Error == ErrorCode.BadVersion)
        {
            plan.Warnings.Add($"versions may be lower than in the snapshot, for example that of {versions.First}: stop "
                + "the clients, and restore again");
        }
        else
        {
            Check(versions);
        }
    }

    private Task<(ErrorCode Error, string First)> SendAsync(
        InternalSession session, IEnumerable<RestoreBatch> changes, CancellationToken token) =>
        SendAsync(session, RestoreBatch.Combine(changes, Options.MaxFrame), MaxInFlight, ErrorCode.Ok, token);

    /// <summary>Sends requests until one fails with another error than the accepted one.</summary>
    /// <returns>The error, with the first path of the failed request.</returns>
    private async Task<(ErrorCode Error, string First)> SendAsync(
        InternalSession session, IEnumerable<RestoreBatch> all, int width, ErrorCode accepted, CancellationToken token)
    {
        var inFlight = new Queue<(Task<ErrorCode> Outcome, string First)>();
        using var requests = all.GetEnumerator();
        while (true)
        {
            while (inFlight.Count < width && requests.MoveNext())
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

            if (await oldest.Outcome.WaitAsync(token) is not ErrorCode.Ok and var error && error != accepted)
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

    /// <summary>Opens a session for each request, which is a write of the present epoch.</summary>
    private sealed class EpochSession(ITreeTransfer trees, string tree) : IRestoreSession
    {
        public async Task<Epoch?> ReadEpochAsync(CancellationToken token) =>
            (await SendAsync(OpCode.CloseSession, default, token)).Epoch;

        public async Task<ErrorCode> WriteFloorAsync(byte[] data, CancellationToken token)
        {
            var path = Encoding.ASCII.GetBytes(EpochFloor.Path);
            var node = new CopiedNode(path, data, DataIsNull: false, AclList.ReadOnly, CreateMode.Persistent, Ttl: 0);
            var (error, _) = await SendAsync(node.Type, RestoreRequests.Create(node), token);
            return error == ErrorCode.NodeExists
                ? (await SendAsync(OpCode.SetData, RestoreRequests.SetData(path, data, isNull: false), token)).Error
                : error;
        }

        private async Task<(ErrorCode Error, Epoch? Epoch)> SendAsync(
            OpCode type, ReadOnlyMemory<byte> body, CancellationToken token)
        {
            try
            {
                await using var session = new InternalSession();
                await session.BeginAsync(sink => trees.OpenInternal(tree, sink), token);
                return (await (await session.SendAsync(type, body, token)).WaitAsync(token), session.LastSeen.Epoch);
            }
            catch (IOException)
            {
                return (ErrorCode.ConnectionLoss, null);
            }
        }
    }
}

/// <summary>The result of a restore.</summary>
/// <param name="Last">The last transaction of the tree at the end of the restore.</param>
/// <param name="Created">The number of created nodes.</param>
/// <param name="Changed">The number of nodes that got other data or another ACL.</param>
/// <param name="Deleted">The number of deleted nodes, which the snapshot does not contain.</param>
/// <param name="Warnings">Warnings for the administrator.</param>
internal sealed record RestoreReport(Zxid Last, int Created, int Changed, int Deleted, IReadOnlyList<string> Warnings);
