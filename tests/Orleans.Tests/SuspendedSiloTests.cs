using System.Diagnostics;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.GrainDirectory;
using Orleans.Runtime.Placement;
using Orleans.Storage;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests an activation that does not notice that it was replaced.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class SuspendedSiloTests(GrainKeeperFixture grainKeeperFixture) : IAsyncLifetime
{
    private const int SessionSeconds = 4;

    private readonly SiloCluster _cluster = new(grainKeeperFixture);

    /// <summary>
    /// The minimum times in seconds for which a silo's process is suspended. It always stays suspended until it is declared dead, and
    /// in the longest case beyond its session timeout. With 0, only the activation is suspended, and its silo is only reported as dead.
    /// </summary>
    public static TheoryData<int> Suspensions => [.. TestDepth.Of(gate: new[] { 0 }, whole: [0, 1, 3 * SessionSeconds])];

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        RequestContext.Clear();
        await _cluster.StopAsync();
    }

    [Theory]
    [MemberData(nameof(Suspensions))]
    public async Task Resumed_activation_cannot_write_after_registration_of_successor(int seconds)
    {
        var second = await _cluster.StartSiloAsync("second");
        var successor = Account(second);
        if (seconds == 0)
        {
            var first = await _cluster.StartSiloAsync("first");
            await Eventually.Is(() => SiloCluster.ActiveSilos(first) == 2 && SiloCluster.ActiveSilos(second) == 2, "both silos, as they see each other");
            var old = Account(first);
            PlaceOn("first", first);
            Assert.Equal(1, await old.AddAsync(1));
            var token = await old.FencingTokenAsync();
            var writing = old.AddWhenResumedAsync(10);

            await second.Services.GetRequiredKeyedService<IGrainDirectory>(GrainDirectoryAttribute.DEFAULT_GRAIN_DIRECTORY).UnregisterSilos([AddressOf("first", first)]);
            PlaceOn("second", second);
            Assert.Equal("second", await successor.WhereAsync());
            Assert.True(await successor.FencingTokenAsync() > token);

            // The successor has not written yet, so the old activation still has the newest ETag.
            AccountGrain.Resumed.SetResult();
            var error = await Assert.ThrowsAsync<InconsistentStateException>(() => writing);
            Assert.Contains("no longer registered", error.Message, StringComparison.Ordinal);
            Assert.Equal(101, await successor.AddAsync(100));

            // The exception has ended the old activation, and calls from its silo reach the successor.
            await Eventually.Is(async () => await old.WhereAsync() == "second", "the end of the old activation");
            Assert.Equal(101, await old.AddAsync(0));
        }
        else
        {
            var first = await _cluster.StartProcessAsync("first", SessionSeconds);
            await Eventually.Is(() => SiloCluster.ActiveSilos(second) == 2, "the first silo, as the second one sees it");
            PlaceOn("first", second);
            var token = await successor.FencingTokenAsync();
            successor.AddUntilRefusedAsync().Ignore();
            await first.WaitForLineAsync(line => line == "adding", TimeSpan.FromSeconds(30));

            first.Signal(Signals.Stop);
            var suspended = Stopwatch.StartNew();
            await Eventually.Is(() => SiloCluster.ActiveSilos(second) == 1 && suspended.Elapsed.TotalSeconds > seconds, "the end of the first silo, as the second one sees it");
            PlaceOn("second", second);
            await Eventually.Is(async () => await WhereAsync() == "second", "the successor");
            Assert.True(await successor.FencingTokenAsync() > token);
            var balance = await successor.AddAsync(0);

            first.Signal(Signals.Continue);
            var (refusal, _) = await first.WaitForLineAsync(line => line.StartsWith("refused", StringComparison.Ordinal), TimeSpan.FromSeconds(60));
            Assert.Contains("no longer registered", refusal, StringComparison.Ordinal);
            Assert.Equal(balance + 100, await successor.AddAsync(100));
        }

        async Task<string> WhereAsync()
        {
            try
            {
                return await successor.WhereAsync();
            }
            catch (Exception e) when (e is OrleansException or TimeoutException)
            {
                return e.Message;
            }
        }
    }

    private static IAccountGrain Account(IHost silo) => silo.Services.GetRequiredService<IGrainFactory>().GetGrain<IAccountGrain>("account");

    private static SiloAddress AddressOf(string name, IHost seenBy) =>
        seenBy.Services.GetRequiredService<IClusterMembershipService>().CurrentSnapshot.Members.Values.Single(m => m.Name == name).SiloAddress;

    /// <summary>Makes Orleans place the grains that the following calls activate on the named silo.</summary>
    private static void PlaceOn(string name, IHost seenBy) => RequestContext.Set(IPlacementDirector.PlacementHintKey, AddressOf(name, seenBy));
}
