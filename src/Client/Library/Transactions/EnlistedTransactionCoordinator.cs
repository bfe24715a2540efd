using System.Data.Common;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Quorum;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Commits a transaction over the program's own connections: prepares them, writes the decision to the tree (see <see cref="EnlistedTransactionStore"/>), and finishes them. It decides
/// at most once. Databases that it cannot finish remain in the record, and a worker finishes them (<see cref="EnlistedTransactionRecovery"/>). Not thread-safe.
/// </summary>
/// <param name="client">The session.</param>
/// <param name="transaction">The id that the caller receives with the outcome; null for a <c>TransactionScope</c>, whose connections finish by themselves after they have learned the outcome.</param>
/// <param name="timeout">The maximum duration of each phase.</param>
internal sealed class EnlistedTransactionCoordinator(GrainKeeperClient client, string? transaction, TimeSpan timeout)
    : IAsyncDisposable
{
    private static readonly TimeSpan MinRetryDelay = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan MaxRetryDelay = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan PoolerGrace = TimeSpan.FromSeconds(1);

    // How long the disposal of a transaction without locks waits for an outcome that is being read.
    private static readonly TimeSpan DisposalWait = TimeSpan.FromSeconds(3);

    // How long the commit of an IOrderingResource waits for the servers' participants.
    private static readonly TimeSpan OrderingWait = TimeSpan.FromSeconds(1);

    // Long enough for several recovery rounds of the workers.
    private static readonly TimeSpan ScopeLifetime = TimeSpan.FromSeconds(15);
    private readonly EnlistedTransactionStore _store = client.EnlistedTransactions;
    private readonly List<ITransactionResource> _resources = [];
    private readonly ResourceGate _gate = new();

    // Calls to services may begin concurrently, and each needs the record.
    private readonly Lock _recording = new();
    private readonly CancellationTokenSource _disposing = new();
    private readonly TimeProvider _time = BootTimeProvider.For(client.Time);

    // Measured: scopes gain nothing from groups, because they wait for the creation of their record.
    private readonly RecordWriteGroups? _groups = transaction is null ? null : client.WriteGroups;
    private Task<string>? _creating;
    private volatile string? _sentId;
    private Zxid _created;
    private Task<TransactionNo?>? _storing;
    private Task _creationGroup = Task.CompletedTask;
    private int _storedDatabases;
    private Task _writing = Task.CompletedTask;
    private Task<TransactionOutcome>? _committing;
    private volatile EnlistedTransactionRecord _record = new();
    private IReadOnlyList<BranchVote> _branches = [];
    private TransactionTrace? _trace;
    private TransactionNo? _refusal;
    private string _reason = string.Empty;
    private long _decidedAt;
    private Epoch _decidedIn;

    // After a decision to commit: whether each connection has committed.
    private bool[]? _committed;

    /// <summary>Whether the outcome can no longer be determined, because the record was deleted. In that case no database has the transaction prepared.</summary>
    public bool IsForgotten { get; private set; }

    /// <summary>The number of enlisted connections.</summary>
    public int Count => _resources.Count;

    /// <summary>The enlisted resources.</summary>
    public IReadOnlyList<ITransactionResource> Resources => _resources;

    /// <summary>The client's logger.</summary>
    public ILogger? Logger => client.Logger;

    /// <summary>The holdings on which the commit depends.</summary>
    public RequiredHoldings Required { get; init; } = new();

    /// <inheritdoc cref="TransactionSettings.WaitForParticipants"/>
    public bool WaitsForParticipants { get; init; }

    /// <inheritdoc cref="GrainKeeperClientOptions.DetectRollbacks"/>
    public bool DetectsRollbacks { get; init; }

    /// <summary>Returns whether the servers' participants apply the commit in time; null without any.</summary>
    public Func<CancellationToken, Task<bool>>? WaitForServers { get; set; }

    /// <summary>The exception that has caused an abort, preferably that of a database; null without one.</summary>
    public Exception? Cause { get; private set; }

    /// <inheritdoc cref="IEndableResource.MayHaveCommitted"/>
    public bool MayHaveCommittedPart => _resources.Exists(r => r is IEndableResource { MayHaveCommitted: true });

    /// <summary>Runs when all connections are prepared. Returns the reason for an abort, or null.</summary>
    public Func<CancellationToken, Task<string?>>? CheckPrepared { get; set; }

    /// <summary>In a branch: the transaction that decides it. Otherwise null.</summary>
    public CallToken? Caller { get; set; }

    /// <summary>
    /// In a branch: receives its vote and those of its calls when it is prepared, and ends when the branch should
    /// resolve. Returns whether a server-coordinated transaction may lock the owner node.
    /// </summary>
    public Func<IReadOnlyList<BranchVote>, Task<bool>>? Vote { get; set; }

    /// <summary>The calls to other services; null before the first.</summary>
    public OutgoingCalls? Calls { get; private set; }

    /// <summary>Whether a scope may have a prepared transaction in a database that was not enlisted.</summary>
    public bool HasUnlistedDatabases { get; set; }

    /// <summary>The commit or rollback of the databases, once the outcome is known.</summary>
    public Task Finishing { get; private set; } = Task.CompletedTask;

    private string Id => transaction ?? (_creating is { IsCompletedSuccessfully: true } ? _creating.Result : string.Empty);

    /// <summary>Returns the name of the transaction's record when it has been created.</summary>
    public Task<string> GetIdAsync() => _creating ?? throw new InvalidOperationException("no connection is enlisted");

    /// <summary>Adds a connection. The record is written while the program continues, because it is needed only before the connection is prepared.</summary>
    public void Enlist(ITransactionResource resource)
    {
        ObjectDisposedException.ThrowIf(_disposing.IsCancellationRequested, typeof(TransactionBuilder));
        if (_resources.Count == EnlistedTransactionStore.MaxDatabases)
        {
            throw new ArgumentException($"a transaction has at most {EnlistedTransactionStore.MaxDatabases} connections: split it", nameof(resource));
        }

        // Refuse two connections with the same database id on different servers. The record would have one entry for both, so the worker of one database could mark the other as
        // finished. If the cause is a failover between the two connections, the first connection is lost, so the transaction cannot commit in that case either.
        if (_resources.Find(r => r.DatabaseId == resource.DatabaseId && r.Server != resource.Server) is { } copy)
        {
            _refusal ??= new TransactionNo(
                resource.Name,
                $"it has the identity of {copy.Name}, but is on another server: if one is a physical copy, run "
                + "ALTER DATABASE … SET grainkeeper.database = 'another name' there, and connect again "
                + "(in MySQL and MariaDB: UPDATE grainkeeper_identity SET name = UUID())");
        }

        _resources.Add(resource);
        AddDatabase(new EnlistedDatabase(resource.Name, resource.DatabaseId));
    }

    /// <summary>Begins to add a database to the record. It may name one that never gets a connection.</summary>
    public void AddDatabase(EnlistedDatabase database)
    {
        lock (_recording)
        {
            if (_disposing.IsCancellationRequested || _record.Databases.Any(d => d.Id == database.Id))
            {
                return;
            }

            _record = _record with { Databases = [.. _record.Databases, database] };
            if (_creating is null)
            {
                EnsureRecord();
            }
            else
            {
                _writing = WriteAsync(_creating, _writing);
            }
        }
    }

    /// <summary>Begins to create the record, unless that has begun. Thread-safe.</summary>
    public void EnsureRecord()
    {
        lock (_recording)
        {
            ObjectDisposedException.ThrowIf(_disposing.IsCancellationRequested, typeof(TransactionBuilder));
            if (_creating is null)
            {
                _record = Describe(_record) with { Transaction = transaction, Caller = Caller?.Record };
                _trace = TransactionTrace.Start("Execute");
                _creating = CreateAsync();
            }
        }
    }

    /// <summary>Prepares a call to a service, which the calling async method makes. Thread-safe.</summary>
    public OutgoingCalls BeginCall()
    {
        lock (_recording)
        {
            EnsureRecord();
            _trace?.Adopt();
            return Calls ??= new OutgoingCalls(client);
        }
    }

    /// <summary>Returns the name under which the connection that was added last will be prepared.</summary>
    public async Task<string> GetLastBranchAsync(CancellationToken cancellationToken)
    {
        var index = _resources.Count - 1;
        if (!_creationGroup.IsCompleted)
        {
            // The program's first statement waits for the name.
            _groups?.Flush();
        }

        return BranchOf(await GetIdAsync().WaitSharedAsync(cancellationToken).OnPool(), index);
    }

    /// <summary>Waits for the creation of the record.</summary>
    public async Task<RecordReference> GetReferenceAsync(CancellationToken cancellationToken)
    {
        _ = _groups?.Block(_creationGroup);
        var id = await GetIdAsync().WaitSharedAsync(cancellationToken).OnPool();
        return new RecordReference(id, _created);
    }

    /// <summary>Commits, or continues a commit whose outcome is in doubt.</summary>
    /// <param name="operations">The program's operations in the session's tree.</param>
    /// <param name="submit">Runs the given operations and the transaction's other participants as a server-coordinated transaction; null if it has no other participants.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public Task<TransactionOutcome> CommitAsync(IReadOnlyList<TreeOperation> operations, Func<IReadOnlyList<TreeOperation>, Task<TransactionOutcome>>? submit, CancellationToken cancellationToken)
    {
        ObjectDisposedException.ThrowIf(_disposing.IsCancellationRequested, typeof(TransactionBuilder));
        _committing = _committing switch
        {
            null => CountAndCommitAsync(operations, submit),
            { IsCompletedSuccessfully: true, Result: TransactionOutcome.InDoubt }
                when !cancellationToken.IsCancellationRequested => DecideAgainAsync(operations, submit),
            _ => _committing,
        };
        return transaction is null ? _committing : WaitAsync(_committing, cancellationToken);
    }

    /// <summary>Stores all that must exist before a connection is prepared: the record and the barriers.</summary>
    /// <returns>The reason for an abort, or null.</returns>
    public Task<TransactionNo?> StoreAsync() => _storing ??= StoreOnceAsync();

    /// <inheritdoc cref="RequiredHoldings.NoteWaitEnded"/>
    public void NoteIfUnfinished() => Required.NoteWaitEnded();

    /// <inheritdoc cref="OutcomeInquiry.RefreshReads"/>
    public void RefreshReads() => client.Session.FreshReads.MarkAll();

    /// <summary>Rolls back what is not committed.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_disposing.IsCancellationRequested)
        {
            return;
        }

        await ProgramContext.CancelAsync(_disposing).OnPool();
        _gate.Open();
        Calls?.Close();
        if (_committing is null)
        {
            // In a TransactionScope, Npgsql prepares the connections itself, so some may already be prepared when another connection fails.
            await AbortAsync([], isPrepared: transaction is null).OnPool();
            return;
        }

        await _committing.EndedOnPool();
        if (_committing is { IsCompletedSuccessfully: true, Result: TransactionOutcome.InDoubt })
        {
            // A worker finishes the databases as soon as the owner node is deleted. A server-coordinated transaction may still lock that node.
            client.TransactionCleaner.Add(await _creating!.OnPool(), EndAsync);
        }
    }

    private static string BranchOf(string id, int index) => $"{id}/{index + 1}";

    /// <summary>Names the process, except in the simulation, whose runs depend on the size of a record.</summary>
    private static EnlistedTransactionRecord Describe(EnlistedTransactionRecord record) =>
        ProgramContext.Active is not null ? record : record with
        {
            Program = AppDomain.CurrentDomain.FriendlyName,
            Host = Environment.MachineName,
            Process = Environment.ProcessId,
        };

    // The SQLSTATEs of constraints and RAISE, and those of serialization failures, deadlocks and lock timeouts.
    private static NoVoteCause Classify(ITransactionResource resource, Exception e) =>
        (e as DbException ?? e.InnerException as DbException)?.SqlState switch
        {
            ['2', '3', ..] or "P0001" => NoVoteCause.Refusal,
            "40001" or "40P01" or "55P03" => NoVoteCause.Conflict,
            _ => resource is IConflictingResource own && own.IsConflict(e) ? NoVoteCause.Conflict : NoVoteCause.Other,
        };

    private async Task<TransactionOutcome> WaitAsync(Task<TransactionOutcome> committing, CancellationToken token)
    {
        _gate.Open();
        try
        {
            return await committing.WaitAsync(token).OnPool();
        }
        catch (OperationCanceledException)
            when (_committed is not null && Required.Paths.Count > 0 && !WaitsForParticipants)
        {
            return new TransactionOutcome.Committed(Id);
        }
        finally
        {
            await _gate.CloseAsync().OnPool();
            if (_resources.Exists(r => r is IPoolerResource { HoldsPlace: true }))
            {
                await LeavePoolersAsync(committing).OnPool();
            }
        }
    }

    /// <summary>
    /// Makes the connections usable after a wait without an outcome. The commit first gets a moment to finish, because
    /// it may find no place in the pooler afterwards.
    /// </summary>
    private async Task LeavePoolersAsync(Task committing)
    {
        _gate.Open();
        await committing.WaitAsync(PoolerGrace, ProgramContext.Time).EndedOnPool();
        await _gate.CloseAsync().OnPool();
        if (_gate.IsClosed || committing.IsCompleted)
        {
            await Task.WhenAll(_resources.OfType<IPoolerResource>().Select(r => r.YieldAsync())).OnPool();
        }
    }

    private async Task<TransactionOutcome> CountAndCommitAsync(
        IReadOnlyList<TreeOperation> operations, Func<IReadOnlyList<TreeOperation>, Task<TransactionOutcome>>? submit)
    {
        _branches = Calls?.Close() ?? [];
        _groups?.BeginCommit();
        try
        {
            return await PrepareAndDecideAsync(operations, submit).OnPool();
        }
        finally
        {
            _groups?.EndCommit();
        }
    }

    private Task JoinGroup() => _groups?.Join() ?? Task.CompletedTask;

    /// <summary>Creates the record, with the databases that are enlisted when its group is sent.</summary>
    private async Task<string> CreateAsync()
    {
        _creationGroup = JoinGroup();
        await _creationGroup.OnPool();
        var record = _record;
        _storedDatabases = record.Databases.Count;
        return await _store.CreateAsync(record, id => _sentId = id, DetectsRollbacks, at => _created = at).OnPool();
    }

    /// <summary>Adds the databases that the stored record lacks.</summary>
    private async Task WriteAsync(Task<string> creating, Task before)
    {
        await before.OnPool();
        if (!creating.IsCompleted && _sentId is { } sent)
        {
            // The session executes this after the creation. If that is repeated with another id, so is this write.
            var early = _record;
            var writing = _store.WriteAsync(sent, early, version: 0);
            await writing.EndedOnPool();
            if (await creating.OnPool() == sent && writing.IsCompletedSuccessfully)
            {
                _storedDatabases = early.Databases.Count;
            }
        }

        var id = await creating.OnPool();
        if (_record is var record && record.Databases.Count > _storedDatabases)
        {
            await _store.WriteAsync(id, record).OnPool();
            _storedDatabases = record.Databases.Count;
        }
    }

    private async Task<TransactionNo?> StoreOnceAsync()
    {
        try
        {
            _ = _groups?.Block(_creationGroup);
            var id = await _creating!.OnPool();
            await _writing.OnPool();
            if (_refusal is not null || Required.Paths.Count == 0)
            {
                return _refusal;
            }

            Required.UseBarriers(id, null);
            _record = _record with { Barriers = Required.Barriers };
            TreeOperation[] all = [.. EnlistedTransactionStore.Amend(id, _record), .. Required.Operations];
            var result = await client.MultiAsync(all).OnPool();
            return result.Succeeded ? null : Explain(result, all);
        }
        catch (Exception e) when (e is GrainKeeperException or FormatException or ObjectDisposedException)
        {
            Cause = e;
            return new TransactionNo("tree." + client.Tree, e.Message);
        }
    }

    private async Task<TransactionOutcome> PrepareAndDecideAsync(
        IReadOnlyList<TreeOperation> operations, Func<IReadOnlyList<TreeOperation>, Task<TransactionOutcome>>? submit)
    {
        _trace?.Enter("Prepare");
        if (await StoreAsync().OnPool() is { } refusal)
        {
            return await AbortAsync([refusal], isPrepared: transaction is null).OnPool();
        }

        var id = await _creating!.OnPool();
        var votes = await _gate.RunAsync(async () =>
        {
            using var limit = CancellationTokenSource.CreateLinkedTokenSource(_disposing.Token);
            ProgramContext.CancelAfter(limit, timeout);
            return await Task.WhenAll(_resources.Select((r, i) => PrepareAsync(r, BranchOf(id, i), limit.Token)))
                .OnPool();
        }).OnPool();
        var refusals = votes.Where(v => v.No is not null).Select(v => v.No!).ToList();
        if (refusals.Count == 0 && await FindObjectionAsync().OnPool() is { } objection)
        {
            refusals.Add(new TransactionNo("the scope", objection));
        }

        if (refusals.Count == 0 && submit is null && Vote is null && _groups is not null)
        {
            await _groups.Block(_groups.Join()).OnPool();
        }

        if (refusals.Count > 0 || _disposing.IsCancellationRequested)
        {
            return await AbortAsync(refusals, isPrepared: true).OnPool();
        }

        _record = _record with
        {
            HasUnlistedDatabases = HasUnlistedDatabases,
            Databases = [.. _record.Databases.Select(d => d with { Xids = [.. XidsIn(d)] })],
        };
        _decidedAt = _time.GetTimestamp();

        // The caller of a branch may decide in any ensemble that has the branch's record.
        _decidedIn = (Vote is null ? new Zxid(client.LastZxid) : _created).Epoch;
        _trace?.Enter("Decide");
        var outcome = await (Vote is null ? DecideAsync(id, operations, submit, isRepeated: false) : FollowAsync(id))
            .OnPool();
        if (outcome is TransactionOutcome.InDoubt)
        {
            EndTrace(nameof(TransactionOutcome.InDoubt));
        }

        return outcome;

        IEnumerable<string> XidsIn(EnlistedDatabase database) => _resources.Zip(votes)
            .Where(r => r.First.DatabaseId == database.Id)
            .SelectMany(r => (r.First as IObservingResource)?.Xids ?? (r.Second.Xid is { } xid ? [xid] : []))
            .Distinct().Take(EnlistedTransactionStore.MaxDatabases);
    }

    private async Task<string?> FindObjectionAsync()
    {
        if (CheckPrepared is null)
        {
            return null;
        }

        using var limit = new CancellationTokenSource();
        ProgramContext.CancelAfter(limit, timeout);
        try
        {
            return await CheckPrepared(limit.Token).OnPool();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return e.Message;
        }
    }

    private async Task<(string? Xid, TransactionNo? No)> PrepareAsync(ITransactionResource resource, string branch, CancellationToken cancellationToken)
    {
        try
        {
            client.Workers.NotePreparing(resource, client.Logger);
            return (await Required.PrepareAsync(resource, branch, cancellationToken).OnPool(), null);
        }
        catch (OperationCanceledException)
        {
            return (null, new TransactionNo(resource.Name, _disposing.IsCancellationRequested ? "the transaction was disposed of" : $"it was not prepared within {timeout.TotalSeconds:0.###} s (TransactionSettings.Timeout)"));
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // The packages of the databases add the remedy in an outer exception.
            Cause = Cause as DbException ?? e as DbException ?? e.InnerException as DbException ?? e;
            return (null, new TransactionNo(resource.Name, e.Message) { Cause = Classify(resource, e) });
        }
    }

    private async Task<TransactionOutcome> DecideAsync(string id, IReadOnlyList<TreeOperation> operations, Func<IReadOnlyList<TreeOperation>, Task<TransactionOutcome>>? submit, bool isRepeated)
    {
        var required = Required.Decide(submit is null ? null : transaction);
        TreeOperation[] all = [.. EnlistedTransactionStore.Commit(id, _record), .. required, .. operations,
            .. _branches.SelectMany(b => EnlistedTransactionStore.CommitEncoded(b.Record, b.Committed))];
        try
        {
            if (submit is null)
            {
                var result = await client.MultiAsync(all).OnPool();
                return result.Succeeded
                    ? await FinishAsync(id).OnPool()
                    : await AbortAsync([Explain(result, all)], isPrepared: true).OnPool();
            }

            switch (await submit(all).OnPool())
            {
                case TransactionOutcome.Aborted aborted:
                    var ended = aborted.Votes.Where(v => NoVoteCodec.ReadError(v) == ErrorCode.NoNode)
                        .Select(v => FindEndedBranch(v.Reason)).OfType<TransactionNo>().ToList();
                    var explained = await AbortAsync(ended is [] ? aborted.Votes : ended, isPrepared: true).OnPool();
                    return ended is [] ? aborted : explained;
                case TransactionOutcome.InDoubt doubt:
                    return doubt;
                default:
                    // The record shows whether these operations were committed, or those of another process with the same ticket.
                    _reason = "another process has committed the transaction's ticket with other operations";
                    return await ResolveAsync(id, mayBeLocked: false).OnPool();
            }
        }
        catch (TransactionRefusedException e)
        {
            // An earlier submission, whose outcome was in doubt, may have committed, or may still run.
            _reason = e.Message;
            if (await ResolveAsync(id, mayBeLocked: isRepeated).OnPool()
                is var outcome and not TransactionOutcome.Aborted)
            {
                return outcome;
            }

            throw;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            (_reason, Cause) = (e.Message, e);
            return await ResolveAsync(id, mayBeLocked: submit is not null).OnPool();
        }
    }

    /// <summary>Votes, waits for the caller's decision, and follows the record.</summary>
    private async Task<TransactionOutcome> FollowAsync(string id)
    {
        // A waiting branch sends no write, so groups must not wait for it.
        _groups?.EndCommit();
        var mayBeLocked = await Vote!([new(id, EnlistedTransactionStore.EncodeCommitted(_record)), .. _branches])
            .OnPool();
        _groups?.BeginCommit();
        _reason = "the caller has not committed this branch";
        if (!mayBeLocked && client.State == ClientState.Connected)
        {
            // A commit is final, so a local read can prove it.
            var reading = _store.ReadAsync([id], ReadConsistency.Sequential, CancellationToken.None);
            await reading.EndedOnPool();
            if (reading.IsCompletedSuccessfully
                && (await reading.OnPool()).GetValueOrDefault(id)?.State == EnlistedTransactionState.Committed)
            {
                return await FinishAsync(id).OnPool();
            }
        }

        return await ResolveAsync(id, mayBeLocked).OnPool();
    }

    private TransactionNo? FindEndedBranch(string failedPath) =>
        _branches.FirstOrDefault(b => failedPath.Contains(b.Record, StringComparison.Ordinal)) is { } branch
            ? new TransactionNo("branch " + branch.Record, BranchRun.EndedEarly)
            : null;

    private async Task<TransactionOutcome> DecideAgainAsync(IReadOnlyList<TreeOperation> operations, Func<IReadOnlyList<TreeOperation>, Task<TransactionOutcome>>? submit)
    {
        var id = await _creating!.OnPool();
        return _committed is not null ? await FinishAsync(id).OnPool()
            : submit is null ? await ResolveAsync(id, mayBeLocked: false).OnPool()
            : await DecideAsync(id, operations, submit, isRepeated: true).OnPool();
    }

    /// <summary>Determines whether a commit decision that was sent has been applied. If not, prevents it from being applied later.</summary>
    /// <param name="id">The name of the record.</param>
    /// <param name="mayBeLocked">
    /// Whether a server-coordinated transaction may lock the owner node. If so, the method uses another session, because a request for a locked node blocks all later requests of its session.
    /// </param>
    private async Task<TransactionOutcome> ResolveAsync(string id, bool mayBeLocked)
    {
        var (isKnown, state) = await EndAsync(id, mayBeLocked).OnPool();

        // Another session may have read the outcome.
        client.Session.FreshReads.Mark();

        // A missing record proves an abort only if the decision was sent recently, because a worker deletes the record
        // of a committed transaction some time after all databases have finished.
        var isAborted = state is EnlistedTransactionState.Aborted || (state is null && _time.GetElapsedTime(_decidedAt) < EnlistedTransactionRecovery.OutcomeLifetime / 2);
        IsForgotten = isKnown && state is null && !isAborted;
        return state is EnlistedTransactionState.Committed ? await FinishAsync(id).OnPool()
            : isKnown && isAborted
                ? await AbortAsync([new TransactionNo("tree." + client.Tree, _reason)], isPrepared: true).OnPool()
            : new TransactionOutcome.InDoubt(Id, $"{_reason}: commit it again, or look at the node {EnlistedTransactionStore.PathOf(id)}");
    }

    /// <summary>Commits the databases.</summary>
    private async Task<TransactionOutcome> FinishAsync(string id)
    {
        _trace?.Enter("Commit");
        if (transaction is null || !(WaitsForParticipants || Required.Paths.Count > 0))
        {
            await UnlessScopeAsync(() => CommitAllAsync(id)).OnPool();
        }
        else if (!await FinishEverywhereAsync(id).OnPool() && WaitsForParticipants)
        {
            return TransactionOutcome.NotApplied(Id, "a participant");
        }

        return new TransactionOutcome.Committed(Id);
    }

    /// <summary>Repeats failed commits of connections, and waits for the servers' participants.</summary>
    /// <returns>False if some have not finished in time.</returns>
    private async Task<bool> FinishEverywhereAsync(string id)
    {
        // The disposal ends only the wait for the servers, which finish by themselves.
        using var limit = new CancellationTokenSource();
        using var serverLimit = CancellationTokenSource.CreateLinkedTokenSource(limit.Token, _disposing.Token);
        ProgramContext.CancelAfter(limit, timeout);
        try
        {
            await UnlessScopeAsync(() => CommitAllAsync(id)).OnPool();
            for (var pause = MinRetryDelay; _committed!.Contains(false); pause *= pause < MaxRetryDelay / 2 ? 2 : 1)
            {
                await Task.Delay(pause, ProgramContext.Time, limit.Token).OnPool();
                await UnlessScopeAsync(() => CommitAllAsync(id, limit.Token)).OnPool();
            }

            await (Calls?.WaitUntilAppliedAsync(serverLimit.Token) ?? Task.CompletedTask).OnPool();
            if (WaitForServers is not null)
            {
                if (!await WaitForServers(serverLimit.Token).OnPool())
                {
                    return false;
                }

                Required.NoteFinished();
                Required.DeleteBarriers(client);
            }

            (WaitsForParticipants ? client : null)?.Session.FreshReads.MarkAll();
            return true;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return false;
        }
    }

    private async Task CommitAllAsync(string id, CancellationToken token = default)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        ProgramContext.CancelAfter(limit, timeout);
        var isFirst = _committed is null;
        var committed = _committed ??= new bool[_resources.Count];
        var what = isFirst ? "committed" : null;
        var isApplied = await AllAsync(CommitOneAsync, what).OnPool();
        if (_resources.Exists(r => r is IOrderingResource))
        {
            // Otherwise the record stays, because the next transactions of these resources wait for it.
            isApplied = isApplied && await HaveServersAppliedAsync().OnPool();
            isApplied &= await AllAsync(CommitLastAsync, what).OnPool();
        }

        if (isApplied)
        {
            if (WaitForServers is null)
            {
                Required.NoteFinished();
                Required.DeleteBarriers(client);
            }

            _ = transaction is null ? DeleteLaterAsync(id) : DeleteInGroupAsync(id);
        }
        else if (isFirst && _resources.Exists(r => r is IOrderingResource))
        {
            // Their next transactions need not wait for a worker of the databases that have committed.
            string[] finished = [.. _resources.Select(r => r.DatabaseId)
                .Except(_resources.Where((r, i) => !committed[i] || r is IOrderingResource).Select(r => r.DatabaseId))];
            _ = finished is [] ? null : client.TransactionCleaner
                .RunAsync(id, (store, record, end) => store.MarkFinishedAsync(record, finished, end));
        }

        EndTrace(nameof(TransactionOutcome.Committed));

        async Task CommitOneAsync(ITransactionResource resource, int index)
        {
            if (!committed[index] && resource is not IOrderingResource)
            {
                await resource.CommitAsync(BranchOf(id, index), limit.Token).OnPool();
                committed[index] = true;
            }
        }

        async Task CommitLastAsync(ITransactionResource resource, int index)
        {
            if (!committed[index] && resource is IOrderingResource ordering)
            {
                await ordering.CommitAsync(BranchOf(id, index), isApplied, limit.Token).OnPool();
                committed[index] = true;
            }
        }
    }

    private async Task<bool> HaveServersAppliedAsync()
    {
        if (WaitForServers is null)
        {
            return true;
        }

        using var limit = new CancellationTokenSource();
        ProgramContext.CancelAfter(limit, OrderingWait);
        var waiting = WaitForServers(limit.Token);
        await waiting.EndedOnPool();
        return waiting is { IsCompletedSuccessfully: true, Result: true };
    }

    /// <summary>Rolls back the databases. Called only when the transaction can no longer commit.</summary>
    private async Task<TransactionOutcome> AbortAsync(IReadOnlyList<TransactionNo> votes, bool isPrepared)
    {
        var id = _creating is { IsCompletedSuccessfully: true } ? _creating.Result : null;
        _trace?.Enter("Rollback");
        Required.NoteFinished();
        if (isPrepared && _gate.IsClosed)
        {
            // The program no longer waits, so a worker may roll back.
            _ = CleanAsync(_creating!, EndAsync);
        }

        await UnlessScopeAsync(AbortAllAsync).OnPool();
        return new TransactionOutcome.Aborted(
            Id, votes, votes.Count > 0 ? string.Join("; ", votes.Select(v => $"{v.Participant}: {v.Reason}")) : "the transaction was disposed of");

        async Task AbortAllAsync()
        {
            using var limit = new CancellationTokenSource();
            ProgramContext.CancelAfter(limit, timeout);
            var isLeft = 0;
            var isFinished = await AllAsync(RollbackAsync, "rolled back").OnPool();
            EndTrace(nameof(TransactionOutcome.Aborted));
            if (isFinished && _creating is not null)
            {
                await (_storing ?? Task.CompletedTask).OnPool();
                Required.DeleteBarriers(client);
                _ = CleanAsync(_creating, (store, ended, token) => store.RemoveAsync(ended, token));
            }

            async Task RollbackAsync(ITransactionResource resource, int index)
            {
                try
                {
                    await resource.RollbackAsync(
                        isPrepared && id is not null ? BranchOf(id, index) : null, limit.Token).OnPool();
                }
                catch
                {
                    // Delete the owner node now, so that a worker can finish this database while the others may still be rolling back.
                    if (_creating is not null && Interlocked.Exchange(ref isLeft, 1) == 0)
                    {
                        _ = CleanAsync(_creating, EndAsync);
                    }

                    throw;
                }
            }
        }
    }

    private void EndTrace(string outcome) => _trace?.End(Id, _resources.Count, outcome);

    private Task UnlessScopeAsync(Func<Task> finish)
    {
        Finishing = _gate.RunAsync(async () =>
        {
            await client.TransactionCleaner.TrackAsync(finish()).OnPool();
            return true;
        });
        return transaction is null ? Task.CompletedTask : Finishing;
    }

    /// <returns>Whether all succeeded.</returns>
    private async Task<bool> AllAsync(Func<ITransactionResource, int, Task> finish, string? what)
    {
        var results = await Task.WhenAll(_resources.Select(async (resource, i) =>
        {
            try
            {
                await finish(resource, i).OnPool();
                return true;
            }
            catch (Exception e) when (e is not OutOfMemoryException && what is null)
            {
                // The first attempt has logged the failure.
                return false;
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                client.Logger?.LogWarning("Transaction {Id} could not be {Finished} in {Database}: {Reason}. A worker will repeat it", Id, what, resource.Name, e.Message);
                return false;
            }
        })).OnPool();
        return Array.TrueForAll(results, r => r);
    }

    private static Task DeleteAsync(EnlistedTransactionStore store, string id, CancellationToken cancellationToken) => store.DeleteAsync(id, -1, cancellationToken);

    /// <summary>
    /// Deletes the record of a committed <c>TransactionScope</c> after a delay. The scope may have used connections
    /// that were not passed to <c>EnlistScopeAsync</c>. While the record exists, workers can commit these connections'
    /// transactions too, in case their own commit fails or the program dies.
    /// </summary>
    private async Task DeleteLaterAsync(string id)
    {
        var finished = _record with { Decision = EnlistedTransactionRecord.Commit, Databases = [.. _record.Databases.Select(d => d with { IsFinished = true })] };
        finished = finished with { HasUnlistedDatabases = HasUnlistedDatabases };
        await client.TransactionCleaner
            .RunAsync(id, (store, ended, token) => store.ReplaceAsync(ended, finished, token)).OnPool();
        await Task.Delay(ScopeLifetime, client.Time).OnPool();
        if (!HasUnlistedDatabases)
        {
            await client.TransactionCleaner.RunAsync(id, DeleteAsync).OnPool();
        }
    }

    private async Task DeleteInGroupAsync(string id)
    {
        // A caller with WaitForParticipants, and the next transactions of enlisted grains, wait for the deletion.
        if (Caller is { IsAwaited: false }
            || (Caller is null && Calls is not null && !_resources.Exists(r => r is IOrderingResource)))
        {
            client.TransactionCleaner.Deletions.Add(id);
            return;
        }

        await JoinGroup().OnPool();
        await client.TransactionCleaner.RunAsync(id, DeleteAsync).OnPool();
    }

    private static Task EndAsync(EnlistedTransactionStore store, string id, CancellationToken cancellationToken) => store.EndAsync(id, cancellationToken);

    /// <summary>Changes the record of an aborted transaction. Waits first if the record is still being created.</summary>
    private async Task CleanAsync(Task<string> creating, EnlistedTransactionCleaner.RecordChange change)
    {
        await creating.EndedOnPool();
        if (creating.IsCompletedSuccessfully)
        {
            await client.TransactionCleaner.RunAsync(await creating.OnPool(), change).OnPool();
        }
    }

    /// <summary>Aborts the transaction unless it is committed. Retries until this succeeds or the timeout expires.</summary>
    /// <returns>Whether it succeeded, and the final state.</returns>
    private async Task<(bool Succeeded, EnlistedTransactionState? State)> EndAsync(string id, bool mayBeLocked)
    {
        // Without the outcome, the connections stay prepared, and a required lock blocked, until a worker runs.
        using var limit = new CancellationTokenSource();
        ProgramContext.CancelAfter(limit, timeout);
        using var disposal = Required.Paths.Count > 0 || timeout < DisposalWait
            ? default
            : _disposing.Token.UnsafeRegister(_ => ProgramContext.CancelAfter(limit, DisposalWait), null);
        GrainKeeperClient? other = null;
        try
        {
            for (var pause = MinRetryDelay; ; pause = pause * 2 < MaxRetryDelay ? pause * 2 : MaxRetryDelay)
            {
                try
                {
                    if (other is null && (mayBeLocked || client.IsSessionEnded))
                    {
                        other = await client.ReopenAsync(limit.Token).OnPool();
                    }

                    var store = other?.EnlistedTransactions ?? _store;
                    var state = await store.EndAsync(id, limit.Token).OnPool();
                    var mayBeLost = state is null or EnlistedTransactionState.Aborted
                        && (await store.ReadLineageAsync(limit.Token).OnPool())
                            .MayHaveLost(_decidedIn.Value);
                    mayBeLost |= state is null && await store.IsRolledBackAsync(_created, limit.Token).OnPool();
                    return (true, mayBeLost ? EnlistedTransactionState.InDoubt : state);
                }
                catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
                {
                    await Task.Delay(pause, ProgramContext.Time, limit.Token).OnPool();
                }
            }
        }
        catch (OperationCanceledException)
        {
            return (false, null);
        }
        finally
        {
            if (other is not null)
            {
                await other.DisposeAsync().OnPool();
            }
        }
    }

    private TransactionNo Explain(MultiResult result, TreeOperation[] operations)
    {
        var error = result.Results[result.FailedAt].Error;
        if (error is Core.Jute.ErrorCode.NoNode or Core.Jute.ErrorCode.BadVersion
            && operations[result.FailedAt] is TreeOperation.Check check && Required.Paths.Contains(check.Path))
        {
            return new TransactionNo(
                "tree." + client.Tree, $"{NoVoteCodec.DescribeNotHeld(check.Path)} in this tree: acquire it again")
            {
                Cause = NoVoteCause.Refusal,
            };
        }

        if (error is ErrorCode.NoNode or ErrorCode.NoAuth
            && FindEndedBranch(operations[result.FailedAt].NodePath) is { } ended)
        {
            const string Denied = "the caller may not change its record: grant the identities of all services all "
                + $"permissions on {EnlistedTransactionStore.Root} and in their DefaultAcl";
            return error == ErrorCode.NoNode
                ? ended
                : new TransactionNo(ended.Participant, Denied) { Cause = NoVoteCause.Refusal };
        }

        var vote = new TransactionNo("tree." + client.Tree, result.FailedAt == 0
            ? $"the session has ended since the transaction began, so other programs may have rolled it back ({error})"
            : $"{operations[result.FailedAt] switch { TreeOperation.Create o => "create " + o.Path, TreeOperation.Delete o => "delete " + o.Path, TreeOperation.SetData o => "setData " + o.Path, TreeOperation.Check o => "check " + o.Path, _ => "operation" }}: {error}");
        return result.FailedAt > 0
            && error is ErrorCode.NoNode or ErrorCode.NodeExists or ErrorCode.BadVersion or ErrorCode.NotEmpty
            ? vote with { Cause = NoVoteCause.Refusal }
            : vote;
    }
}

