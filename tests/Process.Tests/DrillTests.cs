using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>Follows the manual's drill. Only its ports, directories and password are replaced.</summary>
[Trait("Tier", "Full")]
public sealed class DrillTests
{
    private const string Digest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

    [Fact]
    public async Task Drill_restores_a_backup_and_leaves_the_running_ensemble_unchanged()
    {
        await using var ensemble = new Ensemble(1, $"DigestAuthenticationProvider.superDigest={Digest}");
        await ensemble.StartAllAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(1));
        await client.CreateAsync("/shop");
        var epoch = ensemble.StateOf(1).Epoch;
        var lines = await ReadDrillAsync(ensemble.Root);
        var commands = lines.Where(line => line.Contains(' ')).Select(line => line.Split(' ')).ToList();
        await File.WriteAllLinesAsync(Path.Combine(ensemble.Root, "drill.cfg"), lines.Where(l => !l.Contains(' ')));
        Assert.Equal(["gk", "grainkeeper", "gk", "gk"], commands.Select(words => words[0]));

        string[] original =
            ["--server", $"127.0.0.1:{ensemble.GatewayPort(1)}", "--cluster", ensemble.ClientOf(1).ClusterId!];
        await RunAsync([.. commands[0], .. original]);
        await client.CreateAsync("/later");
        using var spare = ServerProgram.Start(commands[1][1..]);
        await RunAsync(commands[2]);
        var restored = await RunAsync(commands[3]);
        await client.CreateAsync("/last");

        Assert.Equal("shop\nzookeeper\n", restored);
        Assert.Equal("last\nlater\nshop\nzookeeper\n", await RunAsync(["gk", "ls", "/", .. original]));
        Assert.InRange(ensemble.StateOf(1).Epoch, epoch, epoch + 100);
        await RunAsync(["gk", "status", .. original]);
    }

    private static async Task<string[]> ReadDrillAsync(string directory)
    {
        var page = await File.ReadAllTextAsync(Path.Combine(Repository.Root, "docs/use/recovery.md"));
        var drill = new System.Text.StringBuilder(page.Split("## Practise a restore")[1].Split("\n## ")[0])
            .Replace("super:DIGEST", Digest)
            .Replace(":2988:", $":{LoopbackPorts.Take()}:")
            .Replace(":3988", $":{LoopbackPorts.Take()}")
            .Replace("drill.", Path.Combine(directory, "drill."));
        return [.. $"{drill}".Split('\n').Where(line => line.StartsWith("       ", StringComparison.Ordinal))
            .Select(line => line.Trim())];
    }

    private static async Task<string> RunAsync(string[] command)
    {
        var (code, output, error) =
            await Gk.RunAsync([.. command[1..], "--auth", "digest:super:test", "--timeout", "240"]);
        Assert.True(code == 0, $"{string.Join(' ', command)}: {output}{error}");
        return output;
    }
}
