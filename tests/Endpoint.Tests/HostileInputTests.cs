using System.Buffers.Binary;
using System.Diagnostics;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Endpoint.Tests.Hosting;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests malicious and broken clients: the server must keep running and respond to other clients.</summary>
public sealed class HostileInputTests(SharedServer shared) : IClassFixture<SharedServer>
{
    /// <summary>The maximum memory that a client may use.</summary>
    private const long Limit = 400L * 1024 * 1024;

    /// <summary>The maximum time that a well-behaved client may wait during an attack.</summary>
    private const int MaxWait = 10_000;

    private static readonly (OpCode Type, WireClient.BodyWriter Body)[] Requests =
    [
        (OpCode.Create, w => Create(w, "/cut", 0)),
        (OpCode.CreateTtl, w =>
        {
            Create(w, "/cut", 5);
            w.WriteLong(1_000);
        }),
        (OpCode.SetData, w =>
        {
            w.WriteString("/cut");
            w.WriteBuffer("data"u8);
            w.WriteInt(-1);
        }),
        (OpCode.GetData, w =>
        {
            w.WriteString("/cut");
            w.WriteBool(true);
        }),
        (OpCode.Multi, w =>
        {
            MultiHeader.Request(OpCode.Create).Write(w);
            Create(w, "/cut", 0);
            MultiHeader.Request(OpCode.Check).Write(w);
            w.WriteString("/cut");
            w.WriteInt(-1);
            MultiHeader.End.Write(w);
        }),
        (OpCode.SetWatches2, w =>
        {
            w.WriteLong(0);
            for (var list = 0; list < 5; list++)
            {
                w.WriteInt(1);
                w.WriteString("/cut");
            }
        }),
        (OpCode.Reconfig, w =>
        {
            w.WriteString("server.2=a:1:2;3");
            w.WriteNull();
            w.WriteNull();
            w.WriteLong(-1);
        }),
        (OpCode.Auth, w => new AuthPacket(0, "digest"u8, "a:b"u8).Write(w)),
    ];

    [Fact]
    public async Task Connection_closed_within_a_frame_does_not_affect_other_clients()
    {
        var server = shared.Server;
        await using var wellBehavedClient = await WellBehavedClient.StartAsync(server);
        var connect = WireClient.ConnectFrame(4_000);
        for (var cut = 0; cut < connect.Length; cut++)
        {
            await SendAndLeaveAsync(server, connect[..cut]);
        }

        foreach (var (type, body) in Requests)
        {
            var frame = WireClient.RequestFrame(1, type, body);
            for (var cut = 0; cut < frame.Length; cut++)
            {
                await SendAndLeaveAsync(server, [.. connect, .. frame[..cut]]);
            }

            await wellBehavedClient.CheckAsync();
        }

        await wellBehavedClient.CheckAsync();
        var (header, _) = await wellBehavedClient.Client.GetDataAsync("/cut");
        Assert.Equal(ErrorCode.NoNode, header.Error);
    }

    [Fact]
    public async Task Truncated_request_returns_MarshallingError_and_truncated_auth_closes_connection()
    {
        var server = shared.Server;
        await using var wellBehavedClient = await WellBehavedClient.StartAsync(server);
        foreach (var (type, body) in Requests)
        {
            var record = WireClient.Bytes(w => body(w));
            await using var client = await WireClient.ConnectAsync(server.Port);
            for (var cut = 0; cut < record.Length; cut++)
            {
                var shortened = record[..cut];
                if (type == OpCode.Auth)
                {
                    await using var refused = await WireClient.ConnectAsync(server.Port);
                    await refused.SendAsync(WireClient.RequestFrame(ReservedXid.Auth, type, w => w.WriteRaw(shortened)));
                    await refused.ClosedAsync();
                    continue;
                }

                // A reconfiguration is refused regardless of its content.
                var expected = type == OpCode.Reconfig ? ErrorCode.ReconfigDisabled : ErrorCode.MarshallingError;
                var (answer, rest) = await client.AskAsync(type, w => w.WriteRaw(shortened));
                Assert.Equal((type, cut, expected, 0), (type, cut, answer.Error, rest.Length));
            }

            await wellBehavedClient.CheckAsync();
        }

        await wellBehavedClient.CheckAsync();
        var (header, _) = await wellBehavedClient.Client.GetDataAsync("/cut");
        Assert.Equal(ErrorCode.NoNode, header.Error);
    }

