using GrainKeeper.Simulation.Library;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Tests;

/// <summary>Tests what programs compute with locks and transactions under faults, in virtual time.</summary>
[Trait("Tier", "Full")]
public sealed class ApplicationTests
{
    [Fact]
    public void Applications_count_exactly_and_progress_after_the_faults()
    {
        var ran = new SortedSet<string>(StringComparer.Ordinal);
        var command = new SeedCommand(
            "--applications", (seed, to) => ran.UnionWith(ApplicationSimulation.Run(seed, to).Keys));
        for (var seed = 1; seed <= TestDepth.Of(gate: 30, whole: DefaultSeeds.Applications); seed++)
        {
            var failure = command.Try(seed);
            Assert.True(failure is null, failure);
        }

        Assert.Equal("counter, guard, invoices, leader, notes, two-guards", string.Join(", ", ran));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void Seed_repeats_its_run(int seed)
    {
        List<string> first = [], second = [];

        ApplicationSimulation.Run(seed, first.Add);
        ApplicationSimulation.Run(seed, second.Add);

        Assert.NotEmpty(first);
        Assert.Equal(first, second);
    }
}
