using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Limits;

/// <summary>
/// Limits the memory that this server holds for all clients together: requests that are partly received or in progress, and replies and events that clients
/// have not read. While memory usage is high, clients must wait before they send a large request. At the limit, connections are closed, starting with those
/// that have the largest product of held bytes and idle time. Small requests, and replies that are read immediately, bypass the limiter. Thread-safe.
/// </summary>
/// <remarks>
/// From half of the limit, large requests of new connections wait. From three quarters, all large requests wait, and
/// clients that have stopped in the middle of a request, or do not read, are disconnected after a second.
/// </remarks>
internal sealed partial class ClientMemoryLimiter : IDisposable
{
    /// <summary>Clients for which fewer bytes are held are not candidates for closing.</summary>
    private const long MinTrackedBytes = 1024;

    /// <summary>Milliseconds between two log lines about closed connections.</summary>
    private const int LogInterval = 10_000;

    /// <summary>Milliseconds after which an idle client that delays others loses its connection.</summary>
    private const int IdleTimeout = 1_000;

    /// <summary>Milliseconds between two attempts to free memory while a client waits for it.</summary>
    private const int ReleaseInterval = 20;

    private readonly Lock _gate = new();
    private readonly HashSet<Client> _clients = [];
    private readonly ILogger _logger;
    private readonly Timer _timer;
    private readonly ServerLimits _limits;
    private TaskCompletionSource? _released;
    private long _limit;
    private long _held;
    private long _requests;
    private long _trees;
    private long _logAfter;
    private long _closed;
    private int _isClosing;

    /// <param name="limits">The server's limits.</param>
    /// <param name="logger">Logs which connections are closed.</param>
    public ClientMemoryLimiter(ServerLimits limits, ILogger<ClientMemoryLimiter> logger)
    {
        _logger = logger;
        _limits = limits;
        StandbyAnswers = new StandbyAnswerLimiter(this);
        _limit = limits.GetClientMemory(treeBytes: 0);
        _timer = new Timer(static memory => ((ClientMemoryLimiter)memory!).Release(), this, Timeout.Infinite, Timeout.Infinite);
    }

    /// <summary>The limit in bytes. Unless it is configured, it falls as the trees grow.</summary>
    public long Limit => Interlocked.Read(ref _limit);

    /// <summary>Bytes held now.</summary>
    public long Held => Interlocked.Read(ref _held) + Interlocked.Read(ref _requests);

    /// <summary>Connections closed since the start.</summary>
    public long Closed => Interlocked.Read(ref _closed);

    /// <summary>Waits until memory may have become free. During the wait, idle clients that hold much memory are disconnected.</summary>
    public Task WaitForCapacityAsync()
    {
        lock (_gate)
        {
            if (_released is null)
            {
                _released = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                _timer.Change(ReleaseInterval, Timeout.Infinite);
            }

            return _released.Task;
        }
    }

