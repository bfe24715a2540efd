using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Common.Jute;
using GrainKeeper.Console.Migration;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Console.Tests.Copies;

[Trait("Tier", "Full")]
public sealed class ZooKeeperConnectionTests
{
    private const int Requests = 64;
    private const int Size = 1_000_000;

    [Fact]
    public async Task Large_batch_is_answered_by_a_server_that_reads_only_after_it_has_sent_its_answer()
    {
        using var limit = new CancellationTokenSource(TimeSpan.FromSeconds(30));
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var serving = ServeAsync(listener, limit.Token);
        await using var connection = await ZooKeeperConnection.OpenAsync(
            [new("127.0.0.1", ((IPEndPoint)listener.LocalEndpoint).Port)], null, false, limit.Token);
        for (var i = 0; i < Requests; i++)
        {
            connection.Add(OpCode.GetData, writer => writer.WriteBuffer(new byte[Size]));
        }

        await connection.SendAsync(limit.Token);

        for (var i = 0; i < Requests; i++)
        {
            var (error, body) = await connection.ReadAsync(limit.Token);
            Assert.Equal((ErrorCode.Ok, Size - ReplyHeader.Size), (error, body.Length));
        }

        (await serving).Dispose();
    }

    [Fact]
    public async Task Ping_wakes_a_server_that_has_overlooked_a_request()
    {
        using var limit = new CancellationTokenSource(TimeSpan.FromSeconds(30));
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var opening = ZooKeeperConnection.OpenAsync(
            [new("127.0.0.1", ((IPEndPoint)listener.LocalEndpoint).Port)], null, false, limit.Token);
        using var client = await listener.AcceptTcpClientAsync(limit.Token);
        var stream = client.GetStream();
        await ReceiveAsync();
        await SendAsync(new IndependentJuteWriter().Int(0).Int(15_000).Long(1).Bytes([]).Raw([0]));
        await using var connection = await opening;

        var first = connection.AskAsync(OpCode.Exists, _ => { }, limit.Token);
        Assert.Equal((1, OpCode.Exists), await ReceiveAsync());
        Assert.Equal((ReservedXid.Ping, OpCode.Ping), await ReceiveAsync());
        await AnswerAsync(1, ErrorCode.NoNode);
        await AnswerAsync(ReservedXid.Ping, ErrorCode.Ok);
        Assert.Equal(ErrorCode.NoNode, (await first).Error);

        var second = connection.AskAsync(OpCode.Exists, _ => { }, limit.Token);
        await AnswerAsync(2, ErrorCode.NoAuth);
        Assert.Equal(ErrorCode.NoAuth, (await second).Error);
        client.Close();

        Task AnswerAsync(int xid, ErrorCode error) =>
            SendAsync(new IndependentJuteWriter().Int(xid).Long(7).Int((int)error));

        async Task SendAsync(IndependentJuteWriter frame) =>
            await stream.WriteAsync(new IndependentJuteWriter().Bytes(frame.ToArray()).ToArray(), limit.Token);

        async Task<(int Xid, OpCode Type)> ReceiveAsync()
        {
            var length = new byte[sizeof(int)];
            await stream.ReadExactlyAsync(length, limit.Token);
            var frame = new byte[BinaryPrimitives.ReadInt32BigEndian(length)];
            await stream.ReadExactlyAsync(frame, limit.Token);
            return (BinaryPrimitives.ReadInt32BigEndian(frame),
                (OpCode)BinaryPrimitives.ReadInt32BigEndian(frame.AsSpan(sizeof(int))));
        }
    }

    /// <returns>The open connection. Closing it with an unread ping would discard the last answer.</returns>
    private static async Task<TcpClient> ServeAsync(TcpListener listener, CancellationToken token)
    {
        const int ConnectResponseSize = 21;
        const int OffsetOfTimeout = 8;
        var client = await listener.AcceptTcpClientAsync(token);
        var (stream, length) = (client.GetStream(), new byte[sizeof(int)]);
        foreach (var size in Enumerable.Repeat(Size, Requests).Prepend(ConnectResponseSize))
        {
            await stream.ReadExactlyAsync(length, token);
            await stream.ReadExactlyAsync(new byte[BinaryPrimitives.ReadInt32BigEndian(length)], token);
            var answer = new byte[sizeof(int) + size];
            BinaryPrimitives.WriteInt32BigEndian(answer, size);
            BinaryPrimitives.WriteInt32BigEndian(answer.AsSpan(OffsetOfTimeout), 15_000);
            await stream.WriteAsync(answer, token);
        }

        return client;
    }
}
