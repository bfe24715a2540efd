using System.Collections.Concurrent;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Grains;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;
using Decision = GrainKeeper.Core.AtomicCommit.Decision;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>Does the I/O for an <see cref="EnlistedState"/>. It runs on the scheduler of its activation.</summary>
/// <remarks>
/// The manager's name in a stored version is grainkeeper-record:ID@ZXID, with the record's creation in hexadecimal
/// digits. Only the newest of concurrent loads succeeds, because Orleans would queue each version twice, and never
/// finish it.
/// </remarks>
/// <param name="grain">The activation.</param>
/// <param name="name">The name of the state.</param>
/// <param name="silo">The shared services.</param>
/// <param name="read">Reads the storage, without an effect on the activation.</param>
internal sealed class EnlistedStateDriver(
    IGrainContext grain, string name, SiloEnlistment silo, Func<Task<StoredVersions>> read)
{
    // Prepared states store it, so it must never change.
    private const string ManagerPrefix = "grainkeeper-record:";
    private const string HasAbortedVersion = "must first remove an aborted transaction from its storage: try again";

    // Most readers finish within these milliseconds, so that an access need not compare their records with its own.
    private const long SiblingDelay = 20;

    // The milliseconds for which an abort waits for its write. A worker repeats it.
    private const long AbortWait = 1_500;
    private static readonly TimeSpan Tick = TimeSpan.FromMilliseconds(250);

    private readonly EnlistedState _core = new();
    private readonly ConcurrentDictionary<Guid, TaskCompletionSource<TransactionalStatus>> _votes = new(1, 1);
    private HashSet<(Guid Id, LogLevel Level)>? _logged;
    private TaskCompletionSource? _changed;
    private Task _checking = Task.CompletedTask;
    private Exception? _storageFailure;
    private bool _isLoading;
    private bool _isWatching;

    public SharedLock Readers => field ??= new(grain, name, silo);

    /// <inheritdoc cref="FencedStorage{TState}.TryFenceAsync"/>
    public Func<Task<bool>> TryFenceAsync { private get; set; } = null!;

    private static long Now => Environment.TickCount64;

    private ITransactionalResourceExtension Resource => grain.GetGrainExtension<ITransactionalResourceExtension>();

    // Orleans has no public notice of a deactivation that still waits for running calls.
    private bool IsDeactivating => $"{grain.GetType().GetProperty("State")?.GetValue(grain)}" == "Deactivating";

    private TimeSpan Timeout => silo.Options.Value.PrepareTimeout;

    /// <summary>Returns the record in the name of a transaction's manager; null if Orleans decides it.</summary>
    public static string? FindRecord(string? manager) =>
        manager?.StartsWith(ManagerPrefix, StringComparison.Ordinal) == true ? manager[ManagerPrefix.Length..] : null;

    /// <summary>Whether the holder of the lock must wait for an earlier transaction.</summary>
    public bool HasPredecessor(Guid id, bool isExclusive) => _core.FindPredecessor(isExclusive, id) is not null;

    /// <summary>Waits, with the lock, until the earlier transactions that conflict with it have finished.</summary>
    /// <param name="id">Orleans' id of the transaction.</param>
    /// <param name="record">Names its record.</param>
    /// <param name="isExclusive">Whether the access is an update or an exclusive read.</param>
    /// <param name="since">When the access began to wait for the lock, in milliseconds.</param>
    /// <param name="began">When it first got the lock. The time limit begins then.</param>
    public async Task WaitForPredecessorsAsync(Guid id, string record, bool isExclusive, long since, long began)
    {
        var branch = OnLocked(id, record, since);
        TimeSpan[] lockTimeouts = [silo.Options.Value.LockTimeout, ClusterResource.LockTimeout];
        var limit = Math.Min(lockTimeouts.Max().TotalMilliseconds, Timeout.TotalMilliseconds);
        while (_core.FindPredecessor(isExclusive, id) is { } earlier)
        {
            if (branch.Stage != GrainBranchStage.Locked)
            {
                throw new OrleansBrokenTransactionLockException(id.ToString(), "while it waited for an earlier one");
            }

            if (IsDeactivating)
            {
                // The activation waits for this call, and no longer receives those of the predecessor.
                await AbortAsync(id);
                throw No(id, $"is deactivating before transaction {earlier} has finished: try again");
            }

            if (Now - began >= limit)
            {
                // The grain may catch the exception, so the transaction must also lose its lock.
                await AbortAsync(id);
                throw No(id, $"has waited {limit / 1000:0.#} s for transaction {earlier}: try again. If it stays in "
                    + "'gk tx list', check that its databases run, and that a worker recovers them");
            }

            _checking = _checking.IsCompleted ? CheckUnappliedAsync(branch, isExclusive, began) : _checking;

            // Older callers do not report that they have finished, but delete their records within milliseconds.
            var pause = TimeSpan.FromMilliseconds(2 + ((Now - began) / 4));
            var needsRecord = _core.Unapplied.FindConflict(isExclusive, branch.Siblings) is not null;
            await WaitForChangeAsync(needsRecord && pause < Tick ? pause : Tick);
        }
    }

    /// <summary>Notes an access, after which reads must show the nodes of its predecessors.</summary>
    public void OnTurn(Guid id, string record, bool isExclusive, long since)
    {
        OnLocked(id, record, since).IsExclusive |= isExclusive;
        silo.Inquiry.RefreshReads();
    }

    /// <inheritdoc cref="IEnlistedGrain.PrepareAsync"/>
    public async Task<long> PrepareAsync(
        Guid id, DateTime time, AccessCounter access, string record, string service, bool isNamed)
    {
        await RequireSameRecordsAsync(id, record, service);
        if (access.Writes == 0)
        {
            await PrepareReadAsync(id, time, access, record);
            return IEnlistedGrain.RememberedReader;
        }

        var branch = _core.Prepare(id, record, time, Now) ?? throw No(id, "was already asked to prepare");
        var vote = _votes[id] = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Watch();
        try
        {
            var stored = isNamed ? EnlistedState.MarkAsNamed(record) : record;
            ParticipantId manager = new(ManagerPrefix + stored, grain.GrainReference, ParticipantId.Role.Manager);
            await Resource.Prepare(name, id, access, time, manager);
            RequireYes(id, await WaitForVoteAsync(vote.Task));
            if (_core.Vote(branch) is { } sequence)
            {
                return sequence;
            }

            Deactivate();
            throw No(id, HasAbortedVersion);
        }
        finally
        {
            _votes.TryRemove(id, out _);
        }
    }

    /// <inheritdoc cref="IEnlistedGrain.CommitAsync"/>
    public async Task<string?> CommitAsync(Guid id, DateTime time, long sequence, bool isApplied)
    {
        if (await ConfirmAsync(id, isApplied))
        {
            return null;
        }

        var stored = await read();
        if (stored.IsPending(id))
        {
            Deactivate();
            throw new InvalidOperationException($"{grain.GrainId} had an outdated activation");
        }

        return stored.HasReached(sequence, time) ? null
            : $"the storage of {grain.GrainId} lacks it. If another service has the same ServiceId, keep the record";
    }

    /// <inheritdoc cref="IEnlistedGrain.AbortAsync"/>
    public Task OnAbortedAsync(Guid id)
    {
        _core.Unapplied.Remove(id);
        return AbortAsync(id);
    }

    /// <summary>Aborts, and throws unless a new read finds no stored version of the transaction.</summary>
    public async Task StoreAbortAsync(Guid id)
    {
        // This waits for a load. It also stops a version that has not left the lock, which Orleans cannot cancel.
        await Resource.Abort(name, id).WaitAsync(Timeout);
        var needsFence = !_core.IsLocked(id);
        await OnAbortedAsync(id);
        for (var until = Now + AbortWait; _core.MayHaveVersion(id) && Now < until; await AbortAsync(id))
        {
            await WaitForChangeAsync(Tick);
        }

        if ((_core.MayHaveVersion(id) && _core.Storing is not null) || (needsFence && !await FenceAsync(id)))
        {
            throw No(id, $"has not written its storage within {AbortWait} ms: see the log of its silo");
        }

        if ((await read()).IsPending(id))
        {
            Deactivate();
            throw No(id, HasAbortedVersion);
        }
    }

    /// <inheritdoc cref="IEnlistedGrain.Release"/>
    public void Release(Guid id)
    {
        _core.Unapplied.Remove(id);
        Wake();
    }

    /// <inheritdoc cref="IEnlistedGrain.ReadAsync"/>
    public Task ReadAsync() => grain.GetComponent<StateReads>()![name]();

    /// <summary>Receives Orleans' vote. Thread-safe, because other call filters may leave the scheduler.</summary>
    public void OnVote(Guid id, TransactionalStatus vote) => _votes.GetValueOrDefault(id)?.TrySetResult(vote);

    /// <summary>Receives Orleans' ping, which usually concerns a known branch. Thread-safe.</summary>
    public void OnPing(Guid id, string record, DateTime time) => grain.Scheduler.QueueAction(() =>
    {
        _core.Adopt(id, record, time, Now);
        Watch();
    });

    /// <inheritdoc cref="EnlistedState.Lock"/>
    public GrainBranch OnLocked(Guid id, string record, long since)
    {
        // Many transactions of a dead caller may wait for one lock, so each must pass it on without a delay.
        var branch = _core.Lock(id, record, since);
        AskDue();
        Watch();
        return branch;
    }

    /// <summary>Orleans sends no votes for the transactions that it drops after a failed write.</summary>
    public void OnLoading()
    {
        _isLoading = true;
        foreach (var (_, vote) in _votes)
        {
            vote.TrySetResult(TransactionalStatus.StorageConflict);
        }
    }

    /// <inheritdoc cref="EnlistedState.Loaded"/>
    public void OnLoaded(StoredVersions stored)
    {
        _isLoading = false;
        _core.Loaded(stored.Pending, Now, stored.Unapplied);
        Wake();
        Watch();
    }

    /// <inheritdoc cref="EnlistedState.Storing"/>
    public void NoteStoring(List<PendingVersion>? prepared) => _core.Storing = prepared;

    /// <inheritdoc cref="EnlistedState.FindOmittedAbort"/>
    public long? FindOmittedAbort(List<PendingVersion> prepared, long? commitUpTo, long? abortAfter) =>
        _core.FindOmittedAbort(prepared, commitUpTo, abortAfter);

    /// <inheritdoc cref="EnlistedState.UnappliedAfter"/>
    public List<UnappliedTransaction> UnappliedAfter(long? commitUpTo) => _core.UnappliedAfter(commitUpTo);

    /// <summary>Keeps the cause for the votes that fail with this write, without the wrapper of Orleans.</summary>
    public void OnStoreFailed(Exception failure) =>
        _storageFailure = failure.GetType() == typeof(OrleansException) ? failure.InnerException ?? failure : failure;

    /// <summary>Throws if a write must not run. Orleans then loads the state again.</summary>
    public void OnStoring(List<PendingVersion> prepared, long? commitUpTo, long? abortAfter)
    {
        if (_core.KeepsCancelledVersion(prepared, commitUpTo, abortAfter))
        {
            throw No(Guid.Empty, HasAbortedVersion);
        }
    }

    /// <inheritdoc cref="EnlistedState.Stored"/>
    public void OnStored(
        List<PendingVersion> prepared, long? commitUpTo, long? abortAfter, List<UnappliedTransaction> unapplied)
    {
        _core.Stored(prepared, commitUpTo, abortAfter, Now);
        _core.Unapplied.Stored(unapplied);
        _storageFailure = null;
        Wake();
        Watch();
    }

    // Orleans cannot send the exceptions of most libraries, and the caller may lack their types.
    private static Exception ToPortable(Exception e) =>
        e.InnerException is { } inner ? new OrleansException($"{e.GetType().Name}: {e.Message}", ToPortable(inner))
        : e.GetType().Assembly == typeof(Exception).Assembly && e.Data.Count == 0 ? e
        : new OrleansException($"{e.GetType().Name}: {e.Message}");

    private async Task<bool> FenceAsync(Guid id)
    {
        try
        {
            for (var until = Now + AbortWait; Now < until; await WaitForChangeAsync(Tick))
            {
                if (await TryFenceAsync().WaitAsync(Timeout))
                {
                    return true;
                }
            }

            return false;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            Deactivate();
            throw No(id, $"could not write its storage: {e.Message}", e);
        }
    }

    private void Wake() => Interlocked.Exchange(ref _changed, null)?.SetResult();

    private async Task WaitForChangeAsync(TimeSpan limit)
    {
        var changed = _changed ??= new(TaskCreationOptions.RunContinuationsAsynchronously);
        await changed.Task.WaitAsync(limit).ConfigureAwait(
            ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
    }

    private async Task AbortAsync(Guid id)
    {
        OnVote(id, TransactionalStatus.BrokenLock);
        await (_core.Release(id) is { } branch
            ? Resource.Cancel(name, id, branch.Time, TransactionalStatus.CommitFailure)
            : Resource.Abort(name, id));
        Wake();
    }

    // Orleans writes the timestamp of each read before it answers, and that write also stores the reader.
    private async Task PrepareReadAsync(Guid id, DateTime time, AccessCounter access, string record)
    {
        for (var until = Now + Timeout.TotalMilliseconds; IsFullAfterChecks(); await WaitForChangeAsync(Tick))
        {
            if (Now >= until)
            {
                throw No(id, $"has {UnappliedTransactions.Limit} unfinished readers: try again. If they stay in "
                    + "'gk tx list', check that their databases run, and that a worker recovers them");
            }
        }

        if (!_core.PrepareRead(id, record, Now))
        {
            throw No(id, "was already asked to prepare");
        }

        await Readers.AdmitAsync(id, time, isEnlisted: true);
        var vote = await WaitForVoteAsync(Resource.CommitReadOnly(name, id, access, time));
        if (vote != TransactionalStatus.Ok || !_core.Unapplied.IsStored(id))
        {
            Release(id);
            RequireYes(id, vote);
            throw No(id, "has not stored this reader: try again");
        }
    }

    private bool IsFullAfterChecks()
    {
        // A failed check is repeated, and reported by the access that waits for it.
        _core.Unapplied.TakeDue(Now).ForEach(earlier => RemoveIfFinishedAsync(earlier).Ignore());
        return _core.Unapplied.IsFull;
    }

    private async Task<bool> RemoveIfFinishedAsync(string recordId)
    {
        var hasFinished = await silo.Inquiry.HasFinishedAsync(recordId, default);
        if (hasFinished)
        {
            _core.Unapplied.Remove(recordId);
            Wake();
        }

        return hasFinished;
    }

    private async Task<bool> SkipIfSiblingAsync(GrainBranch waiting, string recordId)
    {
        var isSibling = await silo.Inquiry.IsOpenSiblingAsync(recordId, waiting.RecordId, default);
        if (isSibling)
        {
            waiting.Siblings.Add(recordId);
            Wake();
        }

        return isSibling;
    }

    private async Task CheckUnappliedAsync(GrainBranch waiting, bool isExclusive, long began)
    {
        try
        {
            var hasFinished = true;
            while (hasFinished && _core.Unapplied.FindConflict(isExclusive, waiting.Siblings) is { } id)
            {
                hasFinished = await RemoveIfFinishedAsync(id)
                    || (Now - began >= SiblingDelay && await SkipIfSiblingAsync(waiting, id));
            }
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            Log(waiting, LogLevel.Warning, "Retrying: " + e.Message);
        }
    }

    private async Task RequireSameRecordsAsync(Guid id, string record, string service)
    {
        if (service != silo.Grains.Name)
        {
            throw new NotSupportedException(
                $"{grain.GrainId} belongs to {silo.Grains.Name}, so no worker would finish it for {service}: give the "
                + "caller the ServiceId of the silos");
        }

        try
        {
            if (!await silo.Inquiry.CanFindAsync(RecordReference.Parse(record), CancellationToken.None))
            {
                throw new NotSupportedException(
                    $"the silo of {grain.GrainId} could not find the decision: give the GrainKeeper clients of silos "
                    + "and callers the same ensemble, tree and chroot");
            }
        }
        catch (GrainKeeperException e)
        {
            // Orleans cannot send this exception.
            throw No(id, $"cannot read the records of transactions: {e.Message}");
        }
    }

    private async Task<TransactionalStatus> WaitForVoteAsync(Task<TransactionalStatus> vote)
    {
        try
        {
            return await vote.WaitAsync(Timeout);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return vote.IsFaulted ? TransactionalStatus.UnknownException : TransactionalStatus.PrepareTimeout;
        }
    }

    private void RequireYes(Guid id, TransactionalStatus vote)
    {
        if (vote != TransactionalStatus.Ok)
        {
            throw vote.DefinitelyAborted()
                ? vote.ConvertToUserException(id.ToString(), null)
                : _storageFailure is { } cause ? No(id, $"could not write its storage: {cause.Message}", cause)
                : No(id, "could not write its storage: see the log of its silo");
        }
    }

    private OrleansTransactionTransientFailureException No(Guid id, string reason, Exception? cause = null) =>
        new(id.ToString(), $"{grain.GrainId} {reason}", cause is null ? null : ToPortable(cause));

    /// <summary>Returns whether a write of this activation proves the commit. Orleans' answer does not.</summary>
    private async Task<bool> ConfirmAsync(Guid id, bool isApplied = false)
    {
        if (_isLoading)
        {
            // A prepared transaction holds no lock. This only waits for the load, which replaces the branch.
            await Resource.Abort(name, id).WaitAsync(Timeout);
        }

        if (_core.Commit(id, isApplied) is not { } branch)
        {
            return false;
        }

        Wake();
        await Resource.Confirm(name, id, branch.Time).WaitAsync(Timeout);
        if (branch.Stage == GrainBranchStage.Committing)
        {
            Deactivate();
        }

        return branch.Stage == GrainBranchStage.Committed;
    }

    private void Deactivate() => grain.Deactivate(
        new(DeactivationReasonCode.ApplicationRequested, "Its transactional state differs from its storage."));

    private void Watch()
    {
        if (!_isWatching && !_core.IsIdle)
        {
            _isWatching = true;
            _ = WatchAsync();
        }
    }

    // A grain's timer would stop when the deactivation begins, although a vote may still wait for this outcome.
    private async Task WatchAsync()
    {
        await Task.Delay(Tick);
        while (!_core.IsIdle && !grain.Deactivated.IsCompleted && !silo.Host.ApplicationStopped.IsCancellationRequested)
        {
            AskDue();
            await Task.Delay(Tick);
        }

        (_isWatching, _logged) = (false, null);
    }

    private void AskDue() => _core.TakeDue(Now).ForEach(branch => _ = AskAsync(branch));

    private async Task AskAsync(GrainBranch branch)
    {
        try
        {
            var (activation, isPrepared) = (new TaskFactory(TaskScheduler.Current), true);
            var outcome = await silo.Inquiry.AskAsync(
                RecordReference.Parse(branch.Record),
                _core.MayBeRestored(branch.Id),
                async () => isPrepared = await activation.StartNew(() => IsPreparedAsync(branch)).Unwrap(),
                CancellationToken.None);
            if (branch.Follow(outcome) is { } decision && !grain.Deactivated.IsCompleted)
            {
                await (decision == Decision.Commit ? ConfirmAsync(branch.Id) : AbortAsync(branch.Id));
            }
            else if (outcome == RecordedOutcome.InDoubt && branch.IsPrepared && isPrepared)
            {
                Log(branch, LogLevel.Error, "Its decision is missing. If this silo has the wrong ensemble, tree or "
                    + "chroot, correct that. After a promotion or restore, decide it with 'gk tx resolve'");
            }
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            Log(branch, LogLevel.Warning, "Retrying: " + e.Message);
        }
        finally
        {
            branch.Wait(Now);
        }
    }

    private async Task<bool> IsPreparedAsync(GrainBranch branch)
    {
        var isStored = branch.Stage == GrainBranchStage.Prepared && (await read()).IsPending(branch.Id);
        if (!isStored && branch.Stage == GrainBranchStage.Prepared)
        {
            Deactivate();
        }

        return isStored;
    }

    private void Log(GrainBranch branch, LogLevel level, string advice)
    {
        if ((_logged ??= []).Add((branch.Id, level)))
        {
            var (id, target) = (branch.RecordId, grain.GrainId.ToString().ReplaceLineEndings(" "));
            silo.Logger.Log(level, "Transaction {Id} blocks the grain {Grain}. {Advice}", id, target, advice);
        }
    }
}

/// <summary>The services that the states of a silo share.</summary>
internal sealed record SiloEnlistment(
    GrainTransactions Grains,
    OutcomeInquiry Inquiry,
    IOptions<TransactionalStateOptions> Options,
    IHostApplicationLifetime Host,
    ILogger<GrainTransactions> Logger);
