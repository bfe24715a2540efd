using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Calls;
using GrainKeeper.Contracts.Network;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Standby;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Silo.Standby;

/// <summary>
/// Sends this server's requests to the client ports of the other ensemble of a pair. Requests are spread over several connections to each server,
/// because a single connection is slow on a network that loses packets.
/// </summary>
/// <param name="tls">This server's certificates for clients with TLS, which it also presents to the other ensemble; null if it has none.</param>
internal sealed class RemoteEnsemble(ClientTlsOptions? tls) : IRemoteEnsemble, IAsyncDisposable
{
    private const int ConnectionsPerServer = 8;

    private readonly ConcurrentDictionary<(string Address, int Index), RemoteConnection> _connections = [];
    private int _next;

    /// <inheritdoc/>
    public async Task<ReadOnlyMemory<byte>> AskAsync(StandbyEnsemble ensemble, StandbyServer server, string tree, ReadOnlyMemory<byte> question)
    {
        var key = (server.Address, (int)((uint)Interlocked.Increment(ref _next) % ConnectionsPerServer));
        var connection = _connections.GetOrAdd(key, _ => new RemoteConnection(ensemble, server.Address, tls));
        try
        {
            return await connection.AskAsync(server.Id.Value, tree, question);
        }
        catch (Exception e) when (e is (IOException and not RemoteRefusalException) or SocketException or TimeoutException or OperationCanceledException or AuthenticationException or CryptographicException or FormatException)
        {
            // Discards the failed connection. The next request opens a new one.
            _connections.TryRemove(new KeyValuePair<(string, int), RemoteConnection>(key, connection));
            await connection.DisposeAsync();
            throw e as IOException ?? new IOException(e.Message, e);
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        foreach (var connection in _connections.Values)
        {
            await connection.DisposeAsync();
        }

        _connections.Clear();
    }
}

/// <summary>One connection for calls to a server of another ensemble. It opens with the first call.</summary>
internal sealed class RemoteConnection(StandbyEnsemble ensemble, string address, ClientTlsOptions? tls) : IAsyncDisposable
{
    private const int MaxFrameSize = 128 * 1024 * 1024;
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(10);

    private readonly ConcurrentDictionary<int, TaskCompletionSource<byte[]>> _pending = [];
    private readonly SemaphoreSlim _sending = new(1);
    private readonly CancellationTokenSource _ending = new();
    private Stream? _stream;
    private int _last;

    /// <summary>Sends a request and waits for the response.</summary>
    public async Task<ReadOnlyMemory<byte>> AskAsync(int server, string tree, ReadOnlyMemory<byte> question)
    {
        var body = new CallWriter();
        body.Int(server);
        body.Text(tree);
        body.Bytes(question.Span);
        var xid = Interlocked.Increment(ref _last) & int.MaxValue;
        var frame = new ArrayBufferWriter<byte>(body.Written.Length + 16);
        var writer = new JuteWriter(frame);
        writer.WriteInt(RequestHeader.Size + body.Written.Length);
        new RequestHeader(xid, OpCode.AskStandby).Write(writer);
        writer.WriteRaw(body.Written.Span);
        var answered = new TaskCompletionSource<byte[]>(TaskCreationOptions.RunContinuationsAsynchronously);
        _pending[xid] = answered;
        try
        {
            await _sending.WaitAsync(_ending.Token);
            try
            {
                _stream ??= await OpenAsync();
                await _stream.WriteAsync(frame.WrittenMemory, _ending.Token);
            }
            finally
            {
                _sending.Release();
            }

            return Read(await answered.Task.WaitAsync(AnswerTimeout, _ending.Token));
        }
        finally
        {
            _pending.TryRemove(xid, out _);
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await _ending.CancelAsync();
        if (_stream is not null)
        {
            await _stream.DisposeAsync();
        }
    }

    private static byte[] Read(byte[] frame)
    {
        var reader = new JuteReader(frame);
        var error = ReplyHeader.Read(ref reader).Error;
        var answer = new CallReader(frame.AsSpan(ReplyHeader.Size));
        return error == Core.Jute.ErrorCode.Ok ? answer.Bytes() : throw new RemoteRefusalException(answer.Text());
    }

    private static async Task<byte[]> ReadFrameAsync(Stream stream, CancellationToken cancellationToken)
    {
        var prefix = new byte[sizeof(int)];
        await stream.ReadExactlyAsync(prefix, cancellationToken);
        var length = BinaryPrimitives.ReadInt32BigEndian(prefix);
        if (length is < sizeof(int) or > MaxFrameSize)
        {
            throw new IOException($"the peer sends a frame of {length} bytes: it is not a GrainKeeper server");
        }

        var frame = new byte[length];
        await stream.ReadExactlyAsync(frame, cancellationToken);
        return frame;
    }

    /// <summary>Tries the addresses of a host in turn, each with its own socket, because a socket with raw options can connect only once.</summary>
    private static async Task<Socket> ConnectAsync(string host, int port, CancellationToken cancellationToken)
    {
        var addresses = await Dns.GetHostAddressesAsync(host, cancellationToken);
        for (var i = 0; i < addresses.Length; i++)
        {
            var socket = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
            TcpMssClamp.BeforeConnecting(socket);
            try
            {
                await socket.ConnectAsync(addresses[i], port, cancellationToken);
                return socket;
            }
            catch (Exception e)
            {
                socket.Dispose();
                if (e is not SocketException || i == addresses.Length - 1)
                {
                    throw;
                }
            }
        }

        throw new IOException($"{host} has no address");
    }

    private async Task<Stream> OpenAsync()
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(_ending.Token);
        limit.CancelAfter(ConnectTimeout);
        var colon = address.LastIndexOf(':');
        var host = address[..colon].Trim('[', ']');
        var socket = await ConnectAsync(host, int.Parse(address.AsSpan(colon + 1), System.Globalization.CultureInfo.InvariantCulture), limit.Token);
        Stream? stream = null;
        try
        {
            stream = new NetworkStream(socket, ownsSocket: true);
            stream = ensemble.UsesTls ? await SecureAsync(stream, host, limit.Token) : stream;
            var body = new ArrayBufferWriter<byte>(128);
            new HandshakeRequest(ensemble.ClusterId, TreeName.Root, "a server of the other ensemble", 0) { IsForCalls = true }.Write(new JuteWriter(body));
            var frame = new ArrayBufferWriter<byte>(128);
            new JuteWriter(frame).WriteBuffer(body.WrittenSpan);
            await stream.WriteAsync(frame.WrittenMemory, limit.Token);
            var first = await ReadFrameAsync(stream, limit.Token);
            if (ReadHandshake(first) is { Length: > 0 } refusal)
            {
                throw new IOException(refusal);
            }

            _ = ReceiveAsync(stream);
            return stream;
        }
        catch
        {
            socket.Dispose();
            if (stream is not null)
            {
                await stream.DisposeAsync();
            }

            throw;
        }
    }

