using System.Diagnostics;
using System.Text;
using System.Threading.Channels;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Threads;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Jute;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// A client's session. Keeps itself attached to a server, sends requests in order, and dispatches answers and events. After a lost connection it attaches to the next server,
/// authenticates its identities, sets its watches, and resends all requests without an answer. The servers apply a resent write once, and return its first answer.
/// </summary>
internal sealed partial class ClientSession : IAsyncDisposable
{
    private const int MaxConnectionsWithoutAnswer = 10;
    private static readonly TimeSpan MinReconnectPause = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan MaxReconnectPause = TimeSpan.FromMilliseconds(500);

    /// <summary>How long the client continues to receive after a send has failed.</summary>
    private static readonly TimeSpan DrainTimeout = TimeSpan.FromMilliseconds(250);

    private readonly GrainKeeperClientOptions _options;
    private readonly SessionConnector _connector;
    private readonly RequestQueue _requests;
    private readonly CallbackQueue _callbacks;
    private readonly CancellationTokenSource _stop = new();
    private readonly TaskCompletionSource _firstAttachment = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly SessionAuthenticator _identities = new();
    private readonly TaskCompletionSource _completion = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly SessionLease _lease;
    private readonly TimeProvider _time;
    private readonly ILogger _log;
    private readonly Lock _stateLock = new();
    private readonly Task _worker;

    /// <summary>The paths on which a server without a quorum has set watches since the last attachment.</summary>
    private readonly HashSet<string> _watchedWithoutQuorum = new(StringComparer.Ordinal);
    private SessionCredentials _session = SessionCredentials.None;
    private ClientState _state = ClientState.Connecting;
    private long _lastZxid;

    /// <summary>
    /// The lowest zxid at which a watch in <see cref="_watchedWithoutQuorum"/> was set. It may be lower than
    /// <see cref="LastZxid"/>, because a server without a quorum may be behind.
    /// </summary>
    private long _oldestWatchedRead = long.MaxValue;
    private bool _closing;
    private volatile PendingRequest<bool>? _close;
    private int _connectionsWithoutAnswer;
    private bool _isBlocked;

    internal ClientSession(GrainKeeperClientOptions options, IServerDialer dialer, Random random)
    {
        _options = options;
        _connector = new SessionConnector(options, dialer, random);
        _requests = new RequestQueue(options.MaxOutstanding, options.MaxQueueDelay, options.TimeProvider);
        _log = options.Logger ?? NullLogger.Instance;
        _time = BootTimeProvider.For(options.TimeProvider);
        _lease = new SessionLease(_time);
        _callbacks = new CallbackQueue(options.MaxPendingEvents, options.CallbackFailed ?? (options.Logger is null ? null : e => SessionLogMessages.CallbackFailed(_log, e)));
        foreach (var credentials in options.Credentials)
        {
            // The result is not awaited: rejected credentials end the session, and the session reports the error.
            _ = _identities.Add(credentials.Scheme, credentials.Auth.ToArray()).Exception;
        }

        Chroot = new Chroot(options.Servers.Chroot);
        if (options.GrowThreadPool)
        {
            ClientThreadPoolMonitor.AddSession();
        }

        _worker = Task.Run(WorkAsync);
    }

    internal Chroot Chroot { get; }

    internal WatchRegistry Watches { get; } = new();

    /// <summary>Completes at the first connection, which may be to a server without a quorum. Fails if the session ends before that.</summary>
    internal Task FirstConnected => _firstAttachment.Task;

    /// <summary>Completes when the session has ended permanently.</summary>
    internal Task Completion => _completion.Task;

    /// <summary>See <see cref="SessionLease"/>.</summary>
    internal CancellationToken LeaseToken => _lease.Token;

    /// <summary>Raised for each change of state, in order, on the thread of the watch callbacks.</summary>
    internal event Action<ClientState>? StateChanged;

