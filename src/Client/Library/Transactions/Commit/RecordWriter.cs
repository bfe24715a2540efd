using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>Writes the record of a <see cref="ProgramCommitHost"/> while its program continues.</summary>
/// <param name="commit">The transaction.</param>
/// <param name="transaction">See <see cref="EnlistedTransactionRecord.Transaction"/>.</param>
internal sealed class RecordWriter(ProgramCommitHost commit, string? transaction)
{
    // Calls to services may begin concurrently, and each needs the record.
    private readonly Lock _lock = new();
    private volatile EnlistedTransactionRecord _record = new();
    private volatile string? _sentId;
    private Task _creationGroup = Task.CompletedTask;
    private Task _writing = Task.CompletedTask;
    private Task<Answer>? _storing;
    private RecordAhead? _ahead;
    private int _storedDatabases;
    private int _writes;
    private bool _hasCalled;
    private bool _isClosed;
    private bool _isOmitted;
    private bool _isRenamed;

    /// <inheritdoc cref="EnlistedTransactionRecord.Transaction"/>
    public string? Transaction { get; private set; } = transaction;

    /// <summary>
    /// Set in a work, whose record is not created for one <see cref="IOnePhaseResource"/>: the limit of its
    /// <see cref="SessionWait"/>.
    /// </summary>
    public TimeSpan? BeginTimeout { get; set; }

    /// <summary>The creation, which returns the name; null before it has begun.</summary>
    public Task<string>? Creating { get; private set; }

    /// <summary>The name; null before the record exists.</summary>
    public string? Id => _ahead?.Id ?? (Creating is { IsCompletedSuccessfully: true } created ? created.Result : null);

    /// <summary>Whether it is one of the <see cref="RecordsAhead"/>. Its creation is then its first write.</summary>
    public bool WasAhead => _ahead is not null;

    /// <summary>The version that the deciding write requires, or -1. A snapshot may have the record unused.</summary>
    public int Version => WasAhead ? _writes : -1;

    /// <summary>The zxid of the creation.</summary>
    public Zxid Created { get; private set; }

    /// <summary>The span of the transaction, which begins with its first database or call.</summary>
    public TransactionTrace? Trace { get; private set; }

    /// <summary>Ends when no write of <see cref="StoreAsync"/> is on its way.</summary>
    public Task Storing => _storing ?? Task.CompletedTask;

    /// <summary>In an open branch: keeps the record of an abort until its caller has read the reason.</summary>
    public Task? Reported { get; set; }

    private RecordStore Store => commit.Client.EnlistedTransactions;

    private RecordSupply Supply => commit.Client.TransactionCleaner.Supply;

    // The record of a branch names its caller from its creation on, and a scope makes no calls.
    private bool MayBeAhead => commit.Caller is null && Transaction is not null;

    /// <summary>Names the process, except in the simulation, whose runs depend on sizes.</summary>
    public static EnlistedTransactionRecord WithProcess(EnlistedTransactionRecord record, GrainKeeperClient client) =>
        ProgramContext.Active is not null
            ? record
            : record with { Program = client.Program, Host = Environment.MachineName, Process = Environment.ProcessId };

    /// <summary>Begins to add a database to the record. It may name one that never gets a connection.</summary>
    /// <param name="database">The database.</param>
    /// <param name="participant">A new participant in it, or null.</param>
    public void Add(EnlistedDatabase database, ITransactionResource? participant = null)
    {
        lock (_lock)
        {
            if (_isClosed)
            {
                // A write of the record could now replace its decision.
                throw new InvalidOperationException(
                    $"the commit has begun, so {database.Name} cannot join it: await each enlistment before that");
            }

            if (participant is not null)
            {
                commit.Participants.Add(participant);
            }

            if (commit.Disposing.IsCancellationRequested)
            {
                return;
            }

            // A last database prepares nothing. Its name only helps an operator, so it needs no write of its own.
            var isLast = EnlistedResources.IsLast(participant);
            var isNew = !isLast && !_record.Databases.Any(d => d.Id == database.Id);
            _record = isNew ? _record with { Databases = [.. _record.Databases, database] }
                : isLast ? _record with { DecidedBy = new(database.Name) }
                : _record;
            if (Creating is not null)
            {
                _writing = isNew ? WriteAsync(Creating, _writing) : _writing;
            }
            else if (BeginTimeout is not null
                && (commit.Resources is [] || (participant is not null && commit.Resources is [IOnePhaseResource])))
            {
                Trace ??= TransactionTrace.Start("Execute");
            }
            else
            {
                Ensure();
            }
        }
    }

