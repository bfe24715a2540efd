using GrainKeeper.Simulation.Pairs;
using GrainKeeper.Testing.Shared;
using Xunit.Abstractions;

namespace GrainKeeper.Simulation.Tests;

/// <summary>Runs the simulator over pairs of ensembles. A failure names the seed and the command that repeats it.</summary>
public sealed class PairTests(ITestOutputHelper output)
{
    [Theory]
    [InlineData(431, "a tree was opened after a failed switch without the permission, in an epoch above that of the active ensemble")]
    [InlineData(499, "a standby whose trees waited for each other did not find the next leader")]
    [InlineData(2018, "after both ensembles were promoted, the active one stayed in an epoch below that of the other")]
    public void Standby_follows_again_after_faults_that_once_stopped_it(long seed, string fault)
    {
        var failure = PairSimulation.Run(seed).Failure;
        Assert.True(failure is null, $"{failure}\nthis seed had found: {fault}\nreplay: dotnet run -c Release --project tests/Simulation -- --pairs --seed {seed} --trace");
    }

    [Fact]
    public void Pair_properties_hold_for_all_seeds_despite_faults()
    {
        // Some rules of tests/BrokenRules/run need more seeds than the gate runs.
        var (failures, seen) = PairSimulationCommand.RunAll(first: 1, TestDepth.Of(gate: 12, whole: GateSeeds.Pairs), Environment.ProcessorCount, keepGoing: false);
        output.WriteLine(seen.ToString());
        Assert.True(failures.Count == 0, failures.Count == 0 ? "" : $"seed {failures[0].Seed}: {failures[0].Failure}\nreplay: dotnet run -c Release --project tests/Simulation -- --pairs --seed {failures[0].Seed} --trace");
        Assert.True(seen.Acknowledged > 500 * seen.Runs, "writes were acknowledged");
        Assert.True(seen.Disasters > seen.Runs / 2, "the planned disasters took place");
        if (TestDepth.IsLong)
        {
            Assert.True(seen.Switches > seen.Runs, "ensembles were switched");
            Assert.True(seen.Bounds > seen.Runs / 4 && seen.Lost > 0, "standbys were promoted with a known bound, and some acknowledged writes were lost within it");
            Assert.True(seen.Locks > 10 * seen.Runs, "clients had locks");
        }
    }
}