    /// <summary>Closes connections if the held memory exceeds the limit. Call it after the held memory has increased, and without holding a lock.</summary>
    public void EnforceLimit()
    {
        if (Held > Limit)
        {
            Close(Limit / 8 * 7, 0);
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _timer.Dispose();

    /// <summary>Adds the bytes of requests that the server is processing, or subtracts those of finished requests. This call closes no connection.</summary>
    internal void AddRequests(long bytes) => Interlocked.Add(ref _requests, bytes);

    /// <summary>Whether the server may process more requests. Memory held for clients that do not read their replies is not considered.</summary>
    /// <param name="bytes">Their size.</param>
    internal bool CanAcceptRequests(long bytes) => Interlocked.Read(ref _requests) is var requests && (requests <= 0 || requests + bytes <= Limit / 2);

    /// <summary>Returns the time in milliseconds, by which the idle times of clients are measured.</summary>
    internal Func<long> Clock { get; set; } = static () => Environment.TickCount64;

    /// <summary>Admits large requests one after the other.</summary>
    internal LargeRequestLimiter Large { get; } = new();

    /// <summary>Limits the large answers to the other ensemble of a pair, which this class does not count.</summary>
    internal StandbyAnswerLimiter StandbyAnswers { get; }

    /// <summary>Adapts the limit after the trees have grown or shrunk.</summary>
    internal void AddTreeBytes(long bytes) => Interlocked.Exchange(ref _limit, _limits.GetClientMemory(Interlocked.Add(ref _trees, bytes)));

    /// <summary>Adds bytes to the held memory, unless the total would exceed half of the limit, or three quarters for a known client.</summary>
    private bool TryAdd(long bytes, bool known)
    {
        var max = known ? Limit / 4 * 3 : Limit / 2;
        var held = Interlocked.Read(ref _held);
        while (held + Interlocked.Read(ref _requests) + bytes <= max)
        {
            var before = Interlocked.CompareExchange(ref _held, held + bytes, held);
            if (before == held)
            {
                return true;
            }

            held = before;
        }

        return false;
    }

    private void UpdateTracking(Client client)
    {
        lock (_gate)
        {
            client.IsTracked = !client.HasEnded && client.Bytes >= MinTrackedBytes;
            if (client.IsTracked)
            {
                _clients.Add(client);
            }
            else
            {
                _clients.Remove(client);
            }
        }
    }

    private void Release()
    {
        Close(Limit / 4, IdleTimeout);
        TaskCompletionSource? released;
        lock (_gate)
        {
            released = _released;
            _released = null;
        }

        released?.TrySetResult();
    }

    /// <summary>
    /// Closes connections until the held memory has fallen to a goal, starting with those that have the largest product of held bytes and idle time.
    /// </summary>
    /// <param name="goal">Bytes that may remain.</param>
    /// <param name="idle">Closes only connections that were idle for at least this many milliseconds.</param>
    private void Close(long goal, int idle)
    {
        if (Held <= goal || Interlocked.Exchange(ref _isClosing, 1) == 1)
        {
            return;
        }

        try
        {
            var now = Clock();
            (double Weight, Client Client)[] clients;
            lock (_gate)
            {
                clients = [.. _clients.Where(c => c.IdleAt(now) >= idle).Select(c => (-(double)c.Bytes * (c.IdleAt(now) + 1), c))];
            }

            Array.Sort(clients, static (a, b) => a.Weight.CompareTo(b.Weight));
            foreach (var (_, client) in clients)
            {
                if (Held <= goal)
                {
                    break;
                }

                if (idle > 0 && client.Connection.IsWaitingForServer)
                {
                    continue;
                }

                Close(client, client.IdleAt(now), now);
            }
        }
        finally
        {
            Volatile.Write(ref _isClosing, 0);
        }
    }

    private void Close(Client client, long idle, long now)
    {
        var (bytes, held) = (client.Bytes, Held);
        client.End();
        var closed = Interlocked.Increment(ref _closed);
        if (now >= _logAfter)
        {
            _logAfter = now + LogInterval;
            LogClosed(client.Connection.Name, bytes, idle, held, Limit, closed);
        }

        client.Connection.ReleaseAndClose($"{bytes} bytes were held for it while clients' memory was full");
    }

    [LoggerMessage(
        LogLevel.Warning,
        "Closed the connection of client {Client}: {Bytes} bytes were buffered for it, and it has neither sent nor read data for {Idle} ms. All clients together held {Held} of {Limit} bytes (clientMemory). "
        + "It must read its replies and events, and complete its requests; if it does, raise clientMemory or add memory. {Closed} connections were closed for this reason since the start")]
    private partial void LogClosed(string client, long bytes, long idle, long held, long limit, long closed);

    /// <summary>The memory that is held for one client. Thread-safe.</summary>
    /// <param name="limiter">Limits the memory of all clients.</param>
    /// <param name="connection">The client's connection.</param>
    public sealed class Client(ClientMemoryLimiter limiter, IMemoryConsumer connection)
    {
        /// <summary>Smaller amounts need not be counted: every connection uses about as much anyway.</summary>
        public const int MinCountedBytes = 16 * 1024;

        private long _bytes;
        private long _activeAt = limiter.Clock();
        private volatile bool _ended;

        /// <summary>Bytes held.</summary>
        public long Bytes => Interlocked.Read(ref _bytes);

        /// <summary>Whether the limiter may close the connection. Guarded by the limiter's lock.</summary>
        internal bool IsTracked { get; set; }

        internal bool HasEnded => _ended;

        internal IMemoryConsumer Connection => connection;

        /// <summary>Milliseconds for which the client has neither sent nor read anything.</summary>
        internal long IdleAt(long now) => Math.Max(0, now - Interlocked.Read(ref _activeAt));

        /// <summary>
        /// Adds bytes to the memory held for this client, or subtracts them. Replies that are read immediately and requests that are answered
        /// immediately need not be counted. After an increase, the caller must call <see cref="EnforceLimit"/> as soon as it holds no lock.
        /// </summary>
        public void Change(long bytes)
        {
            if (bytes == 0 || _ended)
            {
                return;
            }

            Interlocked.Add(ref limiter._held, bytes);
            Count(bytes);
        }

        /// <summary>Reserves memory for a large request.</summary>
        /// <param name="bytes">Its size.</param>
        /// <param name="known">
        /// Whether the client has received a reply before. Some memory is reserved for such clients, so that new
        /// clients that send only part of a request cannot delay them.
        /// </param>
        /// <returns>False if too much is held already.</returns>
        public bool TryReserve(long bytes, bool known)
        {
            if (_ended)
            {
                return true;
            }

            if (!limiter.TryAdd(bytes, known))
            {
                return false;
            }

            Count(bytes);
            return true;
        }

        /// <summary>The client has sent or read something.</summary>
        public void MarkActive() => Interlocked.Exchange(ref _activeAt, limiter.Clock());

        /// <summary>Releases everything. Nothing is counted for the client afterwards.</summary>
        public void End()
        {
            _ended = true;
            ReleaseAll();
            if (IsTracked)
            {
                limiter.UpdateTracking(this);
            }
        }

        private void Count(long bytes)
        {
            var now = Interlocked.Add(ref _bytes, bytes);
            if (now == bytes)
            {
                // Nothing was held for the client until now, so restart its idle time. A client that had nothing to read must not count as a slow reader.
                MarkActive();
            }

            if (_ended)
            {
                // The client was ended concurrently, and End may have missed these bytes.
                ReleaseAll();
            }
            else if (now >= MinTrackedBytes != IsTracked)
            {
                limiter.UpdateTracking(this);
            }
        }

        private void ReleaseAll() => Interlocked.Add(ref limiter._held, -Interlocked.Exchange(ref _bytes, 0));
    }
}

/// <summary>A client's connection for which memory is held.</summary>
internal interface IMemoryConsumer
{
    /// <summary>Identifies the client in the log: address and session.</summary>
    string Name { get; }

    /// <summary>Whether the client is waiting for this server. If so, the client is not responsible for its idle time.</summary>
    bool IsWaitingForServer { get; }

    /// <summary>Releases all memory held for the client at once, and closes its connection. Called on any thread; must not block.</summary>
    /// <param name="reason">The reason for closing the connection.</param>
    void ReleaseAndClose(string reason);
}
