using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Console.Migration;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Console.Tests.Copies;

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

        await serving;
    }

    private static async Task ServeAsync(TcpListener listener, CancellationToken token)
    {
        const int ConnectResponseSize = 21;
        const int OffsetOfTimeout = 8;
        using var client = await listener.AcceptTcpClientAsync(token);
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
    }
}
