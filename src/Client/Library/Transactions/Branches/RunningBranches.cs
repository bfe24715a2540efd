using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>Counts a client's branches, which outlive their requests, so that a host can wait. Thread-safe.</summary>
internal sealed class RunningBranches : IDisposable
{
    private readonly Lock _lock = new();
    private readonly CancellationTokenSource _stopping = new();
    private readonly Dictionary<(string, long), Dictionary<BranchAddress, ContinuedBranch>> _open = [];
    private TaskCompletionSource? _idle;
    private int _count;
    private int _drains;

    /// <summary>The sessions for branches that have returned their connections.</summary>
    public FinishingPools Finishers { get; } = new();

    /// <summary>Whether a host waits for the branches. Its web server may still accept requests.</summary>
    public bool IsDraining => Volatile.Read(ref _drains) > 0;

    /// <summary>Cancelled when branches must no longer wait for their callers.</summary>
    public CancellationToken Stopping => _stopping.Token;

    /// <summary>Completes when no branch is running.</summary>
    public Task Idle
    {
        get
        {
            lock (_lock)
            {
                return _count == 0 ? Task.CompletedTask : (_idle ??= new()).Task;
            }
        }
    }

    /// <summary>Returns the branch that accepts the calls for an address, and creates it if there is none.</summary>
    public (ContinuedBranch Branch, bool IsNew) Open(BranchAddress address, Func<ContinuedBranch> create)
    {
        lock (_lock)
        {
            var own = _open[CallerOf(address)] = _open.GetValueOrDefault(CallerOf(address)) ?? [];
            return own.TryGetValue(address, out var known) ? (known, false) : (own[address] = create(), true);
        }
    }

    /// <summary>Returns the branches that accept calls of the same caller.</summary>
    public ContinuedBranch[] OpenFor(BranchAddress address)
    {
        lock (_lock)
        {
            return _open.GetValueOrDefault(CallerOf(address))?.Values.ToArray() ?? [];
        }
    }

    /// <summary>Notes that a branch accepts no further calls. Another one may have replaced it.</summary>
    public void Close(BranchAddress address, ContinuedBranch branch)
    {
        lock (_lock)
        {
            if (_open.TryGetValue(CallerOf(address), out var own) && own.GetValueOrDefault(address) == branch
                && own.Remove(address) && own.Count == 0)
            {
                _open.Remove(CallerOf(address));
            }
        }
    }

    public async Task TrackAsync(Func<Task> run)
    {
        lock (_lock)
        {
            _count++;
        }

        try
        {
            await run().OnPool();
        }
        finally
        {
            TaskCompletionSource? idle;
            lock (_lock)
            {
                (idle, _idle) = --_count == 0 ? (_idle, null) : ((TaskCompletionSource?)null, _idle);
            }

            idle?.SetResult();
        }
    }

    /// <summary>Lets the branches follow their callers, until the shutdown timeout of a host ends.</summary>
    public async Task DrainAsync(CancellationToken shutdown)
    {
        Interlocked.Increment(ref _drains);
        await Idle.WaitAsync(shutdown).EndedOnPool();
        Interlocked.Decrement(ref _drains);
    }

    /// <summary>Makes all branches abort, unless their callers have committed them.</summary>
    public void Dispose()
    {
        _ = ProgramContext.CancelAsync(_stopping);
        Finishers.Dispose();
    }

    private static (string, long) CallerOf(BranchAddress address) => (address.Transaction, address.Sender);
}
