using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Primitives;

namespace GrainKeeper.Client.Hosting;

/// <summary>Follows the instances of one service. During an outage the last known ones remain. Thread-safe.</summary>
internal sealed partial class ServiceWatch : IAsyncDisposable
{
    private readonly TaskCompletionSource _loaded = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly GrainKeeperClient _client;
    private readonly string _path;
    private readonly ILogger _logger;
    private readonly SubtreeCache _cache;
    private readonly Task<bool> _firstLoad;
    private ChangeSignal _change = new();

    /// <summary>
    /// The last snapshot with instances, until a session timeout after they have gone. The last instance may still
    /// serve while its successor registers, and after an outage the callers may reconnect before the instances.
    /// </summary>
    private SubtreeSnapshot? _lastListed;

    public ServiceWatch(GrainKeeperClient client, string path, ILogger logger)
    {
        (_client, _path, _logger, _cache) = (client, path, logger, new SubtreeCache(client, path));
        _firstLoad = WaitForLoadAsync();
        _ = FollowAsync();
    }

    /// <summary>Returns the addresses of all instances, and a token for their next change.</summary>
    public async Task<(List<InstanceAddress> Addresses, IChangeToken Change)> ReadAsync(CancellationToken token)
    {
        await _firstLoad.WaitSharedAsync(token).ConfigureAwait(false);

        // The token is taken before the snapshot, so that no change is missed.
        var change = Volatile.Read(ref _change);
        var snapshot = _cache.Current;
        if (snapshot.IsStale || snapshot.Unreadable.Count > 0)
        {
            LogIncomplete(_path, snapshot.Problem?.Message ?? $"the session may not read {snapshot.Unreadable[0]}");
        }

        snapshot = AddressesIn(snapshot).Any() ? snapshot : Volatile.Read(ref _lastListed) ?? snapshot;
        return ([.. AddressesIn(snapshot).Distinct()], change);
    }

    /// <summary>Stops following, and makes those who wait for a change resolve the service again.</summary>
    public async Task EvictAsync()
    {
        await DisposeAsync().ConfigureAwait(false);
        Notify(Volatile.Read(ref _change));
    }

    public ValueTask DisposeAsync() => _cache.DisposeAsync();

    /// <summary>Waits for the first snapshot, unless all servers have failed. Callers then continue with DNS.</summary>
    private async Task<bool> WaitForLoadAsync()
    {
        var (step, limit) = (_client.Session.Options.AttemptTimeout, _client.Session.Options.QueueTimeout);
        for (var waited = step; ; waited += step)
        {
            await _loaded.Task.WaitAsync(step).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (_loaded.Task.IsCompleted || _client.Session.HaveAllFailed || waited >= limit)
            {
                return _loaded.Task.IsCompleted;
            }
        }
    }

    private async Task FollowAsync()
    {
        try
        {
            var reported = 0L;
            await foreach (var snapshot in _cache.ObserveAsync().ConfigureAwait(false))
            {
                if (snapshot.ChildrenOf(_path).Where(node => node.Mzxid > reported)
                    .FirstOrDefault(node => !InstanceAddress.Parse(node).Any()) is { } foreign)
                {
                    LogForeign(foreign.Path);
                }

                if (AddressesIn(snapshot).Any())
                {
                    Volatile.Write(ref _lastListed, snapshot);
                }
                else if (_lastListed is { } listed)
                {
                    _ = ForgetLaterAsync(listed);
                }

                reported = snapshot.Zxid;
                Notify(Interlocked.Exchange(ref _change, new()));
                _loaded.TrySetResult();
            }
        }
        catch (GrainKeeperException e)
        {
            LogIncomplete(_path, e.Message);
        }
        catch (ObjectDisposedException)
        {
            // The host has closed its client.
        }

        _loaded.TrySetResult();
    }

    private IEnumerable<InstanceAddress> AddressesIn(SubtreeSnapshot snapshot) =>
        snapshot.ChildrenOf(_path).SelectMany(InstanceAddress.Parse);

    private async Task ForgetLaterAsync(SubtreeSnapshot listed)
    {
        await Task.Delay(_client.Session.Options.SessionTimeout).ConfigureAwait(false);
        if (!_cache.Current.IsStale && Interlocked.CompareExchange(ref _lastListed, null, listed) == listed)
        {
            Notify(Interlocked.Exchange(ref _change, new()));
        }
    }

    private void Notify(ChangeSignal change)
    {
        try
        {
            change.Raise();
        }
        catch (AggregateException e)
        {
            // A subscriber has failed. Later changes must still be reported.
            _client.ReportCallbackFailure(e);
        }
    }

    [LoggerMessage(1, LogLevel.Warning, "The instances of {Path} may be outdated or incomplete: {Problem}")]
    private partial void LogIncomplete(string path, string problem);

    [LoggerMessage(2, LogLevel.Warning, "The instance {Path} is ignored: its data must have one URL in each line")]
    private partial void LogForeign(string path);

    /// <summary>A change token whose change other threads see only after its callbacks have run.</summary>
    /// <remarks>
    /// The resolver wraps the token in a <see cref="CompositeChangeToken"/>, which runs its callbacks under a lock on
    /// any thread that sees a change. The resolver may ask while it holds its own lock, which its callback takes too.
    /// That thread would deadlock with the notifying one.
    /// </remarks>
    private sealed class ChangeSignal : IChangeToken
    {
        private readonly ConfigurationReloadToken _callbacks = new();
        private Thread? _notifier;
        private volatile bool _isNotified;

        public bool ActiveChangeCallbacks => true;

        public bool HasChanged => _isNotified || _notifier == Thread.CurrentThread;

        public IDisposable RegisterChangeCallback(Action<object?> callback, object? state) =>
            _callbacks.RegisterChangeCallback(callback, state);

        public void Raise()
        {
            if (Interlocked.CompareExchange(ref _notifier, Thread.CurrentThread, null) is not null)
            {
                return;
            }

            try
            {
                _callbacks.OnReload();
            }
            finally
            {
                _isNotified = true;
            }
        }
    }
}
