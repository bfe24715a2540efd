using System.Net;
using System.Threading.Channels;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Platform.Network;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// Tracks which peers are connected to this server. Each pair of servers has up to two hello connections, one dialed by each side. A peer
/// is up while at least one connection of its current generation is open and has reported that the peer's silo is active. No peer is up
/// before this server's own silo is active.
/// </summary>
internal sealed partial class PeerTracker : IPeerLiveness, IAsyncDisposable
{
    // There are two events for each period in which a peer is up. The queue grows only when a handler blocks. When it is full, new events
    // are lost and the earlier ones are kept.
    private const int MaxQueuedEvents = 4096;

    /// <summary>Milliseconds until the membership table is read again after a failure.</summary>
    private const int RoutingRetryDelay = 2_000;
    private const int RoutingTimeout = 2_000;
    private readonly Lock _lock = new();
    private readonly ServerId _self;
    private readonly SortedDictionary<ServerId, Peer> _peers = [];
    private readonly IPeerRegistry _table;
    private readonly ILogger<PeerTracker> _logger;
    private readonly Channel<Action> _events = Channel.CreateBounded<Action>(
        new BoundedChannelOptions(MaxQueuedEvents) { SingleReader = true, FullMode = BoundedChannelFullMode.Wait });

    private readonly Task _dispatcher;
    private readonly CancellationTokenSource _stop = new();
    private readonly TaskCompletionSource _selfActive = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _leaving = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _periods;
    private int _disposed;

    public PeerTracker(ServerId self, EnsembleDirectory ensemble, IPeerRegistry table, PeerTransport transport, ILogger<PeerTracker> logger)
    {
        _self = self;
        _table = table;
        _logger = logger;
        Ensemble = ensemble;
        ensemble.Loss.IsElsewhere = peer => FindDialled(peer) is null;
        Transport = transport;
        _dispatcher = Task.Run(DispatchAsync);
    }

    /// <summary>The servers of the ensemble.</summary>
    public EnsembleDirectory Ensemble { get; }

    /// <summary>The messages that the connections carry besides hellos.</summary>
    public PeerTransport Transport { get; }

    /// <inheritdoc/>
    public event Action<PeerLivenessChange>? PeerUp;

    /// <inheritdoc/>
    public event Action<PeerLivenessChange>? PeerDown;

    /// <summary>Completes when this server's own silo is active.</summary>
    public Task SelfActive => _selfActive.Task;

    /// <summary>Completes when this server is about to stop.</summary>
    public Task Leaving => _leaving.Task;

    /// <inheritdoc/>
    public PeerFeatures Features
    {
        get
        {
            var roles = Ensemble.Quorum.Members.ToDictionary(m => m.Id, m => (MemberRole?)m.Role);
            lock (_lock)
            {
                return new(
                    from id in roles.Keys.Union(_peers.Keys).Except([_self])
                    let peer = _peers.GetValueOrDefault(id)
                    let isUp = peer?.Period is not null
                    select new PeerFeatures.Peer(id, peer?.Announced, roles.GetValueOrDefault(id), isUp));
            }
        }
    }

    /// <inheritdoc/>
    public bool IsUp(ServerId peer)
    {
        lock (_lock)
        {
            return peer == _self || (_peers.TryGetValue(peer, out var known) && known.Period is { Announced: true });
        }
    }

    /// <inheritdoc/>
    public CancellationToken DownToken(ServerId peer)
    {
        lock (_lock)
        {
            return peer == _self ? CancellationToken.None
                : _peers.TryGetValue(peer, out var known) && known.Period is { Announced: true } period ? period.Down
                : new CancellationToken(canceled: true);
        }
    }

