using GrainKeeper.Client;
using GrainKeeper.Testing;

namespace GrainKeeper.Cluster.Tests.TestServers;

/// <summary>Tests the faults that users can inject into the servers of their own tests.</summary>
public sealed class TestEnsembleTests
{
    [Fact]
    [Trait("Tier", "Full")]
    public async Task Test_server_keeps_data_and_clients_across_pause_kill_and_restart()
    {
        await using var keeper = await GrainKeeperTestServer.StartAsync();
        await using var client = await keeper.ConnectAsync();
        await client.CreateAsync("/a");

        keeper.Pause();
        var write = client.CreateAsync("/while-it-hangs");
        Assert.NotSame(write, await Task.WhenAny(write, Task.Delay(50)));
        keeper.Resume();
        await write;

        keeper.DropClients();
        await client.CreateAsync("/after-a-loss");
        keeper.Pause();
        await keeper.KillAsync();
        write = client.CreateAsync("/while-it-is-dead");
        await keeper.RestartAsync();
        await write;
        Assert.Equal(["a", "after-a-loss", "while-it-hangs", "while-it-is-dead", "zookeeper"], (await client.GetChildrenAsync("/")).Names.Order());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Blocking_calls_of_a_test_do_not_deadlock_with_its_test_server() => await BlockedSynchronizationContext.RunAsync(static () =>
    {
        var keeper = GrainKeeperTestServer.StartAsync().GetAwaiter().GetResult();
        var client = keeper.ConnectAsync().GetAwaiter().GetResult();
        client.CreateAsync("/a").GetAwaiter().GetResult();
        keeper.RestartAsync().GetAwaiter().GetResult();
        client.DisposeAsync().AsTask().GetAwaiter().GetResult();
        keeper.DisposeAsync().AsTask().GetAwaiter().GetResult();
    });

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Test_ensemble_replaces_a_partitioned_or_killed_leader()
    {
        await using var ensemble = await GrainKeeperTestEnsemble.StartAsync();
        await using var client = await ensemble.ConnectAsync();
        var first = await ensemble.WaitForLeaderAsync();
        ensemble.Partition(first);
        await ensemble.WaitForNoLeaderAsync(first);
        var second = await ensemble.WaitForLeaderAsync();
        Assert.NotEqual(first, second);
        await client.CreateAsync("/cut-off");

        ensemble.Heal();
        Assert.Equal(second, await ensemble.WaitForLeaderAsync());
        var underWay = ensemble.WaitForLeaderAsync();
        await ensemble.KillAsync(second);
        await underWay;
        Assert.NotEqual(second, await ensemble.WaitForLeaderAsync());
        await client.CreateAsync("/dead");

        await ensemble.RestartAsync(second);
        await using var direct = await ensemble.ConnectAsync(o => o with { Servers = ConnectString.Parse($"127.0.0.1:{ensemble.PortOf(second)}") });
        await direct.SyncAsync("/");
        Assert.Equal(["cut-off", "dead", "zookeeper"], (await direct.GetChildrenAsync("/")).Names.Order());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Paused_leader_is_replaced_and_follows_after_it_resumes()
    {
        var options = new GrainKeeperTestOptions { Configure = c => c with { Replica = c.Replica with { Zab = c.Replica.Zab with { SyncTimeout = 1_000 } } } };
        await using var ensemble = await GrainKeeperTestEnsemble.StartAsync(3, options);
        var old = await ensemble.WaitForLeaderAsync();
        ensemble.Pause(old);
        Assert.NotEqual(old, await ensemble.WaitForLeaderAsync());
        await using var client = await ensemble.ConnectAsync();
        await client.CreateAsync("/written-during-pause");

        ensemble.Resume(old);
        await ensemble.WaitForLeaderAsync();
        await using var direct = await ensemble.ConnectAsync(o => o with { Servers = ConnectString.Parse($"127.0.0.1:{ensemble.PortOf(old)}") });
        await direct.SyncAsync("/");
        Assert.NotNull(await direct.ExistsAsync("/written-during-pause"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Timeout_error_of_the_test_ensemble_states_the_condition_of_each_server()
    {
        await using var servers = new Testing.Members.TestServers(3, new GrainKeeperTestOptions { Patience = TimeSpan.FromMilliseconds(200) });
        await Assert.ThrowsAsync<InvalidOperationException>(() => servers.WaitForLeaderAsync(CancellationToken.None));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => servers.RestartAsync(4, CancellationToken.None));
        await servers.RestartAsync(3, CancellationToken.None);
        var error = await Assert.ThrowsAsync<TimeoutException>(() => servers.WithTimeoutAsync("find a leader", servers.WaitForLeaderAsync, CancellationToken.None));
        Assert.Contains("server 2: does not run", error.Message, StringComparison.Ordinal);
        Assert.Contains("server 3: has no leader", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Patience_out_of_range_is_refused_before_servers_start()
    {
        foreach (var timeout in new[] { TimeSpan.Zero, TimeSpan.FromSeconds(-5), TimeSpan.FromDays(30) })
        {
            var error = Assert.Throws<ArgumentException>(() => new Testing.Members.TestServers(1, new GrainKeeperTestOptions { Patience = timeout }));
            Assert.Contains("above 0, up to 1 day, for example TimeSpan.FromSeconds(30)", error.Message, StringComparison.Ordinal);
        }
    }
}
