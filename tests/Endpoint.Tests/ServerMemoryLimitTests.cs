using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Silo.Endpoint;
using Microsoft.Extensions.DependencyInjection;
using Xunit.Abstractions;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests clients that make the server hold much memory, while other clients continue to work.</summary>
[Collection(ProcessMeasurementCollection.Name)]
[Trait("Tier", "Full")]
public sealed class ServerMemoryLimitTests(ITestOutputHelper output)
{
    private const int Limit = 16 * 1024 * 1024;
    private const int BufferSize = 4096;

    /// <summary>The limiter's time. Until a test advances it, no client becomes idle and loses its memory.</summary>
    private long _now;

    [Fact]
    public async Task Server_limits_memory_for_responses_that_clients_do_not_read()
    {
        const int Size = 100_000;
        await using var server = await StartAsync();
        await using var other = await WireClient.ConnectAsync(server.Port, 20_000);
        await other.CreateAsync("/large", new byte[Size]);
        var request = WireClient.RequestFrame(1, OpCode.GetData, w => new PathWatchRequest("/large"u8, false).Write(w));
        var requests = Enumerable.Repeat(request, 500).SelectMany(r => r).ToArray();
        var before = GC.GetTotalMemory(forceFullCollection: true);
        await using var nonReadingClients = await NonReadingClients.ConnectAsync(server.Port, 60);
        await nonReadingClients.SendAsync(requests);

        await AssertResponsiveAsync(other);
        var held = GC.GetTotalMemory(forceFullCollection: true) - before;
        output.WriteLine($"{held} bytes more in the heap, {Memory(server).Held} counted, {Memory(server).Closed} closed");

        // The result is negative when garbage of an earlier test is collected during this one.
        Assert.InRange(held, long.MinValue, 3L * Limit);
        Assert.InRange(Memory(server).Held, 0, Limit);
    }

    [Fact]
    public async Task Watchers_that_do_not_read_are_closed_and_active_watcher_receives_all_events()
    {
        const int Writes = 600;
        await using var server = await StartAsync(4 * 1024 * 1024);
        await using var reader = await WireClient.ConnectAsync(server.Port, 20_000);
        await using var writer = await WireClient.ConnectAsync(server.Port, 20_000);
        var path = "/" + new string('n', 900);
        await writer.CreateAsync(path, []);
        var watch = WireClient.RequestFrame(1, OpCode.AddWatch, w =>
        {
            w.WriteString(path);
            w.WriteInt(0);
        });
        await using var nonReadingClients = await NonReadingClients.ConnectAsync(server.Port, 60);
        await nonReadingClients.SendAsync(watch);
        await reader.SendAsync(watch);
        Assert.Equal(1, WireClient.HeaderOf((await reader.TryReceiveAsync())!).Xid);
        var events = CountAsync();
        for (var i = 0; i < Writes; i++)
        {
            var written = await writer.AskAsync(OpCode.SetData, w => new SetDataRequest(System.Text.Encoding.ASCII.GetBytes(path), [], false, -1).Write(w));
            Assert.Equal(ErrorCode.Ok, written.Header.Error);
        }

        Assert.Equal(Writes, await events);
        await AssertResponsiveAsync(writer);
        output.WriteLine($"{Memory(server).Held} bytes counted, {Memory(server).Closed} closed");
        Assert.InRange(Memory(server).Closed, 1, 60);
        Assert.InRange(Memory(server).Held, 0, Memory(server).Limit);

        async Task<int> CountAsync()
        {
            var count = 0;
            while (count < Writes && await reader.TryReceiveAsync() is { } frame)
            {
                Assert.Equal(ReservedXid.Notification, WireClient.HeaderOf(frame).Xid);
                count++;
            }

            return count;
        }
    }

    [Fact]
    public async Task Incomplete_large_requests_do_not_block_other_clients()
    {
        const int Size = 1_000_000;
        await using var server = await StartAsync();
        await using var other = await WireClient.ConnectAsync(server.Port, 20_000);
        await other.CreateAsync("/n", []);
        await using var nonReadingClients = await NonReadingClients.ConnectAsync(server.Port, 50);
        var half = new byte[Size / 2];
        BinaryPrimitives.WriteInt32BigEndian(half, Size);
        await nonReadingClients.SendAsync(half);

        await AssertResponsiveAsync(other, 900_000);
        await Eventually.Is(() => Memory(server).Held > Limit / 3, "memory for the incomplete requests");
        Assert.Equal(0, Memory(server).Closed);
        await Eventually.Is(
            () => Interlocked.Add(ref _now, 100) >= 1_000 && Memory(server).Closed > 0,
            "the blocking clients are disconnected");
        Assert.InRange(Memory(server).Held, 0, Limit);
    }