    /// <summary>Begins to create the record, unless that has begun. Thread-safe.</summary>
    public void Ensure()
    {
        lock (_lock)
        {
            commit.ThrowIfDisposed();
            ObjectDisposedException.ThrowIf(_isOmitted, typeof(TransactionBuilder));
            if (Creating is null)
            {
                Trace ??= TransactionTrace.Start("Execute");
                var branch = commit.Role as BuilderRole.Called;
                _record = Describe(_record).WithRequest(branch?.Request) with
                {
                    Transaction = Transaction,
                    Caller = commit.Caller?.Record,
                    Continues = branch is BuilderRole.Open,
                    Follows = branch is { IsIndependent: false },
                };
                _ahead = MayBeAhead ? Supply.Take() : null;
                Creating = CreateAsync();
            }
        }
    }

    /// <summary>Returns the only participant if no record exists, and none will. Otherwise returns null.</summary>
    public IOnePhaseResource? TryOmit()
    {
        lock (_lock)
        {
            if (Creating is not null || commit.Resources is not [IOnePhaseResource only])
            {
                return null;
            }

            _isClosed = _isOmitted = true;
            return only;
        }
    }

    /// <summary>Replaces the local id of a work by that of its ticket. Precedes the commit.</summary>
    public void Rename(string id)
    {
        lock (_lock)
        {
            (Transaction, _isRenamed) = (id, Creating is not null);
            _record = _record with { Transaction = id };
        }
    }

    /// <summary>For a call: returns the name as soon as a service can find the owner. Thread-safe.</summary>
    public async Task<RecordReference> GetForCallAsync(CancellationToken token)
    {
        if (MayBeAhead && !Interlocked.Exchange(ref _hasCalled, true))
        {
            Supply.NoteDemand();
        }

        token.ThrowIfCancellationRequested();
        return _ahead is { } ahead && !Creating!.IsFaulted
            ? new(ahead.Id, ahead.Created)
            : await commit.GetReferenceAsync(token).OnPool();
    }

    /// <summary>Notes that the transaction cannot continue without its record.</summary>
    public void NoteAwaited() => _ = commit.Groups?.Block(_creationGroup);

    /// <summary>Ends the creation's wait for its group, because the program's first statement needs the name.</summary>
    public void SendAtOnce()
    {
        if (!_creationGroup.IsCompleted)
        {
            commit.Groups?.Flush();
        }
    }

    /// <summary>Answers <see cref="CommitEffect.Record"/>. A scope calls it earlier too.</summary>
    public Task<Answer> StoreAsync(IReadOnlyList<NamedStates> states)
    {
        Close();
        return _storing ??= StoreOnceAsync(states);
    }

    /// <summary>Refuses further databases and participants.</summary>
    public void Close()
    {
        lock (_lock)
        {
            _isClosed = true;
        }
    }

    /// <inheritdoc cref="CommitEffect.DeleteOwner"/>
    public void DeleteOwner(bool mayBeLocked)
    {
        if (mayBeLocked)
        {
            commit.Client.TransactionCleaner.Add(Id!, EndAsync);
        }
        else
        {
            Change(EndAsync);
        }

        static Task EndAsync(RecordStore store, string id, CancellationToken token) =>
            store.EndAsync(id, token);
    }

    /// <summary>Begins a change of the record, if it has one. Waits first if that is still being created.</summary>
    public void Change(EnlistedTransactionCleaner.RecordChange change, Task? after = null)
    {
        _ = ChangeAsync();

        async Task ChangeAsync()
        {
            await Creating.OrCompleted().EndedOnPool();
            await after.OrCompleted().OnPool();
            await (Id is { } id ? commit.Client.TransactionCleaner.RunAsync(id, change) : Task.CompletedTask).OnPool();
        }
    }

