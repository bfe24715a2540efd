using GrainKeeper.Common;
using Xunit.Sdk;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>
/// Checks ZAB's properties in many seeded runs. A failure reports its seed. <c>ZAB_SEED</c> runs only that one, <c>ZAB_SEEDS</c> sets the number of runs.
/// </summary>
public class ZabRandomTests
{
    private const int Steps = 3_000;

    [Theory]
    [InlineData(3, 0)]
    [InlineData(3, 1)]
    [InlineData(5, 0)]
    [InlineData(5, 2)]
    [Trait("Tier", "Full")]
    public void Random_runs_keep_every_property_of_zab(int participants, int observers) => Run(participants, observers, damages: false);

    [Theory]
    [InlineData(3, 0)]
    [InlineData(5, 1)]
    public void Committed_transactions_survive_damaged_disks_in_random_runs(int participants, int observers) => Run(participants, observers, damages: true);

    private static void Run(int participants, int observers, bool damages)
    {
        var only = Environment.GetEnvironmentVariable("ZAB_SEED");
        var seeds = int.Parse(Environment.GetEnvironmentVariable("ZAB_SEEDS") ?? "60", System.Globalization.CultureInfo.InvariantCulture);
        int first = only is null ? 1 : int.Parse(only, System.Globalization.CultureInfo.InvariantCulture), last = only is null ? seeds : first;
        int epochs = 0, snapshots = 0, truncations = 0, diffs = 0, committed = 0, damaged = 0;
        for (var seed = first; seed <= last; seed++)
        {
            var chaos = new ZabChaos(seed, participants, observers, damages);
            try
            {
                chaos.Run(Steps);
            }
            catch (Exception e) when (e is XunitException or InvariantViolationException or InvalidOperationException or NullReferenceException)
            {
                Assert.Fail($"ZAB_SEED={seed} with {participants} participants and {observers} observers: {e}");
            }

            epochs += chaos.Epochs;
            snapshots += chaos.Snapshots;
            truncations += chaos.Truncations;
            diffs += chaos.Diffs;
            committed += chaos.Network.Committed.Count;
            damaged += chaos.Damages;
        }

        Console.WriteLine($"{participants}+{observers}: {epochs} epochs, {committed} committed, DIFF {diffs}, TRUNC {truncations}, SNAP {snapshots}, {damaged} damaged");
        var runs = last - first + 1;
        if (only is null)
        {
            Assert.True(epochs > runs * 3 && committed > runs * 5 && snapshots > 0 && (truncations > 0 || damages) && diffs > runs, "the runs are too idle to prove anything");
            Assert.Equal(damages, damaged > runs / 4);
        }
    }
}
