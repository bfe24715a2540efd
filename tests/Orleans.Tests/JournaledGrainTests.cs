using System.Net;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans.Tests.Enlistment;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.EventSourcing;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Orleans repeats a failed write of events without end, so a work cannot refuse it by an exception.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class JournaledGrainTests(GrainKeeperFixture fixture)
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Event_in_the_grains_own_work_fails_that_work_unless_it_is_separate(bool keepsLog)
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration["GrainKeeper:Servers"] = await PurseCluster.CreateChrootAsync(fixture);
        builder.Configuration["GrainKeeper:ClusterId"] = TestSilo.Cluster;
        builder.AddGrainKeeperClient();
        using var host = builder.UseOrleans(silo =>
        {
            silo.ConfigureEndpoints(IPAddress.Loopback, LoopbackPorts.Take(), 0).UseGrainKeeperClustering()
                .AddGrainKeeperGrainStorageAsDefault();
            _ = keepsLog
                ? silo.AddLogStorageBasedLogConsistencyProviderAsDefault()
                : silo.AddStateStorageBasedLogConsistencyProviderAsDefault();
        }).Build();
        await host.StartAsync();
        var journal = host.Services.GetRequiredService<IGrainFactory>().GetGrain<ISalesJournal>("tea");

        Assert.Equal(1, await journal.SellAsync(isSeparate: true));
        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => journal.SellAsync(isSeparate: false));

        Assert.StartsWith("the write of the events of grain ", error.Message, StringComparison.Ordinal);
        Assert.Equal(3, await journal.SellAsync(isSeparate: true));
        await host.StopAsync();
    }
}

/// <summary>Counts sales by events.</summary>
public interface ISalesJournal : IGrainWithStringKey
{
    /// <summary>Confirms an event in a work, and returns the number of events.</summary>
    Task<int> SellAsync(bool isSeparate);
}

internal sealed class SalesJournal(IGrainKeeperClient client) : JournaledGrain<List<int>, string>, ISalesJournal
{
    public async Task<int> SellAsync(bool isSeparate)
    {
        await using var transaction = await client.Transactions.BeginAsync();
        return await new AmbientWork(transaction).RunAsync(async () =>
        {
            using var separately = isSeparate ? TransactionWork.Separately() : null;
            RaiseEvent("sold");
            await ConfirmEvents();
            return State.Count;
        });
    }

    protected override void TransitionState(List<int> state, string @event) => state.Add(1);
}