    /// <inheritdoc/>
    /// <remarks>
    /// Closes Orleans' connections to a peer when grain calls to it have stalled. Grain calls do not use the hello connections, and Orleans never
    /// closes a stalled connection itself. The kernel does not detect the stall either if a proxy still acknowledges the data. Without this check, a
    /// server with a stalled connection could take no part in elections.
    /// </remarks>
    public void ReportCall(ServerId peer, Task grainCall)
    {
        Period? period;
        lock (_lock)
        {
            period = _peers.GetValueOrDefault(peer)?.Period;
        }

        if (period is not null && period.Calls.IsStalledAfter(grainCall, Environment.TickCount64))
        {
            LogStalled(peer, HelloProtocol.SilenceLimit.TotalSeconds);
            TcpMssClamp.Enable();
            try
            {
                _table.CloseConnections(period.Silo);
            }
            catch (Exception e)
            {
                // The silo is stopping, or this version of Orleans lacks the non-public method that closes connections. The exception must not end
                // the caller's link to the peer.
                LogNotClosed(peer, e.Message);
            }
        }
    }

    /// <summary>Reports that this server's own silo is active. Peers can come up from now on.</summary>
    public void SetSelfActive()
    {
        lock (_lock)
        {
            if (_selfActive.TrySetResult())
            {
                foreach (var peer in _peers.Values)
                {
                    Evaluate(peer, "it is connected");
                }
            }
        }
    }

    /// <summary>
    /// Notifies the peers that this server is about to stop. Completes when all of them have received this and closed their connections.
    /// </summary>
    public Task LeaveAsync()
    {
        lock (_lock)
        {
            _leaving.TrySetResult();
            return Task.WhenAll(_peers.Values.SelectMany(p => p.Connections).Select(c => c.Ended.Task));
        }
    }

    /// <summary>Adds a connection that has completed the handshake.</summary>
    /// <param name="identity">The identity of the other side.</param>
    /// <param name="dialled">Whether this server dialed the connection.</param>
    /// <param name="abort">Aborts the connection.</param>
    /// <param name="certificate">The fingerprint of the other side's certificate.</param>
    /// <param name="remote">The address of the other end of the connection.</param>
    /// <exception cref="HelloException">A newer process of that server is already connected.</exception>
    /// <exception cref="OperationCanceledException">This server has closed its connections.</exception>
    public HelloConnection AddConnection(
        HelloIdentity identity, bool dialled, Action abort, string? certificate = null, EndPoint? remote = null)
    {
        lock (_lock)
        {
            if (Volatile.Read(ref _disposed) != 0)
            {
                // Otherwise a peer that reconnects while this server stops would come up once more.
                throw new OperationCanceledException("this server has closed its connections");
            }

            if (!_peers.TryGetValue(identity.From, out var peer))
            {
                _peers.Add(identity.From, peer = new Peer(identity.From));
            }

            if (identity.Silo.Generation < peer.NewestLive || peer.Replaced.Contains(identity.Silo))
            {
                throw new HelloException($"a newer process of server {identity.From} is already connected: two processes run with the same id, or this one is obsolete", refused: true);
            }

            if (identity.Silo.Equals(peer.Evicted))
            {
                throw new HelloException("its silo was declared dead", refused: true);
            }

            if (FindAt(identity.Silo.Endpoint) is { } other && other.Peer != identity.From)
            {
                throw new HelloException($"server {other.Peer} announces {identity.Silo.Endpoint} too", refused: true);
            }

            var connection = new HelloConnection(identity.From, identity.Silo, dialled, abort, certificate)
            {
                DialledAt = dialled ? remote : null,
            };
            peer.Route = dialled || !identity.Silo.Equals(peer.Route?.Silo) ? connection : peer.Route;
            foreach (var older in peer.Connections.Where(c => c.Dialled == dialled).ToArray())
            {
                Drop(peer, older);
            }

            peer.Connections.Add(connection);
            return connection;
        }
    }

    /// <summary>
    /// Returns a connection to the peer with this silo address; null if none exists. Connections that the peer has dialed are
    /// preferred.
    /// </summary>
    public HelloConnection? FindAt(IPEndPoint silo)
    {
        lock (_lock)
        {
            return _peers.Values.SelectMany(p => p.Connections).Where(c => c.Silo.Endpoint.Equals(silo)).OrderBy(c => c.Dialled).ThenByDescending(c => c.Silo.Generation).FirstOrDefault();
        }
    }

