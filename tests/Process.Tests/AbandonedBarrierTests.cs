using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests the commit barriers that a program of 0.5.0 has left below its chroot.</summary>
[Trait("Tier", "Full")]
public sealed class AbandonedBarrierTests
{
    [Fact]
    public async Task Server_names_the_missing_worker_and_deletes_only_the_finished_barrier()
    {
        await using var ensemble = new Ensemble(1);
        await ensemble.StartAllAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll());
        var id = Guid.NewGuid();
        var record = $"/shop/grainkeeper/transactions/{id}";
        foreach (var path in new[] { "", "/lock", "/grainkeeper", "/grainkeeper/transactions" })
        {
            await client.CreateAsync("/shop" + path);
        }

        await client.CreateAsync(record, """{"decision":"commit","databases":[{"name":"stock","id":"1"}]}""");
        string[] contents =
        [
            $$"""{"path":"{{PathOf(0)}}","record":"{{id}}"}""", $$"""{"path":"{{PathOf(1)}}","transaction":"?"}""",
            $$"""{"path":"{{PathOf(2)}}"}""", """{"path":"\ud800"}""", "null", "[", "",
        ];
        await Task.WhenAll(contents.Select((data, i) => client.CreateAsync("/shop" + PathOf(i), data)));
        await ensemble.KillAsync(1);
        var (line, _) = await ensemble.Start(1).WaitForLineAsync(
            l => l.Contains("waits for a recovery worker", StringComparison.Ordinal), TimeSpan.FromMinutes(2));
        Assert.Matches($"/shop/lock .*{id}", line);

        await client.DeleteAsync(record);
        await Eventually.Is(async () => await client.ExistsAsync("/shop" + PathOf(0)) is null, "the deletion");
        Assert.Equal(contents.Length - 1, (await client.GetChildrenAsync("/shop/lock")).Names.Count);

        static string PathOf(int number) => $"/lock/_tx_{Guid.Empty:N}-lock-{number:D10}";
    }
}
