using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests a server that sends nothing because its power or network has failed.</summary>
[Trait("Tier", "Full")]
public sealed class UnresponsiveNetworkTests
{
    /// <summary>A long timeout, as many programs choose. The servers grant 40 s, two thirds of which are 27 s.</summary>
    private static readonly TimeSpan SessionTimeout = TimeSpan.FromSeconds(60);

    [Fact]
    public async Task Client_abandons_an_unreachable_server_long_before_the_session_timeout()
    {
        await using var silo = await TestSilo.StartNewAsync(withClientPort: true);
        await using var way = new PortForward(silo.ClientPort);
        var states = new ConcurrentQueue<ClientState>();
        await using var client = await GrainKeeperClient.ConnectAsync(
            silo.ClientOptions with { Servers = ConnectString.Parse($"localhost:{way.Port}"), SessionTimeout = SessionTimeout, StateChanged = states.Enqueue });
        var session = client.SessionId;
        await client.CreateAsync("/node", "before");

        Assert.Equal(1, way.CutOff());
        var began = Environment.TickCount64;
        using var running = new StallMeter();
        await client.SetDataAsync("/node", "after");
        Assert.True(Environment.TickCount64 - began >= (long)TcpLiveness.LossTimeout.TotalMilliseconds - 1_000);
        Assert.InRange(running.Elapsed.TotalMilliseconds, 0, (long)SessionTimeout.TotalMilliseconds / 3);
        Assert.Equal("after", await client.GetTextAsync("/node"));
        Assert.Equal(session, client.SessionId);
        await client.DrainCallbacksAsync();
        Assert.Equal([ClientState.Connected, ClientState.Connecting, ClientState.Connected], states);
    }

    [Fact]
    public Task Slow_reply_beyond_the_silence_limit_arrives_and_keeps_the_session() =>
        StallMeter.RepeatIfStalledAsync(async () =>
    {
        await using var silo = await TestSilo.StartNewAsync(withClientPort: true);
        await using var way = new PortForward(silo.ClientPort);
        var states = new ConcurrentQueue<ClientState>();
        await using var client = await GrainKeeperClient.ConnectAsync(
            silo.ClientOptions with { Servers = ConnectString.Parse($"localhost:{way.Port}"), SessionTimeout = 2.5 * TcpLiveness.LossTimeout, StateChanged = states.Enqueue });
        await client.CreateAsync("/large", new byte[700_000]);
        await using var held = await new DistributedLock(client, "/lock").AcquireAsync();

        way.BytesPerSecond = 100_000;
        var began = Stopwatch.GetTimestamp();
        Assert.Equal(700_000, (await client.GetDataAsync("/large")).Data.Length);
        Assert.True(Stopwatch.GetElapsedTime(began) > client.SessionTimeout * 2 / 3, "the answer arrived too early for this test");
        Assert.NotNull(await client.ExistsAsync(held.Path));
        Assert.Equal([ClientState.Connected], states);

        // The parts of an answer do not show that the servers have received the client's pings.
        Assert.True(held.Lost.IsCancellationRequested);
    });

    [Fact]
    public Task Slow_request_beyond_the_session_timeout_arrives_and_keeps_the_session() =>
        StallMeter.RepeatIfStalledAsync(async () =>
    {
        await using var silo = await TestSilo.StartNewAsync(withClientPort: true);
        await using var way = new PortForward(silo.ClientPort) { BytesPerSecond = 100_000 };
        await using var client = await GrainKeeperClient.ConnectAsync(
            silo.ClientOptions with { Servers = ConnectString.Parse($"localhost:{way.Port}"), SessionTimeout = 2.5 * TcpLiveness.LossTimeout });
        var session = client.SessionId;
        await client.CreateAsync("/mine", mode: CreateMode.Ephemeral);
        await using var held = await new DistributedLock(client, "/lock").AcquireAsync();

        var began = Stopwatch.GetTimestamp();
        await client.CreateAsync("/large", new byte[950_000]);
        Assert.True(Stopwatch.GetElapsedTime(began) > client.SessionTimeout, "the request ended too early for this test");
        Assert.Equal(session, client.SessionId);
        Assert.NotNull(await client.ExistsAsync("/mine"));

        // The client cannot know whether the session is still valid.
        Assert.True(held.Lost.IsCancellationRequested);
        await using var next = await new DistributedLock(client, "/next").AcquireAsync();
        Assert.Equal((session, false), (client.SessionId, next.Lost.IsCancellationRequested));
    });

    [Fact]
    [Trait("Needs", "Linux")]
    public async Task Large_reply_arrives_over_a_path_that_drops_large_packets()
    {
        await using var silo = await TestSilo.StartNewAsync(withClientPort: true);
        await using var way = new PortForward(silo.ClientPort);
        await using var client = await GrainKeeperClient.ConnectAsync(
            silo.ClientOptions with { Servers = ConnectString.Parse($"localhost:{way.Port}"), SessionTimeout = 2 * TcpLiveness.LossTimeout });
        await client.CreateAsync("/large", new byte[20_000]);
        way.DropsLargePackets = true;
        Assert.Equal(20_000, (await client.GetDataAsync("/large").WaitAsync(TimeSpan.FromSeconds(60))).Data.Length);
    }

    [Fact]
    public async Task Idle_time_before_a_send_does_not_count_towards_connection_loss()
    {
        using var listener = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        listener.Listen();
        using var near = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await near.ConnectAsync(listener.LocalEndPoint!);
        using var far = await listener.AcceptAsync();
        await Eventually.Is(() => TimeSinceAcknowledgement(near) > TcpLiveness.LossTimeout, "a last acknowledgement that is older than the timeout");
        Assert.False(TcpLiveness.IsLost(near));

        PacketDropFilter.DropIncoming(far);
        var sent = Stopwatch.GetTimestamp();
        await near.SendAsync(new byte[1]);
        await Eventually.Is(() => TcpLiveness.IsLost(near), "it is lost", 60_000);

        // The kernel's clock has a lower resolution than this one.
        Assert.InRange(Stopwatch.GetElapsedTime(sent), TcpLiveness.LossTimeout * 0.9, TimeSpan.MaxValue);
    }

    /// <summary>Reads <c>tcpi_last_ack_recv</c> of Linux' <c>struct tcp_info</c>.</summary>
    private static TimeSpan TimeSinceAcknowledgement(Socket socket)
    {
        const int TcpInfo = 11;
        const int Offset = 56;
        var info = new byte[Offset + sizeof(uint)];
        Assert.Equal(info.Length, socket.GetRawSocketOption((int)SocketOptionLevel.Tcp, TcpInfo, info));
        return TimeSpan.FromMilliseconds(BitConverter.ToUInt32(info, Offset));
    }
}