    internal ClientState State
    {
        get
        {
            lock (_stateLock)
            {
                return _state;
            }
        }
    }

    internal long Id => Volatile.Read(ref _session).Id;

    internal TimeSpan Timeout { get; private set; }

    /// <summary>The server to which the session is attached, or was attached last; 0 before the first.</summary>
    internal int Server { get; private set; }

    internal long LastZxid => Interlocked.Read(ref _lastZxid);

    /// <summary>The maximum size of a request in bytes: that of the options, unless it was set.</summary>
    internal int MaxFrame
    {
        get => field > 0 ? field : _options.MaxFrame;
        set;
    }

    /// <summary>Writes with a longer body than this have <see cref="RequestHeader.IsRestore"/>.</summary>
    internal int RestoresAbove { get; set; } = int.MaxValue;

    /// <summary>Why no server accepts the session.</summary>
    internal string Failures => _connector.Failures;

    /// <summary>See <see cref="SessionConnector.AllEndpointsForeign"/>.</summary>
    internal bool AllEndpointsForeign => _connector.AllEndpointsForeign;

    /// <summary>Whether an attempt has failed since a server last accepted the session.</summary>
    internal bool HasFailed => _connector.HasFailed;

    /// <summary>See <see cref="SessionConnector.IsRefusedByAll"/>.</summary>
    internal bool IsRefusedByAll => _connector.IsRefusedByAll;

    /// <summary>Queues a request, which is sent once a server is attached, and waits for the answer.</summary>
    /// <param name="request">The request.</param>
    /// <param name="token">Cancels the wait.</param>
    /// <param name="first">Whether to send it before all other waiting requests.</param>
    internal async Task<T> SendAsync<T>(PendingRequest<T> request, CancellationToken token, bool first = false)
    {
        request.IsRestore = request.Body.Length > RestoresAbove && request.IsWrite;
        if (request.Body.Length + 8 > MaxFrame
            && !(request.IsRestore && RestoreFrames.IsPermitted(request.Type, request.Body.Span, MaxFrame)))
        {
            var remedy = request.Type == OpCode.MultiRead ? "read fewer nodes at once" : "store less in one node";
            throw GrainKeeperException.WithMessage(
                ErrorCode.BadArguments,
                $"the request of {request.Body.Length + 8} bytes"
                    + (request.Path is null ? string.Empty : " for " + request.Path)
                    + $" exceeds the limit of {MaxFrame}: {remedy}, "
                    + "or raise jute.maxbuffer on the servers and MaxFrame here (gk: --max-frame)",
                request.Path);
        }

        token.ThrowIfCancellationRequested();
        _requests.Add(request, first);
        var result = ClientTelemetry.IsEnabled ? ClientTelemetry.MeasureAsync(request.Type, request.Path, request.Result) : request.Result;
        await using var registration = token.UnsafeRegister(static (state, t) => ((PendingRequest<T>)state!).Cancel(t), request).ConfigureAwait(false);
        try
        {
            return await result.ConfigureAwait(false);
        }
        catch (NoNodeException e) when (!Chroot.Exists)
        {
            if (await FindMissingChrootAsync(e.Path, request.Consistency, token).ConfigureAwait(false) is { } missing)
            {
                throw missing;
            }

            throw;
        }
    }

    /// <summary>Checks whether a node is missing because the chroot does not exist.</summary>
    /// <returns>The error that names the chroot; null if the chroot exists or cannot be checked.</returns>
    internal async Task<NoNodeException?> FindMissingChrootAsync(string? path, ReadConsistency consistency, CancellationToken token)
    {
        if (Chroot.Exists)
        {
            return null;
        }

        var check = new PendingRequest<NodeStat>(OpCode.Exists, RequestBodies.PathWatch(Chroot.ToServer("/"), false), "/", ReplyBodies.StatIfAny)
        {
            Consistency = consistency,
            Accepted = ErrorCode.NoNode,
            Otherwise = new NodeStat(null),
        };
        try
        {
            Chroot.Exists = (await SendAsync(check, token).ConfigureAwait(false)).Stat is not null;
        }
        catch (GrainKeeperException)
        {
            return null;
        }

        var (servers, tree) = (_options.Servers, _options.Tree == TreeName.Root ? string.Empty : $" --tree {_options.Tree}");
        return Chroot.Exists
            ? null
            : new NoNodeException(
                $"the client's root {servers.Chroot} does not exist: the connect string names it after the servers. Create it with 'gk --server {servers with { Chroot = string.Empty }}{tree} create --parents {servers.Chroot}'", path)
            {
                IsChrootMissing = true,
            };
    }

