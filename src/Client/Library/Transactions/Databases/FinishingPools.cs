using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>The <see cref="FinishingPool"/>s of a client. Each ends when it has been unused. Thread-safe.</summary>
internal sealed class FinishingPools : IDisposable
{
    private readonly Lock _lock = new();
    private readonly Dictionary<(string, string?, string?), Entry> _pools = [];
    private bool _isDisposed;

    /// <summary>How long a pool outlives its last branch.</summary>
    public TimeSpan IdleTime { get; set; } = TimeSpan.FromMinutes(1);

    /// <summary>Completes when the sessions that are opening have opened, or have failed to.</summary>
    public Task Opened
    {
        get
        {
            lock (_lock)
            {
                return Task.WhenAll(_pools.Values.Select(entry => entry.Pool.Opened));
            }
        }
    }

    /// <summary>Returns the pool for a source, which lasts until <see cref="Return"/>.</summary>
    public FinishingPool Rent(IFinishingSource source)
    {
        lock (_lock)
        {
            if (!_pools.TryGetValue(source.Key, out var entry))
            {
                // The timer must not keep the first request alive.
                var key = source.Key;
                using var alone = ExecutionContext.SuppressFlow();
                _pools[key] = entry = new(new(), ProgramContext.Time.CreateTimer(
                    _ => CloseIfUnused(key), null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan));
            }

            entry.Users++;
            return entry.Pool;
        }
    }

    public void Return(IFinishingSource source)
    {
        lock (_lock)
        {
            var entry = _pools[source.Key];
            if (--entry.Users == 0 && !_isDisposed)
            {
                entry.Timer.Change(IdleTime, Timeout.InfiniteTimeSpan);
                return;
            }
        }

        CloseIfUnused(source.Key);
    }

    /// <summary>Closes each pool as soon as its branches have ended.</summary>
    public void Dispose()
    {
        lock (_lock)
        {
            _isDisposed = true;
            _pools.Keys.ToList().ForEach(CloseIfUnused);
        }
    }

    private void CloseIfUnused((string, string?, string?) key)
    {
        lock (_lock)
        {
            if (_pools.GetValueOrDefault(key) is { Users: 0 } entry)
            {
                _pools.Remove(key);
                entry.Timer.Dispose();
                entry.Pool.Dispose();
            }
        }
    }

    private sealed record Entry(FinishingPool Pool, ITimer Timer)
    {
        public int Users { get; set; }
    }
}
