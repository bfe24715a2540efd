namespace GrainKeeper.Client.Scheduling;

/// <summary>Lets the program wait for work that has other waiters too.</summary>
internal static class SharedTasks
{
    /// <summary>
    /// Waits for a task, and continues in a new work item of the thread pool. With <c>WaitAsync</c> alone, the program
    /// would run on the thread that has yet to resume the other waiters. It may block there until one of them has
    /// finished, as the end of a <c>TransactionScope</c> does.
    /// </summary>
    internal static Task<T> WaitSharedAsync<T>(this Task<T> task, CancellationToken cancellationToken) =>
        task.IsCompleted ? task
        : ProgramContext.Active is not null ? task.WaitAsync(cancellationToken)
        : YieldAfterAsync(task.WaitAsync(cancellationToken));

    private static async Task<T> YieldAfterAsync<T>(Task<T> wait)
    {
        // ForceYielding has an effect only on a task that has completed.
        await ((Task)wait).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return await wait.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
    }
}
