using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Lab.Traces;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Programs;

/// <summary>The tree with the records, owners and barriers. One process stands for its whole ensemble.</summary>
internal sealed partial class ModelTree(ProgramWorld world) : ModelProcess(world, ProgramWorld.TreeName)
{
    public const long SessionTimeout = 10 * EventLoop.Second;

    private const long BarrierInterval = 250 * EventLoop.Millisecond;

    private readonly List<Nodes> _history = [new([], [], default)];
    private readonly List<ModelSession> _sessions = [];
    private readonly HashSet<string> _removed = [];
    private Zxid _last = Zxid.Of(new Epoch(1), 0);
    private Lineage _lineage;
    private int _copied = 1;

    public IReadOnlyList<RecordNode> Records => _history[^1].Records;

    /// <summary>The transactions that have a barrier.</summary>
    public IReadOnlyList<string> Barriers => _history[^1].Barriers;

    /// <summary>The number of writes that it could lose.</summary>
    public int Writes => _history.Count - _copied;

    /// <summary>It changes only with a loss.</summary>
    public Epoch Epoch => _last.Epoch;

    public RecordNode? Find(string id) => Array.Find(_history[^1].Records, r => r.Id == id);

    /// <summary>Returns the present state of a record.</summary>
    public FoundRecord Judge(RecordNode node) => FoundRecord.Of(node, _lineage);

    /// <summary>Whether an operator has waited for the standby.</summary>
    public bool HasCopiedWrites => _copied > 1;

    /// <summary>Whether no transaction had written a record before its last writes.</summary>
    public bool WasUnused(int writes) =>
        _history[..^writes].TrueForAll(nodes => Array.TrueForAll(nodes.Records, r => r.Record.IsUnused));

    /// <summary>Lets the standby copy all writes, so that no promotion loses them.</summary>
    public void Copy() => _copied = _history.Count;

    /// <summary>Returns what the tree, its log and the standby show about a record; null if nothing.</summary>
    public KnownRecord? Describe(string id)
    {
        var versions = _history.SelectMany(nodes => nodes.Records).Where(r => r.Id == id).ToList();
        return versions is [] ? null : new(id, Find(id) is { } node ? Judge(node).State : null, versions[^1].Record)
        {
            Origin = versions[0].Record,
            WasCommitted = _history.Exists(nodes => nodes.Decided.Contains(id)),
            Copied = Array.Find(_history[_copied - 1].Records, r => r.Id == id)?.Record.Chosen,
        };
    }

    /// <summary>Replaces the content of records in one write.</summary>
    public void WriteAll(IEnumerable<(string Id, EnlistedTransactionRecord Record)> records) =>
        Append(Replace([.. records.Select(each => Find(each.Id)!.With(each.Record))]), _history[^1].Barriers);

    public ModelSession OpenSession()
    {
        _sessions.Add(new ModelSession(_last.Epoch));
        return _sessions[^1];
    }

    /// <summary>Ends a session, and deletes its owners.</summary>
    public void Expire(ModelSession session)
    {
        session.IsOpen = false;
        foreach (var node in Records.Where(r => r.Owner == session))
        {
            Note(NoteKind.Log, $"a session expires: deletes the owner of {node.Id}");
            Store(node with { Owner = null });
        }
    }

    /// <summary>Continues without its last writes, in a new epoch. No session is resumed.</summary>
    /// <param name="lost">The number of these writes.</param>
    /// <param name="isRecorded">True for a promotion. False if all servers silently return to an old copy.</param>
    public void Lose(int lost, bool isRecorded)
    {
        foreach (var id in _history[^lost..].SelectMany(nodes => nodes.Decided))
        {
            World[id].IsDecisionLost = true;
        }

        _history.RemoveRange(_history.Count - lost, lost);
        _last = Zxid.Of(_last.Epoch.Next(), 0);
        _lineage = isRecorded ? _lineage.WithLossBefore(_last.Epoch) : _lineage;
        foreach (var session in _sessions)
        {
            session.IsOpen = false;
            World.Loop.After(SessionTimeout, () => Expire(session));
        }

        OnChanged();
    }

    /// <summary>Completes when a record has no owner, as a watch of that node does.</summary>
    public async Pending<bool> WatchOwnerAsync(string id)
    {
        while (Find(id)?.Owner is not null)
        {
            await World.NextChange;
        }

        return true;
    }

