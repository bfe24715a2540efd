using System.Collections.Concurrent;
using System.Globalization;
using System.Runtime.Versioning;
using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>
/// Tests the process of a witness. It replaces itself with the native program of a release, or executes its own program
/// again, with runtime settings that need less memory.
/// </summary>
[Trait("Tier", "Full")]
public sealed class WitnessProcessTests
{
    [Fact]
    public async Task Witness_keeps_its_process_id_and_the_settings_of_the_operator()
    {
        await using var ensemble = new Ensemble(3) { Variables = [("MALLOC_ARENA_MAX", "2")] };
        await MakeWitnessAsync(ensemble);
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

    [Theory]
    [SupportedOSPlatform("linux")]
    [InlineData("3", "clustering=static", "native program with DOTNET_gcServer=0 and a heap of 40000000: serve --id 3 --config CONFIG --set dataDir=DATA --set clustering=static")]
    [InlineData("3", "transactions.postgres.orders=Host=127.0.0.1;Port=PORT", "Server 3 of 3 in ensemble")]
    [InlineData("1", "clustering=static", "Server 1 of 3 in ensemble")]
    public async Task Native_program_runs_only_a_witness_that_needs_no_optional_package(string server, string setting, string expected)
    {
        await using var ensemble = new Ensemble(3);
        await MakeWitnessAsync(ensemble);
        var folder = Directory.CreateDirectory(Path.Combine(ensemble.Root, "program")).FullName;
        foreach (var file in Directory.GetFiles(AppContext.BaseDirectory))
        {
            // The program is copied instead of linked, because the runtime would follow a link and look for files beside its target.
            var copy = Path.Combine(folder, Path.GetFileName(file));
            _ = Path.GetFileName(file) is "GrainKeeper.Silo" or "GrainKeeper.Silo.dll" ? new FileInfo(file).CopyTo(copy) : File.CreateSymbolicLink(copy, file);
        }

        var native = Path.Combine(folder, "GrainKeeper.Witness");
        await File.WriteAllTextAsync(native, "#!/bin/sh\necho \"native program with DOTNET_gcServer=$DOTNET_gcServer and a heap of $DOTNET_GCHeapHardLimit: $*\"\n");
        File.SetUnixFileMode(native, UnixFileMode.UserRead | UnixFileMode.UserExecute);

        var lines = new ConcurrentQueue<string>();
        using var process = ServerProgram.Start(
            Path.Combine(folder, "GrainKeeper.Silo"),
            ["serve", "--id", server, "--config", ensemble.ConfigurationFile, "--set", Fill("dataDir=DATA"), "--set", Fill(setting)],
            lines.Enqueue,
            [("DOTNET_GCHeapHardLimit", "0x40000000")]);
        await Eventually.Is(() => lines.Any(l => l.Contains(Fill(expected), StringComparison.Ordinal)), $"the program prints: {expected}", 60_000, () => process.Tail);

        // Nothing listens on the client port of the witness.
        string Fill(string text) => text.Replace("CONFIG", ensemble.ConfigurationFile, StringComparison.Ordinal).Replace("DATA", ensemble.DataOf(1), StringComparison.Ordinal)
            .Replace("PORT", ensemble.ClientPort(3).ToString(CultureInfo.InvariantCulture), StringComparison.Ordinal);
    }

    internal static async Task MakeWitnessAsync(Ensemble ensemble)
    {
        var lines = await File.ReadAllTextAsync(ensemble.ConfigurationFile);
        await File.WriteAllTextAsync(ensemble.ConfigurationFile, lines.Replace($";127.0.0.1:{ensemble.ClientPort(3)}\n", ":witness\n", StringComparison.Ordinal));
    }
}
