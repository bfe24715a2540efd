using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Client.Connections;

/// <summary>
/// Adds a second connection, directly to a coordinator, while the first one forwards many calls to it. Forwarding costs
/// the servers a tenth of a transaction. All other calls keep the first connection, so its server still reports when
/// the coordinator's server has been replaced. Thread-safe.
/// </summary>
/// <param name="first">The first connection.</param>
/// <param name="endpoints">The other endpoints of the connect string. No further address is tried.</param>
/// <param name="open">Opens a connection, or throws <see cref="ServerConnectionException"/>.</param>
/// <param name="time">The clock.</param>
internal sealed class DirectRpcClient(
    IServerRpcClient first,
    IReadOnlyList<ServerEndpoint> endpoints,
    Func<ServerEndpoint, CancellationToken, Task<IServerRpcClient>> open,
    TimeProvider time) : IServerRpcClient
{
    /// <summary>This many forwarded calls within <see cref="Period"/> open the second connection.</summary>
    public const int MinCalls = 100;

    /// <summary>The second connection is closed after such a period without an answer: it is idle or broken.</summary>
    public static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    /// <summary>The pause after a search that has not found the coordinator.</summary>
    public static readonly TimeSpan SearchPause = TimeSpan.FromSeconds(30);

    private readonly Lock _lock = new();
    private readonly CancellationTokenSource _closing = new();
    private volatile IServerRpcClient? _direct;
    private volatile bool _hasAnswered;
    private volatile bool _hasLed;
    private Task _running = Task.CompletedTask;
    private long _periodStart;
    private int _forwarded;

    public ServerInfo Info => first.Info;

    public bool IsLost => first.IsLost;

    public Task<ServerStatus> GetStatusAsync(
        int server, string tree, TimeSpan deadline, CancellationToken cancellationToken) =>
        first.GetStatusAsync(server, tree, deadline, cancellationToken);

    public Task<T> CallCoordinatorAsync<T>(
        int server,
        string tree,
        Func<ITransactionCoordinator, Task<T>> call,
        TimeSpan deadline,
        CancellationToken cancellationToken)
    {
        if (_direct is { IsLost: false } direct && direct.Info.Server == server)
        {
            return ObserveAsync(direct.CallCoordinatorAsync(server, tree, call, deadline, cancellationToken));
        }

        if (server != Info.Server)
        {
            CountForwarded(server);
        }

        return first.CallCoordinatorAsync(server, tree, call, deadline, cancellationToken);
    }

    public Task<T> CallMonitorAsync<T>(
        int server, Func<ITransactionMonitor, Task<T>> call, TimeSpan deadline, CancellationToken cancellationToken) =>
        first.CallMonitorAsync(server, call, deadline, cancellationToken);

    public Task<T> CallAdministrationAsync<T>(
        int server,
        string tree,
        Func<ITreeAdministration, Task<T>> call,
        TimeSpan deadline,
        CancellationToken cancellationToken) =>
        first.CallAdministrationAsync(server, tree, call, deadline, cancellationToken);

    public async ValueTask DisposeAsync()
    {
        await _closing.CancelAsync().ConfigureAwait(false);
        Task running;
        lock (_lock)
        {
            running = _running;
        }

        await running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await first.DisposeAsync().ConfigureAwait(false);
    }

    private async Task<T> ObserveAsync<T>(Task<T> call)
    {
        var answer = await call.ConfigureAwait(false);
        if (answer is TransactionAnswer { Status: TransactionStatus.NotLeader })
        {
            // The leader has changed, or this is the server with the same id in a standby ensemble.
            _direct = null;
        }
        else
        {
            _hasAnswered = _hasLed = true;
        }

        return answer;
    }

    private void CountForwarded(int server)
    {
        lock (_lock)
        {
            if (time.GetElapsedTime(_periodStart) >= Period)
            {
                (_periodStart, _forwarded) = (time.GetTimestamp(), 0);
            }

            if (_running.IsCompleted && ++_forwarded >= MinCalls && !_closing.IsCancellationRequested)
            {
                // The task outlives the caller's scope and tracing span.
                using var flow = ExecutionContext.SuppressFlow();
                (_running, _forwarded) = (Task.Run(() => RunAsync(server, _closing.Token)), 0);
            }
        }
    }

    private async Task RunAsync(int server, CancellationToken token)
    {
        _hasLed = false;
        if (await FindAsync(server, token).ConfigureAwait(false) is { } direct)
        {
            // Closing fails the unanswered calls, and their callers repeat them on the first connection.
            await using var end = direct.ConfigureAwait(false);
            _direct = direct;
            do
            {
                _hasAnswered = false;
                await Task.Delay(Period, time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
            while (_hasAnswered && !token.IsCancellationRequested);
            _direct = null;
        }

        if (!_hasLed)
        {
            await Task.Delay(SearchPause, time, token).ConfigureAwait(false);
        }
    }

    private async Task<IServerRpcClient?> FindAsync(int server, CancellationToken token)
    {
        var wanted = Array.Find(Info.Servers, s => s.Id == server);
        foreach (var endpoint in endpoints)
        {
            try
            {
                // The description has the server's addresses, which distinguish it from those of other ensembles.
                var link = await open(endpoint, token).ConfigureAwait(false);
                if (link.Info.Server == server && link.Info.Servers.Contains(wanted))
                {
                    return link;
                }

                await link.DisposeAsync().ConfigureAwait(false);
            }
            catch (ServerConnectionException)
            {
                continue;
            }
        }

        return null;
    }
}