    /// <inheritdoc cref="CallbackQueue.Report"/>
    internal void ReportCallbackFailure(Exception error) => _callbacks.Report(error);

    /// <summary>Returns the accepted identities, for calls that do not use the session's connection.</summary>
    internal TransactionProof[] GetTransactionCredentials() => _identities.GetAccepted();

    /// <summary>Authenticates an identity, now and after each attachment.</summary>
    internal async Task AuthenticateAsync(string scheme, byte[] auth, CancellationToken token)
    {
        var answer = _identities.Add(scheme, auth);
        _requests.Wake();
        await answer.WaitAsync(token).ConfigureAwait(false);
    }

    /// <summary>Ends the session on the servers if it is attached, and stops the client.</summary>
    public async ValueTask DisposeAsync()
    {
        lock (_stateLock)
        {
            if (_closing)
            {
                return;
            }

            _closing = true;
        }

        await CloseSessionAsync().ConfigureAwait(false);
        await _stop.CancelAsync().ConfigureAwait(false);
        await _worker.ConfigureAwait(false);
        if (_options.GrowThreadPool)
        {
            ClientThreadPoolMonitor.RemoveSession();
        }

        Finish(ClientState.Closed, new ObjectDisposedException(nameof(GrainKeeperClient), "the client has been closed"));
        await _callbacks.DisposeAsync().ConfigureAwait(false);
        _stop.Dispose();
    }

    private async Task CloseSessionAsync()
    {
        if (State != ClientState.Connected)
        {
            return;
        }

        var close = new PendingRequest<bool>(OpCode.CloseSession, ReadOnlyMemory<byte>.Empty, null, static (ref JuteReader _) => true);
        _close = close;
        try
        {
            _requests.Add(close);
            await close.Result.WaitAsync(_options.AttemptTimeout, _options.TimeProvider).ConfigureAwait(false);
        }
        catch (Exception e) when (e is GrainKeeperException or TimeoutException)
        {
            // The servers expire the session by its timeout.
            return;
        }
    }

    private async Task WorkAsync()
    {
        try
        {
            while (true)
            {
                try
                {
                    var sessionConnection = await _connector.ConnectAsync(_session, LastZxid, () => TakesWithoutQuorum, FailOverdue, _stop.Token).ConfigureAwait(false);
                    if (sessionConnection.WithoutQuorum)
                    {
                        if (await ReadWithoutQuorumAsync(sessionConnection).ConfigureAwait(false) is not { } found)
                        {
                            continue;
                        }

                        sessionConnection = found;
                    }

                    var answers = _requests.AnsweredCount;
                    var reason = await ServeAsync(sessionConnection).ConfigureAwait(false);
                    _requests.Disconnected(reason);
                    _stop.Token.ThrowIfCancellationRequested();
                    if (_close is { Result.IsCompletedSuccessfully: true })
                    {
                        // The server has ended the session as requested and then closed the connection, so no request is lost.
                        return;
                    }

                    SetState(ClientState.Connecting);
                    ClientTelemetry.RecordConnectionLost();
                    SessionLogMessages.Lost(_log, Id, reason);
                    _connectionsWithoutAnswer = _requests.AnsweredCount == answers ? _connectionsWithoutAnswer + 1 : 0;
                    await BackOffAsync(reason).ConfigureAwait(false);
                }
                catch (UnknownSessionException e) when (_options.RenewSession && !Closing)
                {
                    Renew(e);
                }
            }
        }
        catch (OperationCanceledException) when (_stop.IsCancellationRequested)
        {
            return;
        }
        catch (UnknownSessionException e)
        {
            // If the client has closed the session itself, the servers no longer know it, which is no error.
            Finish(Closing ? ClientState.Closed : ClientState.Expired, GrainKeeperException.WithMessage(ErrorCode.SessionExpired, e.Message + ": its ephemeral nodes and watches no longer exist; open a new session"));
        }
        catch (AuthFailedException e)
        {
            Finish(ClientState.AuthFailed, e);
        }
        catch (ConnectionLossException e)
        {
            Finish(ClientState.Closed, e);
        }
        catch (Exception e)
        {
            // A bug in this client: pending callers must receive an error instead of waiting forever.
            Finish(ClientState.Closed, GrainKeeperException.WithMessage(ErrorCode.SystemError, "the client failed: " + e));
        }
    }

