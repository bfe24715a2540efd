using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Migration;

namespace GrainKeeper.Grains.Migration;

/// <summary>Encrypts connections to ZooKeeper's quorum ports with this server's own certificate. Registered by hosts that have one.</summary>
internal interface IQuorumTls
{
    /// <summary>Authenticates both sides.</summary>
    /// <param name="stream">The connection.</param>
    /// <param name="host">The host that the other side's certificate must name, if host names are verified.</param>
    /// <param name="cancellationToken">Ends the attempt.</param>
    Task<Stream> AuthenticateAsync(Stream stream, string host, CancellationToken cancellationToken);
}

/// <summary>Finds the leader of a ZooKeeper ensemble, and connects to its quorum port.</summary>
/// <param name="record">The addresses and credentials.</param>
/// <param name="tls">For ensembles with TLS; null if this server has no certificate.</param>
internal sealed class ZooKeeperConnector(MigrationRecord record, IQuorumTls? tls)
{
    private const int MaxReply = 1024 * 1024;
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan HandshakeTimeout = TimeSpan.FromSeconds(10);
    private IReadOnlyList<(string Host, int Port)> _known = [.. record.QuorumAddresses.Select(Split)];

    /// <summary>Connects to the leader, which is the only server that listens on its quorum port.</summary>
    /// <exception cref="IOException">No leader can be reached. The message has the reason for each server.</exception>
    public async Task<(Stream Stream, string Address)> ConnectAsync(CancellationToken cancellationToken)
    {
        // Try the known addresses first, which needs no session. While ZooKeeper's leader waits for this server's
        // acknowledgement, it accepts no sessions, and without the acknowledgement it soon steps down.
        if (await ConnectAsync(_known, [], cancellationToken) is { } connection)
        {
            return connection;
        }

        var failures = new List<string>();
        _known = (await ReadServersAsync(cancellationToken)).Quorum;
        return await ConnectAsync(_known, failures, cancellationToken) ?? throw new IOException(failures.Count == 0
            ? "ZooKeeper's server list is empty: a standalone server cannot be followed. Start it with a server line, or import its files"
            : $"no leader accepts connections on its quorum port ({string.Join("; ", failures)})");
    }

    /// <summary>Makes the next connection attempt read the servers' addresses again, because another program may now use one of them.</summary>
    public void ForgetServers() => _known = [];

    private async Task<(Stream Stream, string Address)?> ConnectAsync(IReadOnlyList<(string Host, int Port)> addresses, List<string> failures, CancellationToken cancellationToken)
    {
        foreach (var (host, port) in addresses)
        {
            try
            {
                var stream = await OpenAsync(host, port, cancellationToken);
                try
                {
                    return (await SecureAsync(stream, host, cancellationToken), Join(host, port));
                }
                catch
                {
                    await stream.DisposeAsync();
                    throw;
                }
            }
            catch (Exception e) when (IsFailure(e, cancellationToken))
            {
                failures.Add($"{Join(host, port)}: {e.Message}");
            }
        }

        return null;
    }

    /// <summary>Reads the ensemble's server list with ZooKeeper's client protocol, from the first server that answers.</summary>
    /// <param name="cancellationToken">Ends the attempt.</param>
    /// <param name="afterProposals">Whether the answer must wait until the leader has committed everything that it has proposed.</param>
    /// <exception cref="IOException">No server answers. The message has the reason for each.</exception>
    public async Task<ZooKeeperServers> ReadServersAsync(CancellationToken cancellationToken, bool afterProposals = false)
    {
        var failures = new List<string>();
        foreach (var address in record.Source)
        {
            try
            {
                var (host, port) = Split(address);
                await using var stream = await OpenAsync(host, port, cancellationToken);
                using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
                limit.CancelAfter(ConnectTimeout);
                return await ReadServersAsync(stream, host, afterProposals, limit.Token);
            }
            catch (Exception e) when (IsFailure(e, cancellationToken))
            {
                failures.Add($"{address}: {e.Message}");
            }
        }

        throw new IOException($"no server of ZooKeeper answers ({string.Join("; ", failures)})");
    }

    /// <summary>Finds a running ZooKeeper server by connecting to the election and client addresses. This works even while the ensemble elects a leader or refuses clients.</summary>
    /// <returns>The address; null if all known ones refuse connections or do not answer.</returns>
    public async Task<string?> FindRunningServerAsync(CancellationToken cancellationToken)
    {
        var running = await Task.WhenAll(record.Source.Concat(record.ElectionAddresses).Distinct(StringComparer.Ordinal).Select(async address =>
        {
            try
            {
                var (host, port) = Split(address);
                await using var stream = await OpenAsync(host, port, cancellationToken);
                return address;
            }
            catch (Exception e) when (IsFailure(e, cancellationToken))
            {
                return null;
            }
        }));
        return running.FirstOrDefault(a => a is not null);
    }

