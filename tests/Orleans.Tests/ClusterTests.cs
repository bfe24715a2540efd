using GrainKeeper.Orleans.Clustering;
using GrainKeeper.Orleans.Nodes;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.GrainDirectory;
using Orleans.Runtime.Placement;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests a cluster that stores all its data in GrainKeeper, with silos and a client as in an application.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class ClusterTests(GrainKeeperFixture grainKeeperFixture) : IAsyncLifetime
{
    private readonly SiloCluster _cluster = new(grainKeeperFixture);

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync() => await _cluster.StopAsync();

    [Fact]
    public async Task Grains_keep_state_and_reminders_after_silo_failure_and_GrainKeeper_restart()
    {
        var first = await _cluster.StartSiloAsync("first");
        var second = await _cluster.StartSiloAsync("second");

        // Without a notification, the silo would read the table only after a minute.
        await Eventually.Is(() => SiloCluster.ActiveSilos(first) == 2, "the second silo, as the first one sees it", 30_000);

        var gateways = 0;
        var client = (await _cluster.StartClientAsync(c => c.AddGatewayCountChangedHandler((_, change) => Volatile.Write(ref gateways, change.NumberOfConnectedGateways))))
            .Services.GetRequiredService<IClusterClient>();
        var accounts = Enumerable.Range(0, 20).Select(i => client.GetGrain<IAccountGrain>($"account {i}")).ToList();
        await Task.WhenAll(accounts.Select((a, i) => a.AddAsync(i + 1)));
        Assert.Equal(["first", "second"], (await Task.WhenAll(accounts.Select(a => a.WhereAsync()))).Distinct().Order());
        await accounts[0].RemindAsync();
        await Eventually.Is(async () => await accounts[0].RemindersAsync() > 0, "the reminder");

        // GrainKeeper restarts: grains continue to respond, and their writes during the restart are kept. The grain with the reminder is
        // excluded: it writes at each reminder, and is busy until the write has completed.
        Task<int> writing;
        await grainKeeperFixture.Server.StopAsync();
        try
        {
            Assert.Equal(2, await accounts[1].AddAsync(0));
            writing = accounts[1].AddAsync(100);
        }
        finally
        {
            await grainKeeperFixture.Server.StartAsync();
        }

        Assert.Equal(102, await writing);

        await _cluster.EndAsync(second);
        await Eventually.Is(() => SiloCluster.ActiveSilos(first) == 1, "the end of the second silo, as the first one sees it");

        // Orleans loses a request that a client sends to a silo that has just stopped, and the caller waits until its timeout.
        await Eventually.Is(() => Volatile.Read(ref gateways) <= 1, "the end of the second silo, as the client sees it");
        Assert.Equal(Enumerable.Range(1, 20).Select(i => i == 2 ? 102 : i), await Task.WhenAll(accounts.Select(a => a.AddAsync(0))));
        var reminders = await accounts[0].RemindersAsync();
        await Eventually.Is(async () => await accounts[0].RemindersAsync() > reminders, "the next reminder");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Directory_entries_of_crashed_silos_are_deleted_without_calls_to_their_grains()
    {
        var nodes = new ProviderNamespace(grainKeeperFixture.Client, $"/orleans/clusters/{NodeNameEncoder.Of(_cluster.Name)}", null);
        var directory = new NodeTable(nodes, $"directory-{GrainDirectoryAttribute.DEFAULT_GRAIN_DIRECTORY}");
        var first = await _cluster.StartSiloAsync("first");
        var second = await _cluster.StartSiloAsync("second");
        await Eventually.Is(() => SiloCluster.ActiveSilos(first) == 2, "the second silo, as the first one sees it");
        var silos = new[] { first, second }.Select(s => s.Services.GetRequiredService<ILocalSiloDetails>().SiloAddress).ToList();
        foreach (var (i, account) in Accounts(first).Index())
        {
            RequestContext.Set(IPlacementDirector.PlacementHintKey, silos[i % 2]);
            Assert.Equal(i % 2 == 0 ? "first" : "second", await account.WhereAsync());
        }

        RequestContext.Clear();
        await _cluster.EndAsync(second);
        await Eventually.Is(async () => (await directory.ReadRangeAsync(null, uint.MaxValue)).Count == 10, "the entries of the first silo alone");

        // After a failure of all silos and the deletion of the membership table, the old silos are not reported as dead.
        await _cluster.EndAsync(first);
        Assert.NotEmpty(await directory.ReadRangeAsync(null, uint.MaxValue));
        await new GrainKeeperMembershipTable(new MembershipTableReader(nodes), _ => new MembershipTableReader(nodes)).DeleteMembershipTableEntriesAsync(_cluster.Name);
        var third = await _cluster.StartSiloAsync("third");
        Assert.Equal("third", await Accounts(third).First().WhereAsync());
        await Eventually.Is(async () => (await directory.ReadRangeAsync(null, uint.MaxValue)).Count == 1, "the entry of the grain that was called");
    }

    private static IEnumerable<IAccountGrain> Accounts(IHost silo) => Enumerable.Range(0, 20).Select(i => silo.Services.GetRequiredService<IGrainFactory>().GetGrain<IAccountGrain>($"account {i}"));
}