    /// <summary>Limits reconnects to a server that accepts the session but breaks each connection: pauses between attempts, and finally ends the session.</summary>
    private async Task BackOffAsync(string reason)
    {
        if (_connectionsWithoutAnswer < 2)
        {
            return;
        }

        FailOverdue();
        if (_connectionsWithoutAnswer >= MaxConnectionsWithoutAnswer && _requests.IsOverdue(_options.QueueTimeout))
        {
            throw GrainKeeperException.WithMessage(
                ErrorCode.ConnectionLoss,
                $"{_connectionsWithoutAnswer} connections in a row broke before any answer arrived, the last one because of {reason}: the client abandons the session. Is a request larger than the servers' jute.maxbuffer, or does an answer take longer than the session timeout allows?");
        }

        var pause = MinReconnectPause * Math.Pow(2, Math.Min(_connectionsWithoutAnswer - 2, 5));
        await Task.Delay(pause < MaxReconnectPause ? pause : MaxReconnectPause, _options.TimeProvider, _stop.Token).ConfigureAwait(false);
    }

    private void Renew(UnknownSessionException reason)
    {
        ClientTelemetry.RecordSessionExpired();
        SessionLogMessages.Renewed(_log, Id, reason.Message);
        _lease.Invalidate();
        SetState(ClientState.Expired);
        var error = GrainKeeperException.WithMessage(
            ErrorCode.SessionExpired, reason.Message + ": its ephemeral nodes no longer exist; a new session starts, in which the operation can be retried");
        _requests.FailAll(error, r => CreateUnknownOutcomeError(r, error));
        Volatile.Write(ref _session, SessionCredentials.None);
        SetState(ClientState.Connecting);
    }

    private bool Closing
    {
        get
        {
            lock (_stateLock)
            {
                return _closing;
            }
        }
    }

    private void FailOverdue()
    {
        if (_requests.FailOverdue(_options.QueueTimeout, Failures))
        {
            SessionLogMessages.Unattached(_log, Id, Failures);
        }
    }

