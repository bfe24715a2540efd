using System.Buffers.Binary;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using System.Text;

namespace GrainKeeper.Testing.Shared;

/// <summary>A fake server that speaks ZooKeeper's client protocol. It answers reads from a fixed tree, and refuses all changes.</summary>
public sealed class FakeZooKeeper : IDisposable
{
    private const int NoNode = -101;
    private const int BadVersion = -103;
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly IReadOnlyDictionary<string, FakeNode> _nodes;
    private int _sessions;

    /// <param name="nodes">The nodes, with all parents except <c>/</c>.</param>
    public FakeZooKeeper(IReadOnlyDictionary<string, FakeNode> nodes)
    {
        _nodes = nodes;
        _listener.Start();
        _ = AcceptAsync();
    }

    /// <summary>Its address for clients.</summary>
    public string Address => string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{((IPEndPoint)_listener.LocalEndpoint).Port}");

    /// <summary>The zxid in its replies.</summary>
    public long Zxid { get; set; } = 0x1_0000_0007;

    /// <summary>Called with the path of each request for a node's data, before the reply.</summary>
    public Action<string>? DataRequested { get; set; }

    /// <summary>The number of sessions that were opened.</summary>
    public int Sessions => Volatile.Read(ref _sessions);

    public void Dispose() => _listener.Dispose();

    private async Task AcceptAsync()
    {
        while (true)
        {
            TcpClient client;
            try
            {
                client = await _listener.AcceptTcpClientAsync();
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException)
            {
                return;
            }

            _ = ServeAsync(client);
        }
    }

    private async Task ServeAsync(TcpClient client)
    {
        using (client)
        {
            var stream = client.GetStream();
            try
            {
                if (await ReadFrameAsync(stream) is null)
                {
                    await stream.WriteAsync("Zookeeper version: 3.8.0-fake, built on 01/01/2022\n"u8.ToArray());
                    return;
                }

                Interlocked.Increment(ref _sessions);
                await WriteFrameAsync(stream, new IndependentJuteWriter().Int(0).Int(15_000).Long(1).Bytes(new byte[16]).Bool(false));
                while (await ReadFrameAsync(stream) is { } request)
                {
                    await WriteFrameAsync(stream, Answer(request));
                }
            }
            catch (IOException)
            {
                // The client has disconnected.
            }
        }
    }

    private IndependentJuteWriter Answer(byte[] request)
    {
        var (xid, type) = (BinaryPrimitives.ReadInt32BigEndian(request), BinaryPrimitives.ReadInt32BigEndian(request.AsSpan(4)));
        var isRead = type is 3 or 4 or 6 or 8;
        var path = isRead ? Encoding.UTF8.GetString(request, 12, BinaryPrimitives.ReadInt32BigEndian(request.AsSpan(8))) : "/";
        if (type == 4)
        {
            DataRequested?.Invoke(path);
        }

        var node = _nodes.GetValueOrDefault(path) ?? (path == "/" ? new FakeNode() : null);
        var error = node is null ? NoNode : isRead ? node.Error : type is 9 or 100 or -11 ? 0 : BadVersion;
        var reply = new IndependentJuteWriter().Int(xid).Long(Zxid).Int(error);
        if (error != 0 || !isRead)
        {
            return reply;
        }

        var data = Encoding.UTF8.GetBytes(node!.Data);
        var children = _nodes.Keys.Where(p => p[..Math.Max(1, p.LastIndexOf('/'))] == path).Select(p => p[(p.LastIndexOf('/') + 1)..]).ToList();
        return type switch
        {
            3 => WriteStat(reply, node, data.Length, children.Count),
            4 => WriteStat(reply.Bytes(data), node, data.Length, children.Count),
            6 => WriteStat(reply.OpenAcl(), node, data.Length, children.Count),
            _ => reply.Texts(children),
        };
    }

    private static IndependentJuteWriter WriteStat(IndependentJuteWriter writer, FakeNode node, int length, int children) =>
        writer.Long(1).Long(1).Long(1_000).Long(1_000).Int(0).Int(node.CVersion).Int(0).Long(0).Int(length).Int(children).Long(1);

    /// <returns>Null for a four-letter word.</returns>
    private static async Task<byte[]?> ReadFrameAsync(NetworkStream stream)
    {
        var length = new byte[sizeof(int)];
        await stream.ReadExactlyAsync(length);
        if (char.IsAsciiLetter((char)length[0]))
        {
            return null;
        }

        var frame = new byte[BinaryPrimitives.ReadInt32BigEndian(length)];
        await stream.ReadExactlyAsync(frame);
        return frame;
    }

    private static async Task WriteFrameAsync(NetworkStream stream, IndependentJuteWriter frame) => await stream.WriteAsync(new IndependentJuteWriter().Bytes(frame.ToArray()).ToArray());
}

/// <summary>A node of a <see cref="FakeZooKeeper"/>.</summary>
/// <param name="Data">Its data.</param>
/// <param name="CVersion">Its cversion.</param>
/// <param name="Error">The error with which reads fail; 0 if they succeed.</param>
public sealed record FakeNode(string Data = "", int CVersion = 0, int Error = 0);