    /// <summary>Splits <c>host:port</c>. An IPv6 address is in brackets.</summary>
    /// <exception cref="FormatException">The text has another form.</exception>
    public static (string Host, int Port) Split(string address)
    {
        var colon = address.LastIndexOf(':');
        return colon > 0 && int.TryParse(address.AsSpan(colon + 1), NumberStyles.None, CultureInfo.InvariantCulture, out var port) && port is > 0 and <= IPEndPoint.MaxPort
            ? (address[..colon].Trim('[', ']'), port)
            : throw new FormatException($"'{address}' is not of the form host:port");
    }

    /// <summary>Writes an address as <see cref="Split"/> reads it.</summary>
    public static string Join(string host, int port) => string.Create(CultureInfo.InvariantCulture, $"{(host.Contains(':', StringComparison.Ordinal) ? $"[{host}]" : host)}:{port}");

    private static bool IsFailure(Exception e, CancellationToken cancellationToken) =>
        e is not OperationCanceledException || !cancellationToken.IsCancellationRequested;

    private static async Task<Stream> OpenAsync(string host, int port, CancellationToken cancellationToken)
    {
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        try
        {
            using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
            limit.CancelAfter(ConnectTimeout);
            await socket.ConnectAsync(host, port, limit.Token);
            return new NetworkStream(socket, ownsSocket: true);
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    private async Task<Stream> SecureAsync(Stream stream, string host, CancellationToken cancellationToken)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(HandshakeTimeout);
        if (record.UsesTls)
        {
            stream = tls is null
                ? throw new IOException("ZooKeeper's servers use TLS, but this server has no certificate for it: set sslQuorum=true, ssl.quorum.keyStore.location and ssl.quorum.trustStore.location")
                : await tls.AuthenticateAsync(stream, host, limit.Token);
        }

        if (record.User.Length > 0)
        {
            await QuorumSasl.AuthenticateAsync(stream, record.User, record.Password, limit.Token);
        }

        return stream;
    }

    private static async Task<ZooKeeperServers> ReadServersAsync(Stream stream, string host, bool afterProposals, CancellationToken cancellationToken)
    {
        const int SessionTimeout = 5_000;
        var connect = new ArrayBufferWriter<byte>();
        var writer = new JuteWriter(connect);
        writer.WriteInt(0);
        writer.WriteLong(0);
        writer.WriteInt(SessionTimeout);
        writer.WriteLong(0);
        writer.WriteBuffer(new byte[16]);

        // A server without a leader offers read-only sessions, which do not prove that the ensemble can commit.
        writer.WriteBool(!afterProposals);
        await SendAsync(stream, connect.WrittenMemory, cancellationToken);
        await ReceiveAsync(stream, cancellationToken);
        if (afterProposals)
        {
            var sync = new ArrayBufferWriter<byte>();
            writer = new JuteWriter(sync);
            writer.WriteInt(1);
            writer.WriteInt((int)OpCode.Sync);
            writer.WriteString("/");
            await SendAsync(stream, sync.WrittenMemory, cancellationToken);
            var reader = new JuteReader(await ReceiveAsync(stream, cancellationToken));
            if (ReplyHeader.Read(ref reader).Error is not Core.Jute.ErrorCode.Ok and var error)
            {
                throw new IOException($"the leader does not answer a sync ({error})");
            }
        }

        var read = new ArrayBufferWriter<byte>();
        writer = new JuteWriter(read);
        writer.WriteInt(2);
        writer.WriteInt((int)OpCode.GetData);
        writer.WriteString("/zookeeper/config");
        writer.WriteBool(false);
        await SendAsync(stream, read.WrittenMemory, cancellationToken);
        var servers = Parse(await ReceiveAsync(stream, cancellationToken), host);

        var close = new ArrayBufferWriter<byte>();
        writer = new JuteWriter(close);
        writer.WriteInt(3);
        writer.WriteInt((int)OpCode.CloseSession);
        await SendAsync(stream, close.WrittenMemory, cancellationToken);
        return servers;
    }

    private static ZooKeeperServers Parse(byte[] reply, string host)
    {
        var reader = new JuteReader(reply);
        var header = ReplyHeader.Read(ref reader);
        return header.Error == Core.Jute.ErrorCode.Ok
            ? ZooKeeperServers.Parse(Encoding.UTF8.GetString(reader.ReadBuffer()), new Zxid(header.Zxid).Epoch, host)
            : throw new IOException($"/zookeeper/config cannot be read ({header.Error}): it needs READ for this server's address");
    }

    private static async Task SendAsync(Stream stream, ReadOnlyMemory<byte> frame, CancellationToken cancellationToken)
    {
        var bytes = new byte[sizeof(int) + frame.Length];
        BinaryPrimitives.WriteInt32BigEndian(bytes, frame.Length);
        frame.CopyTo(bytes.AsMemory(sizeof(int)));
        await stream.WriteAsync(bytes, cancellationToken);
    }

    private static async Task<byte[]> ReceiveAsync(Stream stream, CancellationToken cancellationToken)
    {
        var prefix = new byte[sizeof(int)];
        await stream.ReadExactlyAsync(prefix, cancellationToken);
        var length = BinaryPrimitives.ReadInt32BigEndian(prefix);
        if (length is < 0 or > MaxReply)
        {
            throw new IOException($"it answers with a frame of {length} bytes: is this ZooKeeper's client port?");
        }

        var frame = new byte[length];
        await stream.ReadExactlyAsync(frame, cancellationToken);
        return frame;
    }
}

/// <summary>The servers of a ZooKeeper ensemble.</summary>
/// <param name="Ids">Their ids.</param>
/// <param name="Quorum">Their quorum addresses; several for a server with several networks.</param>
/// <param name="Election">Their addresses for elections.</param>
/// <param name="Clients">Their client addresses, where the server list contains them.</param>
/// <param name="Epoch">The ensemble's epoch.</param>
internal sealed record ZooKeeperServers(
    IReadOnlySet<int> Ids, IReadOnlyList<(string Host, int Port)> Quorum, IReadOnlyList<(string Host, int Port)> Election, IReadOnlyList<(string Host, int Port)> Clients, Epoch Epoch)
{
    private const int MaxId = 254;

    /// <summary>Parses <c>/zookeeper/config</c>: lines like <c>server.1=host:2888:3888:participant;0.0.0.0:2181</c>. From 3.6 on, <c>|</c> separates several addresses.</summary>
    /// <param name="text">The text.</param>
    /// <param name="epoch">The ensemble's epoch.</param>
    /// <param name="self">The host of the server that has sent the text. Its own line may have a wildcard address instead.</param>
    /// <exception cref="FormatException">A line has another form.</exception>
    public static ZooKeeperServers Parse(string text, Epoch epoch, string self)
    {
        var (ids, quorum, election, clients) = (new HashSet<int>(), new List<(string Host, int)>(), new List<(string, int)>(), new List<(string, int)>());
        foreach (var line in text.Split('\n', StringSplitOptions.TrimEntries).Where(l => l.StartsWith("server.", StringComparison.Ordinal)))
        {
            var equals = line.IndexOf('=', StringComparison.Ordinal);
            if (equals < 0 || !int.TryParse(line.AsSpan("server.".Length, equals - "server.".Length), NumberStyles.None, CultureInfo.InvariantCulture, out var id))
            {
                throw new FormatException($"'{line}' is not a server line");
            }

            ids.Add(id);
            var parts = line[(equals + 1)..].Split(';');
            foreach (var address in parts[0].Split('|'))
            {
                var (host, quorumPort, electionPort) = AddressesOf(address);
                host = IsWildcard(host) ? self : host;
                quorum.Add((host, quorumPort));
                if (electionPort is { } port)
                {
                    election.Add((host, port));
                }
            }

            // [address:]port
            var client = parts.Length > 1 ? parts[1] : string.Empty;
            var colon = client.LastIndexOf(':');
            if (ParsePort(client[(colon + 1)..]) is { } clientPort)
            {
                var host = client[..Math.Max(colon, 0)].Trim('[', ']');
                clients.Add((host.Length == 0 || IsWildcard(host) ? quorum[^1].Host : host, clientPort));
            }
        }

        return new ZooKeeperServers(ids, quorum, election, clients, epoch);
    }

    private static bool IsWildcard(string host) => IPAddress.TryParse(host, out var ip) && (ip.Equals(IPAddress.Any) || ip.Equals(IPAddress.IPv6Any));

    /// <summary>Returns the ids that no server uses, in descending order.</summary>
    public IEnumerable<int> FreeIds() => Enumerable.Range(1, MaxId).Reverse().Where(id => !Ids.Contains(id));

    /// <summary>Parses <c>host:quorumPort:electionPort[:role]</c>.</summary>
    private static (string Host, int Quorum, int? Election) AddressesOf(string address)
    {
        var end = address.StartsWith('[') ? address.IndexOf(']', StringComparison.Ordinal) + 1 : address.IndexOf(':', StringComparison.Ordinal);
        var ports = end > 0 && end < address.Length ? address[(end + 1)..].Split(':') : [];
        return ports.Length > 0 && ParsePort(ports[0]) is { } quorum
            ? (address[..end].Trim('[', ']'), quorum, ports.Length > 1 ? ParsePort(ports[1]) : null)
            : throw new FormatException($"'{address}' has no quorum port");
    }

    private static int? ParsePort(string text) => int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var port) ? port : null;
}
