using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Status;
using GrainKeeper.Endpoint.Tests.Hosting;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests that the gateway port accepts the clients of the client port in addition to Orleans clients.</summary>
[Trait("Tier", "Full")]
public sealed class GatewayClientMiddlewareTests
{
    [Fact]
    public async Task Gateway_port_detects_protocol_of_each_client()
    {
        await using var server = await EndpointServer.StartAsync();
        await using var zooKeeper = await WireClient.ConnectAsync(server.GatewayPort);
        await zooKeeper.CreateAsync("/a", "x"u8.ToArray());
        var options = new GrainKeeperClientOptions { Servers = ConnectString.Parse($"127.0.0.1:{server.GatewayPort}"), ClusterId = "endpoint" };
        await using var native = await GrainKeeperClient.ConnectAsync(options);
        Assert.Equal("x"u8.ToArray(), (await native.GetDataAsync("/a")).Data.ToArray());
        await using var word = await WireClient.DialAsync(server.GatewayPort);
        await word.SendAsync("ruok"u8.ToArray());
        Assert.Equal("imok", await word.ReadTextAsync());
        await Eventually.Is(async () => (await EnsembleStatusReader.ReadAsync(options)).AllTreesServe, "a status in which all trees serve");
    }

    [Fact]
    public async Task Gateway_port_detects_protocol_when_bytes_arrive_one_by_one()
    {
        await using var server = await EndpointServer.StartAsync();
        await using var client = await WireClient.DialAsync(server.GatewayPort);
        foreach (var single in WireClient.ConnectFrame(4_000))
        {
            await client.SendAsync(new[] { single });
        }

        var answer = await client.TryReceiveAsync();
        Assert.Equal(37, answer?.Length);
    }

    [Theory]
    [InlineData("")]
    [InlineData("\0\0")]
    [InlineData("ru")]
    [InlineData("\0\0\0\u002c\0\0\0\0")]
    [InlineData("GET / HTTP/1.1\r\n\r\n")]
    public async Task Gateway_port_closes_silent_or_invalid_clients_after_handshake_timeout(string begun)
    {
        await using var server = await EndpointServer.StartAsync(c => c with { HandshakeTimeout = 500 });
        await using var client = await WireClient.DialAsync(server.GatewayPort);
        using var clock = new StallMeter();

        // After a stall, the server has already closed the connection.
        var error = await Record.ExceptionAsync(() => client.SendAsync(Encoding.Latin1.GetBytes(begun)));
        Assert.True(error is null or IOException, $"{error}");
        await client.ClosedAsync();
        Assert.InRange(clock.Elapsed.TotalMilliseconds, 0, 10_000);

        // A client that the machine delays for longer than the timeout connects again.
        await Eventually.Is(
            async () =>
            {
                await using var other = await WireClient.DialAsync(server.GatewayPort);
                return await other.TryConnectAsync(4_000);
            },
            "a session for an active client");
    }
}
