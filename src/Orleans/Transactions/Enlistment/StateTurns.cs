using Orleans.Transactions;
using TransactionInfo = Orleans.Transactions.TransactionInfo;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// Runs the function of an enlisted access once, when it has the lock and no predecessor is unfinished. So it need not
/// abort with a predecessor. This class runs on the scheduler of its activation.
/// </summary>
/// <remarks>
/// An earlier writer's abort breaks the lock, but the access has not used the state, so it takes the lock again. A
/// transaction that has already read the state aborts. A waiting access also aborts if its grain deactivates, because
/// that activation receives no calls of the predecessor.
/// </remarks>
internal sealed class StateTurns<TState>(IGrainContext grain, string name)
{
    // The last unfinished access of each transaction. Its next one must not overtake it.
    private readonly Dictionary<Guid, Task> _last = [];
    private (Guid Transaction, object? Copy) _updated;
    private bool _isInFunction;

    /// <summary>Passes a function to Orleans' <c>PerformRead</c> or <c>PerformUpdate</c>.</summary>
    public Task<T> Order<T>(Func<Func<TState, T>, Task<T>> perform, Func<TState, T> function, bool isUpdate)
    {
        // Orleans refuses a nested access.
        if (_isInFunction || TransactionContext.GetTransactionInfo() is not { } info
            || grain.GetComponent<StateDrivers>() is not { } states || !states.TryGetValue(name, out var driver))
        {
            return perform(function);
        }

        var access = EnlistmentFilter.FindRecord(info) is { } record
            ? EnqueueAsync(info.TransactionId, () => RunAsync(perform, function, isUpdate, driver, info, record))
            : perform(function);
        states.Waiting.Add(name, info, isUpdate, access);
        return access;
    }

    private async Task<T> EnqueueAsync<T>(Guid id, Func<Task<T>> access)
    {
        var earlier = _last.GetValueOrDefault(id, Task.CompletedTask);
        var finished = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        _last[id] = finished.Task;
        try
        {
            await earlier;
            return await access();
        }
        finally
        {
            if (_last[id] == finished.Task)
            {
                _last.Remove(id);
            }

            finished.SetResult();
        }
    }

    private async Task<T> RunAsync<T>(
        Func<Func<TState, T>, Task<T>> perform,
        Func<TState, T> function,
        bool isUpdate,
        EnlistedStateDriver driver,
        TransactionInfo info,
        string record)
    {
        var (since, hasRun, isPostponed) = (Environment.TickCount64, false, false);
        var isExclusive = isUpdate || info.UseExclusiveLock;
        var (isReported, report) = (!isUpdate && EnlistmentFilter.HasJoined(info), (ReadReport?)null);
        for (long? began = null; ;)
        {
            (var wasPostponed, isPostponed) = (isPostponed, false);
            try
            {
                var result = await perform(RunOrPostpone);
                if (!isPostponed)
                {
                    return result;
                }
            }
            catch (OrleansBrokenTransactionLockException) when (wasPostponed && !hasRun)
            {
                // The predecessor's abort has broken the lock, but the postponed access has not used the state.
                Uncount(info, isUpdate);
                continue;
            }
            catch (Exception) when (isPostponed)
            {
                // The program's copier may refuse the default value that a postponed function returns.
            }
            finally
            {
                if (hasRun)
                {
                    driver.OnTurn(info.TransactionId, record, isExclusive, since);
                }

                report?.AddTo(info);
            }

            began ??= Environment.TickCount64;
            await driver.WaitForPredecessorsAsync(info.TransactionId, record, isExclusive, since, began.Value);
        }

        T RunOrPostpone(TState state)
        {
            isPostponed = driver.HasPredecessor(info.TransactionId, isExclusive);
            hasRun = _isInFunction = !isPostponed;
            report = hasRun && isReported ? Describe(state!, info.TransactionId, isExclusive) : null;
            _updated = hasRun && isUpdate ? (info.TransactionId, state) : _updated;
            try
            {
                return isPostponed ? default! : function(state);
            }
            finally
            {
                _isInFunction = false;
            }
        }
    }

    // The update may belong to a concurrent call that fails. The transaction must then abort, as after any change.
    private ReadReport Describe(object seen, Guid reader, bool isExclusive) => new(
        new(name, grain.GrainReference, default),
        isExclusive || (_updated.Transaction == reader && _updated.Copy == seen),
        ReadReport.VersionOf(seen));

    // Orleans compares these counts with those of the lock, so any other access under the broken lock still aborts.
    private void Uncount(TransactionInfo info, bool isUpdate)
    {
        var state = new ParticipantId(name, grain.GrainReference, default);
        if (info.Participants.TryGetValue(state, out var count))
        {
            info.Participants[state] =
                isUpdate ? count with { Writes = count.Writes - 1 } : count with { Reads = count.Reads - 1 };
        }
    }
}
