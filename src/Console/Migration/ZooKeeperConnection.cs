using System.Buffers;
using System.Buffers.Binary;
using System.Net.Sockets;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Connections;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Clients;

namespace GrainKeeper.Console.Migration;

/// <summary>A session at one ZooKeeper server. It also reads from servers that follow ZooKeeper, which accept only read-only sessions. Supports one caller at a time.</summary>
internal sealed class ZooKeeperConnection : IAsyncDisposable
{
    /// <summary>In ms; equal to the request timeout. If the switch disconnects the session, it remains on the new servers until this time has passed.</summary>
    private const int SessionTimeout = 15_000;
    private static readonly TimeSpan _responseTimeout = TimeSpan.FromSeconds(15);
    private static readonly TimeSpan _pingInterval = TimeSpan.FromSeconds(3);
    private readonly TcpClient _socket;
    private readonly FrameReader _input;
    private readonly ArrayBufferWriter<byte> _output = new(4_096);
    private ReadOnlyMemory<byte> _unread;
    private Task _sending = Task.CompletedTask;
    private int _xid;

    private ZooKeeperConnection(TcpClient socket, ServerEndpoint server)
    {
        (_socket, Server) = (socket, server);
        _input = new FrameReader(socket.GetStream());
    }

    /// <summary>The server.</summary>
    internal ServerEndpoint Server { get; }

    /// <summary>The session's timeout in ms, as the server has granted it.</summary>
    internal int Timeout { get; private set; }

    /// <summary>The last transaction that the server had applied when it sent its last answer.</summary>
    internal long Zxid { get; private set; }

    /// <summary>Opens a session at the first server that accepts one.</summary>
    /// <exception cref="IOException">No server accepts a session; the message has the reason for each.</exception>
    internal static async Task<ZooKeeperConnection> OpenAsync(IEnumerable<ServerEndpoint> servers, ClientCredentials? credentials, bool isReadOnly, CancellationToken token, int timeout = SessionTimeout)
    {
        var reasons = new List<string>();
        foreach (var server in servers)
        {
            try
            {
                return await OpenAsync(server, credentials, isReadOnly, timeout, token);
            }
            catch (IOException e)
            {
                reasons.Add($"{server}: {e.Message}");
            }
        }

        throw new IOException($"no server accepts a session ({string.Join("; ", reasons)})");
    }

    private static async Task<ZooKeeperConnection> OpenAsync(ServerEndpoint server, ClientCredentials? credentials, bool isReadOnly, int timeout, CancellationToken token)
    {
        var socket = await ConnectAsync(server, token);
        var connection = new ZooKeeperConnection(socket, server);
        try
        {
            using var limit = Limit(token);
            await connection.BeginAsync(credentials, isReadOnly, timeout, limit.Token);
            return connection;
        }
        catch (Exception e)
        {
            await connection.DisposeAsync();
            throw e switch
            {
                OperationCanceledException when !token.IsCancellationRequested => new IOException($"no answer within {_responseTimeout.TotalSeconds:0} s", e),
                ServerConnectionException => new IOException(e.Message, e),
                _ => e,
            };
        }
    }

    /// <summary>Sends a four-letter word to a server and returns the reply.</summary>
    /// <exception cref="IOException">The server does not answer.</exception>
    internal static async Task<string> AskWordAsync(ServerEndpoint server, string word, CancellationToken token)
    {
        using var socket = await ConnectAsync(server, token);
        using var limit = Limit(token);
        try
        {
            await socket.GetStream().WriteAsync(Encoding.ASCII.GetBytes(word), limit.Token);
            using var reader = new StreamReader(socket.GetStream());
            return await reader.ReadToEndAsync(limit.Token);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            throw new IOException($"no answer within {_responseTimeout.TotalSeconds:0} s");
        }
    }

    /// <summary>Connects to a port.</summary>
    /// <exception cref="IOException">The port is not reachable.</exception>
    internal static async Task<TcpClient> ConnectAsync(ServerEndpoint server, CancellationToken token)
    {
        var socket = new TcpClient { NoDelay = true };
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(TimeSpan.FromSeconds(2));
        try
        {
            await socket.ConnectAsync(server.Host, server.Port, limit.Token);
            return socket;
        }
        catch (Exception e) when (e is SocketException || (e is OperationCanceledException && !token.IsCancellationRequested))
        {
            socket.Dispose();
            throw new IOException(e is SocketException ? e.Message : "the port is not reachable", e);
        }
    }

    /// <summary>Adds a request to those that <see cref="SendAsync"/> sends together.</summary>
    internal void Add(OpCode type, Action<JuteWriter> body)
    {
        var writer = new JuteWriter(_output);
        var frame = new ArrayBufferWriter<byte>();
        new RequestHeader(++_xid, type).Write(new JuteWriter(frame));
        body(new JuteWriter(frame));
        writer.WriteBuffer(frame.WrittenSpan);
    }

    /// <summary>Begins to send the requests that were added. An answer to each must be read.</summary>
    internal async Task SendAsync(CancellationToken token)
    {
        await _sending.WaitAsync(token);
        _sending = _socket.GetStream().WriteAsync(_output.WrittenSpan.ToArray(), token).AsTask();
        _output.ResetWrittenCount();

        // A server may read no further requests until the caller has read its answers.
        if (_sending.IsCompleted)
        {
            await _sending;
        }
    }

