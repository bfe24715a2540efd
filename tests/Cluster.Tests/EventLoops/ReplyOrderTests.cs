using System.Buffers;
using System.Buffers.Binary;
using System.Net;
using System.Text;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.EventLoops;
using Microsoft.Extensions.DependencyInjection;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Cluster.Tests.EventLoops;

/// <summary>Tests the order of responses when the receiving thread may answer reads itself.</summary>
[Trait("Tier", "Full")]
public sealed class ReplyOrderTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Each_client_gets_replies_in_request_order_and_reads_its_own_writes(bool deferred)
    {
        const int Clients = 4;
        await using var cluster = new MiniCluster(1, withGrains: true);
        var connections = await StartAsync(cluster);
        await Task.WhenAll(Enumerable.Range(0, Clients).Select(n => Task.Run(() => WriteAndReadAsync(connections, n, deferred))));
    }

    [Fact]
    public async Task Replies_to_reads_that_arrived_together_are_flushed_together()
    {
        await using var cluster = new MiniCluster(1, withGrains: true);
        var connections = await StartAsync(cluster);
        FrameSink[] sinks = [new(), new()];
        IReplicaConnection[] clients = [await OpenAsync(connections, sinks[0]), await OpenAsync(connections, sinks[1])];

        // If the event loop happens to be awake, it answers the reads instead of this thread. The test then tries again.
        for (var (together, xid) = (false, 1); !together; xid++)
        {
            Assert.True(xid < 10_000, "the responses to both reads were never deferred together");
            DeferredWork.Begin();
            Assert.True(clients[0].TryPost([Request(xid, OpCode.Exists, w => new PathWatchRequest("/"u8, false).Write(w))]));
            together = sinks[0].Count == 0;
            Assert.True(clients[1].TryPost([Request(xid, OpCode.Exists, w => new PathWatchRequest("/"u8, false).Write(w))]));
            together &= sinks.All(s => s.Count == 0);
            DeferredWork.End();
            together &= sinks.All(s => s.Count == 1);
            foreach (var sink in sinks)
            {
                Assert.Equal(xid, Xid(await sink.TakeAsync()));
            }
        }
    }

    [Fact]
    public async Task Events_for_many_watchers_are_flushed_in_parts_and_sent_once()
    {
        await using var cluster = new MiniCluster(1, withGrains: true);
        var connections = await StartAsync(cluster);
        var watchers = Enumerable.Range(0, 300).Select(_ => new FrameSink()).ToArray();
        IReplicaConnection? last = null;
        foreach (var watcher in watchers)
        {
            last = await OpenAsync(connections, watcher);
            Assert.True(last.TryPost([Request(1, OpCode.GetData, w => new PathWatchRequest("/"u8, true).Write(w))]));
            Assert.Equal(1, Xid(await watcher.TakeAsync()));
        }

        Assert.True(last!.TryPost([Request(2, OpCode.SetData, w => new SetDataRequest("/"u8, [1], false, -1).Write(w))]));
        foreach (var watcher in watchers)
        {
            Assert.Equal(ReservedXid.Notification, Xid(await watcher.TakeAsync()));
        }

        Assert.Equal(2, Xid(await watchers[^1].TakeAsync()));
        Assert.All(watchers, w => Assert.Equal(0, w.Count));
        Assert.True(watchers.Min(w => w.FlushedAt) < watchers.Max(w => w.WrittenAt), "no event was flushed before all watchers had been written to");
    }

    private static async Task<IReplicaConnections> StartAsync(MiniCluster cluster)
    {
        await cluster.StartAsync([.. cluster.Ids]);
        await cluster.WaitForLeaderAsync();
        return Assert.Single(cluster.Running).Services.GetRequiredService<IReplicaConnections>();
    }

    private static async Task<IReplicaConnection> OpenAsync(IReplicaConnections connections, FrameSink sink)
    {
        var client = connections.Open("root", IPAddress.Loopback, null, sink);
        Assert.NotNull(client);
        Assert.True(client.TryPost([Bytes(w => new ConnectRequest(0, 0, 30_000, 0, new byte[16], false).Write(w))]));
        await sink.TakeAsync();
        return client;
    }

    private static async Task WriteAndReadAsync(IReplicaConnections connections, int number, bool deferred)
    {
        var path = Encoding.ASCII.GetBytes($"/order{number}");
        var sink = new FrameSink();
        var client = await OpenAsync(connections, sink);
        Assert.True(client.TryPost([Request(1, OpCode.Create, w =>
        {
            w.WriteBuffer(path);
            w.WriteBuffer(new byte[4]);
            w.WriteInt(1);
            w.WriteInt(31);
            w.WriteString("world");
            w.WriteString("anyone");
            w.WriteInt(0);
        })]));
        Assert.Equal(1, Xid(await sink.TakeAsync()));
        var random = new Random(number);
        var xid = 1;
        for (var round = 0; round < 400; round++)
        {
            var first = xid + 1;
            var written = round + 1;
            if (deferred)
            {
                DeferredWork.Begin();
            }

            // Sends a write, followed by reads one by one or all at once. No read may overtake the write.
            Assert.True(client.TryPost([Request(++xid, OpCode.SetData, w => new SetDataRequest(path, BitConverter.GetBytes(written), false, -1).Write(w))]));
            var reads = random.Next(1, 6);
            var frames = Enumerable.Range(0, reads).Select(_ => Request(++xid, OpCode.GetData, w => new PathWatchRequest(path, false).Write(w))).ToArray();
            if (random.Next(2) == 0)
            {
                Assert.True(client.TryPost(frames));
            }
            else
            {
                foreach (var frame in frames)
                {
                    Assert.True(client.TryPost([frame]));
                }
            }

            if (deferred)
            {
                DeferredWork.End();
            }

            Assert.Equal(first, Xid(await sink.TakeAsync()));
            for (var i = 1; i <= reads; i++)
            {
                var answer = await sink.TakeAsync();
                Assert.Equal(first + i, Xid(answer));
                Assert.Equal(written, BitConverter.ToInt32(answer, 16 + sizeof(int)));
            }
        }

        client.Close();
    }

    private static int Xid(byte[] frame)
    {
        Assert.Equal((int)ErrorCode.Ok, BinaryPrimitives.ReadInt32BigEndian(frame.AsSpan(12)));
        return BinaryPrimitives.ReadInt32BigEndian(frame);
    }

    private static ReadOnlyMemory<byte> Request(int xid, OpCode type, Action<JuteWriter> body) => Bytes(w =>
    {
        new RequestHeader(xid, type).Write(w);
        body(w);
    });

    private static ReadOnlyMemory<byte> Bytes(Action<JuteWriter> write)
    {
        var buffer = new ArrayBufferWriter<byte>();
        write(new JuteWriter(buffer));
        return buffer.WrittenMemory;
    }
}
