using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Jute;
using GrainKeeper.Testing;

namespace GrainKeeper.Cluster.Tests.TestServers;

/// <summary>Tests the server that users start in their own tests. As a class fixture it starts without further code.</summary>
public sealed class TestServerTests(GrainKeeperTestServer keeper) : IClassFixture<GrainKeeperTestServer>
{
    [Fact]
    public async Task Native_clients_and_four_letter_words_use_the_same_port()
    {
        await using var client = await keeper.ConnectAsync();
        await client.CreateAsync("/one-port", "x");
        Assert.Equal("x", await client.GetTextAsync("/one-port"));
        Assert.Equal($"127.0.0.1:{keeper.Port}", keeper.ConnectString);
        Assert.Contains("Mode: standalone", await FourLetterWord.AskAsync(keeper.Port, "srvr"), StringComparison.Ordinal);

        await using var administrator = await keeper.ConnectAsync(o => o with { Credentials = [GrainKeeperTestHost.Administrator] });
        await new TreeDirectory(administrator).CreateAsync("another");
        Assert.Contains("another", await new TreeDirectory(administrator).ListAsync());
    }

    [Fact]
    public async Task CreateRootAsync_isolates_tests_that_share_a_server()
    {
        foreach (var root in new[] { await keeper.CreateRootAsync(), await keeper.CreateRootAsync() })
        {
            await using var client = await keeper.ConnectAsync(o => o with { Servers = ConnectString.Parse(root) });
            await client.CreateAsync("/mine");
            Assert.Equal(["mine"], (await client.GetChildrenAsync("/")).Names);
        }
    }

    [Fact]
    public async Task ExpireSessionAsync_expires_the_session_and_deletes_its_ephemeral_nodes()
    {
        await using var other = await keeper.ConnectAsync();
        await using var client = await keeper.ConnectAsync();
        await client.CreateAsync("/expires", mode: CreateMode.Ephemeral);
        await keeper.ExpireSessionAsync(client.SessionId);
        Assert.Null(await other.ExistsAsync("/expires"));
        await Assert.ThrowsAsync<SessionExpiredException>(() => client.GetDataAsync("/"));
        await keeper.ExpireSessionAsync(client.SessionId);
    }

    [Fact]
    public async Task AdvanceClockAsync_expires_TTL_nodes_and_disconnected_sessions()
    {
        await using var client = await keeper.ConnectAsync();
        await client.CreateAsync("/hour", mode: CreateMode.PersistentTtl, timeToLive: TimeSpan.FromHours(1));
        await client.CreateAsync("/here", mode: CreateMode.Ephemeral);
        (await AbandonedSession.TryMakeAsync(keeper.Port, "/away", TimeSpan.FromSeconds(30)))!.Dispose();

        await keeper.AdvanceClockAsync(TimeSpan.FromMinutes(31));
        await client.CreateAsync("/later", mode: CreateMode.PersistentTtl, timeToLive: TimeSpan.FromHours(1));
        Assert.Equal((true, false), (await client.ExistsAsync("/hour") is not null, await client.ExistsAsync("/away") is not null));

        await keeper.AdvanceClockAsync(TimeSpan.FromMinutes(31));
        Assert.Equal((false, true, true), (await client.ExistsAsync("/hour") is not null, await client.ExistsAsync("/later") is not null, await client.ExistsAsync("/here") is not null));
    }
}