    private async Task<string> ServeAsync(SessionConnection sessionConnection)
    {
        if (_session.Id == 0)
        {
            _requests.StartSession(Math.Min(sessionConnection.ReplyCacheSize, _options.MaxWritesInFlight));
        }

        _session = sessionConnection.Session;
        Timeout = sessionConnection.Timeout;
        Server = sessionConnection.Connection.Server;
        ResumeWatches();
        using var end = CancellationTokenSource.CreateLinkedTokenSource(_stop.Token);
        var clock = new ConnectionHeartbeat(_time, sessionConnection.Timeout, sessionConnection.Connection);
        try
        {
            await sessionConnection.Connection.SendAsync(ReconnectFrames(), end.Token).ConfigureAwait(false);
            _lease.Renew();
            SetState(ClientState.Connected);
            ClientTelemetry.RecordConnected(Server);
            SessionLogMessages.Attached(_log, Id, Server, sessionConnection.Endpoint.ToString(), Timeout.TotalMilliseconds);
            _firstAttachment.TrySetResult();
            _requests.Connected();
            _requests.Wake();
            await RunConnectionAsync(sessionConnection, clock, end).ConfigureAwait(false);
            return "the connection ended";
        }
        catch (Exception e) when (e is ServerConnectionException or FormatException)
        {
            return $"server {sessionConnection.Connection.Server} at {sessionConnection.Endpoint}: {e.Message}";
        }
        finally
        {
            _lease.ExpireAfter(clock.TimeRemaining);
            await sessionConnection.Connection.DisposeAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Sends and receives until the connection ends.</summary>
    private async Task RunConnectionAsync(SessionConnection sessionConnection, ConnectionHeartbeat clock, CancellationTokenSource end)
    {
        Task[] loops =
        [
            SendAsync(sessionConnection, clock, end.Token),
            ReceiveAsync(sessionConnection, clock, end.Token),
            MonitorConnectionAsync(sessionConnection, clock, end.Token),
        ];
        var first = await Task.WhenAny(loops).ConfigureAwait(false);
        await end.CancelAsync().ConfigureAwait(false);
        await Task.WhenAll(loops).ContinueWith(static _ => { }, CancellationToken.None, TaskContinuationOptions.None, TaskScheduler.Default).ConfigureAwait(false);
        await first.ConfigureAwait(false);
    }

    /// <summary>Returns the first frames of a new connection: identities, then one-time watches.</summary>
    private ReadOnlyMemory<byte> ReconnectFrames()
    {
        var frames = new FrameWriter();
        _identities.WriteAll(frames);
        WatchRestorer.Write(frames, Watches, Chroot, LastZxid);
        if (_oldestWatchedRead < LastZxid)
        {
            WatchRestorer.Write(frames, Watches, Chroot, _oldestWatchedRead, _watchedWithoutQuorum);
        }

        frames.Request(ReservedXid.Ping, OpCode.Ping, default);
        return frames.Written;
    }

    private async Task SendAsync(SessionConnection sessionConnection, ConnectionHeartbeat clock, CancellationToken token)
    {
        while (true)
        {
            await _requests.WaitAsync(token).ConfigureAwait(false);
            var frames = new FrameWriter();
            _identities.WriteUnsent(frames);
            if (sessionConnection.WithoutQuorum)
            {
                if (_requests.HasEventual)
                {
                    // A standby's answer to a ping states the age of its copy.
                    frames.Request(ReservedXid.Ping, OpCode.Ping, default);
                    _answerAge?.Asked();
                }

                _requests.CollectEventual(frames);
            }
            else
            {
                _requests.Collect(frames);
            }

            if (frames.Length == 0 && clock.IsPingDue)
            {
                frames.Request(ReservedXid.Ping, OpCode.Ping, default);
                _answerAge?.Asked();
            }

            if (frames.Length == 0)
            {
                continue;
            }

            clock.Sent();
            try
            {
                await sessionConnection.Connection.SendAsync(frames.Written, token).ConfigureAwait(false);
            }
            catch (ServerConnectionException)
            {
                // The server's last answers may still be unread, such as its rejection of the client. The receive loop processes them, and then ends the connection.
                await Task.Delay(DrainTimeout, _options.TimeProvider, token).ConfigureAwait(false);
                throw;
            }
        }
    }

    private async Task ReceiveAsync(SessionConnection sessionConnection, ConnectionHeartbeat clock, CancellationToken token)
    {
        ProcessFrames(sessionConnection, sessionConnection.RemainingFrames);
        while (true)
        {
            var frames = await sessionConnection.Connection.ReceiveAsync(token).ConfigureAwait(false);
            if (!frames.IsEmpty)
            {
                clock.Received();
                ProcessFrames(sessionConnection, frames);
            }
        }
    }

    private async Task MonitorConnectionAsync(SessionConnection sessionConnection, ConnectionHeartbeat clock, CancellationToken token)
    {
        while (true)
        {
            await Task.Delay(clock.CheckInterval, _options.TimeProvider, token).ConfigureAwait(false);
            if (clock.IsSilent())
            {
                throw new ServerConnectionException($"the server has sent no data for {clock.SilenceLimit.TotalSeconds:0.#} s");
            }

            if (!sessionConnection.WithoutQuorum)
            {
                _lease.Update(clock.TimeRemaining);
            }

            if (clock.IsPingDue)
            {
                _requests.Wake();
            }

            var problem = ThreadPoolStarvationGuard.OfProcess.Problem;
            if (problem is not null && !_isBlocked)
            {
                SessionLogMessages.Blocked(_log, Id, problem);
            }

            _isBlocked = problem is not null;
        }
    }

    private void SetState(ClientState state)
    {
        lock (_stateLock)
        {
            if (_state == state || _state is ClientState.AuthFailed or ClientState.Closed || (_state == ClientState.Expired && !_options.RenewSession))
            {
                return;
            }

            _state = state;
        }

        if (_options.StateChanged is { } changed)
        {
            _callbacks.AddStateChange(() => changed(state));
        }

        if (StateChanged is { } stateChanged)
        {
            _callbacks.AddStateChange(() => stateChanged(state));
        }
    }

    private void Finish(ClientState state, Exception reason)
    {
        if (state != ClientState.Closed || !Closing)
        {
            SessionLogMessages.Ended(_log, Id, state, reason.Message);
        }

        if (state == ClientState.Expired)
        {
            ClientTelemetry.RecordSessionExpired();
        }

        _lease.Dispose();
        SetState(state);
        _requests.Close(reason, r => CreateUnknownOutcomeError(r, reason));
        _identities.Close(reason);
        if (_firstAttachment.TrySetException(reason))
        {
            // Mark the exception as observed, because there may be no caller that awaits the task.
            _ = _firstAttachment.Task.Exception;
        }

        if (_completion.TrySetException(reason))
        {
            _ = _completion.Task.Exception;
        }
    }

    /// <summary>Returns a text for logs, without the password.</summary>
    public override string ToString() => new StringBuilder().Append(_session).Append(' ').Append(State).ToString();
}

/// <summary>Runs callbacks one after another, in the order in which they were queued, independently of the connection.</summary>
internal sealed class CallbackQueue : IAsyncDisposable
{
    private const int MaxStateChanges = 10_000;

    private readonly Channel<Action> _queue;
    private readonly int _capacity;
    private readonly Action<Exception>? _failed;
    private readonly Task _worker;
    private int _stateChanges;

    internal CallbackQueue(int capacity, Action<Exception>? failed)
    {
        _queue = Channel.CreateBounded<Action>(new BoundedChannelOptions((2 * capacity) + MaxStateChanges) { SingleReader = true });
        _capacity = capacity;
        _failed = failed;
        _worker = Task.Run(WorkAsync);
    }

    /// <summary>The number of queued callbacks for watch events.</summary>
    private int Events => _queue.Reader.Count - Volatile.Read(ref _stateChanges);

    /// <summary>Queues the callback of a watch event.</summary>
    /// <returns>False when the queue is full or closed.</returns>
    internal bool TryAdd(Action callback) => Events < _capacity && _queue.Writer.TryWrite(callback);

    /// <summary>
    /// Like <see cref="TryAdd"/>, but with twice the capacity, for events of one-time watches. On a new connection the server sends these
    /// events before any reply, and the client closes the connection if one does not fit. Without the extra capacity, a callback that waits
    /// for a reply would therefore block forever.
    /// </summary>
    internal bool TryAddOneTime(Action callback) => Events < 2 * _capacity && _queue.Writer.TryWrite(callback);

    /// <summary>Queues the callback of a state change. State changes have a separate limit, so that a flood of watch events cannot hide an expired session.</summary>
    internal void AddStateChange(Action callback)
    {
        if (Interlocked.Increment(ref _stateChanges) > MaxStateChanges || !_queue.Writer.TryWrite(Run))
        {
            Interlocked.Decrement(ref _stateChanges);
        }

        void Run()
        {
            Interlocked.Decrement(ref _stateChanges);
            callback();
        }
    }

    /// <summary>Accepts no more callbacks, and waits up to one second for those in the queue. A callback that hangs must not keep the client from closing.</summary>
    public async ValueTask DisposeAsync()
    {
        _queue.Writer.TryComplete();
        await Task.WhenAny(_worker, Task.Delay(TimeSpan.FromSeconds(1))).ConfigureAwait(false);
    }

    private async Task WorkAsync()
    {
        await foreach (var callback in _queue.Reader.ReadAllAsync().ConfigureAwait(false))
        {
            try
            {
                callback();
            }
            catch (Exception e)
            {
                Report(e);
            }
        }
    }

    /// <summary>Reports an exception of a callback, which must neither end the session nor remain unnoticed.</summary>
    internal void Report(Exception error)
    {
        if (_failed is null)
        {
            Trace.TraceError($"a callback of a GrainKeeper client failed: {error}");
            return;
        }

        try
        {
            _failed(error);
        }
        catch (Exception e)
        {
            Trace.TraceError($"a callback of a GrainKeeper client failed ({error}), and so did the handler for its error: {e}");
        }
    }
}

/// <summary>The log messages of a session.</summary>
internal static partial class SessionLogMessages
{
    [LoggerMessage(1, LogLevel.Information, "Session 0x{Session:x} is attached to server {Server} at {Endpoint}; session timeout {Timeout} ms")]
    internal static partial void Attached(ILogger logger, long session, int server, string endpoint, double timeout);

    [LoggerMessage(2, LogLevel.Warning, "Session 0x{Session:x} has lost its connection and tries the other servers: {Reason}")]
    internal static partial void Lost(ILogger logger, long session, string reason);

    [LoggerMessage(3, LogLevel.Warning, "Session 0x{Session:x} has ended: its ephemeral nodes no longer exist, and a new session starts: {Reason}")]
    internal static partial void Renewed(ILogger logger, long session, string reason);

    [LoggerMessage(4, LogLevel.Error, "Session 0x{Session:x} has ended ({State}): {Reason}")]
    internal static partial void Ended(ILogger logger, long session, ClientState state, string reason);

    [LoggerMessage(5, LogLevel.Warning, "No server accepts session 0x{Session:x} yet: {Failures}")]
    internal static partial void Unattached(ILogger logger, long session, string failures);

    [LoggerMessage(7, LogLevel.Warning, "No server accepts session 0x{Session:x}: until one does, reads that need no quorum go to server {Server} at {Endpoint}")]
    internal static partial void WithoutQuorum(ILogger logger, long session, int server, string endpoint);

    [LoggerMessage(6, LogLevel.Error, "A callback of the client failed")]
    internal static partial void CallbackFailed(ILogger logger, Exception error);

    [LoggerMessage(9, LogLevel.Warning, "Session 0x{Session:x} may end: {Problem}")]
    internal static partial void Blocked(ILogger logger, long session, string problem);

    [LoggerMessage(7, LogLevel.Warning, "Session 0x{Session:x}: events of the watch of {Path} up to zxid 0x{Zxid:x} are lost, because the server's log does not reach back that far; read the nodes that the watch covers again")]
    internal static partial void EventsLost(ILogger logger, long session, string path, long zxid);

    [LoggerMessage(8, LogLevel.Error, "Session 0x{Session:x}: the watch of {Path} has failed")]
    internal static partial void WatchFailed(ILogger logger, long session, string path, Exception reason);
}
