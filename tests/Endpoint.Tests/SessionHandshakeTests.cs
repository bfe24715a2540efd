using GrainKeeper.Endpoint.Tests.Hosting;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests the start of connections over a real port.</summary>
public sealed class SessionHandshakeTests(SharedServer shared) : IClassFixture<SharedServer>
{
    [Theory]
    [InlineData(false, 37)]
    [InlineData(null, 36)]
    public async Task Connect_response_has_read_only_flag_only_if_request_had_it(bool? readOnly, int length)
    {
        var server = shared.Server;
        await using var client = await WireClient.DialAsync(server.Port);
        await client.SendAsync(WireClient.ConnectFrame(4_000, readOnly: readOnly));
        var answer = await client.TryReceiveAsync();
        Assert.Equal(length, answer?.Length);
    }

    [Theory]
    [InlineData(1, 2_000)]
    [InlineData(5_000, 5_000)]
    [InlineData(int.MaxValue, 20_000)]
    public async Task Session_timeout_is_limited_to_2_to_20_ticks(int wanted, int granted)
    {
        var server = shared.Server;
        await using var client = await WireClient.ConnectAsync(server.Port, wanted);
        Assert.Equal(granted, client.Timeout);
    }

    [Fact]
    public async Task Session_resumes_on_new_connection_and_old_connection_closes()
    {
        var server = shared.Server;
        await using var old = await WireClient.ConnectAsync(server.Port);
        await old.CreateAsync("/e", [], flags: 1);
        await using var next = await WireClient.DialAsync(server.Port);
        Assert.True(await next.TryConnectAsync(old.Timeout, old.SessionId, old.Password));
        Assert.Equal((old.SessionId, old.Timeout), (next.SessionId, next.Timeout));
        Assert.Equal(old.Password, next.Password);
        await old.ClosedAsync();
        var (header, _) = await next.GetDataAsync("/e");
        Assert.Equal(ErrorCode.Ok, header.Error);
    }

    [Fact]
    public async Task Wrong_session_password_is_rejected_and_session_survives()
    {
        var server = shared.Server;
        await using var honest = await WireClient.ConnectAsync(server.Port);
        await using var thief = await WireClient.DialAsync(server.Port);
        Assert.True(await thief.TryConnectAsync(4_000, honest.SessionId, new byte[16]));
        Assert.Equal((0L, 0), (thief.SessionId, thief.Timeout));
        Assert.Equal(new byte[16], thief.Password);
        await thief.ClosedAsync();
        await honest.PingAsync();
    }

    [Fact]
    public async Task Client_with_newer_zxid_than_server_is_disconnected()
    {
        var server = shared.Server;
        await using var client = await WireClient.DialAsync(server.Port);
        Assert.False(await client.TryConnectAsync(4_000, seen: long.MaxValue));
    }

    [Fact]
    public async Task Closed_session_cannot_be_resumed()
    {
        var server = shared.Server;
        await using var client = await WireClient.ConnectAsync(server.Port);
        await client.CloseSessionAsync();
        await client.ClosedAsync();
        await using var next = await WireClient.DialAsync(server.Port);
        Assert.True(await next.TryConnectAsync(20_000, client.SessionId, client.Password));
        Assert.Equal(0, next.SessionId);
        await next.ClosedAsync();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Connections_above_per_address_limit_are_closed_and_others_survive()
    {
        await using var server = await EndpointServer.StartAsync(c => c with { MaxConnectionsPerAddress = 3, MaxConnections = 10 });
        var clients = new List<WireClient>();
        for (var i = 0; i < 3; i++)
        {
            clients.Add(await WireClient.ConnectAsync(server.Port));
        }

        await using var refused = await WireClient.DialAsync(server.Port);
        await refused.ClosedAsync();
        await clients[0].PingAsync();
        await clients[1].DisposeAsync();
        await EnteredAsync(server.Port);
        foreach (var client in clients)
        {
            await client.DisposeAsync();
        }
    }

    private static Task EnteredAsync(int port) => Eventually.Is(
        async () =>
        {
            await using var client = await WireClient.DialAsync(port);
            return await client.TryConnectAsync(4_000);
        },
        () => "a place that became free was not given again",
        WireClient.ResponseTimeout);
}
