using System.Globalization;

namespace GrainKeeper.RealClients.Tests;

/// <summary>
/// Reconfigurations of an ensemble of real processes by kazoo and zkCli during writes: servers, including the leader, are added and removed, change their role, fail, and restart
/// with their original files.
/// </summary>
[Trait("Tier", "Full")]
public sealed class ReconfigurationTests(Xunit.Abstractions.ITestOutputHelper output)
{
    private static readonly TimeSpan Timeout = TimeSpan.FromMinutes(15);

    [Fact]
    public async Task Reconfigurations_under_writes_lose_no_acknowledged_write()
    {
        using var directory = new TemporaryDirectory();
        using var script = ChildProcess.Start("/usr/bin/python3", [
            Ensemble.FileOf("kazoo", "reconfig.py"), DevEnsemble.ServerProgram, directory.Below("servers"),
            LoopbackPorts.TakeRange(30).ToString(CultureInfo.InvariantCulture),
        ]);

        var code = await script.WaitForExitAsync(Timeout);

        output.WriteLine(script.Output[^Math.Min(script.Output.Length, 2_000)..]);
        Assert.True(code == 0, script.Output);
        Assert.Contains("ok reconfig", script.Output, StringComparison.Ordinal);
    }
}
