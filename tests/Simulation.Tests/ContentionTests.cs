using GrainKeeper.Simulation.Library;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Tests;

[Trait("Tier", "Full")]
public sealed class ContentionTests
{
    [Fact]
    public void No_write_or_transaction_starves_on_busy_nodes() =>
        Assert.All(Enumerable.Range(1, TestDepth.Of(gate: 20, whole: 300)), seed =>
        {
            var (commits, writes) = ContentionSimulation.Run(seed);
            Assert.True(commits >= 45 && writes >= 27, $"only {commits} commits and {writes} writes");
        });
}
