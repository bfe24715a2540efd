namespace GrainKeeper.Grains.Inspection;

/// <summary>
/// Runs asynchronous methods on one thread, which ends when it is idle. The thread pool may have a single thread, so
/// long computations and file operations there would delay the replicas' event loops.
/// </summary>
/// <remarks>
/// Grain calls must start on the thread pool. Orleans takes an object for each call from a pool of the calling thread,
/// and returns it to the unlimited pool of the completing thread, so calls from this thread would leak memory.
/// </remarks>
internal sealed class BackgroundScheduler(string name) : TaskScheduler
{
    private static readonly TimeSpan IdleTime = TimeSpan.FromSeconds(2);

    private readonly Queue<Task> _tasks = new();
    private bool _isRunning;

    /// <summary>Sorts, merges and encodes reports.</summary>
    public static BackgroundScheduler Reports { get; } = new("GK Reports");

    /// <summary>Reads and writes the files with the names of clients.</summary>
    public static BackgroundScheduler Names { get; } = new("GK Names");

    public Task<T> CallAsync<T>(Func<T> work) =>
        Task.Factory.StartNew(work, CancellationToken.None, TaskCreationOptions.RunContinuationsAsynchronously, this);

    /// <summary>Runs a method with its continuations.</summary>
    public Task<T> RunAsync<T>(Func<Task<T>> work) => CallAsync(work).Unwrap();

    protected override void QueueTask(Task task)
    {
        lock (_tasks)
        {
            _tasks.Enqueue(task);
            Monitor.Pulse(_tasks);
            if (_isRunning)
            {
                return;
            }

            _isRunning = true;
        }

        try
        {
            new Thread(() => Work(IdleTime)) { IsBackground = true, Name = name }.UnsafeStart();
        }
        catch (Exception e) when (e is OutOfMemoryException or ThreadStartException)
        {
            // The process has reached its limit of threads or files.
            ThreadPool.UnsafeQueueUserWorkItem(_ => Work(TimeSpan.Zero), null);
        }
    }

    protected override bool TryExecuteTaskInline(Task task, bool taskWasPreviouslyQueued) => false;

    protected override IEnumerable<Task>? GetScheduledTasks() => null;

    private void Work(TimeSpan idleTime)
    {
        while (Take(idleTime) is { } task)
        {
            TryExecuteTask(task);
        }
    }

    private Task? Take(TimeSpan timeout)
    {
        lock (_tasks)
        {
            if (_tasks.Count == 0)
            {
                Monitor.Wait(_tasks, timeout);
            }

            _isRunning = _tasks.TryDequeue(out var task);
            return task;
        }
    }
}
