namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Makes the concurrent transactions of a session write their records in groups, because a round of proposals costs the
/// servers far more than a write in it. It only delays requests before they are sent, so it affects no outcome. While
/// fewer than <see cref="MinCommits"/> transactions are committing, nothing waits. Thread-safe.
/// </summary>
/// <param name="time">The clock.</param>
internal sealed class RecordWriteGroups(TimeProvider time)
{
    /// <summary>The minimum number of concurrent commits that form groups.</summary>
    public const int MinCommits = 6;

    /// <summary>The maximum time for which a write waits for its group.</summary>
    public static readonly TimeSpan MaxWait = TimeSpan.FromMilliseconds(6);

    private readonly Lock _lock = new();
    private Group? _group;
    private int _commits;

    /// <summary>Counts a commit until <see cref="EndCommit"/>.</summary>
    public void BeginCommit()
    {
        lock (_lock)
        {
            _commits++;
        }
    }

    /// <summary>Ends what <see cref="BeginCommit"/> has begun.</summary>
    public void EndCommit()
    {
        Group? due;
        lock (_lock)
        {
            due = --_commits < MinCommits / 2 ? _group : null;
        }

        Release(due);
    }

    /// <summary>Returns a task that completes when the caller may send its write.</summary>
    public Task Join()
    {
        lock (_lock)
        {
            if (_group is null && _commits >= MinCommits)
            {
                _group = new Group();
                _group.Timer = time.CreateTimer(g => Release((Group?)g), _group, MaxWait, Timeout.InfiniteTimeSpan);
            }

            return _group?.Task ?? Task.CompletedTask;
        }
    }

    /// <summary>Notes that a transaction cannot continue without a write. Half of the commits end the wait.</summary>
    /// <param name="joined">The write's result of <see cref="Join"/>.</param>
    /// <returns>The same task.</returns>
    public Task Block(Task joined)
    {
        Group? due;
        lock (_lock)
        {
            due = _group?.Task == joined && ++_group.Blocked * 2 >= _commits ? _group : null;
        }

        Release(due);
        return joined;
    }

    /// <summary>Sends the waiting writes at once.</summary>
    public void Flush() => Release(Volatile.Read(ref _group));

    private void Release(Group? group)
    {
        lock (_lock)
        {
            if (group is null || group != _group)
            {
                return;
            }

            _group = null;
        }

        group.Timer?.Dispose();

        // The continuations run on this thread, so their requests share one send.
        group.SetResult();
    }

    private sealed class Group : TaskCompletionSource
    {
        public ITimer? Timer { get; set; }

        public int Blocked { get; set; }
    }
}
