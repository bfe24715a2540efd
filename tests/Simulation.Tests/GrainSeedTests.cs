using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Tests;

public sealed class GrainSeedTests
{
    [Fact]
    [Trait("Tier", "Full")]
    public void Bank_of_grains_keeps_its_invariants_under_each_protocol_despite_faults()
    {
        for (var seed = 1L; seed <= TestDepth.Of(gate: 60, whole: DefaultSeeds.Grains); seed++)
        {
            Assert.Null(SeedCommand.Grains.Try(seed));
        }
    }
}
