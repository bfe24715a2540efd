using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Endpoint.Tests.Hosting;
using Xunit.Abstractions;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>
/// Tests how much a request allocates on the whole path from a client's socket and back, including the log. The result does not depend on
/// the machine's speed.
/// </summary>
[Collection(ProcessMeasurementCollection.Name)]
[Trait("Tier", "Full")]
public sealed class EndToEndAllocationTests(ITestOutputHelper output)
{
    private const int Batch = 64;
    private const int Rounds = 25;
    private const int Parts = 8;
    private const int MaxBytesPerSession = 9_500;

    [Fact]
    public async Task Reads_and_writes_stay_within_allocation_budget()
    {
        await using var server = await EndpointServer.StartAsync();
        using var limit = new CancellationTokenSource(WireClient.ResponseTimeout);
        using var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        await socket.ConnectAsync(IPAddress.Loopback, server.Port, limit.Token);
        await socket.SendAsync(WireClient.ConnectFrame(20_000), limit.Token);
        await AnswerAsync(socket, limit.Token);

        var write = await BytesOfAsync(socket, WireClient.RequestFrame(1, OpCode.SetData, w => new SetDataRequest("/"u8, new byte[128], false, -1).Write(w)), limit.Token);
        var read = await BytesOfAsync(socket, WireClient.RequestFrame(1, OpCode.GetData, w => new PathWatchRequest("/"u8, false).Write(w)), limit.Token);
        output.WriteLine($"bytes allocated, {Batch} requests at a time: {write} by a write, {read} by a read");
        Assert.InRange(write, 128, 1_300);
        Assert.InRange(read, 1, 450);
    }

    [Fact]
    public async Task Session_stays_within_allocation_budget()
    {
        const int Sessions = 150;
        await using var server = await EndpointServer.StartAsync(c => c with { MaxConnectionsPerAddress = 0 });
        var sockets = new List<Socket>();
        try
        {
            Open();

            // The minimum of several attempts, because concurrent activity of the process only increases the value.
            var each = long.MaxValue;
            for (var attempt = 0; attempt < 4; attempt++)
            {
                var before = GC.GetTotalAllocatedBytes(precise: true);
                Open();
                each = Math.Min(each, (GC.GetTotalAllocatedBytes(precise: true) - before) / Sessions);
            }

            output.WriteLine($"{each} bytes allocated by a session that is opened, its client's socket included");
            Assert.InRange(each, 1_000, MaxBytesPerSession);
        }
        finally
        {
            sockets.ForEach(s => s.Dispose());
        }

        void Open()
        {
            var (request, answer) = (WireClient.ConnectFrame(20_000), new byte[64]);
            for (var i = 0; i < Sessions; i++)
            {
                var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { ReceiveTimeout = WireClient.ResponseTimeout };
                sockets.Add(socket);
                socket.Connect(IPAddress.Loopback, server.Port);
                socket.Send(request);
                Assert.NotEqual(0, socket.Receive(answer));
            }
        }
    }

    private static async Task<long> BytesOfAsync(Socket socket, byte[] frame, CancellationToken cancellationToken)
    {
        await socket.SendAsync(frame, cancellationToken);
        var answer = await AnswerAsync(socket, cancellationToken);
        var requests = Enumerable.Repeat(frame, Batch).SelectMany(f => f).ToArray();
        var answers = new byte[Batch * answer];
        await RoundsAsync(20);

        // The minimum of several parts, because concurrent activity of the process, and batches that arrive in pieces, only increase the
        // value.
        var min = long.MaxValue;
        for (var part = 0; part < Parts; part++)
        {
            var before = GC.GetTotalAllocatedBytes(precise: true);
            await RoundsAsync(Rounds);
            min = Math.Min(min, (GC.GetTotalAllocatedBytes(precise: true) - before) / (Rounds * Batch));
        }

        return min;

        async Task RoundsAsync(int count)
        {
            for (var i = 0; i < count; i++)
            {
                await socket.SendAsync(requests, cancellationToken);
                await FillAsync(socket, answers, cancellationToken);
                Assert.Equal((int)ErrorCode.Ok, BinaryPrimitives.ReadInt32BigEndian(answers.AsSpan(16)));
            }
        }
    }

    private static async Task<int> AnswerAsync(Socket socket, CancellationToken cancellationToken)
    {
        var prefix = new byte[sizeof(int)];
        await FillAsync(socket, prefix, cancellationToken);
        var body = new byte[BinaryPrimitives.ReadInt32BigEndian(prefix)];
        await FillAsync(socket, body, cancellationToken);
        return prefix.Length + body.Length;
    }

    private static async Task FillAsync(Socket socket, Memory<byte> buffer, CancellationToken cancellationToken)
    {
        while (!buffer.IsEmpty)
        {
            var read = await socket.ReceiveAsync(buffer, cancellationToken);
            Assert.NotEqual(0, read);
            buffer = buffer[read..];
        }
    }
}