/// <summary>A resource whose next transaction must see all changes of this one, so that it commits last.</summary>
internal interface IOrderingResource : ITransactionResource
{
    /// <summary>Commits the prepared transaction.</summary>
    /// <param name="branch">Its name.</param>
    /// <param name="isApplied">Whether the other participants show the commit. If not, the record reports when.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    Task CommitAsync(string branch, bool isApplied, CancellationToken cancellationToken);
}

/// <summary>A connection whose transaction the program can end by mistake.</summary>
internal interface IEndableResource : ITransactionResource
{
    /// <summary>After an abort: whether statements may have committed, because a transaction had ended early.</summary>
    bool MayHaveCommitted { get; }

    /// <summary>Whether the driver has lost the connection, and the program has not closed it.</summary>
    bool IsBroken => false;
}

/// <summary>A resource that stands for all connections of a scope to its database.</summary>
internal interface IObservingResource : ITransactionResource
{
    /// <summary>After the prepare: the ids that the database has assigned to their transactions.</summary>
    IReadOnlyList<string> Xids { get; }
}

/// <summary>A resource whose conflicts have no SQLSTATE.</summary>
internal interface IConflictingResource : ITransactionResource
{
    /// <summary>Whether another transaction has caused a failure to prepare.</summary>
    bool IsConflict(Exception failure);
}
