using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;
using System.Text;
using GrainKeeper.Core.Jute;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Cluster.Tests.Migration;

/// <summary>A fake client port of a ZooKeeper server whose only data is its server list.</summary>
internal sealed class ZooKeeperClientPort : IDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly string _servers;

    public ZooKeeperClientPort(string servers)
    {
        _servers = servers;
        _listener.Start();
        _ = ServeAsync();
    }

    public string Address => $"{_listener.LocalEndpoint}";

    /// <summary>Whether the ensemble commits transactions. Without a leader, the server closes connections.</summary>
    public bool IsCommitting { get; set; } = true;

    /// <summary>The error with which the server answers a <c>sync</c>.</summary>
    public ErrorCode SyncError { get; set; }

    public void Dispose() => _listener.Dispose();

    private async Task ServeAsync()
    {
        while (true)
        {
            using var client = await _listener.AcceptTcpClientAsync();
            try
            {
                await AnswerAsync(client.GetStream());
            }
            catch (IOException)
            {
                // The client has closed the connection.
            }
        }
    }

    private async Task AnswerAsync(NetworkStream stream)
    {
        await ReadFrameAsync(stream);
        if (!IsCommitting)
        {
            return;
        }

        await WriteFrameAsync(stream, new byte[37]);
        for (var request = await ReadFrameAsync(stream); (OpCode)BinaryPrimitives.ReadInt32BigEndian(request.AsSpan(4)) is not OpCode.CloseSession and var type; request = await ReadFrameAsync(stream))
        {
            var body = Encoding.UTF8.GetBytes(type == OpCode.GetData ? _servers : "/");
            var reply = new byte[16 + sizeof(int) + body.Length];
            request.AsSpan(0, sizeof(int)).CopyTo(reply);
            BinaryPrimitives.WriteInt32BigEndian(reply.AsSpan(12), type == OpCode.Sync ? (int)SyncError : 0);
            BinaryPrimitives.WriteInt32BigEndian(reply.AsSpan(16), body.Length);
            body.CopyTo(reply, 20);
            await WriteFrameAsync(stream, reply);
        }
    }

    private static async Task<byte[]> ReadFrameAsync(NetworkStream stream)
    {
        var length = new byte[sizeof(int)];
        await stream.ReadExactlyAsync(length);
        var frame = new byte[BinaryPrimitives.ReadInt32BigEndian(length)];
        await stream.ReadExactlyAsync(frame);
        return frame;
    }

    private static async Task WriteFrameAsync(NetworkStream stream, byte[] frame)
    {
        var length = new byte[sizeof(int)];
        BinaryPrimitives.WriteInt32BigEndian(length, frame.Length);
        await stream.WriteAsync(length);
        await stream.WriteAsync(frame);
    }
}
