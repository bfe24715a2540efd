namespace GrainKeeper.Client.Transactions;

/// <summary>The calls of one kind for which a work may be waiting. Thread-safe.</summary>
internal sealed class RunningCalls
{
    private readonly List<Task> _calls = [];

    /// <summary>Whether one has not ended.</summary>
    public bool Exist
    {
        get
        {
            lock (_calls)
            {
                return _calls.Exists(call => !call.IsCompleted);
            }
        }
    }

    /// <summary>Adds a call, and returns it.</summary>
    public T Add<T>(T call)
        where T : Task
    {
        lock (_calls)
        {
            _calls.RemoveAll(earlier => earlier.IsCompleted);
            _calls.Add(call);
            return call;
        }
    }
}
