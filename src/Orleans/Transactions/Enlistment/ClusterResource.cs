using System.Diagnostics;
using System.Runtime.ExceptionServices;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;
using static GrainKeeper.Orleans.Enlistment.CallFailures;
using TransactionInfo = Orleans.Transactions.TransactionInfo;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>The caller's side: one transaction of Orleans as a resource of a GrainKeeper transaction.</summary>
/// <remarks>
/// If the work catches the exception of a joined call, the transaction aborts if a concurrent call has read that call's
/// changes. It also aborts if it changes other states, and the call has timed out, had a conflict, or changed a state
/// that a concurrent call uses, or that the work has used and cannot release. An unawaited call aborts it by failing
/// after a change. So does a read that cannot be confirmed, because the work has taken over 10 s or the silo cannot
/// take part. A branch prepares its grains when the service answers; further calls may change a grain that it has only
/// read. A state stores the id of each transaction that has read it, until that transaction has finished. An id takes
/// 60 to 330 bytes, and with 1,000 of them the next reader waits.
/// <para>The prepare waits for running calls, because their participants are unknown. A transaction that has only read
/// does not wait for methods with [ReadOnly], and releases its states.</para>
/// </remarks>
internal sealed class ClusterResource(TransactionBuilder transaction, GrainTransactions grains)
    : IOrderingResource, INamingResource
{
    // A deactivating grain receives no calls. After this time the coordinator ends the record, which the grain reads.
    private static readonly TimeSpan RollbackTimeout = TimeSpan.FromSeconds(2);

    // Guards the next six fields, because joined calls run concurrently.
    private readonly Lock _lock = new();
    private readonly UsedStates _states = new();
    private readonly List<(ParticipantId State, Task<bool> IsAborted)> _releases = [];
    private readonly List<(JoiningCall Call, Task Ended)> _joined = [];
    private readonly HashSet<ParticipantId> _watched = new(ParticipantId.Comparer);
    private bool _isCommitting;
    private bool _hasEnded;

    private TransactionInfo? _info;
    private string _record = string.Empty;
    private volatile Dictionary<GrainId, GrainReference> _references = [];
    private KeyValuePair<ParticipantId, AccessCounter>[] _ended = [];
    private bool _hasAllCalls;
    private WrittenStates? _written;
    private WrittenState[] _readers = [];
    private CallingGrain? _caller;
    private int _running;
    private volatile int _size;

    public string Name => grains.Name;

    public string DatabaseId => grains.Name;

    /// <summary>As in Orleans' own transactions. A lock lasts this long even if a silo's option is shorter.</summary>
    public static TimeSpan LockTimeout => Debugger.IsAttached ? TimeSpan.FromMinutes(30) : TimeSpan.FromSeconds(10);

    /// <summary>Returns the transaction's resource for a service, and enlists it at the first call.</summary>
    public static ClusterResource Of(TransactionBuilder transaction, GrainTransactions grains)
    {
        if (transaction.Flow.Ended.IsCompleted)
        {
            throw new InvalidOperationException($"transaction {transaction.Id} has ended: begin another one");
        }

        lock (transaction.Enlisting)
        {
            transaction.GrainUses++;
            var resource = AllOf(transaction).FirstOrDefault(r => r.Name == grains.Name);
            if (resource is null)
            {
                transaction.Enlist(resource = new ClusterResource(transaction, grains));
            }

            return resource;
        }
    }

    /// <summary>Runs a call in the transaction of the work. Null outside of a work, or in one of Orleans.</summary>
    public static Task? TryJoin(IServiceProvider services, JoiningCall call)
    {
        if (!JoiningTransactionClient.IsInWork || TransactionContext.GetTransactionInfo() is not null)
        {
            return null;
        }

        var ended = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var grains = services.GetRequiredService<GrainTransactions>();
        return AmbientWork.Join(transaction => Of(transaction, grains).Admit(call, ended.Task))?.JoinAsync(call, ended);
    }

    /// <summary>Runs calls on the caller's scheduler. After any failure the transaction cannot commit.</summary>
    public async Task RunAsync(Func<Task> calls, CancellationToken token)
    {
        var others = Interlocked.Increment(ref _running) - 1;
        try
        {
            lock (_lock)
            {
                _states.HasEnlisted = true;
            }

            RequireUsable(others);
            if (TransactionContext.GetTransactionInfo() is not null)
            {
                throw new NotSupportedException(
                    "EnlistAsync was called in a transaction of Orleans, which would commit separately: call it from "
                    + "a method without [Transaction], and outside of RunTransaction");
            }

            var own = await BeginCallAsync(token);
            var failure = await RunCallsAsync(own, calls, isEnlisted: true);
            lock (_lock)
            {
                _states.Add(own, isEnlisted: true);
            }

            if (failure is not null || !own.TryToCommit)
            {
                ExceptionDispatchInfo.Throw(Unwrap(failure ?? VetoOf(own)));
            }

            RequireSupported();
        }
        catch (Exception e)
        {
            Fail(e);
            MarkIfTransient(e);
            throw;
        }
        finally
        {
            Interlocked.Decrement(ref _running);
        }
    }

    public async Task<string?> NameStatesAsync(CancellationToken cancellationToken)
    {
        _hasAllCalls = await WaitForJoinedCallsAsync(cancellationToken).ConfigureAwait(false);
        RequireUsable(Volatile.Read(ref _running));
        _ended = End();
        WrittenState[] states = [.. _ended.Where(c => c.Value.Writes > 0)
            .Select(c => new WrittenState(c.Key.Reference.GrainId, c.Key.Name, 0))];
        return states is [] ? null : new WrittenStates(_info!.TransactionId, default, states).ToString();
    }

    public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
    {
        RequireUsable(Volatile.Read(ref _running));
        if (!_hasAllCalls || _states.Loss is not null || _info is null)
        {
            // The calls have only read, and their states would vote No.
            await TryAbortAsync(_ended.Select(c => c.Key)).ConfigureAwait(false);
            return (_written = new WrittenStates(Guid.Empty, default, [])).ToString();
        }

        RequireRollbackDetection();

        // A state that was released and used again must not receive that abort after it has prepared.
        foreach (var (state, isAborted) in _releases.Where(r => _states.Counts.ContainsKey(r.State)))
        {
            _ = await isAborted.ConfigureAwait(false) ? 0 : throw LostRead(_info, state);
        }

        // Without participants, the agent only assigns the timestamp.
        var stamped = CopyTransaction();
        await grains.Agent.Resolve(stamped).ConfigureAwait(false);
        var votes = Task.WhenAll(_ended.Select(c => PrepareAsync(c.Key, c.Value, stamped)));
        var states = await votes.WaitAsync(cancellationToken).ConfigureAwait(false);
        _readers = [.. states.Where(s => s.Sequence == IEnlistedGrain.RememberedReader)];
        _written = new WrittenStates(stamped.TransactionId, stamped.TimeStamp, [.. states.Where(s => s.Sequence > 0)]);
        return _written.ToString();
    }

    public Task CommitAsync(string branch, CancellationToken cancellationToken) =>
        CommitAsync(branch, isApplied: false, cancellationToken);

    public async Task CommitAsync(string branch, bool isApplied, CancellationToken cancellationToken)
    {
        foreach (var reader in isApplied ? _readers : [])
        {
            ReleaseAsync(reader).Ignore();
        }

        if (await _written!.CommitAsync(Find, isApplied).WaitAsync(cancellationToken).ConfigureAwait(false) is { } why)
        {
            throw new InvalidOperationException(why);
        }
    }

    public Task RollbackAsync(string? branch, CancellationToken cancellationToken) =>
        Task.WhenAll(End().Select(c => AbortAsync(c.Key, isNamed: branch is not null && c.Value.Writes > 0)))
            .WaitAsync(RollbackTimeout, ProgramContext.Time, cancellationToken);

    public bool IsConflict(Exception failure) => (FindFailure() ?? failure) is OrleansCascadingAbortException
        or OrleansBrokenTransactionLockException or OrleansTransactionLockUpgradeException;

    /// <summary>Whether a state still needs its <see cref="ReadWatch"/>. If not, a later read starts another.</summary>
    public bool KeepsWatching(ParticipantId state)
    {
        lock (_lock)
        {
            return (!_hasEnded && _states.IsPlainRead(state)) || !_watched.Remove(state);
        }
    }

    public Task<Waiter> FindWaiterAsync(ParticipantId state) =>
        Find(state.Reference).FindWaiterAsync(state.Name, _info!.TransactionId, _record, transaction.Id);

    /// <summary>Releases a plain read. Unless the work's own change waits for it, no joined one may follow.</summary>
    public async Task ReleaseReadAsync(ParticipantId state, bool isForOwnChange)
    {
        var aborted = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_lock)
        {
            if (_hasEnded || !_states.TryRelease(state, isForOwnChange ? null : LostRead(_info!, state)))
            {
                return;
            }

            _releases.Add((state, aborted.Task));
        }

        aborted.SetResult(await TryAbortAsync([state]).ConfigureAwait(false));
    }

    private static IEnumerable<ClusterResource> AllOf(TransactionBuilder transaction) =>
        transaction.Enlisted?.Resources.OfType<ClusterResource>() ?? [];

    // Each reference belongs to the Orleans client that has made the call. A process may have several.
    private IEnlistedGrain Find(GrainId grain) => Find(_references[grain]);

    private IEnlistedGrain Find(GrainReference grain) =>
        _caller?.Serves(grain.GrainId) == true ? _caller : grain.AsReference<IEnlistedGrain>();

    private ClusterResource Admit(JoiningCall call, Task ended)
    {
        lock (_lock)
        {
            _joined.Add(_isCommitting || _hasEnded ? throw EndedWithoutCall() : (call, ended));
            return this;
        }
    }

    /// <summary>Runs a joined call on the caller's scheduler. If it fails, it has no effect.</summary>
    private async Task JoinAsync(JoiningCall call, TaskCompletionSource ended)
    {
        try
        {
            RequireUsable(running: 0);
            var (own, isAccepted) = (await BeginCallAsync(CancellationToken.None), false);
            var failure = await RunCallsAsync(own, async () => isAccepted = await call.Run(), isEnlisted: false);
            var cause = failure ?? (isAccepted && own.TryToCommit ? null : VetoOf(own));
            var (undone, dropped) = Settle(call, own, cause);
            var isAborted = await TryAbortAsync(undone);
            await (dropped is [] ? Task.CompletedTask : ReadAgainAsync(dropped, isAborted));
            Continue(own, isAborted ? undone : []);
            if (failure is not null)
            {
                ExceptionDispatchInfo.Throw(call.ThrowsUnwrapped ? Unwrap(failure) : failure);
            }

            RequireSupported();
        }
        catch (Exception e)
        {
            MarkIfTransient(e);
            MarkIfTransient(Unwrap(e));
            throw;
        }
        finally
        {
            lock (_lock)
            {
                _joined.RemoveAll(each => each.Ended == ended.Task);
            }

            ended.SetResult();
        }
    }

    /// <summary>Counts a joined call, or undoes it if it has a cause for that.</summary>
    /// <returns>See <see cref="UsedStates.Undo"/>.</returns>
    private (List<ParticipantId> Written, List<ReadReport> Dropped) Settle(
        JoiningCall call, TransactionInfo own, Exception? cause)
    {
        var reads = ReadReport.TakeFrom(own);
        lock (_lock)
        {
            if (_hasEnded)
            {
                // The transaction has aborted, or has prepared no state.
                return ([.. own.Participants.Keys], []);
            }

            if (cause is null)
            {
                _states.Add(own, isEnlisted: false, call.IsExclusive);
                _states.AddReads(reads, hasSucceeded: true);
                return ([], []);
            }

            MarkIfTransient(Unwrap(cause));
            var undone = _states.Undo(own, Unwrap(cause), own.PendingCalls == 0 && IsOfProgram(cause));
            _states.AddReads(reads, hasSucceeded: false);
            if ((_isCommitting && undone.Written.Count > 0) || PlainCalls.FindRefusal(cause, own) is not null)
            {
                // The work has ended, so it cannot handle the failure. It may also have ended before a refusal.
                _states.Fail(Unwrap(cause));
            }

            return undone;
        }
    }

    /// <summary>Locks the reads again that the abort of a failed call has released, so that they vote.</summary>
    private async Task ReadAgainAsync(List<ReadReport> dropped, bool isAborted)
    {
        var own = CopyTransaction();
        var states = dropped.Select(read => read.State).Distinct(ParticipantId.Comparer);
        var hasSucceeded = isAborted && await RunCallsAsync(
            own, () => Task.WhenAll(states.Select(s => Find(s.Reference).ReadAsync(s.Name))), false) is null;
        lock (_lock)
        {
            if (!_hasEnded)
            {
                _states.Regain(own, dropped, hasSucceeded, ChangedRead(own, dropped[0].State));
                return;
            }
        }

        await TryAbortAsync(states);
    }

    /// <summary>Watches the plain reads of a settled call, and lets later calls use its aborted states.</summary>
    private void Continue(TransactionInfo own, List<ParticipantId> aborted)
    {
        lock (_lock)
        {
            _states.Reopen(_joined.Count == 1 && Volatile.Read(ref _running) == 0 ? aborted : []);
            foreach (var state in own.Participants.Keys.Where(s => _states.IsPlainRead(s) && _watched.Add(s)))
            {
                new ReadWatch(transaction, this, state).RunAsync().Ignore();
            }
        }
    }

    private async Task<TransactionInfo> BeginCallAsync(CancellationToken token)
    {
        if (grains.Services.GetService<IGrainContextAccessor>()?.GrainContext is { } context
            && context.GetComponent<StateDrivers>() is { } states && TaskScheduler.Current != TaskScheduler.Default)
        {
            _caller ??= new CallingGrain(context, states);
        }

        // Grains watch the record while they are locked, so it must exist first.
        token.ThrowIfCancellationRequested();
        _record = (await transaction.Enlisted!.GetReferenceAsync(token)).ToString();
        if (Volatile.Read(ref _info) is null)
        {
            var started = await grains.Agent.StartTransaction(readOnly: false, LockTimeout);
            Interlocked.CompareExchange(ref _info, started, null);
        }

        return CopyTransaction();
    }

    private TransactionInfo CopyTransaction()
    {
        lock (_lock)
        {
            return new(_info!) { TimeStamp = _info!.TimeStamp > _states.Time ? _info.TimeStamp : _states.Time };
        }
    }

    private async Task<Exception?> RunCallsAsync(TransactionInfo own, Func<Task> calls, bool isEnlisted)
    {
        using var joined = new JoinedCalls(grains, calls);
        Exception? failure = null;
        await EnlistmentFilter.RunMarkedAsync(
            own, _record, transaction, isEnlisted, async () => failure = await joined.RunAsync(own));
        return failure;
    }

    /// <summary>Waits for the calls that the work has not awaited. Returns false if it leaves out a read.</summary>
    private async Task<bool> WaitForJoinedCallsAsync(CancellationToken token)
    {
        while (true)
        {
            Task[] awaited;
            lock (_lock)
            {
                _isCommitting = true;
                awaited = [.. _joined.Where(j => !(j.Call.IsReadOnly && _states.HasOnlyRead)).Select(j => j.Ended)];
                if (awaited is [])
                {
                    _hasEnded = true;
                    return _joined is [];
                }
            }

            await Task.WhenAll(awaited).WaitAsync(token).ConfigureAwait(false);
        }
    }

    /// <summary>Returns the states of the transaction. Joined calls that end later abort their own states.</summary>
    private KeyValuePair<ParticipantId, AccessCounter>[] End()
    {
        lock (_lock)
        {
            _hasEnded = true;
            _references = _states.Counts.Keys.Select(s => s.Reference).DistinctBy(r => r.GrainId)
                .ToDictionary(r => r.GrainId);
            return [.. _states.Counts];
        }
    }

    private InvalidOperationException EndedWithoutCall() =>
        new($"transaction {transaction.Id} has ended without this call: await all calls before the commit");

    private void Fail(Exception failure)
    {
        lock (_lock)
        {
            _states.Fail(failure);
        }
    }

    private Exception? FindFailure()
    {
        lock (_lock)
        {
            return _states.Failure;
        }
    }

    private void RequireUsable(int running)
    {
        if (running > 0)
        {
            throw new InvalidOperationException("EnlistAsync is still running for these grains: await it first");
        }

        if (FindFailure() is { } failure)
        {
            throw new InvalidOperationException($"the calls of its grains have failed: {failure.Message}", failure);
        }
    }

    private void RequireSupported()
    {
        Exception? refusal = null;
        lock (_lock)
        {
            _size = _states.Counts.Where(c => c.Value.Writes > 0)
                .Sum(c => WrittenStates.SizeOf(c.Key.Reference.GrainId, c.Key.Name));
            if (_states.Counts.Keys.FirstOrDefault(s => s.IsPriorityManager()).Reference is { } committer)
            {
                refusal = new NotSupportedException(
                    $"{committer.GrainId} uses an ITransactionCommitter, which must decide the outcome itself: write "
                    + "an outbox row instead");
            }
        }

        var limit = transaction.Caller is null ? WrittenStates.MaxBytes : WrittenStates.MaxBytesInBranch;
        lock (transaction.Enlisting)
        {
            if (AllOf(transaction).Sum(r => r._size) is var size && size > limit)
            {
                refusal ??= new InvalidOperationException(
                    $"the names of the changed grains take {size} bytes, at most {limit}: split the "
                    + (transaction.Caller is null ? "transaction" : "call of this service"));
            }
        }

        if (refusal is not null)
        {
            Fail(refusal);
            throw refusal;
        }
    }

    private void RequireRollbackDetection()
    {
        const string Problem =
            "a database could abort alone after a rollback of the servers: do not set DetectRollbacks to false";
        if (transaction.Enlisted is { DetectsRollbacks: false } all && all.Resources.Any(r => r.DatabaseId != Name)
            && !_states.HasOnlyRead)
        {
            // A joined call that committed separately would be less safe.
            grains.WarnOnce(_states.HasEnlisted ? throw new NotSupportedException(Problem) : Problem);
        }
    }

    private async Task<WrittenState> PrepareAsync(ParticipantId state, AccessCounter access, TransactionInfo info)
    {
        try
        {
            var sequence = await Find(state.Reference)
                .PrepareAsync(state.Name, info.TransactionId, info.TimeStamp, access, _record, Name, access.Writes > 0)
                .ConfigureAwait(false);
            return new WrittenState(state.Reference.GrainId, state.Name, sequence);
        }
        catch (GrainExtensionNotInstalledException e)
        {
            throw new NotSupportedException(
                $"{state.Reference.GrainId} cannot take part: call UseGrainKeeperTransactions in every silo, after "
                + $"any registration of an {nameof(INamedTransactionalStateStorageFactory)}",
                e);
        }
        catch (Exception e)
        {
            MarkIfTransient(e);
            throw;
        }
    }

    private async Task ReleaseAsync(WrittenState reader) =>
        await Find(reader.Grain).Release(reader.Name, _info!.TransactionId).ConfigureAwait(false);

    // A state that misses the abort reads the record, or loses its lock after the timeout.
    private async Task<bool> TryAbortAsync(IEnumerable<ParticipantId> states)
    {
        var aborts = Task.WhenAll(states.Select(s => AbortAsync(s, isNamed: false)))
            .WaitAsync(RollbackTimeout, ProgramContext.Time);
        await aborts.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return aborts.IsCompletedSuccessfully;
    }

    private async Task AbortAsync(ParticipantId state, bool isNamed)
    {
        var (grain, id) = (state.Reference, _info!.TransactionId);
        try
        {
            await Find(grain).AbortAsync(state.Name, id, isNamed).ConfigureAwait(false);
        }
        catch (GrainExtensionNotInstalledException)
        {
            await grain.AsReference<ITransactionalResourceExtension>().Abort(state.Name, id).ConfigureAwait(false);
        }
    }
}
