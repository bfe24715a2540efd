using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Deletes the commit barriers that programs leave in the queues of locks, when their transactions have finished. A
/// new one is created for each leadership.
/// </summary>
/// <remarks>
/// It checks the barriers every 250 ms. The barrier of a committed or lost record stays until all its databases are
/// finished, or the record is deleted. That of a transaction of the servers stays until its coordinator has all
/// acknowledgements, or has forgotten it. If the wait for a rollback times out, the next holder reads the old values,
/// and its writes wait for rows that are still locked.
/// </remarks>
/// <param name="self">The tree's role in transactions.</param>
/// <param name="state">The nodes.</param>
/// <param name="readLineage">Returns the present lineage. In a pair, the tree's node lacks the promotions.</param>
/// <param name="requests">Processes the deletions.</param>
/// <param name="effects">Receives the events for the host.</param>
/// <param name="since">Monotonic ms at which the leadership began.</param>
internal sealed class BarrierCollector(
    TransactionRole self,
    ReplicaState state,
    Func<Lineage> readLineage,
    IInternalRequestProcessor requests,
    List<Effect> effects,
    long since)
{
    private const int Interval = 250;
    private const int UnreadablePause = 60_000;
    private const int StepPause = 5;
    private const int MaxPerStep = 64;

    /// <summary>Milliseconds after which a wait is reported.</summary>
    private const int ReportDelay = 5_000;

    /// <summary>
    /// Milliseconds for which an aborted transaction keeps the lock. Its changes never become visible, so the wait only
    /// lets a worker release its rows before the next holder needs them.
    /// </summary>
    private const int RollbackWait = 10_000;

    private readonly Queue<Sighting> _round = new();
    private Dictionary<(int Node, Zxid Changed), Sighting> _seen = [];

    // The transactions whose coordinators were asked, and whether they have finished.
    private Dictionary<TransactionId, bool> _asked = [];
    private long _due = since + Interval;

    /// <summary>Monotonic ms at which <see cref="Tick"/> is due.</summary>
    public long NextDeadline => Store.Barriers.Count + _seen.Count > 0 ? _due : long.MaxValue;

    private NodeStore Store => state.Tree.Store;

    /// <summary>Begins a step. The first barrier after a time without any is not due at once.</summary>
    public void Begin(long now) => _due = NextDeadline == long.MaxValue ? now + Interval : _due;

    /// <summary>Checks the next barriers, if that is due.</summary>
    public void Tick(long now)
    {
        if (now < NextDeadline)
        {
            return;
        }

        if (_round.Count == 0)
        {
            BeginRound(now);
        }

        for (var i = 0; i < MaxPerStep && requests.HasCapacity && _round.TryDequeue(out var barrier); i++)
        {
            // If the tree has shrunk, the number may be unused, or that of another node.
            if (Store.Barriers.Contains(barrier.Node) && Store.IsLive(barrier.Node)
                && new NodeRef(Store, barrier.Node) is var node
                && node.Mzxid == barrier.Changed && IsOver(barrier, node, now))
            {
                Delete(node);
            }
        }

        _due = now + (_round.Count > 0 ? StepPause : Interval);
    }

    /// <summary>Notes that all participants have applied a transaction.</summary>
    public void OnFinished(TransactionId id)
    {
        if (_asked.ContainsKey(id))
        {
            _asked[id] = true;
        }
    }

    // A running program deletes its barrier within milliseconds, so new ones are only noted.
    private void BeginRound(long now)
    {
        var (seen, asked) = (_seen, _asked);
        (_seen, _asked) = ([], []);
        foreach (var node in Store.Barriers.Where(Store.IsLive))
        {
            var key = (node, new NodeRef(Store, node).Mzxid);
            if (seen.TryGetValue(key, out var known) && !(now < known.IgnoredUntil))
            {
                _round.Enqueue(known);
            }

            _seen[key] = known ?? new Sighting(node, key.Mzxid);
            if (known?.Transaction is { } id)
            {
                _asked[id] = asked.GetValueOrDefault(id);
            }
        }
    }

    private bool IsOver(Sighting barrier, NodeRef node, long now)
    {
        var wait = BarrierWait.Read(state.Tree, node, readLineage());
        if (wait is not { IsOpen: false })
        {
            barrier.IgnoredUntil = wait is null ? now + UnreadablePause : null;
            return false;
        }

        var waited = now - (barrier.DecidedAt ??= now);
        if (wait.HasDatabases)
        {
            if (waited >= ReportDelay && !barrier.IsReported)
            {
                barrier.IsReported = true;
                Report(new TransactionLogEvent.WorkerAwaited(Encoding.UTF8.GetString(node.Parent.Path), wait.Record));
            }

            return wait.IsAborted && waited >= RollbackWait;
        }

        if (wait.Transaction is not { } id || _asked.GetValueOrDefault(id))
        {
            return true;
        }

        (barrier.Transaction, _asked[id]) = (id, false);
        var isOverdue = waited >= ReportDelay && !barrier.IsReported;
        barrier.IsReported |= isOverdue;
        Report(new TransactionLogEvent.CoordinatorAwaited(new TransactionRoleKey(id, self))
        {
            OverdueLock = isOverdue ? Encoding.UTF8.GetString(node.Parent.Path) : null,
        });
        return false;
    }

    private void Delete(NodeRef node)
    {
        var body = new ByteBuffer();
        var writer = new JuteWriter(body);
        writer.WriteBuffer(node.Path);
        writer.WriteInt(node.Stat.Version);
        requests.Submit(new WriteRequest(0, 0, OpCode.Delete, Credentials.Server, body.Written.ToArray()));
    }

    private void Report(TransactionLogEvent logEvent) =>
        effects.Add(new ReplicaEffect.TransactionLogNotification(logEvent));

    private sealed record Sighting(int Node, Zxid Changed)
    {
        public long? IgnoredUntil { get; set; }

        public long? DecidedAt { get; set; }

        public TransactionId? Transaction { get; set; }

        public bool IsReported { get; set; }
    }
}

