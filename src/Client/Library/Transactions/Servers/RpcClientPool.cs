using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.Servers;
using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Provides one RPC connection that all operations share for as long as it works. After a failure it connects to the
/// next server, in a random order. Thread-safe.
/// </summary>
internal sealed class RpcClientPool(ConnectString servers, IServerDialer dialer) : IRpcClientPool
{
    private readonly EndpointRotation _rotation = new(servers.Servers, ProgramContext.Random);
    private readonly Lock _lock = new();
    private SharedRpcClient? _current;
    private bool _closed;

    public int Count => servers.Servers.Count;

    public async Task<IRpcClientLease> ConnectAsync(TimeSpan timeout, CancellationToken cancellationToken)
    {
        ServerEndpoint endpoint;
        lock (_lock)
        {
            ObjectDisposedException.ThrowIf(_closed, typeof(TransactionClient));
            if (_current is { Link.IsLost: false } good)
            {
                good.Users++;
                return new RpcClientLease(this, good);
            }

            endpoint = _rotation.Next();
        }

        var link = await OpenAsync(endpoint, timeout, cancellationToken).OnPool();

        // A connection through Orleans is a whole client of the cluster, so it gets no second one.
        var shared = new SharedRpcClient(link is TcpRpcClient && Count > 1 ? WithDirectCalls(link, endpoint) : link);
        SharedRpcClient? lost = null;
        lock (_lock)
        {
            if (_current is not { Link.IsLost: false } && !_closed)
            {
                (lost, _current) = (_current, shared);
            }

            shared.Users++;
        }

        await CloseUnusedAsync(lost).OnPool();
        return new RpcClientLease(this, shared);
    }

    public ValueTask CloseAsync()
    {
        SharedRpcClient? last;
        lock (_lock)
        {
            _closed = true;
            (last, _current) = (_current, null);
        }

        return CloseUnusedAsync(last);
    }

    private DirectRpcClient WithDirectCalls(IServerRpcClient link, ServerEndpoint endpoint) => new(
        link,
        [.. servers.Servers.Where(other => other != endpoint)],
        (other, token) => OpenAsync(other, IServerRpcClient.Deadline, token),
        ProgramContext.Time);

    private async Task<IServerRpcClient> OpenAsync(
        ServerEndpoint endpoint, TimeSpan timeout, CancellationToken cancellationToken)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        ProgramContext.CancelAfter(limit, timeout);
        try
        {
            return await dialer.OpenRpcClientAsync(endpoint, limit.Token).OnPool();
        }
        catch (Exception e) when (e is OperationCanceledException or TimeoutException && !cancellationToken.IsCancellationRequested)
        {
            throw new ServerConnectionException($"{endpoint}: no answer within {timeout.TotalSeconds:0.###} s", e);
        }
        catch (ServerConnectionException e)
        {
            throw new ServerConnectionException($"{endpoint}: {e.Message}", e);
        }
    }

    private void Discard(SharedRpcClient shared)
    {
        lock (_lock)
        {
            if (_current == shared)
            {
                _current = null;
            }
        }
    }

    private ValueTask ReleaseAsync(SharedRpcClient shared)
    {
        lock (_lock)
        {
            shared.Users--;
        }

        return CloseUnusedAsync(shared);
    }

    private async ValueTask CloseUnusedAsync(SharedRpcClient? shared)
    {
        lock (_lock)
        {
            if (shared is null || shared.Users > 0 || _current == shared)
            {
                return;
            }
        }

        await shared.Link.DisposeAsync().OnPool();
    }

    private sealed class SharedRpcClient(IServerRpcClient link)
    {
        public IServerRpcClient Link => link;

        public int Users { get; set; }
    }

    private sealed class RpcClientLease(RpcClientPool all, SharedRpcClient shared) : IRpcClientLease
    {
        private int _disposed;

        public ServerInfo Info => shared.Link.Info;

        public bool IsLost => shared.Link.IsLost;

        public Task<ServerStatus> GetStatusAsync(int server, string tree, TimeSpan deadline, CancellationToken cancellationToken) =>
            shared.Link.GetStatusAsync(server, tree, deadline, cancellationToken);

        public Task<T> CallCoordinatorAsync<T>(int server, string tree, Func<ITransactionCoordinator, Task<T>> call, TimeSpan deadline, CancellationToken cancellationToken) =>
            shared.Link.CallCoordinatorAsync(server, tree, call, deadline, cancellationToken);

        public Task<T> CallMonitorAsync<T>(int server, Func<ITransactionMonitor, Task<T>> call, TimeSpan deadline, CancellationToken cancellationToken) =>
            shared.Link.CallMonitorAsync(server, call, deadline, cancellationToken);

        public Task<T> CallAdministrationAsync<T>(int server, string tree, Func<ITreeAdministration, Task<T>> call, TimeSpan deadline, CancellationToken cancellationToken) =>
            shared.Link.CallAdministrationAsync(server, tree, call, deadline, cancellationToken);

        public void Discard() => all.Discard(shared);

        public ValueTask DisposeAsync() => Interlocked.Exchange(ref _disposed, 1) == 0 ? all.ReleaseAsync(shared) : ValueTask.CompletedTask;
    }
}

/// <summary>Provides connections to the servers' transaction endpoints.</summary>
internal interface IRpcClientPool
{
    /// <summary>Returns the connection that has worked so far, or one to the next server in turn.</summary>
    /// <exception cref="ServerConnectionException">The server cannot be reached.</exception>
    /// <exception cref="TimeoutException">The server does not answer in time.</exception>
    Task<IRpcClientLease> ConnectAsync(TimeSpan timeout, CancellationToken cancellationToken);

    /// <summary>Closes the connections. A connection that is in use is closed when its last lease is returned.</summary>
    ValueTask CloseAsync();

    /// <summary>The number of servers.</summary>
    int Count { get; }
}

/// <summary>A connection that is shared with other operations. Dispose of it after use.</summary>
internal interface IRpcClientLease : IServerRpcClient
{
    /// <summary>Makes the next operation use another server.</summary>
    void Discard();
}