    [Fact]
    public async Task Concurrent_large_writes_all_succeed_and_no_client_is_disconnected()
    {
        const int Clients = 40;
        await using var server = await StartAsync();
        var clients = new List<WireClient>();
        try
        {
            for (var i = 0; i < Clients; i++)
            {
                clients.Add(await WireClient.ConnectAsync(server.Port, 20_000));
            }

            var data = new byte[900_000];
            var created = await Task.WhenAll(clients.Select((c, i) => c.CreateAsync($"/n{i}", data)));
            Assert.All(created, c => Assert.Equal(ErrorCode.Ok, c.Header.Error));
            Assert.Equal(0, Memory(server).Closed);
        }
        finally
        {
            foreach (var client in clients)
            {
                await client.DisposeAsync();
            }
        }
    }

    [Fact]
    public async Task MultiRead_may_take_a_quarter_of_the_memory_for_clients()
    {
        static void Reads(JuteWriter writer, int count)
        {
            var path = Encoding.ASCII.GetBytes("/" + new string('n', 1_000));
            for (; count > 0; count--)
            {
                MultiHeader.Request(OpCode.GetData).Write(writer);
                new PathWatchRequest(path, false).Write(writer);
            }

            MultiHeader.End.Write(writer);
        }

        await using var server = await StartAsync();
        await using var client = await WireClient.ConnectAsync(server.Port, 20_000);
        Assert.Equal(ErrorCode.Ok, (await client.AskAsync(OpCode.MultiRead, w => Reads(w, 3_000))).Header.Error);

        var large = WireClient.RequestFrame(1, OpCode.MultiRead, w => Reads(w, 5_000));
        await client.SendAsync(large.AsMemory(0, 100));
        Assert.Null(await client.TryReceiveAsync());
        var received = new ReadOnlySequence<byte>(large.AsMemory(0, 100));
        Assert.Equal($"a multiRead of {large.Length - 4} bytes exceeds the limit of {Limit / 4}: read fewer nodes at once, or raise clientMemory", FrameSplitter.Split(ref received, 0xfffff, Limit / 4, out _));
    }

    private async Task<EndpointServer> StartAsync(long limit = Limit)
    {
        var server = await EndpointServer.StartAsync(c => c with { Memory = limit });
        Memory(server).Clock = () => Interlocked.Read(ref _now);
        return server;
    }

    private static ClientMemoryLimiter Memory(EndpointServer server) => server.Services.GetRequiredService<ClientMemoryLimiter>();

    /// <summary>Checks that writes and reads of a client are answered while the limiter's time stands still.</summary>
    private static async Task AssertResponsiveAsync(WireClient client, int size = 100)
    {
        for (var i = 0; i < 20; i++)
        {
            var written = await client.CreateAsync($"/other{i}", new byte[size]);
            Assert.Equal(ErrorCode.Ok, written.Header.Error);
            Assert.Equal(ErrorCode.Ok, (await client.GetDataAsync($"/other{i}")).Header.Error);
        }
    }

    /// <summary>Clients with sessions that send requests and never read responses.</summary>
    private sealed class NonReadingClients(List<WireClient> clients) : IAsyncDisposable
    {
        public static async Task<NonReadingClients> ConnectAsync(int port, int count)
        {
            var clients = new List<WireClient>();
            for (var i = 0; i < count; i++)
            {
                clients.Add(await WireClient.ConnectAsync(port, 20_000, BufferSize));
            }

            return new NonReadingClients(clients);
        }

        /// <summary>Makes all clients send as much as the server accepts within a moment.</summary>
        public Task SendAsync(byte[] bytes) => Task.WhenAll(clients.Select(async c =>
        {
            try
            {
                await c.SendAsync(bytes).WaitAsync(TimeSpan.FromSeconds(2));
            }
            catch (Exception e) when (e is IOException or TimeoutException)
            {
                // The server has closed the connection, or does not read from it.
            }
        }));

        public async ValueTask DisposeAsync()
        {
            foreach (var client in clients)
            {
                await client.DisposeAsync();
            }
        }
    }
}