    /// <summary>Returns the data of an owner when that has a type; null when the node is deleted.</summary>
    public async Pending<T?> WatchMessageAsync<T>(string id)
        where T : class
    {
        while (Find(id) is { Owner: not null, Message: not T })
        {
            await World.NextChange;
        }

        return Find(id) is { Owner: not null, Message: T message } ? message : null;
    }

    /// <summary>Replaces the data of an owner.</summary>
    public Request<bool> WriteOwner(string label, string id, object message) =>
        Change(label, () => Find(id) is { Owner: not null } node && Store(node with { Message = message }));

    /// <summary>Creates a record with its owner, or a record in doubt without one. Answers with the zxid.</summary>
    public Request<Zxid?> Create(string id, EnlistedTransactionRecord record, ModelSession? owner) => new(
        this,
        owner is null ? $"create {id} in doubt" : $"create {id} and its owner",
        () =>
        {
            // A session's requests are executed in order, so a creation never follows its removal.
            if (Find(id) is not null || (owner is not null && _removed.Contains(id)))
            {
                return null;
            }

            Store(new RecordNode(id, record, _last.Next(), owner, 0));
            World[id].Created = owner is null ? World[id].Created : _last;
            return _last;
        },
        zxid => zxid is null ? "refused" : "created");

    /// <summary>Replaces the content of a record, unless it has another version.</summary>
    public Request<bool> Write(string label, string id, EnlistedTransactionRecord record, int version) =>
        Change(label, () => Find(id) is { } node && node.Version == version && Store(node.With(record)));

    /// <summary>Checks the owner, and replaces the record.</summary>
    public Request<bool> Amend(string id, EnlistedTransactionRecord record) =>
        Change($"write {id}: its content", () => Find(id) is { Owner: not null } node && Store(node.With(record)));

    /// <summary>Checks the owner, replaces the record, and creates the barrier.</summary>
    public Request<bool> CreateBarrier(string id, EnlistedTransactionRecord record) => Change(
        $"create the barrier of {id}",
        () => Find(id) is { Owner: not null } node && Append(Replace([node.With(record)]), [.. Barriers, id]));

    /// <summary>For each part of the write: deletes the owner, and replaces the record. All or nothing.</summary>
    /// <returns>A request that answers with the new versions, or with null.</returns>
    public Request<int[]?> Decide(DecidingWrite write)
    {
        string[] ids = [.. write.Parts.Select(p => p.Id)];
        return new(
            this,
            $"{(write.Delegates ? "delegate" : "commit")} {string.Join(", ", ids)}: delete owner, write decision",
            () => TryDecide() ? [.. ids.Select(id => Find(id)!.Version)] : null,
            versions => versions is null ? "refused" : "ok");

        bool TryDecide()
        {
            if (ids.Any(id => Find(id)?.Owner is null)
                || (write.Record.Barriers is not null && !Barriers.Contains(write.Id)))
            {
                return false;
            }

            if (write.Delegates)
            {
                World[write.Id].Delegated = ids;
            }
            else
            {
                Note(NoteKind.Decision, $"stores the commit of {string.Join(", ", ids)}");
                World.Checker.OnDecided(ids);
            }

            var nodes = write.Parts.Select(
                p => Find(p.Id)!.With(EnlistedTransactionRecord.Decode(p.Data)!) with { Owner = null });
            return Append(Replace([.. nodes]), _history[^1].Barriers, ids);
        }
    }

    public Request<bool> DeleteOwner(string id) => Change(
        $"delete the owner of {id}", () => Find(id) is { Owner: not null } node && Store(node with { Owner = null }));

    /// <summary>Deletes a record without an owner, unless it has another version than the given one.</summary>
    public Request<bool> Delete(string id, int? version) => Change(
        $"delete {id}",
        () => Find(id) is { Owner: null } node && node.Version == (version ?? node.Version) && Drop(id));

    /// <summary>Deletes a record with its owner, as far as they exist.</summary>
    public Request<bool> Remove(string id) => Change($"delete {id} and its owner", () =>
    {
        _removed.Add(id);
        return Find(id) is null || Drop(id);
    });

    public Request<bool> DeleteBarrier(string id) => Change($"delete the barrier of {id}", () => DropBarrier(id));

    /// <summary>Deletes a barrier whose record is finished or missing. Answers whether it is gone.</summary>
    public Request<bool> ClearBarrier(string id) => Change($"clear the barrier of {id}", () => TryClearBarrier(id));

