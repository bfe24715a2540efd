using System.Net;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans.Tests.Enlistment;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Orleans.Tests;

/// <summary>The providers of a team whose quota is full, for example with the items of a queue.</summary>
[Trait("Tier", "Full")]
public sealed class FullQuotaTests
{
    [Theory]
    [InlineData("count", "countHardLimit", 1)]
    [InlineData("bytes", "byteHardLimit", 512)]
    public async Task Grains_get_half_of_the_reserve_and_silos_and_locks_the_rest(string unit, string limit, int size)
    {
        await using var server =
            await TestSilo.StartNewAsync(change: c => c with { Replica = c.Replica with { EnforceQuota = true } });
        await using var client = await GrainKeeperClient.ConnectAsync(server.ClientOptions);
        await client.CreateAsync("/team");
        using var first = await StartSiloAsync(server);
        await client.PutTextAsync("/zookeeper/quota/team/zookeeper_limits", "count=-1,bytes=-1");
        await client.CreateAsync("/zookeeper/quota/team/zookeeper_stats", "count=0,bytes=0");
        var full = await UsageAsync();
        await client.SetDataAsync("/zookeeper/quota/team/zookeeper_limits", $"count=-1,bytes=-1=;{limit}={full}");
        await Assert.ThrowsAsync<QuotaExceededException>(() => client.CreateAsync("/team/item", new byte[size]));

        Assert.Equal(30, await CommitAsync(first.Services, 30));
        await first.StopAsync();
        await ((IAsyncDisposable)first).DisposeAsync();
        await Assert.ThrowsAsync<QuotaExceededException>(async () =>
        {
            for (var i = 0; i < 100; i++)
            {
                await client.CreateAsync($"/team/orleans/services/{i}", new byte[size]);
            }
        });

        Assert.InRange(await UsageAsync() - full, (15 * size) + 1, 16 * size);
        await using var held = await new DistributedLock(client, "/team/lock").AcquireAsync();
        using var second = await StartSiloAsync(server);
        await second.StopAsync();

        async Task<int> UsageAsync()
        {
            var words = (await client.GetDataAsync("/zookeeper/quota/team/zookeeper_stats")).GetText().Split(',', '=');
            return int.Parse(words[words.IndexOf(unit) + 1], null);
        }
    }

    private static async Task<int> CommitAsync(IServiceProvider silo, int amount)
    {
        var purse = silo.GetRequiredService<IGrainFactory>().GetGrain<IPurse>("ann");
        await using var transaction = await silo.GetRequiredService<IGrainKeeperClient>().Transactions.BeginAsync();
        await transaction.EnlistAsync(silo.GetRequiredService<GrainTransactions>(), () => purse.Add(amount));
        await transaction.CommitOrThrowAsync();
        return await purse.Read();
    }

    private static async Task<IHost> StartSiloAsync(TestSilo server)
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Services.AddGrainKeeperClient(settings =>
        {
            GrainKeeperFixture.Configure(settings, server.GatewayPort);
            settings.Servers += "/team";
        });
        builder.UseOrleans(silo => silo
            .ConfigureEndpoints(IPAddress.Loopback, LoopbackPorts.Take(), gatewayPort: 0)
            .UseGrainKeeperClustering()
            .AddGrainKeeperGrainDirectory()
            .AddGrainKeeperGrainStorageAsDefault()
            .UseGrainKeeperTransactions());
        var host = builder.Build();
        await host.StartAsync().WaitAsync(TimeSpan.FromSeconds(90));
        return host;
    }
}