    /// <summary>
    /// Returns the last connection to the silo that announces an address, even if it has ended; null if there was none.
    /// Connections that this server has dialed are preferred.
    /// </summary>
    public HelloConnection? FindRoute(EndPoint silo)
    {
        lock (_lock)
        {
            return _peers.Values.Select(p => p.Route).Where(c => silo.Equals(c?.Silo.Endpoint)).MaxBy(c => c!.Since);
        }
    }

    /// <summary>Returns the silo that answers at a peer's address in the server list; null if none does.</summary>
    public SiloAddress? FindDialled(ServerId peer)
    {
        lock (_lock)
        {
            return _peers.GetValueOrDefault(peer)?.Connections.Find(c => c.Dialled)?.Silo;
        }
    }

    /// <summary>Returns the silos that were up and are disconnected, but not evicted.</summary>
    public SiloAddress[] FindEvictable()
    {
        lock (_lock)
        {
            return [.. _peers.Values.Select(p => p.Evictable).OfType<SiloAddress>()];
        }
    }

    /// <summary>Refuses all further connections of a silo. Returns false if it has reconnected.</summary>
    public bool TryEvict(SiloAddress silo)
    {
        lock (_lock)
        {
            var peer = _peers.Values.FirstOrDefault(p => silo.Equals(p.Evictable));
            peer?.Evicted = silo;
            return peer is not null;
        }
    }

    public bool IsEvicted(ServerId peer, SiloAddress silo)
    {
        lock (_lock)
        {
            return silo.Equals(_peers.GetValueOrDefault(peer)?.Evicted);
        }
    }

    /// <summary>Records that the peer's silo is active.</summary>
    public void SetPeerActive(HelloConnection connection, PeerFeature features)
    {
        lock (_lock)
        {
            if (connection.Closed)
            {
                return;
            }

            connection.Active = true;
            _peers[connection.Peer].Announced = features;
            Evaluate(_peers[connection.Peer], connection.Dialled ? "it has responded" : "it has connected");
        }
    }

    /// <summary>
    /// Records that no data is received on a connection any longer. The other connection of the pair is closed as well, unless it is new.
    /// New connections use smaller segments (<see cref="TcpMssClamp"/>).
    /// </summary>
    public void ReportTimeout(HelloConnection connection)
    {
        TcpMssClamp.Enable();
        lock (_lock)
        {
            var peer = _peers[connection.Peer];
            var recent = Environment.TickCount64 - (long)HelloProtocol.SilenceLimit.TotalMilliseconds;
            foreach (var other in peer.Connections.Where(c => c != connection && c.Since < recent).ToArray())
            {
                Drop(peer, other);
            }
        }
    }

    /// <summary>Removes a connection that has ended.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="reason">The reason, for the log.</param>
    public void RemoveConnection(HelloConnection connection, string reason)
    {
        lock (_lock)
        {
            var peer = _peers[connection.Peer];
            connection.Closed = true;
            connection.Ended.TrySetResult();
            if (peer.Connections.Remove(connection))
            {
                Evaluate(peer, reason);
            }
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _disposed, 1) != 0)
        {
            return;
        }

        lock (_lock)
        {
            foreach (var peer in _peers.Values)
            {
                foreach (var connection in peer.Connections.ToArray())
                {
                    Drop(peer, connection);
                }

                Evaluate(peer, "this server is stopping");
            }
        }

