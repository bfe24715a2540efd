using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Common.Calls;
using GrainKeeper.Common.Jute;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Standby;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Platform.Network;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Transport;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Silo.Standby;

/// <summary>
/// Sends this server's requests to the client ports of the other ensemble of a pair. Requests are spread over several connections to each server,
/// because a single connection is slow on a network that loses packets.
/// </summary>
/// <param name="tls">This server's certificates for clients with TLS, which it also presents to the other ensemble; null if it has none.</param>
/// <param name="loaded">Loads them.</param>
internal sealed class RemoteEnsemble(ClientTlsOptions? tls, ServerCertificates loaded)
    : IRemoteEnsemble, IAsyncDisposable
{
    private const int ConnectionsPerServer = 8;

    private readonly ConcurrentDictionary<(string Address, int Index), RemoteConnection> _connections = [];
    private readonly Func<PeerCertificates>? _files = tls is null ? null : loaded.OpenForOtherEnsemble(FilesOf(tls));
    private int _next;

    /// <inheritdoc/>
    public ReadOnlyMemory<byte> Secret { get; init; }

    /// <inheritdoc/>
    public Task<ReadOnlyMemory<byte>> AskAsync(
        StandbyEnsemble ensemble, StandbyServer server, string tree, ReadOnlyMemory<byte> question) =>
        SendAsync(ensemble, server, tree, question, receiving: null);

    /// <inheritdoc/>
    public Task<ReadOnlyMemory<byte>> FetchAsync(
        StandbyEnsemble ensemble, StandbyServer server, string tree, ReadOnlyMemory<byte> question, Action receiving) =>
        SendAsync(ensemble, server, tree, question, receiving);

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        foreach (var connection in _connections.Values)
        {
            await connection.DisposeAsync();
        }

        _connections.Clear();
    }

    private static TlsFiles FilesOf(ClientTlsOptions tls) => tls.TrustFile is null
        ? TlsFiles.ToDial(tls) with { Trust = tls.CertificateFile, TrustPassword = tls.CertificatePassword }
        : TlsFiles.ToDial(tls);

    private async Task<ReadOnlyMemory<byte>> SendAsync(
        StandbyEnsemble ensemble, StandbyServer server, string tree, ReadOnlyMemory<byte> question, Action? receiving)
    {
        var key = (server.Address, ChooseConnection(server.Address, mayBeLarge: receiving is not null));
        var connection = _connections.GetOrAdd(key, _ => new RemoteConnection(ensemble, server.Address, _files));
        try
        {
            return await connection.AskAsync(server.Id.Value, tree, question, receiving);
        }
        catch (Exception e) when (e is not RemoteRefusalException)
        {
            // Discards the failed connection. The next request opens a new one.
            _connections.TryRemove(new KeyValuePair<(string, int), RemoteConnection>(key, connection));
            await connection.DisposeAsync();
            throw e as IOException ?? new IOException(e.Message, e);
        }
    }

    /// <summary>
    /// Returns the index of the next connection that is not in the middle of a response. If all are, a request with a
    /// small response uses one further connection, so that the ensembles keep their contact.
    /// </summary>
    private int ChooseConnection(string address, bool mayBeLarge)
    {
        var turn = (int)((uint)Interlocked.Increment(ref _next) % ConnectionsPerServer);
        for (var i = 0; i < ConnectionsPerServer; i++)
        {
            var index = (turn + i) % ConnectionsPerServer;
            if (_connections.GetValueOrDefault((address, index)) is not { IsReceiving: true })
            {
                return index;
            }
        }

        return mayBeLarge ? turn : ConnectionsPerServer;
    }
}