    /// <summary>Reads the next answer.</summary>
    /// <returns>The error, and the body, which is valid until the next call.</returns>
    /// <exception cref="IOException">The connection is lost: a write may or may not have been executed.</exception>
    internal async Task<(ErrorCode Error, ReadOnlyMemory<byte> Body)> ReadAsync(CancellationToken token)
    {
        using var limit = Limit(token);
        try
        {
            while (true)
            {
                var frame = await PingUntilFrameAsync(limit.Token);
                var reader = new JuteReader(frame.Span);
                var header = ReplyHeader.Read(ref reader);
                if (header.Xid != ReservedXid.Ping)
                {
                    Zxid = Math.Max(Zxid, header.Zxid);
                    return (header.Error, frame[ReplyHeader.Size..]);
                }
            }
        }
        catch (ServerConnectionException e)
        {
            throw new IOException($"{Server}: {e.Message}", e);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            throw new IOException($"{Server}: no answer within {_responseTimeout.TotalSeconds:0} s");
        }
    }

    /// <summary>Sends one request and reads its answer.</summary>
    /// <exception cref="IOException">The connection is lost: a write may or may not have been executed.</exception>
    internal async Task<(ErrorCode Error, ReadOnlyMemory<byte> Body)> AskAsync(OpCode type, Action<JuteWriter> body, CancellationToken token)
    {
        Add(type, body);
        await SendAsync(token);
        return await ReadAsync(token);
    }

    /// <summary>Closes the session.</summary>
    public async ValueTask DisposeAsync()
    {
        try
        {
            using var limit = new CancellationTokenSource(TimeSpan.FromSeconds(2));
            _output.ResetWrittenCount();
            Add(OpCode.CloseSession, static _ => { });
            await SendAsync(limit.Token);
            await NextFrameAsync(limit.Token);
        }
        catch (Exception e) when (e is IOException or ServerConnectionException or OperationCanceledException or ObjectDisposedException or InvalidOperationException)
        {
            // The server ends the session after its timeout.
        }

        _socket.Dispose();
    }

    private static CancellationTokenSource Limit(CancellationToken token)
    {
        var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(_responseTimeout);
        return limit;
    }

    private async Task BeginAsync(ClientCredentials? credentials, bool isReadOnly, int timeout, CancellationToken token)
    {
        var request = new ArrayBufferWriter<byte>();
        new ConnectRequest(0, 0, timeout, 0, isReadOnly ? StandbySession.Password : new byte[16], isReadOnly).Write(new JuteWriter(request));
        new JuteWriter(_output).WriteBuffer(request.WrittenSpan);
        await SendAsync(token);
        Timeout = TimeoutOf((await NextFrameAsync(token)).Span);
        if (Timeout <= 0)
        {
            throw new IOException("the server refuses the session");
        }

        if (credentials is not null)
        {
            request.ResetWrittenCount();
            new RequestHeader(ReservedXid.Auth, OpCode.Auth).Write(new JuteWriter(request));
            new AuthPacket(0, Encoding.UTF8.GetBytes(credentials.Scheme), credentials.Auth.Span).Write(new JuteWriter(request));
            new JuteWriter(_output).WriteBuffer(request.WrittenSpan);
            await SendAsync(token);
            if ((await ReadAsync(token)).Error != ErrorCode.Ok)
            {
                throw new IOException("the server refuses the credentials");
            }
        }
    }

    private static int TimeoutOf(ReadOnlySpan<byte> frame)
    {
        var reader = new JuteReader(frame);
        return ConnectResponse.Read(ref reader).Timeout;
    }

    /// <summary>An idle ZooKeeper server can overlook a request until the next one arrives (ZOOKEEPER-4537).</summary>
    private async ValueTask<ReadOnlyMemory<byte>> PingUntilFrameAsync(CancellationToken token)
    {
        var frame = NextFrameAsync(token).AsTask();
        while (true)
        {
            try
            {
                return await frame.WaitAsync(_pingInterval, CancellationToken.None);
            }
            catch (TimeoutException)
            {
                if (_sending.IsCompletedSuccessfully)
                {
                    var ping = new ArrayBufferWriter<byte>();
                    new JuteWriter(ping).WriteInt(2 * sizeof(int));
                    new RequestHeader(ReservedXid.Ping, OpCode.Ping).Write(new JuteWriter(ping));
                    _sending = _socket.GetStream().WriteAsync(ping.WrittenMemory, token).AsTask();
                }
            }
        }
    }

    private async ValueTask<ReadOnlyMemory<byte>> NextFrameAsync(CancellationToken token)
    {
        if (_unread.IsEmpty)
        {
            _unread = await _input.ReadAsync(token);
        }

        var length = BinaryPrimitives.ReadInt32BigEndian(_unread.Span);
        var frame = _unread.Slice(sizeof(int), length);
        _unread = _unread[(sizeof(int) + length)..];
        return frame;
    }
}
