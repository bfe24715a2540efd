using System.Buffers;
using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Creates sessions for clients that disappear without closing them.</summary>
internal static class AbandonedSession
{
    /// <summary>Creates a session with an ephemeral node.</summary>
    /// <returns>The session's id; 0 if it has expired before the node was created.</returns>
    public static async Task<long> TryMakeAsync(MiniServer server, string path, int timeout)
    {
        var replica = server.Replica(server.Id);
        var connection = await replica.OpenConnection(new VirtualConnectionOptions("abandoned"));
        Assert.True(connection > 0, "the replica accepts no connection");
        Assert.Equal(SendOutcome.Accepted, await replica.Send(connection, new FrameBatch(1, Requests(path, timeout))));
        var received = new List<byte>();
        var after = 0L;
        long session = 0;
        await Eventually.Is(
            async () =>
            {
                var batch = await replica.Receive(connection, after, 1_000);
                received.AddRange(batch.Bytes);
                after = batch.Bytes.Length > 0 ? batch.Number : after;

                // The session may already have expired when the responses are read.
                var isAnswered = TryReadAnswers([.. received], out session);
                session = isAnswered ? session : 0;
                return isAnswered || batch.ClosedReason is not null;
            },
            () => $"{received.Count} bytes received");
        return session;
    }

    /// <summary>Creates a session with an ephemeral node through the port for ZooKeeper clients.</summary>
    public static async Task MakeAsync(int port, string path, int timeout)
    {
        using var client = new TcpClient();
        await client.ConnectAsync(IPAddress.Loopback, port);
        await client.GetStream().WriteAsync(Requests(path, timeout));
        var (received, buffer) = (new List<byte>(), new byte[1_024]);
        while (!TryReadAnswers([.. received], out _))
        {
            var count = await client.GetStream().ReadAsync(buffer);
            Assert.NotEqual(0, count);
            received.AddRange(buffer.AsSpan(0, count));
        }
    }

    private static byte[] Requests(string path, int timeout)
    {
        var frames = new ArrayBufferWriter<byte>();
        Append(frames, w => new ConnectRequest(0, 0, timeout, 0, new byte[16], false).Write(w));
        Append(frames, w =>
        {
            w.WriteInt(1);
            w.WriteInt((int)OpCode.Create);
            w.WriteString(path);
            w.WriteBuffer([]);
            w.WriteInt(1);
            w.WriteInt(31);
            w.WriteString("world");
            w.WriteString("anyone");
            w.WriteInt((int)CreateMode.Ephemeral);
        });
        return frames.WrittenSpan.ToArray();
    }

    // The buffer must contain the response to the handshake and a response without an error.
    private static bool TryReadAnswers(byte[] bytes, out long session)
    {
        session = 0;
        if (bytes.Length < 4 || BinaryPrimitives.ReadInt32BigEndian(bytes) is var first && bytes.Length < 8 + first)
        {
            return false;
        }

        var connect = new JuteReader(bytes.AsSpan(4, first));
        session = ConnectResponse.Read(ref connect).SessionId;
        var second = BinaryPrimitives.ReadInt32BigEndian(bytes.AsSpan(4 + first));
        if (bytes.Length < 8 + first + second)
        {
            return false;
        }

        var reply = new JuteReader(bytes.AsSpan(8 + first, second));
        var error = ReplyHeader.Read(ref reply).Error;
        Assert.True(error is Core.Jute.ErrorCode.Ok or Core.Jute.ErrorCode.SessionExpired, $"{error}");
        return error == Core.Jute.ErrorCode.Ok;
    }

    private static void Append(ArrayBufferWriter<byte> frames, Action<JuteWriter> write)
    {
        var frame = new ArrayBufferWriter<byte>();
        write(new JuteWriter(frame));
        new JuteWriter(frames).WriteBuffer(frame.WrittenSpan);
    }
}
