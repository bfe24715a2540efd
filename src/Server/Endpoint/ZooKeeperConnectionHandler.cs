using System.Buffers;
using System.IO.Pipelines;
using System.Net;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>
/// Accepts connections on the ZooKeeper client ports: distinguishes four-letter words from sessions, and enforces the connection limits.
/// </summary>
/// <remarks>
/// These answers to invalid or unusual requests differ from ZooKeeper 3.8.0, whose own answer is in parentheses. The
/// comparison ignores times, session ids, passwords, and orders that are arbitrary in ZooKeeper.
/// A createTTL without a TTL mode, or a create with one, gets BadArguments; so do containers (kinds are mixed, and some
/// requests terminate the server).
/// A createSession, a deleteContainer, or a check outside a multi gets Unimplemented, and the connection closes
/// (executed, failed or never answered).
/// An unknown operation and an auth are answered in order (before pending requests).
/// Two ACL entries without a scheme get InvalidACL (MarshallingError).
/// SASL with an unknown name gets AuthFailed (accepted with the previous user's password). SASL with non-ASCII letters
/// in UTF-8 is accepted (AuthFailed). SASL without configured users gets AuthFailed, and the connection closes
/// (answered without a token).
/// An empty path in a read gets NoNode (the root).
/// Characters beyond the basic multilingual plane in an answer's path are UTF-8 (not UTF-8). Such nodes cannot be
/// created.
/// A multiRead with a change gets MarshallingError (also an empty list).
/// A frame above jute.maxbuffer closes the connection when its header arrives, or after 0.3 s without it (when its
/// length arrives). A multiRead or a write of gk restore may have 16 MiB.
/// A reconfig with a non-numeric id of a leaving server, or with only observers, gets BadArguments (MarshallingError).
/// A malformed one uses a zxid (none). A server that is given as 0.0.0.0 is listed with its reachable address
/// (0.0.0.0). A joining server may lack a client port if a present one does, and an incremental reconfig keeps groups
/// and weights (both BadArguments).
/// The first byte of a session id is 0 for servers above 255 (the lowest byte of the server's id).
/// A request that takes longer than the session timeout to transfer is executed (the session expires).
/// A ConnectRequest without a leader waits for one for a second before the connection closes (it closes at once).
/// </remarks>
internal sealed partial class ZooKeeperConnectionHandler(
    ClientEndpointOptions options,
    ServerConfiguration server,
    IReplicaConnections replica,
    ServerCallHandler calls,
    FourLetterWords words,
    EndpointStatistics statistics,
    ConnectionLimiter limiter,
    ClientMemoryLimiter memory,
    ILogger<ZooKeeperConnectionHandler> log) : ConnectionHandler, IDisposable
{
    private const int MaxGatewayConnections = 100_000;

    private readonly HandshakeLimiter _handshakeLimiter = new(options.MaxHandshakes, options.HandshakeTimeout);
    private readonly ConnectionLimiter _gateway = new(MaxGatewayConnections, maxPerAddress: 0);

    /// <summary>Logs the refusals of all ports for clients.</summary>
    public RefusalLog Refusals { get; } = new(log);

    public override Task OnConnectedAsync(ConnectionContext connection) => ServeAsync(connection, limiter);

    /// <summary>Serves a client on the gateway port, where the number of connections from one address is not limited.</summary>
    public Task OnGatewayAsync(ConnectionContext connection) => ServeAsync(connection, _gateway);

    /// <inheritdoc/>
    public void Dispose() => _handshakeLimiter.Dispose();

    /// <summary>Returns the client's address. An IPv4 address that is mapped to IPv6 counts as IPv4.</summary>
    internal static IPAddress AddressOf(BaseConnectionContext connection)
    {
        var address = (connection.RemoteEndPoint as IPEndPoint)?.Address ?? IPAddress.None;
        return address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address;
    }

    /// <summary>Returns the four-letter word with which a connection starts; null when it starts with something else.</summary>
    internal static string? WordOf(ReadOnlySequence<byte> buffer)
    {
        Span<byte> prefix = stackalloc byte[4];
        buffer.Slice(0, 4).CopyTo(prefix);

        // The length of a frame starts with a zero byte, a word does not.
        return prefix[0] != 0 && Encoding.ASCII.GetString(prefix) is var word && FourLetterWords.IsKnown(word) ? word : null;
    }

    private async Task ServeAsync(ConnectionContext connection, ConnectionLimiter places)
    {
        var address = AddressOf(connection);
        try
        {
            await ServeAsync(connection, address, places).ConfigureAwait(false);
        }
        catch (JuteFormatException e)
        {
            Refusals.Add(address, e.Message, CloseCause.Refused);
        }
        catch (Exception e)
            when (e is IOException or ConnectionAbortedException or OperationCanceledException)
        {
            LogEnded(address, e.Message);
        }
        finally
        {
            // A client that does not read its last responses must not keep the socket open.
            if (connection.Transport.Output is not SocketOutput { UnflushedBytes: 0 })
            {
                _ = AbortLaterAsync(connection);
            }
        }
    }

    private async Task ServeAsync(ConnectionContext connection, IPAddress address, ConnectionLimiter places)
    {
        var input = connection.Transport.Input;
        using var pendingHandshake = _handshakeLimiter.TryBegin(input);
        var refusal = pendingHandshake is null
            ? $"{options.MaxHandshakes} connections have not started a session yet, which is the limit; close idle connections"
            : places.TryEnter(address);
        if (refusal is not null)
        {
            statistics.AddRejected();
            Refusals.Add(address, refusal, CloseCause.Refused);
            return;
        }

        var tls = connection.Features.Get<ITlsConnectionFeature>();
        var record = new ConnectionStatistics(connection.RemoteEndPoint, tls is not null, statistics);
        statistics.Add(record);
        try
        {
            TlsLayer.SocketInputOf(connection.Transport)?.RunContinuationsInline();

            // The reads here and below need no cancellation token: closing the connection on this side ends them, and so does the handshake
            // timeout.
            var read = await input.ReadAsync(CancellationToken.None).ConfigureAwait(false);
            if (read.Buffer.Length < 4 || WordOf(read.Buffer) is not null)
            {
                if (await FourLetterWordAsync(connection, read, pendingHandshake!).ConfigureAwait(false))
                {
                    return;
                }
            }
            else
            {
                input.AdvanceTo(read.Buffer.Start);
            }

            var native = await NativeClientHandshake.TryReadAsync(input, server).ConfigureAwait(false);
            if (pendingHandshake!.HasExpired)
            {
                return;
            }

            var limits = native?.LimitsOf(options, memory) ?? options;
            record.IsForCalls = native is { IsForCalls: true };
            var certificate = tls?.ClientCertificate is { } shown ? DistinguishedName.Of(shown.SubjectName) : null;
            var client = new ClientConnection(connection.Transport, address, certificate, limits, record, replica, calls, memory, pendingHandshake, reason => connection.Abort(new ConnectionAbortedException(reason)), native)
            {
                Socket = (connection as DirectConnection)?.SocketOutput,
                Refusals = Refusals,
            };
            LogEnded(address, await client.RunAsync(connection.ConnectionClosed).ConfigureAwait(false));
        }
        finally
        {
            if (pendingHandshake!.HasExpired)
            {
                statistics.AddSessionlessExpired();
                Refusals.Add(address, $"no request within {options.HandshakeTimeout} ms", CloseCause.Unavailable);
            }

            statistics.Remove(record);
            places.Leave(address);
        }
    }

    /// <summary>Answers a four-letter word.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="read">The data that was read first.</param>
    /// <param name="pendingHandshake">The pending handshake, which ends when a word has been received.</param>
    /// <returns>False when the connection starts with a frame, which remains unread.</returns>
    private async Task<bool> FourLetterWordAsync(ConnectionContext connection, ReadResult read, PendingHandshake pendingHandshake)
    {
        var input = connection.Transport.Input;
        if (read.Buffer.Length < 4 && read is { IsCompleted: false, IsCanceled: false })
        {
            input.AdvanceTo(read.Buffer.Start);
            read = await input.ReadAtLeastAsync(4, CancellationToken.None).ConfigureAwait(false);
        }

        if (read.Buffer.Length < 4)
        {
            input.AdvanceTo(read.Buffer.End);
            return true;
        }

        if (WordOf(read.Buffer) is not { } word)
        {
            input.AdvanceTo(read.Buffer.Start);
            return false;
        }

        pendingHandshake.End();

        // The thread that reads from many connections must not run operations that may take long.
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        using var timeout = new CancellationTokenSource(options.HandshakeTimeout);
        long? argument = null;
        if (word == "stmk")
        {
            input.AdvanceTo(read.Buffer.Start);
            read = await input.ReadAtLeastAsync(12, timeout.Token).ConfigureAwait(false);
            argument = ReadLong(read.Buffer);
        }

        input.AdvanceTo(read.Buffer.End);
        var answer = await words.AnswerAsync(word, argument, timeout.Token).ConfigureAwait(false);
        await connection.Transport.Output.WriteAsync(Encoding.UTF8.GetBytes(answer), timeout.Token).ConfigureAwait(false);
        return true;
    }

    private static long? ReadLong(ReadOnlySequence<byte> buffer)
    {
        var reader = new SequenceReader<byte>(buffer);
        reader.Advance(4);
        return reader.TryReadBigEndian(out long value) ? value : null;
    }

    private async Task AbortLaterAsync(ConnectionContext connection)
    {
        await Task.Delay(options.LingerTimeout).ConfigureAwait(false);
        connection.Abort(new ConnectionAbortedException("the client does not read its last responses"));
    }

    [LoggerMessage(Level = LogLevel.Debug, Message = "connection of client {Address} ended: {Reason}")]
    private partial void LogEnded(IPAddress address, string reason);
}

/// <summary>Counts all connections, and those of each address.</summary>
internal sealed class ConnectionLimiter(int maxConnections, int maxPerAddress)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<IPAddress, int> _byAddress = [];
    private int _count;

    public int Count => Volatile.Read(ref _count);

    /// <summary>Reserves a connection.</summary>
    /// <returns>Null if it is allowed; else the reason of the refusal.</returns>
    public string? TryEnter(IPAddress address)
    {
        lock (_lock)
        {
            if (maxConnections > 0 && _count >= maxConnections)
            {
                return $"the server has {_count} connections, which is its limit maxCnxns; raise it or connect to another server";
            }

            var already = _byAddress.GetValueOrDefault(address);
            if (maxPerAddress > 0 && already >= maxPerAddress)
            {
                return $"{already} connections from {address} are open, which is the limit maxClientCnxns; raise it or close some";
            }

            _byAddress[address] = already + 1;
            _count++;
            return null;
        }
    }

    public void Leave(IPAddress address)
    {
        lock (_lock)
        {
            _count--;
            var left = _byAddress[address] - 1;
            if (left == 0)
            {
                _byAddress.Remove(address);
            }
            else
            {
                _byAddress[address] = left;
            }
        }
    }
}
