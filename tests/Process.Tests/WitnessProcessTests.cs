using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>A witness executes its program again, with settings of the runtime that need less memory.</summary>
public sealed class WitnessProcessTests
{
    [Fact]
    public async Task Witness_keeps_its_process_id_and_the_settings_of_the_operator()
    {
        await using var ensemble = new Ensemble(3) { Variables = [("MALLOC_ARENA_MAX", "2")] };
        var lines = await File.ReadAllTextAsync(ensemble.ConfigurationFile);
        await File.WriteAllTextAsync(ensemble.ConfigurationFile, lines.Replace($";127.0.0.1:{ensemble.ClientPort(3)}\n", ":witness\n", StringComparison.Ordinal));
        await ensemble.StartAllAsync();
        Assert.Contains("DOTNET_gcServer=0", await VariablesAsync(3));
        Assert.Contains("MALLOC_ARENA_MAX=2", await VariablesAsync(3));
        Assert.DoesNotContain("DOTNET_GCConserveMemory=7", await VariablesAsync(1));

        // This write needs the witness.
        await ensemble.KillAsync(1);
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(2));
        Assert.Equal("/a", (await client.CreateAsync("/a")).Path);
        Assert.Equal(0, await ensemble[3].StopAsync(Signals.Terminate, TimeSpan.FromSeconds(90)));

        async Task<string[]> VariablesAsync(int server) => (await File.ReadAllTextAsync($"/proc/{ensemble[server].Id}/environ")).Split('\0');
    }
}