    [Theory]
    [InlineData(-1)]
    [InlineData(int.MinValue)]
    [InlineData(int.MaxValue)]
    [InlineData(0x100000)]
    public async Task Invalid_frame_length_closes_connection_before_payload_arrives(int length)
    {
        var server = shared.Server;
        await using var wellBehavedClient = await WellBehavedClient.StartAsync(server);
        var prefix = new byte[4];
        BinaryPrimitives.WriteInt32BigEndian(prefix, length);
        await using var early = await WireClient.DialAsync(server.Port);
        await early.SendAsync(prefix);
        await early.ClosedAsync();
        await using var late = await WireClient.ConnectAsync(server.Port);
        await late.SendAsync((byte[])[.. prefix, .. WireClient.Bytes(w => new RequestHeader(1, OpCode.SetData).Write(w))]);
        await late.ClosedAsync();
        await wellBehavedClient.CheckAsync();
    }

    [Theory]
    [InlineData(-12)]
    [InlineData(10)]
    [InlineData(13)]
    [InlineData(23)]
    [InlineData(99)]
    [InlineData(108)]
    [InlineData(int.MaxValue)]
    public async Task Unknown_operation_returns_Unimplemented_and_closes_connection(int type)
    {
        var server = shared.Server;
        await using var wellBehavedClient = await WellBehavedClient.StartAsync(server);
        await using var client = await WireClient.ConnectAsync(server.Port);
        var (header, body) = await client.AskAsync((OpCode)type, w => w.WriteString("/a"));
        Assert.Equal((ErrorCode.Unimplemented, 0), (header.Error, body.Length));
        await client.ClosedAsync();
        await wellBehavedClient.CheckAsync();
    }

