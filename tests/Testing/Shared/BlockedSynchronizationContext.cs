namespace GrainKeeper.Testing.Shared;

/// <summary>Simulates a user interface thread that is blocked by a wait: code that has to continue on this thread after an await never runs.</summary>
public sealed class BlockedSynchronizationContext : SynchronizationContext
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(60);
    private int _posted;

    private BlockedSynchronizationContext()
    {
    }

    /// <summary>Runs blocking code on a new thread with this context, and asserts that no continuation was posted to the context.</summary>
    /// <exception cref="TimeoutException">The code waits for work that only its own thread could do.</exception>
    public static async Task RunAsync(Action wait)
    {
        var thread = new BlockedSynchronizationContext();
        await Task.Factory.StartNew(
            () =>
            {
                SetSynchronizationContext(thread);
                wait();
            },
            TaskCreationOptions.LongRunning).WaitAsync(Timeout);
        Assert.Equal(0, Volatile.Read(ref thread._posted));
    }

    /// <summary>Counts the callback, but never runs it.</summary>
    public override void Post(SendOrPostCallback d, object? state) => Interlocked.Increment(ref _posted);
}
