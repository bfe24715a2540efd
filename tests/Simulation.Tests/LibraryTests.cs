using GrainKeeper.Simulation.Library;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Tests;

/// <summary>Tests the .NET client and its recipes under faults, in virtual time.</summary>
public sealed class LibraryTests
{
    [Fact]
    [Trait("Tier", "Full")]
    public void Recipes_keep_their_promises_and_each_kind_of_call_succeeds()
    {
        var succeeded = new SortedSet<string>(StringComparer.Ordinal);
        var command = new SeedCommand(
            "--client", (seed, to) => succeeded.UnionWith(LibrarySimulation.Run(seed, to).Keys));
        for (var seed = 1; seed <= TestDepth.Of(gate: 30, whole: DefaultSeeds.Client); seed++)
        {
            var failure = command.Try(seed);
            Assert.True(failure is null, failure);
        }

        Assert.Equal(
            "add, barrier, change, close, dequeue, double barrier, enqueue, find, get leader, load, lock, "
                + "move barrier, order, permit, process, read, read latest, register, try, try free, watch, write",
            string.Join(", ", succeeded));
    }

    [Fact]
    public void Seed_repeats_its_run()
    {
        List<string> first = [], second = [];

        LibrarySimulation.Run(1, first.Add);
        LibrarySimulation.Run(1, second.Add);

        Assert.NotEmpty(first);
        Assert.Equal(first, second);
    }
}
