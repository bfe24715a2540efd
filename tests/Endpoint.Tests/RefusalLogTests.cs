using System.Net;
using GrainKeeper.Core.Replica;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Grains.Clients;
using Microsoft.Extensions.Time.Testing;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests that the log names the cause when a server closes the connection of a client.</summary>
public sealed class RefusalLogTests
{
    [Fact]
    [Trait("Tier", "Full")]
    public async Task Each_refusal_is_logged_with_its_cause()
    {
        await using var server = await EndpointServer.StartAsync();
        await using var owner = await WireClient.ConnectAsync(server.Port);
        await RefusedAsync(server.Port, WireClient.ConnectFrame(9_000, seen: 0x900000abc), "has seen 0x900000abc");
        await RefusedAsync(server.Port, WireClient.ConnectFrame(9_000, owner.SessionId), "password is wrong");
        await RefusedAsync(server.Port, WireClient.Framed(new byte[9]), "malformed ConnectRequest");
        await RefusedAsync(server.GatewayPort, [0x16, 3, 1, 0], "it uses TLS");

        // Only the length of a frame, one byte above the limit.
        await owner.SendAsync(new byte[] { 0, 0x10, 0, 0 });
        await owner.ClosedAsync();
        Assert.True(server.Log.Contains("frame length 1048576 is outside 0..1048575"), server.Log.ToString());
        Assert.False(server.Log.Contains("closed its session"));

        async Task RefusedAsync(int port, byte[] bytes, string cause)
        {
            await using var client = await WireClient.DialAsync(port);
            await client.SendAsync(bytes);
            await client.ClosedAsync();
            await Eventually.Is(() => server.Log.Contains(cause), server.Log.ToString);
        }
    }

    [Fact]
    public void Frequent_cause_is_limited_for_a_minute_and_hides_no_other()
    {
        using var lines = new RecordingLoggerProvider();
        var clock = new FakeTimeProvider();
        var log = new RefusalLog(lines.CreateLogger("test"), clock);
        for (var i = 0; i < 1_000; i++)
        {
            log.Add(IPAddress.Loopback, $"seen 0x{i / 2:x}", CloseCause.Refused);
        }

        log.Add(IPAddress.Loopback, "no\nleader", CloseCause.Unavailable);
        log.Add(IPAddress.Loopback, "closed", CloseCause.Routine);
        clock.Advance(TimeSpan.FromSeconds(60));
        log.Add(IPAddress.Loopback, "seen 0x0", CloseCause.Refused);

        const string Start = "client 127.0.0.1 refused:";
        Assert.Equal(
            [
                .. Enumerable.Range(0, RefusalLog.MaxLinesOfCause).Select(i => $"Warning: {Start} seen 0x{i}"),
                $"Information: {Start} no leader",
                $"Warning: {Start} seen 0x0",
            ],
            lines.ToString().Split('\n'));
    }
}
