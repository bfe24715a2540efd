using GrainKeeper.Lab.Traces;

namespace GrainKeeper.Lab.Programs;

/// <summary>A database that prepares as PostgreSQL does. Transactions change different rows.</summary>
internal class ModelDatabase(ProgramWorld world, string name) : ModelProcess(world, name)
{
    // The states of all parts after each preparation. The first backup has none.
    private readonly List<PartState[]> _backups = [[]];

    public List<ModelPart> Parts { get; } = [];

    /// <summary>The number of different backups that could be restored.</summary>
    public int Backups => _backups.Count;

    /// <summary>Begins a transaction, and runs its statements. No rule sees them, so they are no messages.</summary>
    public ModelPart Begin(ModelTransaction transaction)
    {
        var part = new ModelPart(transaction, this);
        transaction.Parts.Add(part);
        Parts.Add(part);
        Set(part, Running ? PartState.Open : PartState.RolledBack);
        return part;
    }

    /// <summary>Closes the connection of a part, after the requests that are still on their way.</summary>
    public void Disconnect(ModelPart part) => World.Loop.After(World.Environment.MaxTransit, () =>
    {
        if (part.State == PartState.Open)
        {
            Set(part, PartState.RolledBack);
        }
    });

    /// <summary>Starts again from a backup.</summary>
    public void Restore(int backup)
    {
        Crash();
        foreach (var (index, part) in Parts.Index())
        {
            part.State = _backups[backup].ElementAtOrDefault(index) is not PartState.Open and var state
                ? state
                : PartState.RolledBack;
            part.IsRestored = part.State == PartState.Prepared;
            part.LostBy ??= part is { State: PartState.RolledBack, PreparedAt: not null }
                ? ProgramChecker.LostPart
                : null;
        }

        _backups.RemoveRange(backup + 1, _backups.Count - backup - 1);
        Start();
    }

    /// <summary>Prepares a part under the id of a record.</summary>
    public Request<bool> Prepare(ModelPart part, string id) => new(
        this,
        $"PREPARE {id}",
        () =>
        {
            if (part.State == PartState.Open && World.Environment.Refuses(this))
            {
                Set(part, PartState.RolledBack);
            }
            else if (part.State == PartState.Open)
            {
                World.Checker.OnPreparing(part, id);
                part.PreparedAt = World.Loop.Now;
                Note(NoteKind.Log, $"forces prepared {id}");
                Set(part, PartState.Prepared);
                _backups.Add([.. Parts.Select(p => p.State)]);
            }

            return part.State == PartState.Prepared;
        },
        isPrepared => isPrepared ? "prepared" : "error");

    /// <summary>Commits a part if it is prepared. Answers whether it is committed.</summary>
    /// <param name="part">The part.</param>
    /// <param name="check">Runs before it changes.</param>
    public Request<bool> Commit(ModelPart part, Action? check = null) => new(
        this,
        $"COMMIT {part.Transaction.Id}",
        () => Finish(part, commits: true, check),
        isCommitted => isCommitted ? "committed" : "not prepared");

    /// <summary>Rolls back a part if it holds locks.</summary>
    /// <inheritdoc cref="Commit" path="/param"/>
    public Request<bool> RollBack(ModelPart part, Action? check = null) =>
        new(this, $"ROLLBACK {part.Transaction.Id}", () => Finish(part, commits: false, check), _ => "ok");

    public Request<ModelPart[]> List() => new(
        this,
        "list the prepared transactions",
        () => [.. Parts.Where(p => p.State == PartState.Prepared)],
        parts => parts is [] ? "none" : string.Join(", ", parts.Select(p => p.Name)),
        IsRead: true);

    /// <summary>As in PostgreSQL, the answer is no only for one that a session of this start has prepared.</summary>
    public Request<bool> AskIfReappeared(ModelPart part) => new(
        this,
        $"may {part.Transaction.Id} have reappeared?",
        () => part.IsRecovered || part.State != PartState.Prepared,
        answer => answer ? "yes" : "no",
        IsRead: true);

    /// <summary>Answers with the state of the part that an xid names.</summary>
    public virtual Request<PartState> Verify(string xid) =>
        new(this, $"verify {xid}", () => PartOf(xid).State, state => $"{state}", IsRead: true);

    protected ModelPart PartOf(string xid) => Parts.Find(p => p.Name == xid)!;

    /// <summary>Returns whether the part has committed.</summary>
    protected bool Finish(ModelPart part, bool commits, Action? check)
    {
        if (part.State == PartState.Prepared || (part.State == PartState.Open && !commits))
        {
            check?.Invoke();
            World.Checker.OnFinishing(part, commits);
            Set(part, commits ? PartState.Committed : PartState.RolledBack);
        }

        return part.State == PartState.Committed;
    }

    protected override void OnStarted()
    {
        foreach (var part in Parts.Where(p => p.State == PartState.Prepared))
        {
            part.IsRecovered = true;
            Set(part, part.State);
        }

        World.NoteChange();
    }

    protected override void OnStopped(bool isCrash)
    {
        foreach (var part in Parts.Where(p => isCrash && p.State == PartState.Open))
        {
            part.State = PartState.RolledBack;
        }
    }

    protected void Set(ModelPart part, PartState state)
    {
        part.State = state;
        World.NoteChange();
        var (word, mood) = state switch
        {
            PartState.Open => ("WORKING", StateMood.Busy),
            PartState.Prepared => ("IN DOUBT", StateMood.Bad),
            PartState.Committed => ("COMMITTED", StateMood.Good),
            _ => ("ABORTED", StateMood.Bad),
        };
        if (Running)
        {
            World.Environment.ShowState(this, word, part.Transaction.Id, mood);
        }
    }
}