    /// <summary>Names the process and the request, except in the simulation, whose runs depend on sizes.</summary>
    private EnlistedTransactionRecord Describe(EnlistedTransactionRecord record) =>
        ProgramContext.Active is not null ? record : WithProcess(record, commit.Client) with
        {
            Trace = TransactionTrace.IdOf(Trace),
            Route = ClientName.Printable(AmbientRequest.Current?.Route, EnlistedTransactionRecord.MaxRoute),
        };

    /// <summary>Creates the record, with the databases that are enlisted when its group is sent.</summary>
    private async Task<string> CreateAsync()
    {
        AmbientWork.Leave();
        if (BeginTimeout is { } limit)
        {
            await SessionWait.RequireAsync(commit.Client, commit.Role, limit).OnPool();
        }

        _creationGroup = commit.Groups?.Join() ?? Task.CompletedTask;
        var needsNext = MayBeAhead && Supply.IsWanted;
        await (_ahead is null || needsNext ? CatchUpAsync() : Task.CompletedTask).OnPool();
        await _creationGroup.OnPool();
        var record = _record;
        _storedDatabases = record.Databases.Count;
        if (_ahead is { } ahead)
        {
            (Created, _writes) = (ahead.Created, 1);
            await Supply.UseAsync(ahead.Id, record, needsNext, commit.DetectsRollbacks).OnPool();
            return ahead.Id;
        }

        var creating = Store.CreateAsync(record, id => _sentId = id, commit.DetectsRollbacks, at => Created = at);
        _ = needsNext ? Supply.RefillAsync(commit.DetectsRollbacks) : null;
        return await creating.OnPool();
    }

    /// <summary>
    /// Makes the session see all earlier writes. The id contains the session's next zxid, which each earlier snapshot
    /// of the servers then lacks. A branch needs no read: its session has just seen the record of its caller.
    /// </summary>
    private Task CatchUpAsync() => commit is { DetectsRollbacks: true, Caller: null }
        ? commit.Client.StatWithoutBlockingAsync(RecordStore.Root, ReadConsistency.Linearizable)
        : Task.CompletedTask;

    /// <summary>Adds the databases that the stored record lacks.</summary>
    private async Task WriteAsync(Task<string> creating, Task before)
    {
        AmbientWork.Leave();
        await before.OnPool();
        if (!creating.IsCompleted && _sentId is { } sent)
        {
            // The session executes this after the creation. If that is repeated with another id, so is this write.
            var early = _record;
            var writing = Store.WriteAsync(sent, early, version: 0);
            await writing.EndedOnPool();
            if (await creating.OnPool() == sent && writing.IsCompletedSuccessfully)
            {
                _storedDatabases = early.Databases.Count;
            }
        }

        var id = await creating.OnPool();
        if (_record is var record && record.Databases.Count > _storedDatabases)
        {
            await Store.WriteAsync(id, record).OnPool();
            _storedDatabases = record.Databases.Count;
            _writes++;
        }
    }

    private async Task<Answer> StoreOnceAsync(IReadOnlyList<NamedStates> states)
    {
        try
        {
            if (Creating is null)
            {
                Ensure();
            }

            NoteAwaited();
            var id = await Creating!.OnPool();
            await _writing.OnPool();
            if (commit.Participants.Refusal is { } refusal)
            {
                return Answer.Refused([refusal]);
            }

            IEnumerable<TreeOperation>? barriers = null;
            if (commit.Required is { Paths.Count: > 0 } required)
            {
                required.UseBarriers(id, null);
                (_record, barriers) = (_record with { Barriers = required.Barriers }, required.Operations);
            }

            if (barriers is not null || states.Count > 0 || _isRenamed)
            {
                _record = states.Aggregate(_record, NamedStates.Add);
                TreeOperation[] all = [.. RecordStore.Amend(id, _record), .. barriers ?? []];
                if (await commit.Client.TryMultiAsync(all).OnPool() is { Succeeded: false } result)
                {
                    return Answer.Refused(commit, result, all, []);
                }

                _writes++;
            }

            var stored = _record with { Databases = [.. _record.Databases.Take(_storedDatabases)] };
            return new(new CommitInput.Recorded(id, stored, Created.Epoch));
        }
        catch (Exception e) when (e is GrainKeeperException or FormatException or ObjectDisposedException)
        {
            return Answer.Refused([new TransactionNo(Answer.TreeOf(commit), e.Message)], e);
        }
    }
}