    private static string ReadHandshake(byte[] frame)
    {
        var reader = new JuteReader(frame);
        return HandshakeResponse.Read(ref reader).Refusal;
    }

    private async Task<Stream> SecureAsync(Stream plain, string host, CancellationToken cancellationToken)
    {
        if (tls is null)
        {
            throw new IOException("the other ensemble's ports use TLS, and this server has no certificate: set ssl.keyStore.location and ssl.trustStore.location");
        }

        var (trust, password) = tls.TrustFile is null
            ? (tls.CertificateFile, tls.CertificatePassword)
            : (tls.TrustFile, tls.TrustPassword);
        var files = new PeerTlsOptions(tls.CertificateFile, tls.CertificatePassword, trust, password, true);
        var certificates = PeerCertificates.Load(files with { Restrictions = tls.Restrictions });
        string? problem = null;
        var secure = new SslStream(plain, leaveInnerStreamOpen: false, (_, certificate, chain, _) =>
        {
            problem = certificate is not X509Certificate2 shown ? "it has none"
                : certificates.Trust.Validate(shown, chain)
                    ?? (shown.MatchesHostname(host) ? null : $"it is not issued for {host}");
            return problem is null;
        });
        try
        {
            await secure.AuthenticateAsClientAsync(certificates.HandshakeWith(host), cancellationToken);
            return secure;
        }
        catch (AuthenticationException e)
        {
            await secure.DisposeAsync();
            throw new IOException($"the certificate of {address} is not accepted: {problem ?? e.Message}", e);
        }
    }

    private async Task ReceiveAsync(Stream stream)
    {
        try
        {
            while (true)
            {
                var frame = await ReadFrameAsync(stream, _ending.Token);
                if (_pending.TryGetValue(BinaryPrimitives.ReadInt32BigEndian(frame), out var answered))
                {
                    answered.TrySetResult(frame);
                }
            }
        }
        catch (Exception e) when (e is IOException or OperationCanceledException or ObjectDisposedException)
        {
            foreach (var answered in _pending.Values)
            {
                answered.TrySetException(new IOException($"the connection to {address} is broken", e));
            }

            // Further requests on this connection fail at once, which makes the caller replace the connection.
            await _ending.CancelAsync();
        }
    }
}

/// <summary>A server of the other ensemble has answered one request with an error. The connection, which all trees share, still works.</summary>
internal sealed class RemoteRefusalException(string message) : IOException(message);
