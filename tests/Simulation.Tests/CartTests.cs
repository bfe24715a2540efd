using GrainKeeper.Simulation.Library;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Tests;

/// <summary>Tests the hosts of <c>Continues</c> under faults, in virtual time.</summary>
[Trait("Tier", "Full")]
public sealed class CartTests
{
    [Fact]
    public void Carts_commit_exactly_the_calls_that_count_or_nothing()
    {
        var runs = new List<(int Committed, int Aborted, int Probes)>();
        var command = new SeedCommand("--carts", (seed, to) => runs.Add(CartSimulation.Run(seed, to)));
        for (var seed = 1; seed <= TestDepth.Of(gate: 20, whole: DefaultSeeds.Carts); seed++)
        {
            var failure = command.Try(seed);
            Assert.True(failure is null, failure);
        }

        Assert.True(runs.Average(run => run.Committed) > 3, "too few carts commit several calls");
        Assert.True(runs.Average(run => run.Aborted) > 3, "too few carts abort");
        Assert.True(runs.Average(run => run.Probes) > 1, "too few delegations need a probe");
    }

    [Fact]
    public void Seed_repeats_its_run()
    {
        List<string> first = [], second = [];

        CartSimulation.Run(1, first.Add);
        CartSimulation.Run(1, second.Add);

        Assert.NotEmpty(first);
        Assert.Equal(first, second);
    }
}
