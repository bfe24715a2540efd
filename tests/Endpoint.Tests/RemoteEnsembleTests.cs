using System.Buffers;
using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Standby;
using GrainKeeper.Silo.Transport;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests requests to the other ensemble of a pair. The test plays its server, on a slow link.</summary>
public sealed class RemoteEnsembleTests : IDisposable
{
    private const int AnswerTimeout = 2_000;
    private static readonly StandbyEnsemble Other = new("other", []);
    private static readonly byte[] Answer = [.. Enumerable.Range(0, 100).Select(n => (byte)n)];
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly List<NetworkStream> _accepted = [];
    private readonly CancellationTokenSource _limit = new(60_000);
    private int _reports;

    public RemoteEnsembleTests() => _listener.Start();

    private string Address => _listener.LocalEndpoint.ToString()!;

    public void Dispose()
    {
        _accepted.ForEach(stream => stream.Dispose());
        _listener.Dispose();
        _limit.Dispose();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Tier", "Full")]
    public async Task Timeout_of_a_request_counts_from_the_last_received_bytes(bool completes)
    {
        await using var connection = new RemoteConnection(Other, Address, null) { AnswerTimeout = AnswerTimeout };
        var call = connection.AskAsync(1, "root", new byte[1], Report);
        var (stream, reply) = await AcceptAsync();

        // The link is the subject here: it needs twice the timeout for the response.
        foreach (var part in reply[..^1].Chunk(3))
        {
            await stream.WriteAsync(part);
            await Task.Delay(AnswerTimeout / 20);
        }

        Assert.Equal((false, true), (call.IsCompleted, Volatile.Read(ref _reports) > 1));
        if (completes)
        {
            await stream.WriteAsync(reply.AsMemory(^1));
            Assert.Equal(Answer, (await call).ToArray());
        }
        else
        {
            var error = await Assert.ThrowsAsync<TimeoutException>(() => call.WaitAsync(_limit.Token));
            Assert.Equal($"{Address} has not answered for {AnswerTimeout} ms", error.Message);
        }
    }

    [Fact]
    public async Task Small_request_does_not_wait_behind_large_responses()
    {
        await using var remote = new RemoteEnsemble(null, new(NullLogger<ServerCertificates>.Instance));
        var server = new StandbyServer(new ServerId(1), Address);
        var large = new List<(Task<ReadOnlyMemory<byte>> Call, NetworkStream Stream, byte[] Last)>();
        while (large.Count < 8)
        {
            var call = remote.FetchAsync(Other, server, "root", new byte[1], Report);
            var (stream, reply) = await AcceptAsync();
            await stream.WriteAsync(reply.AsMemory(..^1));
            large.Add((call, stream, reply[^1..]));
            await Eventually.Is(() => Volatile.Read(ref _reports) >= large.Count, "the first part");
        }

        var small = remote.AskAsync(Other, server, "root", new byte[1]);
        var (spare, whole) = await AcceptAsync();
        await spare.WriteAsync(whole);

        Assert.Equal(Answer, (await small).ToArray());
        foreach (var (call, stream, rest) in large)
        {
            await stream.WriteAsync(rest);
            Assert.Equal(Answer, (await call).ToArray());
        }
    }

    private static byte[] Frame(Action<JuteWriter> write)
    {
        var (body, frame) = (new ArrayBufferWriter<byte>(), new ArrayBufferWriter<byte>());
        write(new JuteWriter(body));
        new JuteWriter(frame).WriteBuffer(body.WrittenSpan);
        return frame.WrittenSpan.ToArray();
    }

    private void Report() => Interlocked.Increment(ref _reports);

    /// <summary>Accepts a connection, reads its first request, and returns the reply without sending it.</summary>
    private async Task<(NetworkStream Stream, byte[] Reply)> AcceptAsync()
    {
        var socket = await _listener.AcceptSocketAsync(_limit.Token);
        socket.NoDelay = true;
        var stream = new NetworkStream(socket, ownsSocket: true);
        _accepted.Add(stream);
        await ReadAsync();
        await stream.WriteAsync(Frame(writer => new HandshakeResponse(1, string.Empty).Write(writer)));
        var xid = BinaryPrimitives.ReadInt32BigEndian(await ReadAsync());
        return (stream, Frame(writer =>
        {
            var body = new Common.Calls.CallWriter();
            body.Bytes(Answer);
            new ReplyHeader(xid, 0, ErrorCode.Ok).Write(writer);
            writer.WriteRaw(body.Written.Span);
        }));

        async Task<byte[]> ReadAsync()
        {
            var prefix = new byte[sizeof(int)];
            await stream.ReadExactlyAsync(prefix, _limit.Token);
            var frame = new byte[BinaryPrimitives.ReadInt32BigEndian(prefix)];
            await stream.ReadExactlyAsync(frame, _limit.Token);
            return frame;
        }
    }
}
