using System.Buffers;
using System.Diagnostics;
using System.Net;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Grains.Clients;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Hosting;
using Xunit.Abstractions;

namespace GrainKeeper.Cluster.Tests.Costs;

/// <summary>Measures the grain calls and the memory that a request needs in an ensemble of three servers. The results are independent of the machine's speed.</summary>
[Trait("Tier", "Full")]
public sealed class GrainCallTests(ITestOutputHelper output)
{
    private const int Batch = 64;

    [Fact]
    public async Task Client_reads_and_writes_cause_no_grain_calls()
    {
        var calls = new GrainCallCounter();

        // Heartbeats depend on time, not on requests, so they must not be counted.
        await using var cluster = new MiniCluster(
            3,
            c => c with { Replica = c.Replica with { Zab = c.Replica.Zab with { HeartbeatInterval = 5_000, SyncTimeout = 30_000 } } },
            withGrains: true,
            configureSilo: silo => silo.AddIncomingGrainCallFilter(calls));
        await cluster.StartAsync([.. cluster.Ids]);
        var leader = await cluster.WaitForLeaderAsync();
        var follower = cluster.Running.First(s => s.Id != leader);
        using var limit = new CancellationTokenSource(5 * Ensemble.TimeoutMilliseconds);
        using var sink = new CountingSink();
        var client = follower.Services.GetRequiredService<IReplicaConnections>().Open("root", IPAddress.Loopback, null, sink);
        Assert.NotNull(client);
        Assert.True(client.TryPost([Bytes(w => new ConnectRequest(0, 0, 30_000, 0, new byte[16], false).Write(w))]));
        await sink.AnswersAsync(1, limit.Token);

        // After a start, servers ask each other about once a second until they know that they have one history.
        var (counted, quiet) = (calls.Total, Stopwatch.StartNew());
        await Eventually.Is(IsQuiet, "the end of the servers' own calls");

        var alone = await CallsOfAsync(200, () => OneByOneAsync(200));
        var together = await CallsOfAsync(200 * Batch, () => ManyAsync(200));
        var reads = await CallsOfAsync(200, () => ReadsAsync(200));

        Assert.Equal((0, 0, 0), (alone, together, reads));
        client.Close();

        bool IsQuiet()
        {
            if (counted != calls.Total)
            {
                counted = calls.Total;
                quiet.Restart();
            }

            return quiet.Elapsed > TimeSpan.FromSeconds(3);
        }

        async Task OneByOneAsync(int count)
        {
            for (var i = 0; i < count; i++)
            {
                Assert.True(client.TryPost([Write(i)]));
                await sink.AnswersAsync(1, limit.Token);
            }
        }

        async Task ManyAsync(int batches)
        {
            for (var i = 0; i < batches; i++)
            {
                Assert.True(client.TryPost([.. Enumerable.Range(i * Batch, Batch).Select(Write)]));
                await sink.AnswersAsync(Batch, limit.Token);
            }
        }

        async Task ReadsAsync(int count)
        {
            for (var i = 0; i < count; i++)
            {
                Assert.True(client.TryPost([Request(i, OpCode.GetData, w => new PathWatchRequest("/"u8, false).Write(w))]));
                await sink.AnswersAsync(1, limit.Token);
            }
        }

        async Task<double> CallsOfAsync(int requests, Func<Task> work)
        {
            calls.Clear();
            await work();
            var each = (double)calls.Total / requests;
            output.WriteLine($"{requests} requests, {each:0.00} grain calls each: {calls}");
            return each;
        }
    }

    private static ReadOnlyMemory<byte> Write(int xid) => Request(xid, OpCode.SetData, w => new SetDataRequest("/"u8, new byte[128], false, -1).Write(w));

    private static ReadOnlyMemory<byte> Request(int xid, OpCode type, Action<JuteWriter> body) => Bytes(w =>
    {
        new RequestHeader(xid + 1, type).Write(w);
        body(w);
    });

    private static ReadOnlyMemory<byte> Bytes(Action<JuteWriter> write)
    {
        var buffer = new ArrayBufferWriter<byte>();
        write(new JuteWriter(buffer));
        return buffer.WrittenMemory;
    }
}