    [Fact]
    public async Task Invalid_paths_are_rejected_and_session_stays_open()
    {
        var server = shared.Server;
        await using var client = await WireClient.ConnectAsync(server.Port);
        byte[][] paths =
        [
            [], "a"u8.ToArray(), "/a/"u8.ToArray(), "//a"u8.ToArray(), "/a//b"u8.ToArray(), "/."u8.ToArray(), "/.."u8.ToArray(), "/a\0b"u8.ToArray(),
            [(byte)'/', 0xff, 0xfe], [(byte)'/', 0xc3], [(byte)'/', 0xc0, 0x80], [(byte)'/', 0xed, 0xa0, 0x80], [(byte)'/', 0xf4, 0x90, 0x80, 0x80],
            Encoding.UTF8.GetBytes("/\u0001"), Encoding.UTF8.GetBytes("/\u007f"), Encoding.UTF8.GetBytes("/\ufff0"),
        ];
        foreach (var path in paths)
        {
            var (header, _) = await client.AskAsync(OpCode.Create, w =>
            {
                w.WriteBuffer(path);
                w.WriteBuffer([]);
                OpenAcl(w);
                w.WriteInt(0);
            });
            Assert.True(header.Error is ErrorCode.BadArguments or ErrorCode.NoNode, $"{Convert.ToHexString(path)}: {header.Error}");
        }

        var (last, _) = await client.CreateAsync("/ünïcode", []);
        Assert.Equal(ErrorCode.Ok, last.Error);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Connections_without_handshake_do_not_delay_clients_and_are_closed_on_timeout()
    {
        await using var server = await EndpointServer.StartAsync(c => c with { HandshakeTimeout = 5_000 });
        await using var wellBehavedClient = await WellBehavedClient.StartAsync(server);
        var idle = new List<WireClient>();
        try
        {
            for (var i = 0; i < 1_000; i++)
            {
                idle.Add(await WireClient.DialAsync(server.Port));
                if (i % 2 == 0)
                {
                    await idle[^1].SendAsync(new byte[] { 0, 0, 0, 45, 0 });
                }
            }

            await wellBehavedClient.CheckAsync();
            await Task.WhenAll(idle.Select(c => c.ClosedAsync()));
            await wellBehavedClient.CheckAsync();
        }
        finally
        {
            foreach (var client in idle)
            {
                await client.DisposeAsync();
            }
        }

        var mntr = await FourLetterWordTests.AskAsync(server, "mntr");
        Assert.Contains("zk_num_alive_connections\t2\n", mntr, StringComparison.Ordinal);
        Assert.Contains("zk_sessionless_connections_expired\t1000\n", mntr, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Client_that_never_reads_is_disconnected_and_uses_limited_memory()
    {
        await using var server = await EndpointServer.StartAsync();
        await using var wellBehavedClient = await WellBehavedClient.StartAsync(server);
        await wellBehavedClient.Client.CreateAsync("/large", new byte[900_000]);
        await using var deaf = await WireClient.ConnectAsync(server.Port, 4_000);
        var before = GC.GetTotalMemory(forceFullCollection: true);
        var request = WireClient.RequestFrame(1, OpCode.GetData, w =>
        {
            w.WriteString("/large");
            w.WriteBool(false);
        });
        var batch = Enumerable.Repeat(request, 200).SelectMany(r => r).ToArray();
        var flood = FloodAsync(deaf, batch);
        var max = 0L;
        var watch = Stopwatch.StartNew();
        while (!flood.IsCompleted)
        {
            Assert.True(watch.ElapsedMilliseconds < WireClient.ResponseTimeout, "the connection of a client that does not read was never closed");

            // Garbage that has not been collected yet is excluded, because its amount depends on the machine.
            var now = GC.GetTotalMemory(forceFullCollection: false) - before;
            max = Math.Max(max, now < Limit ? now : GC.GetTotalMemory(forceFullCollection: true) - before);
            await wellBehavedClient.CheckAsync();
            await Task.Delay(50);
        }

        Assert.True(max < Limit, $"{max >> 20} MiB were held for a client that does not read");
        await wellBehavedClient.CheckAsync();
        var counts = string.Empty;
        await Eventually.Is(
            async () => (counts = await FourLetterWordTests.AskAsync(server, "mntr")).Contains("zk_num_alive_connections\t2\n", StringComparison.Ordinal), () => counts, WireClient.ResponseTimeout);
    }

    private static async Task FloodAsync(WireClient client, byte[] batch)
    {
        try
        {
            while (true)
            {
                await client.SendAsync(batch);
            }
        }
        catch (Exception e) when (e is IOException or OperationCanceledException)
        {
            // The server has closed the connection, or reads nothing more from it.
        }
    }

    private static async Task SendAndLeaveAsync(EndpointServer server, byte[] bytes)
    {
        await using var client = await WireClient.DialAsync(server.Port);
        await client.SendAsync(bytes);
    }

    private static void Create(JuteWriter writer, string path, int flags)
    {
        writer.WriteString(path);
        writer.WriteBuffer("data"u8);
        OpenAcl(writer);
        writer.WriteInt(flags);
    }

    private static void OpenAcl(JuteWriter writer)
    {
        writer.WriteInt(1);
        writer.WriteInt(31);
        writer.WriteString("world");
        writer.WriteString("anyone");
    }

    /// <summary>A well-behaved client, which must be served regardless of other clients.</summary>
    private sealed class WellBehavedClient(WireClient client) : IAsyncDisposable
    {
        private int _version;

        public WireClient Client => client;

        public static async Task<WellBehavedClient> StartAsync(EndpointServer server)
        {
            var client = await WireClient.ConnectAsync(server.Port, 20_000);
            await client.CreateAsync(PathOf(client), []);
            return new WellBehavedClient(client);
        }

        public async Task CheckAsync()
        {
            using var watch = new StallMeter();
            var (written, _) = await client.AskAsync(OpCode.SetData, w =>
            {
                w.WriteString(PathOf(client));
                w.WriteBuffer("here"u8);
                w.WriteInt(_version);
            });
            Assert.Equal(ErrorCode.Ok, written.Error);
            _version++;
            var (read, body) = await client.GetDataAsync(PathOf(client));
            Assert.Equal((ErrorCode.Ok, "here"), (read.Error, Encoding.ASCII.GetString(body, 4, 4)));
            Assert.True(watch.Elapsed.TotalMilliseconds < MaxWait, $"an honest client waited {watch.Elapsed}");
        }

        public ValueTask DisposeAsync() => client.DisposeAsync();

        private static string PathOf(WireClient client) => $"/witness-{client.SessionId}";
    }
}