/// <summary>What a commit barrier waits for.</summary>
/// <param name="Transaction">The committed transaction of the servers, or null.</param>
/// <param name="Record">The id of the record of the program's own connections, if it has one.</param>
/// <param name="HasDatabases">Whether this record lists unfinished databases.</param>
/// <param name="IsOpen">Whether the program can still commit them.</param>
/// <param name="IsAborted">Whether none of them will ever commit.</param>
internal sealed partial record BarrierWait(
    TransactionId? Transaction, Guid Record, bool HasDatabases = false, bool IsOpen = false, bool IsAborted = false)
{
    // The lengths of the names of a barrier and of its holder's node, before the kind and the number.
    private const int BarrierIdLength = 36;
    private const int HolderIdLength = 39;
    private const int MaxData = 64 * 1024;

    /// <summary>Reads a barrier and its record. Returns null if the .NET client has not written them.</summary>
    /// <remarks>Only <see cref="IsAborted"/> depends on the lineage.</remarks>
    public static BarrierWait? Read(DataTree tree, NodeRef node, Lineage lineage = default)
    {
        try
        {
            var (path, id, record) = (Encoding.UTF8.GetString(node.Path), default(TransactionId), Guid.Empty);
            if (node is not { Kind: NodeKind.Persistent, NumChildren: 0, Data.Length: > 0 and <= MaxData }
                || node.Name.Length <= BarrierIdLength
                || JsonSerializer.Deserialize(node.Data, Json.Default.BarrierData) is not { Path: ['/', ..] } data
                || !path.EndsWith(data.Path, StringComparison.Ordinal)
                || (data.Transaction ?? data.Record) is null
                || (data.Transaction is not null && !TransactionId.TryParse(data.Transaction, out id))
                || (data.Record is not null && !Guid.TryParseExact(data.Record, "D", out record)))
            {
                return null;
            }

            // The barrier's data has its path below the program's chroot.
            var recordPath = $"{path[..^data.Path.Length]}{EnlistedTransactionRecord.Parent}/{data.Record}";
            var wait = new BarrierWait(data.Transaction is null ? null : id, record);
            return data.Record is not null && tree.TryFind(Encoding.UTF8.GetBytes(recordPath), out var found)
                ? wait.WithRecord(tree, node, found, lineage)
                : wait;
        }
        catch (JsonException)
        {
            return null;
        }
    }

    private static bool HasHolder(NodeRef barrier)
    {
        foreach (var entry in barrier.Parent.Children)
        {
            if (entry.Name.Length > HolderIdLength
                && entry.Name[HolderIdLength..].SequenceEqual(barrier.Name[BarrierIdLength..]))
            {
                return true;
            }
        }

        return false;
    }

    private BarrierWait? WithRecord(DataTree tree, NodeRef barrier, NodeRef node, Lineage lineage)
    {
        if (node.Data.Length is 0 or > MaxData || EnlistedTransactionRecord.DecodeProgress(node.Data) is not { } record)
        {
            return null;
        }

        // A decision to commit needs the record's owner and the holder's node.
        var isOpen = tree.TryFind([.. node.Path, .. "/owner"u8], out _) && HasHolder(barrier);
        var mayBeLost = lineage.MayHaveLost(new Zxid(node.Stat.Czxid).Epoch.Value);
        var state = EnlistedTransactionRecord.StateOf(record, isOpen, mayBeLost);
        return this with
        {
            HasDatabases = record.Unfinished.Any(),
            IsOpen = isOpen,
            IsAborted = state == EnlistedTransactionState.Aborted,
        };
    }

    private sealed record BarrierData(string? Path, string? Record, string? Transaction);

    [JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
    [JsonSerializable(typeof(BarrierData))]
    private sealed partial class Json : JsonSerializerContext;
}
