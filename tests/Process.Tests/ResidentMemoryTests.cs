using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests that servers return memory. This depends on rules of the runtime that no document promises.</summary>
[Trait("Tier", "Full")]
public sealed class ResidentMemoryTests
{
    private const int ValueSize = 500_000;
    private const int Count = 400;

    [Fact]
    public async Task Idle_server_returns_the_memory_of_deleted_data()
    {
        await using var ensemble = new Ensemble(1);
        await ensemble.StartAllAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll());
        var (epoch, empty) = (ensemble.StateOf(1).Epoch, Resident());
        for (var i = 0; i < Count; i++)
        {
            await client.CreateAsync($"/{i}", new byte[ValueSize]);
        }

        Assert.InRange(Resident() - empty, Count * ValueSize, long.MaxValue);
        await Task.WhenAll(Enumerable.Range(0, Count).Select(i => client.DeleteAsync($"/{i}")));
        await Eventually.Is(
            () => Resident() - empty < Count * ValueSize / 2, () => $"{Resident() >> 20} MiB are resident", 90_000);
        Assert.Equal(epoch, ensemble.StateOf(1).Epoch);

        long Resident()
        {
            using var process = System.Diagnostics.Process.GetProcessById(ensemble[1].Id);
            return process.WorkingSet64;
        }
    }
}