/// <summary>One connection for calls to a server of another ensemble. It opens with the first call.</summary>
internal sealed class RemoteConnection(StandbyEnsemble ensemble, string address, Func<PeerCertificates>? files)
    : IAsyncDisposable
{
    private const int MaxFrameSize = 128 * 1024 * 1024;

    /// <summary>The minimum time in ms between two reports of received bytes.</summary>
    private const int ReportInterval = 100;

    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(5);

    private readonly CancellationTokenSource _ending = new();
    private readonly Lock _gate = new();
    private Task<(Stream Stream, CallConnection Calls)>? _opening;
    private long _receivedAt;
    private long _reportAfter;
    private volatile bool _isReceiving;

    private event Action? Receiving;

    /// <summary>Whether a response has arrived in part, so that further responses would wait behind it.</summary>
    public bool IsReceiving => _isReceiving;

    /// <summary>Milliseconds after a request, or after the last part of a response, until the request fails.</summary>
    public int AnswerTimeout { get; init; } = RemoteCalls.Timeout;

    /// <summary>Sends a request and waits for the response.</summary>
    /// <param name="server">The server's id.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="question">The signed request.</param>
    /// <param name="receiving">See <see cref="IRemoteEnsemble.FetchAsync"/>.</param>
    public async Task<ReadOnlyMemory<byte>> AskAsync(
        int server, string tree, ReadOnlyMemory<byte> question, Action? receiving = null)
    {
        var body = new CallWriter();
        body.Int(server);
        body.Text(tree);
        body.Bytes(question.Span);
        Task<(Stream, CallConnection)> opening;
        lock (_gate)
        {
            _ending.Token.ThrowIfCancellationRequested();
            opening = _opening ??= Task.Run(OpenAsync);
        }

        var (_, calls) = await opening;
        Receiving += receiving;
        try
        {
            var call = calls.CallAsync(OpCode.AskStandby, body.Written);
            call.Ignore();
            for (long left = AnswerTimeout; left > 0 && !call.IsCompleted;)
            {
                await ((Task)call).WaitAsync(TimeSpan.FromMilliseconds(left))
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                left = Volatile.Read(ref _receivedAt) + AnswerTimeout - Environment.TickCount64;
            }

            return call.IsCompleted
                ? Read(await call)
                : throw new TimeoutException($"{address} has not answered for {AnswerTimeout} ms");
        }
        finally
        {
            Receiving -= receiving;
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await _ending.CancelAsync();
        Task<(Stream Stream, CallConnection Calls)>? opening;
        lock (_gate)
        {
            (opening, _opening) = (_opening, null);
        }

        await ((Task?)opening ?? Task.CompletedTask).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (opening is { IsCompletedSuccessfully: true })
        {
            var (stream, calls) = await opening;
            await calls.DisposeAsync();
            await stream.DisposeAsync();
        }
    }

    private static byte[] Read(byte[] frame)
    {
        var reader = new JuteReader(frame);
        var error = ReplyHeader.Read(ref reader).Error;
        var answer = new CallReader(frame.AsSpan(ReplyHeader.Size));
        return error == Core.Jute.ErrorCode.Ok ? answer.Bytes() : throw new RemoteRefusalException(answer.Text());
    }

    private async ValueTask<byte[]> ReadFrameAsync(Stream stream, CancellationToken cancellationToken)
    {
        var prefix = new byte[sizeof(int)];
        await stream.ReadExactlyAsync(prefix, cancellationToken);
        var length = BinaryPrimitives.ReadInt32BigEndian(prefix);
        if (length is < sizeof(int) or > MaxFrameSize)
        {
            throw new IOException($"the peer sends a frame of {length} bytes: it is not a GrainKeeper server");
        }

        var frame = new byte[length];
        for (var filled = 0; filled < length;)
        {
            var count = await stream.ReadAtLeastAsync(frame.AsMemory(filled), 1, true, cancellationToken);
            filled += count;
            _isReceiving = filled < length;
            if (count < length)
            {
                OnPartReceived();
            }
        }

        return frame;
    }

    private void OnPartReceived()
    {
        var now = Environment.TickCount64;
        Volatile.Write(ref _receivedAt, now);
        if (now >= _reportAfter)
        {
            _reportAfter = now + ReportInterval;
            Receiving?.Invoke();
        }
    }

    private async Task<(Stream Stream, CallConnection Calls)> OpenAsync()
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(_ending.Token);
        limit.CancelAfter(ConnectTimeout);
        var colon = address.LastIndexOf(':');
        var host = address[..colon].Trim('[', ']');
        var port = int.Parse(address.AsSpan(colon + 1), System.Globalization.CultureInfo.InvariantCulture);
        var addresses = await Dns.GetHostAddressesAsync(host, limit.Token);
        var endpoints = addresses.Length > 0
            ? Array.ConvertAll(addresses, a => new IPEndPoint(a, port))
            : throw new IOException($"{host} has no address");
        var socket = await CallConnection.ConnectAsync(endpoints, limit.Token);
        Stream? stream = null;
        try
        {
            stream = new NetworkStream(socket, ownsSocket: true);
            stream = ensemble.UsesTls ? await SecureAsync(stream, host, limit.Token) : stream;
            var body = new ArrayBufferWriter<byte>(128);
            new HandshakeRequest(ensemble.ClusterId, TreeName.Root, HandshakeRequest.OfPairedServer, 0)
            {
                IsForCalls = true,
            }.Write(new JuteWriter(body));
            var frame = new ArrayBufferWriter<byte>(128);
            new JuteWriter(frame).WriteBuffer(body.WrittenSpan);
            await stream.WriteAsync(frame.WrittenMemory, limit.Token);
            var first = await ReadFrameAsync(stream, limit.Token);
            if (ReadHandshake(first) is { Length: > 0 } refusal)
            {
                throw new IOException(refusal);
            }

            return (stream, new CallConnection(stream.WriteAsync, token => ReadFrameAsync(stream, token)));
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
        if (files is null)
        {
            throw new IOException("the other ensemble's ports use TLS, and this server has no certificate: set ssl.keyStore.location and ssl.trustStore.location");
        }

        // The next handshake reports a revocation.
        var watch = new RevocationWatch(() => files().Trust, plain.Dispose, address, NullLogger.Instance);
        _ending.Token.Register(watch.Dispose);
        var certificates = files();
        string? problem = null;
        var secure = new SslStream(plain, leaveInnerStreamOpen: false, (_, certificate, chain, _) =>
        {
            problem = certificate is not X509Certificate2 shown ? "it has none"
                : certificates.Trust.Validate(shown, chain, watch)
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
}

/// <summary>A server of the other ensemble has answered one request with an error. The connection, which all trees share, still works.</summary>
internal sealed class RemoteRefusalException(string message) : IOException(message);
