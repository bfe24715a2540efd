using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Tests;

/// <summary>Runs migrations from a modelled ZooKeeper. A failure names the seed and the command that repeats it.</summary>
public sealed class MigrationSeedTests
{
    [Fact]
    public void Trees_equal_those_of_ZooKeeper_and_no_acknowledged_write_is_lost_despite_faults()
    {
        for (var seed = 1L; seed <= TestDepth.Of(gate: 16, whole: DefaultSeeds.Migration); seed++)
        {
            Assert.Null(SeedCommand.Migration.Try(seed));
        }
    }
}