    /// <summary>Reads some records, or all.</summary>
    public Request<RecordNode[]> Read(string[]? ids) => new(
        this,
        ids is null ? "list the records" : $"read {string.Join(", ", ids)}",
        () => Array.FindAll(_history[^1].Records, r => ids?.Contains(r.Id) != false),
        nodes => nodes is [] ? "none" : string.Join("; ", nodes.Select(n => n.Describe())),
        IsRead: true);

    public Request<Lineage> ReadLineage() =>
        new(this, "read the lineage", () => _lineage, l => l == default ? "no loss" : "a loss", IsRead: true);

    /// <summary>Answers whether its history lacks a zxid.</summary>
    public Request<bool> AskIfRolledBack(Zxid zxid) => new(
        this,
        "is the creation in the history?",
        () => !_history.Exists(nodes => nodes.Zxid == zxid),
        isLacking => isLacking ? "no" : "yes",
        IsRead: true);

    private Request<bool> Change(string label, Func<bool> execute) =>
        new(this, label, execute, isDone => isDone ? "ok" : "refused");

    private RecordNode[] Replace(RecordNode[] nodes) =>
        [.. Records.Where(r => !Array.Exists(nodes, n => n.Id == r.Id)), .. nodes];

    private bool Store(RecordNode node)
    {
        World.Checker.OnStored(node);
        node = node is { Owner: null, EndedIn: null } ? node with { EndedIn = Epoch } : node;
        return Append(Replace([node]), _history[^1].Barriers);
    }

    private bool Drop(string id)
    {
        World.Checker.OnReleased(World[id], "record");
        return Append([.. Records.Where(r => r.Id != id)], _history[^1].Barriers);
    }

    private bool DropBarrier(string id)
    {
        if (!Barriers.Contains(id))
        {
            return true;
        }

        World.Checker.OnReleased(World[id], "barrier");
        return Append(_history[^1].Records, [.. Barriers.Where(b => b != id)]);
    }

    private bool TryClearBarrier(string id) => (Find(id) is not { } node || Judge(node).IsFinished) && DropBarrier(id);

    private bool Append(RecordNode[] records, string[] barriers, string[]? decided = null)
    {
        _last = _last.Next();
        _history.Add(new(records, barriers, _last) { Decided = decided ?? [] });
        OnChanged();
        return true;
    }

    private void OnChanged()
    {
        World.NoteChange();
        foreach (var id in Barriers)
        {
            // The leader and the next holder of the lock do this.
            World.Loop.After(BarrierInterval, () => TryClearBarrier(id));
        }
    }

    /// <summary>All nodes after a write.</summary>
    private sealed record Nodes(RecordNode[] Records, string[] Barriers, Zxid Zxid)
    {
        /// <summary>The records that this write has committed or delegated.</summary>
        public string[] Decided { get; init; } = [];
    }
}

/// <summary>A session of a program.</summary>
/// <param name="epoch">The epoch in which it was opened.</param>
internal sealed class ModelSession(Epoch epoch)
{
    public Epoch Epoch => epoch;

    public bool IsOpen { get; set; } = true;
}

/// <summary>The node of a record, with the session of its child <c>owner</c>.</summary>
internal sealed record RecordNode(
    string Id, EnlistedTransactionRecord Record, Zxid Created, ModelSession? Owner, int Version)
{
    /// <summary>The data of the owner, or null.</summary>
    public object? Message { get; init; }

    /// <summary>The epoch in which it has lost its owner without a decision, or null.</summary>
    public Epoch? EndedIn { get; init; }

    public RecordNode With(EnlistedTransactionRecord record) => this with { Record = record, Version = Version + 1 };

    public string Describe() => Owner is not null ? "has its owner" : $"no owner, {Record.Decision ?? "no decision"}";
}

/// <summary>A record that a process has read, with its state.</summary>
internal sealed record FoundRecord(RecordNode Node, EnlistedTransactionState State)
{
    public string Id => Node.Id;

    public EnlistedTransactionRecord Record => Node.Record;

    public SeenRecord Seen => new(Id, State, Record, Node.Created.Epoch.Value);

    public bool IsFinished => State is EnlistedTransactionState.Committed or EnlistedTransactionState.Aborted
        && !Record.Unfinished.Any();

    public static FoundRecord Of(RecordNode node, Lineage lineage) => new(
        node,
        EnlistedTransactionRecord.StateOf(
            node.Record, node.Owner is not null, lineage.MayHaveLost(node.Created.Epoch.Value)));
}
