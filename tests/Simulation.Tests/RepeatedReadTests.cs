using GrainKeeper.Simulation.Library;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Tests;

/// <summary>Tests the caller's side of grain calls that join by themselves, in virtual time.</summary>
[Trait("Tier", "Full")]
public sealed class RepeatedReadTests
{
    [Fact]
    public void Works_commit_only_with_valid_reads_and_without_their_failed_calls()
    {
        var repeated = 0;
        var command = new SeedCommand("--reads", (seed, to) => repeated += ReadSimulation.Run(seed, to));
        for (var seed = 1; seed <= TestDepth.Of(gate: 20, whole: DefaultSeeds.Reads); seed++)
        {
            var failure = command.Try(seed);
            Assert.True(failure is null, failure);
        }

        Assert.True(repeated > 30, "too few works commit after a repeated read");
    }

    [Fact]
    public void Seed_repeats_its_run()
    {
        List<string> first = [], second = [];

        ReadSimulation.Run(1, first.Add);
        ReadSimulation.Run(1, second.Add);

        Assert.NotEmpty(first);
        Assert.Equal(first, second);
    }
}
