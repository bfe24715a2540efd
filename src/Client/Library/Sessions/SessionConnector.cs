using System.Buffers;
using System.Net.Sockets;
using System.Text;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Sessions;

/// <summary>Attaches a session to one server after another until one accepts it.</summary>
internal sealed class SessionConnector(
    GrainKeeperClientOptions options,
    IServerDialer dialer,
    Random random,
    SessionAuthenticator identities,
    SessionScheduler scheduler,
    TimeProvider time)
{
    private static readonly TimeSpan MinRetryDelay = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan MaxRetryDelay = TimeSpan.FromSeconds(1);

    /// <summary>A connection attempt that fails within this time counts as refused. An attempt to reach an overloaded server takes longer to fail.</summary>
    private static readonly TimeSpan RefusalThreshold = TimeSpan.FromMilliseconds(500);

    private readonly EndpointRotation _rotation = new(options.Servers.Servers, random);
    private readonly Dictionary<ServerEndpoint, string> _failures = [];
    private readonly HashSet<ServerEndpoint> _refusals = [];
    private readonly HashSet<ServerEndpoint> _foreignEndpoints = [];
    private readonly Lock _lock = new();

    /// <summary>The servers that have accepted the last connection, and then closed it instead of answering.</summary>
    private readonly HashSet<ServerEndpoint> _unwilling = [];

    /// <summary>Why the servers did not accept the session: for each server the result of its last attempt.</summary>
    internal string Failures
    {
        get
        {
            lock (_lock)
            {
                return string.Join("; ", options.Servers.Servers.Distinct().Select(s => $"{s}: {_failures.GetValueOrDefault(s, "no answer yet")}").Order(StringComparer.Ordinal));
            }
        }
    }

    /// <summary>Whether any attempt has failed.</summary>
    internal bool HasFailed
    {
        get
        {
            lock (_lock)
            {
                return _failures.Count > 0;
            }
        }
    }

    /// <summary>Whether an attempt has failed at every server.</summary>
    internal bool HaveAllFailed
    {
        get
        {
            lock (_lock)
            {
                return options.Servers.Servers.All(_failures.ContainsKey);
            }
        }
    }

    /// <summary>Whether every server was tried, and each one refused the connection at once or is not a GrainKeeper server.</summary>
    internal bool IsRefusedByAll
    {
        get
        {
            lock (_lock)
            {
                return _failures.Count == _rotation.Count && _refusals.Count == _rotation.Count;
            }
        }
    }

    /// <summary>Whether another kind of server answers at every port.</summary>
    internal bool AllEndpointsForeign
    {
        get
        {
            lock (_lock)
            {
                return _foreignEndpoints.Count == _rotation.Count;
            }
        }
    }

    /// <summary>Tries the servers in turn, with a growing pause after each round.</summary>
    /// <param name="session">The session to attach, or none for a new one.</param>
    /// <param name="lastZxid">The last zxid that the client has seen.</param>
    /// <param name="takesWithoutQuorum">Whether a server that is disconnected from the quorum is acceptable for now; called after a complete round has failed.</param>
    /// <param name="attemptFailed">Called after each failed attempt.</param>
    /// <param name="token">Cancels the search.</param>
    /// <exception cref="UnknownSessionException">A server reports that the session has expired.</exception>
    internal async Task<SessionConnection> ConnectAsync(SessionCredentials session, long lastZxid, Func<bool> takesWithoutQuorum, Action attemptFailed, CancellationToken token)
    {
        if (options.OverlapsAttempts && session.Id == 0 && await TryAllAsync(lastZxid, token) is { } first)
        {
            return Accept(first);
        }

        var pause = MinRetryDelay;

        // A server that hangs must not delay the attachment to another one for long: the first round has short timeouts, later rounds longer ones.
        var timeout = session.Id == 0 ? options.AttemptTimeout : options.AttemptTimeout / 4;
        var checkedAt = time.GetTimestamp();
        for (var round = 0; ; round++)
        {
            for (var i = 0; i < _rotation.Count; i++)
            {
                var endpoint = _rotation.Next();
                if (await TryConnectAsync(endpoint, session, lastZxid, timeout, false, token) is { } sessionConnection)
                {
                    return Accept(sessionConnection);
                }

                if (round > 0 && takesWithoutQuorum()
                    && await TryConnectAsync(endpoint, SessionCredentials.None, 0, timeout, true, token) is { } other)
                {
                    return other;
                }

                attemptFailed();
            }

            if (lastZxid > 0 && time.GetElapsedTime(checkedAt) >= options.SessionTimeout)
            {
                await ThrowIfHistoryIsLostAsync(lastZxid, token);
                checkedAt = time.GetTimestamp();
            }

            await Task.Delay(pause * (0.5 + (random.NextDouble() / 2)), time, token);
            pause = pause * 2 < MaxRetryDelay ? pause * 2 : MaxRetryDelay;
            timeout = timeout * 2 < options.AttemptTimeout ? timeout * 2 : options.AttemptTimeout;
        }
    }

    private SessionConnection Accept(SessionConnection connection)
    {
        lock (_lock)
        {
            _failures.Clear();
        }

        return connection;
    }

    /// <summary>Asks each server for a new session. All attempts begin within half of their timeout.</summary>
    /// <returns>The first session; null if all attempts fail. Further sessions are left to expire.</returns>
    private async Task<SessionConnection?> TryAllAsync(long lastZxid, CancellationToken token)
    {
        using var end = CancellationTokenSource.CreateLinkedTokenSource(token);
        var attempts = new List<Task>();
        SessionConnection? first = null;

        // One name or load balancer may stand for all servers.
        var count = Math.Max(_rotation.Count, 3);
        while (attempts.Count < count && !end.IsCancellationRequested)
        {
            attempts.Add(AttemptAsync(_rotation.Next()));
            await attempts[^1].WaitAsync(options.AttemptTimeout / (2 * count), time, token).Ended();
        }

        await Task.WhenAll(attempts).Ended();
        return first;

        async Task AttemptAsync(ServerEndpoint endpoint)
        {
            var opened = await TryConnectAsync(
                endpoint, SessionCredentials.None, lastZxid, options.AttemptTimeout, false, end.Token);
            if (opened is not null && first is not null)
            {
                await opened.Connection.DisposeAsync();
            }
            else if (opened is not null)
            {
                first = opened;
                end.Cancel();
            }
        }
    }

    /// <summary>
    /// Detects an ensemble that was emptied or replaced by an older copy. Its servers do not answer a client that has
    /// seen later changes, but wait for those. A single server with wrong data must not end the session.
    /// </summary>
    private async Task ThrowIfHistoryIsLostAsync(long lastZxid, CancellationToken token)
    {
        var behind = 0;
        foreach (var endpoint in 2 * _unwilling.Count >= _rotation.Count ? _unwilling.ToArray() : [])
        {
            var zxid = await ReadLastZxidAsync(endpoint, token);
            if (zxid >= lastZxid)
            {
                return;
            }

            behind += zxid is null ? 0 : 1;
        }

        if (2 * behind >= _rotation.Count)
        {
            throw new UnknownSessionException($"the servers have lost changes up to zxid 0x{lastZxid:x} of the session")
            {
                IsHistoryLost = true,
            };
        }
    }

    /// <summary>Opens and closes a session. Both are commits, so a server that only lags has caught up then.</summary>
    /// <returns>Null if the server does not answer.</returns>
    private async Task<long?> ReadLastZxidAsync(ServerEndpoint endpoint, CancellationToken token)
    {
        var limit = options.AttemptTimeout;
        if (await TryConnectAsync(endpoint, SessionCredentials.None, 0, limit, false, token) is not { } probe)
        {
            return null;
        }

        await using var connection = probe.Connection;
        using var timer = new CancellationTokenSource(limit, time);
        using var attempt = CancellationTokenSource.CreateLinkedTokenSource(token, timer.Token);
        try
        {
            var frames = new FrameWriter();
            identities.WriteAll(frames);
            frames.Request(1, OpCode.CloseSession, default);
            await connection.SendAsync(frames.Written, attempt.Token);
            while (true)
            {
                var answers = await connection.ReceiveAsync(attempt.Token);
                while (FrameWriter.TryRead(ref answers, out var answer))
                {
                    var reader = new JuteReader(answer.Span);
                    if (ReplyHeader.Read(ref reader) is { Xid: 1, Error: ErrorCode.Ok, Zxid: var zxid })
                    {
                        return zxid;
                    }
                }
            }
        }
        catch (Exception e) when (e is ServerConnectionException or FormatException or OperationCanceledException)
        {
            return null;
        }
    }

    /// <summary>Opens a connection. Ends at the cancellation, even if the dialer waits for the thread pool.</summary>
    private async Task<IServerConnection> DialAsync(ServerEndpoint endpoint, CancellationToken token)
    {
        var dialling = dialer.DialAsync(endpoint, token);
        try
        {
            return await dialling.WaitAsync(token);
        }
        catch (OperationCanceledException)
        {
            _ = CloseLateAsync();
            throw;
        }

        async Task CloseLateAsync()
        {
            await dialling.Ended();
            if (dialling.IsCompletedSuccessfully)
            {
                await (await dialling).DisposeAsync();
            }
        }
    }

    private async Task<SessionConnection?> TryConnectAsync(
        ServerEndpoint endpoint, SessionCredentials session, long lastZxid, TimeSpan timeout, bool withoutQuorum, CancellationToken token)
    {
        using var timer = new CancellationTokenSource(timeout, time);
        using var attempt = CancellationTokenSource.CreateLinkedTokenSource(token, timer.Token);
        IServerConnection? connection = null;
        var begun = time.GetTimestamp();
        if (!withoutQuorum)
        {
            _unwilling.Remove(endpoint);
        }

        try
        {
            connection = await DialAsync(endpoint, attempt.Token);
            connection.MoveTo(scheduler);
            var sentAt = time.GetTimestamp();
            await connection.SendAsync(Request(session, lastZxid, withoutQuorum), attempt.Token);
            var (answer, rest) = await FirstFrameAsync(connection, attempt.Token);
            var sessionConnection = Read(answer, connection, endpoint, session, rest) with { SentAt = sentAt };
            if (withoutQuorum && !sessionConnection.WithoutQuorum)
            {
                // The server has found a leader in the meantime and created a session of the ensemble, which the client does not need.
                await connection.SendAsync(CloseRequest(), attempt.Token);
                throw new ServerConnectionException($"server {connection.Server} has just found a leader");
            }

            connection = null;
            return sessionConnection;
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            Failed(endpoint, $"no answer within {timeout.TotalSeconds:0.###} s");
        }
        catch (Exception e) when (e is ServerConnectionException or FormatException)
        {
            var isForeign = connection is null && e is ServerConnectionException { IsPermanent: true };

            // Windows reports a refusal only after 2 s.
            var isRefusal = isForeign || (connection is null && time.GetElapsedTime(begun) < RefusalThreshold)
                || e.InnerException is SocketException { SocketErrorCode: SocketError.ConnectionRefused };
            Failed(endpoint, e.Message, isRefusal, isForeign);
            if (connection is not null)
            {
                _unwilling.Add(endpoint);
            }
        }
        catch (Exception e) when (e is not (OperationCanceledException or UnknownSessionException))
        {
            // No failure at one server, expected or not, may end the session, because the next server may still accept it.
            Failed(endpoint, $"{e.GetType().Name}: {e.Message}");
        }
        finally
        {
            if (connection is not null)
            {
                await connection.DisposeAsync();
            }
        }

        return null;
    }

    private void Failed(ServerEndpoint endpoint, string reason, bool isRefusal = false, bool isForeign = false)
    {
        lock (_lock)
        {
            _failures[endpoint] = reason;
            _ = isRefusal ? _refusals.Add(endpoint) : _refusals.Remove(endpoint);
            _ = isForeign ? _foreignEndpoints.Add(endpoint) : _foreignEndpoints.Remove(endpoint);
        }
    }

    private static ReadOnlyMemory<byte> CloseRequest()
    {
        var frames = new FrameWriter();
        frames.Request(1, OpCode.CloseSession, default);
        return frames.Written;
    }

    private ReadOnlyMemory<byte> Request(SessionCredentials session, long lastZxid, bool withoutQuorum)
    {
        var body = new ArrayBufferWriter<byte>(64);
        var timeout = (int)Math.Min(options.SessionTimeout.TotalMilliseconds, int.MaxValue);
        new ConnectRequest(0, lastZxid, timeout, session.Id, session.Password, withoutQuorum).Write(new JuteWriter(body));
        var frames = new FrameWriter();
        frames.Raw(body.WrittenSpan);
        return frames.Written;
    }

    private static async Task<(ReadOnlyMemory<byte> First, ReadOnlyMemory<byte> Others)> FirstFrameAsync(IServerConnection connection, CancellationToken token)
    {
        while (true)
        {
            var frames = await connection.ReceiveAsync(token);
            if (FrameWriter.TryRead(ref frames, out var first))
            {
                return (first, frames);
            }
        }
    }

    private static SessionConnection Read(
        ReadOnlyMemory<byte> answer, IServerConnection connection, ServerEndpoint endpoint, SessionCredentials session, ReadOnlyMemory<byte> rest)
    {
        var reader = new JuteReader(answer.Span);
        var response = ConnectResponse.Read(ref reader);
        if (response.SessionId != 0 && response.Timeout > 0)
        {
            var credentials = new SessionCredentials(response.SessionId, response.Password.ToArray());
            return new SessionConnection(connection, endpoint, credentials, TimeSpan.FromMilliseconds(response.Timeout), rest, response.ReadOnly == true, Math.Max(0, response.ProtocolVersion));
        }

        throw session.Id != 0
            ? new UnknownSessionException($"server {connection.Server} reports that the session has expired")
            : new ServerConnectionException($"server {connection.Server} rejected a new session");
    }

    /// <summary>The servers, for messages.</summary>
    public override string ToString() => new StringBuilder().AppendJoin(',', options.Servers.Servers).ToString();
}

