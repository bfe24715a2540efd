namespace GrainKeeper.Testing.Shared;

/// <summary>
/// Paces the writers that run beside a test. They write fast while the test waits for writes and shortly afterwards,
/// which is when it injects faults. Otherwise they write slowly, and leave the processors to servers that start.
/// </summary>
public sealed class WritePace
{
    private const int FastPause = 3;
    private const int SlowPause = 60;
    private const int FastWritesAfterGoal = 100;
    private volatile int _goal;

    /// <summary>Announces that the test waits until the total number of writes reaches a goal.</summary>
    public void Expect(int goal) => _goal = goal;

    /// <summary>Waits between two writes of a writer.</summary>
    /// <param name="written">The total number of writes so far.</param>
    public Task PauseAsync(int written) => Task.Delay(written < _goal + FastWritesAfterGoal ? FastPause : SlowPause);
}
