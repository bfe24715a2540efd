namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Counts the transactions of one holding whose changes can become visible after their commit has returned. Their
/// barriers stop other contenders, but the holder itself could read old values. Thread-safe.
/// </summary>
internal sealed class UnfinishedCommits
{
    private static long _clock;
    private readonly Lock _lock = new();
    private int _count;
    private long _lastEnd;

    /// <summary>A logical time, which advances when such a transaction finishes.</summary>
    public static long Now => Interlocked.Read(ref _clock);

    /// <summary>Whether there was one at any moment since a value of <see cref="Now"/>.</summary>
    public bool AnySince(long time)
    {
        lock (_lock)
        {
            return _count > 0 || _lastEnd > time;
        }
    }

    /// <summary>Counts a transaction.</summary>
    public void Add()
    {
        lock (_lock)
        {
            _count++;
        }
    }

    /// <summary>Notes that one has finished.</summary>
    public void Remove()
    {
        lock (_lock)
        {
            _count--;
            _lastEnd = Interlocked.Increment(ref _clock);
        }
    }
}
