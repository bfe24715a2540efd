using GrainKeeper.Simulation.Library;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Tests;

[Trait("Tier", "Full")]
public sealed class DatabaseRestoreTests
{
    [Fact]
    public void Orders_stay_whole_when_their_databases_crash_and_are_restored()
    {
        var decisions = new SortedSet<string>(StringComparer.Ordinal);
        var command = new SeedCommand("--restores", (seed, to) => decisions.UnionWith(RestoreSimulation.Run(seed, to)));
        for (var seed = 1; seed <= TestDepth.Of(gate: 20, whole: DefaultSeeds.Restores); seed++)
        {
            var failure = command.Try(seed);
            Assert.True(failure is null, failure);
        }

        Assert.Equal(["abort", "commit"], decisions);
    }
}
