using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Transactions;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// Releases a plain read of a joined call if the work would otherwise wait for its own lock. A state cannot call its
/// reader, so the reader asks it, and only while a call of the work runs.
/// </summary>
/// <remarks>
/// If the work calls a service or is a joined endpoint, the read is released after 1 s in three cases: a call from
/// outside of any work waits for the state, 20 readers have filled the lock, or the silo cannot take part.
/// <para>It asks every 20 to 250 ms. If it only suspects that the waiter is the work's own writer, it releases the read
/// after Patience, and then no joined call may write.</para>
/// </remarks>
internal sealed class ReadWatch(TransactionBuilder transaction, ClusterResource resource, ParticipantId state)
{
    // The state stays locked for this time if it is not certain that the work waits for it.
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(1);
    private bool _canAnswer = true;

    /// <summary>Runs until the read is released or must stay protected, or the work has ended.</summary>
    public async Task RunAsync()
    {
        var time = ProgramContext.Time;
        var began = time.GetTimestamp();
        for (long? suspected = null; ;)
        {
            var pause = Math.Clamp(time.GetElapsedTime(began).TotalMilliseconds / 4, 20, 250);
            await Task.Delay(TimeSpan.FromMilliseconds((int)pause), time).OnPool();
            if (!resource.KeepsWatching(state))
            {
                return;
            }

            var callsService = transaction.ServiceCalls.Exist;
            var waiter = callsService || transaction.GrainCalls.Exist
                ? await AskAsync().OnPool()
                : Waiter.None;
            var mayBeOwn = waiter is null or Waiter.OwnReader || (waiter == Waiter.Unmarked && callsService);
            suspected = mayBeOwn ? suspected ?? time.GetTimestamp() : null;
            if (waiter == Waiter.OwnWriter || (suspected is { } since && time.GetElapsedTime(since) >= Patience))
            {
                await resource.ReleaseReadAsync(state, waiter == Waiter.OwnWriter).OnPool();
                suspected = null;
            }
        }
    }

    /// <summary>Returns null if the silo cannot answer, because it lacks the package or has an earlier one.</summary>
    private async Task<Waiter?> AskAsync()
    {
        try
        {
            return _canAnswer ? await resource.FindWaiterAsync(state).OnPool() : null;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            _canAnswer = false;
            return null;
        }
    }
}