/// <summary>A connection to which a session is attached.</summary>
/// <param name="Connection">The connection.</param>
/// <param name="Endpoint">The server's address.</param>
/// <param name="Session">The session.</param>
/// <param name="Timeout">The session timeout that the server granted.</param>
/// <param name="RemainingFrames">Frames that arrived together with the answer.</param>
/// <param name="WithoutQuorum">Whether the server is disconnected from the quorum: it answers only reads of <see cref="ReadConsistency.Eventual"/>, in a local session.</param>
/// <param name="ReplyCacheSize">For a new session: the number of answers to writes that the servers store for resends; 0 if they store none.</param>
internal sealed record SessionConnection(
    IServerConnection Connection, ServerEndpoint Endpoint, SessionCredentials Session, TimeSpan Timeout,
    ReadOnlyMemory<byte> RemainingFrames, bool WithoutQuorum, int ReplyCacheSize)
{
    /// <summary>The timestamp before the request to attach the session was sent.</summary>
    internal long SentAt { get; init; }

    /// <summary>The timestamps of the pings that are not answered yet.</summary>
    internal Queue<long> Pings { get; } = new();
}

/// <summary>The credentials for attaching a session again. The password is never logged.</summary>
/// <param name="Id">The session's id; 0 before a session exists.</param>
/// <param name="Password">Its password.</param>
internal sealed record SessionCredentials(long Id, byte[] Password)
{
    internal static SessionCredentials None { get; } = new(0, new byte[16]);

    /// <summary>Returns a text without the password.</summary>
    public override string ToString() => $"session 0x{Id:x}";
}

/// <summary>The servers no longer know the session.</summary>
internal sealed class UnknownSessionException(string message) : Exception(message)
{
    /// <summary>Whether the servers have not reached the zxids that the client has seen.</summary>
    internal bool IsHistoryLost { get; init; }
}
