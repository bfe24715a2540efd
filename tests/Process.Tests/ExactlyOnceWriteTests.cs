using System.Globalization;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests writes that are in flight when their client's server is killed. Each write must be applied exactly once, in order and on all servers, and its client must receive the original response.</summary>
[Trait("Tier", "Full")]
public sealed class ExactlyOnceWriteTests(ITestOutputHelper output)
{
    private const int DefaultSeed = 20;
    private const int LongPause = 200;
    private static readonly int Calls = TestDepth.Of(gate: 100, whole: 1_000);

    [Fact]
    public async Task Pending_writes_of_killed_servers_are_executed_once_and_in_order()
    {
        var goal = Number("GRAINKEEPER_KILLS") ?? 1;
        var seed = Number("GRAINKEEPER_SEED") ?? DefaultSeed;
        var (kills, leaders, hit, acknowledged, longest) = (0, 0, 0, 0L, TimeSpan.Zero);
        do
        {
            var run = new KillRun(seed, goal > 1 ? LongPause : 0, output);
            try
            {
                await run.RunAsync(goal - kills, Calls);
            }
            catch (Exception e)
            {
                throw new InvalidOperationException($"the ensemble of GRAINKEEPER_SEED={seed} failed after {run.Kills} kills: {e.Message}", e);
            }

            Assert.True(run.CallsHit >= Calls, $"after {run.Kills} kills only {run.CallsHit} calls were in flight at a killed server");
            kills += run.Kills;
            leaders += run.Leaders;
            hit += run.CallsHit;
            acknowledged += run.Acknowledged;
            longest = run.LongestWait > longest ? run.LongestWait : longest;
            output.WriteLine(string.Create(
                CultureInfo.InvariantCulture,
                $"up to seed {seed}: {kills} kills, {leaders} of them leaders, with {hit} calls in flight; {acknowledged} writes acknowledged, 0 lost; longest wait {longest.TotalSeconds:0.0} s"));
            seed++;
        }
        while (kills < goal);
    }

    private static int? Number(string variable) =>
        Environment.GetEnvironmentVariable(variable) is { Length: > 0 } text ? int.Parse(text, CultureInfo.InvariantCulture) : null;
}