        _events.Writer.TryComplete();
        await _stop.CancelAsync();
        await _dispatcher;
        _stop.Dispose();
    }

    private static void Drop(Peer peer, HelloConnection connection)
    {
        connection.Closed = true;
        peer.Connections.Remove(connection);
        _ = Task.Run(connection.Abort);
    }

    // Starts and ends the periods in which a peer is up. No other method does so.
    private void Evaluate(Peer peer, string reason)
    {
        var newest = peer.Connections.Where(c => c.Active).MaxBy(c => c.Silo.Generation);
        if (peer.Period is { } period && (newest is null || !newest.Silo.Equals(period.Silo)))
        {
            peer.Period = null;
            End(peer, period, newest is null ? reason : "it has restarted");
        }

        if (newest is not null && peer.Period is null && _selfActive.Task.IsCompleted)
        {
            foreach (var older in peer.Connections.Where(c => !c.Silo.Equals(newest.Silo)).ToArray())
            {
                Drop(peer, older);
            }

            Begin(peer, newest.Silo, reason);
        }
    }

    private void Begin(Peer peer, SiloAddress silo, string reason)
    {
        var period = new Period(++_periods, silo);
        peer.SetSilo(silo);
        peer.Period = period;
        _table.SetActive(peer.Id, silo);
        _ = Task.Run(() => AnnounceWhenRoutedAsync(peer, period, reason));
    }

    private void End(Peer peer, Period period, string reason)
    {
        // Cancellation callbacks must not run while the lock is held.
        _ = period.Source.CancelAsync();
        Enqueue(() =>
        {
            if (period.Announced)
            {
                LogDown(peer.Id, period.Silo.Generation, reason);
                Raise(PeerDown, new PeerLivenessChange(peer.Id, period.Silo.Generation, period.Number, reason));
            }
        });
    }

    /// <summary>
    /// Announces a peer as up once Orleans routes calls to its silo. Runs outside the dispatcher, so that the events of other peers do not wait for
    /// the membership store.
    /// </summary>
    private async Task AnnounceWhenRoutedAsync(Peer peer, Period period, string reason)
    {
        while (!period.Down.IsCancellationRequested)
        {
            // The wait has a timeout, because Orleans never routes to a silo that the store lists as dead, although that silo may still run and connect.
            using var limit = CancellationTokenSource.CreateLinkedTokenSource(period.Down);
            limit.CancelAfter(RoutingTimeout);
            try
            {
                await _table.WaitUntilRoutedAsync(peer.Id, period.Silo, limit.Token);
                Enqueue(() => AnnounceUp(peer, period, reason));
                return;
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                if (!period.Down.IsCancellationRequested)
                {
                    LogNotRouted(peer.Id, limit.IsCancellationRequested ? $"no answer that lists its silo as active within {RoutingTimeout} ms" : e.Message);
                }
            }

            await Task.Delay(RoutingRetryDelay, period.Down).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private void AnnounceUp(Peer peer, Period period, string reason)
    {
        lock (_lock)
        {
            if (peer.Period != period)
            {
                return;
            }

            period.Announced = true;
        }

        LogUp(peer.Id, period.Silo, reason);
        Raise(PeerUp, new PeerLivenessChange(peer.Id, period.Silo.Generation, period.Number, reason));
    }

    private void Enqueue(Action work)
    {
        if (!_events.Writer.TryWrite(work) && !_stop.IsCancellationRequested)
        {
            // A handler has blocked during thousands of events. From now on the reported liveness is wrong.
            LogStuck(MaxQueuedEvents);
        }
    }

    private async Task DispatchAsync()
    {
        await foreach (var work in _events.Reader.ReadAllAsync(CancellationToken.None))
        {
            try
            {
                work();
            }
            catch (Exception e)
            {
                LogHandlerFailed(e);
            }
        }
    }

    private static void Raise(Action<PeerLivenessChange>? handlers, PeerLivenessChange change) => handlers?.Invoke(change);

    [LoggerMessage(LogLevel.Information, "Server {Peer} is up as {Silo}: {Reason}.")]
    private partial void LogUp(ServerId peer, SiloAddress silo, string reason);

    [LoggerMessage(LogLevel.Warning, "Server {Peer} (generation {Generation}) is down: {Reason}.")]
    private partial void LogDown(ServerId peer, int generation, string reason);

    [LoggerMessage(LogLevel.Warning, "Server {Peer} is connected, but has answered no grain call for {Seconds} s. Reconnecting.")]
    private partial void LogStalled(ServerId peer, double seconds);

    [LoggerMessage(LogLevel.Warning, "The connections to server {Peer} cannot be replaced: {Problem}")]
    private partial void LogNotClosed(ServerId peer, string problem);

    [LoggerMessage(LogLevel.Warning, "Server {Peer} is connected, but the membership table cannot be read: {Problem}. Retrying.")]
    private partial void LogNotRouted(ServerId peer, string problem);

    [LoggerMessage(LogLevel.Critical, "A handler of peer events blocks: {Count} events are waiting, and further ones are lost.")]
    private partial void LogStuck(int count);

    [LoggerMessage(LogLevel.Error, "A handler of peer events failed.")]
    private partial void LogHandlerFailed(Exception error);

    private sealed class Period(long number, SiloAddress silo)
    {
        public long Number => number;

        public SiloAddress Silo => silo;

        public CancellationTokenSource Source { get; } = new();

        public CancellationToken Down => Source.Token;

        public bool Announced { get; set; }

        public GrainCallStallDetector Calls { get; } = new();
    }

    private sealed class Peer(ServerId id)
    {
        // The number of a peer's former silos that are remembered, so that their connections are refused: Orleans never revives a dead silo. Only the
        // latest ones matter.
        private const int MaxReplaced = 16;
        private SiloAddress? _last;

        public ServerId Id => id;

        public List<HelloConnection> Connections { get; } = [];

        public List<SiloAddress> Replaced { get; } = [];

        public Period? Period { get; set; }

        public HelloConnection? Route { get; set; }

        public SiloAddress? Evicted { get; set; }

        public SiloAddress? Evictable =>
            !Equals(_last, Evicted) && !Connections.Exists(c => c.Silo.Equals(_last)) ? _last : null;

        /// <summary>The features that it has announced last. They remain while it is down.</summary>
        public PeerFeature? Announced { get; set; }

        public int NewestLive => Connections.Where(c => c.Active).Select(c => c.Silo.Generation).DefaultIfEmpty(int.MinValue).Max();

        public void SetSilo(SiloAddress silo)
        {
            if (_last is not null && !_last.Equals(silo))
            {
                Replaced.Add(_last);
                if (Replaced.Count > MaxReplaced)
                {
                    Replaced.RemoveAt(0);
                }
            }

            _last = silo;
        }
    }
}

/// <summary>Detects that a peer has answered no grain call for <see cref="HelloProtocol.SilenceLimit"/>. Thread-safe.</summary>
internal sealed class GrainCallStallDetector
{
    /// <summary>Timeouts that are more than this many ms apart are unrelated.</summary>
    private const long MaxGap = 30_000;

    private readonly Lock _lock = new();
    private (long First, long Last)? _timeouts;

    /// <summary>Records a call that has completed or timed out. A late answer counts too, because it shows that the connection works.</summary>
    /// <param name="call">The call.</param>
    /// <param name="now">The monotonic time in ms.</param>
    /// <returns>Whether the calls have stalled. The limit then starts again.</returns>
    public bool IsStalledAfter(Task call, long now)
    {
        if (call.IsCompleted)
        {
            Reset();
            return false;
        }

        bool isStalled;
        lock (_lock)
        {
            var first = _timeouts is { } known && now - known.Last <= MaxGap ? known.First : now;
            isStalled = now - first >= HelloProtocol.SilenceLimit.TotalMilliseconds;
            _timeouts = (isStalled ? now : first, now);
        }

        _ = call.ContinueWith(_ => Reset(), CancellationToken.None, TaskContinuationOptions.OnlyOnRanToCompletion | TaskContinuationOptions.ExecuteSynchronously, TaskScheduler.Default);
        return isStalled;
    }

    private void Reset()
    {
        lock (_lock)
        {
            _timeouts = null;
        }
    }
}

/// <summary>A hello connection that has completed the handshake. Its flags are protected by the lock of <see cref="PeerTracker"/>.</summary>
internal sealed class HelloConnection(ServerId peer, SiloAddress silo, bool dialled, Action abort, string? certificate = null)
{
    public ServerId Peer => peer;

    public SiloAddress Silo => silo;

    public bool Dialled => dialled;

    public Action Abort => abort;

    /// <summary>The time at which it was opened, in monotonic ms.</summary>
    public long Since { get; } = Environment.TickCount64;

    /// <summary>The fingerprint of the peer's certificate; null without TLS.</summary>
    public string? Certificate => certificate;

    /// <summary>The address at which this server has reached the peer; null if the peer has dialed.</summary>
    public EndPoint? DialledAt { get; init; }

    public bool Active { get; set; }

    public bool Closed { get; set; }

    /// <summary>Completes when nothing more is sent or received.</summary>
    public TaskCompletionSource Ended { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
}
