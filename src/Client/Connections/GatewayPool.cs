using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Connections;

/// <summary>This process's connections to gateways: one per gateway, shared by all sessions that use it, closed when the last session returns it.</summary>
/// <param name="connect">Opens a connection to a gateway of a cluster, within a limited time.</param>
internal sealed class GatewayPool(Func<string, ServerEndpoint, Task<GatewayClient>> connect)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<(string Cluster, ServerEndpoint Endpoint), Entry> _entries = [];
    private readonly Dictionary<GatewayClient, Entry> _open = [];

    internal static GatewayPool Shared { get; } = new(GatewayClient.ConnectAsync);

    /// <summary>Opens a connection, or shares an existing one.</summary>
    /// <exception cref="ServerConnectionException">No server answers, or the gateway does not belong to this ensemble.</exception>
    internal async Task<GatewayLease> RentAsync(string cluster, ServerEndpoint endpoint, CancellationToken cancellationToken)
    {
        var entry = Acquire(cluster, endpoint);
        try
        {
            var gatewayClient = await entry.Gateway.WaitSharedAsync(cancellationToken).ConfigureAwait(false);
            lock (_lock)
            {
                _open[gatewayClient] = entry;
            }

            return new GatewayLease(gatewayClient, this);
        }
        catch
        {
            Release(entry);
            throw;
        }
    }

    internal void Discard(GatewayClient gatewayClient)
    {
        lock (_lock)
        {
            if (_open.TryGetValue(gatewayClient, out var entry))
            {
                Forget(entry);
            }
        }
    }

    internal void Return(GatewayClient gatewayClient)
    {
        Entry entry;
        lock (_lock)
        {
            entry = _open[gatewayClient];
        }

        Release(entry);
    }

    private Entry Acquire(string cluster, ServerEndpoint endpoint)
    {
        Entry entry;
        lock (_lock)
        {
            if (_entries.TryGetValue((cluster, endpoint), out entry!) && !entry.IsDead)
            {
                entry.Users++;
                return entry;
            }

            // The attempt counts as a second user until it ends. On a busy machine, starting an Orleans client takes longer than a caller waits, and the caller's retry must not start another one.
            entry = new Entry(connect(cluster, endpoint)) { Users = 2 };
            _entries[(cluster, endpoint)] = entry;
        }

        _ = entry.Gateway.ContinueWith(_ => Release(entry), CancellationToken.None, TaskContinuationOptions.ExecuteSynchronously, TaskScheduler.Default);
        return entry;
    }

    private void Release(Entry entry)
    {
        lock (_lock)
        {
            if (--entry.Users > 0)
            {
                return;
            }

            Forget(entry);
            if (entry.Gateway.IsCompletedSuccessfully)
            {
                _open.Remove(entry.Gateway.Result);
            }
        }

        // Not awaited: closing a gateway that hangs takes long, and the caller must not wait for it.
        _ = Task.Run(() => CloseAsync(entry));
    }

    private static async Task CloseAsync(Entry entry)
    {
        try
        {
            await (await entry.Gateway.ConfigureAwait(false)).DisposeAsync().ConfigureAwait(false);
        }
        catch (ServerConnectionException)
        {
            // The connection was never established.
            return;
        }
    }

    private void Forget(Entry entry)
    {
        foreach (var key in _entries.Where(e => e.Value == entry).Select(e => e.Key).ToList())
        {
            _entries.Remove(key);
        }
    }

    private sealed class Entry(Task<GatewayClient> gateway)
    {
        internal Task<GatewayClient> Gateway => gateway;

        internal int Users { get; set; }

        internal bool IsDead => gateway.IsFaulted || gateway.IsCanceled || (gateway.IsCompletedSuccessfully && gateway.Result.Lost.IsCancellationRequested);
    }
}

/// <summary>A lease on a gateway that other sessions of the process may share. Disposing of it returns the gateway.</summary>
internal sealed class GatewayLease(GatewayClient gatewayClient, GatewayPool pool) : IClusterConnection
{
    private int _disposed;

    public string Name => gatewayClient.Endpoint.ToString();

    public IGrainFactory Grains => gatewayClient.Grains;

    public CancellationToken Lost => gatewayClient.Lost;

    public void Discard() => pool.Discard(gatewayClient);

    public void Dispose()
    {
        if (Interlocked.Exchange(ref _disposed, 1) == 0)
        {
            pool.Return(gatewayClient);
        }
    }
}

/// <summary>A connection over which grain calls reach the servers. Dispose of it after use.</summary>
internal interface IClusterConnection : IDisposable
{
    /// <summary>The name of the connection in messages.</summary>
    string Name { get; }

    IGrainFactory Grains { get; }

    /// <summary>Cancelled when the connection has ended.</summary>
    CancellationToken Lost { get; }

    /// <summary>Marks the connection as unusable: later callers get another one if one exists.</summary>
    void Discard();
}
