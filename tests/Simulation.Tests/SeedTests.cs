using GrainKeeper.Testing.Shared;
using Xunit.Abstractions;

// Many busy threads delay the optimizing compiler, and so cost more processor time. Seeds still run in parallel.
[assembly: CollectionBehavior(DisableTestParallelization = true)]

namespace GrainKeeper.Simulation.Tests;

/// <summary>Runs the simulator over many seeds. A failure names the seed and the command that repeats it.</summary>
public sealed class SeedTests(ITestOutputHelper output)
{
    [Theory]
    [InlineData(1)]
    [InlineData(1 + (DefaultSeeds.Whole / 2))]
    [Trait("Tier", "Full")]
    public void Ensemble_properties_hold_for_all_seeds_despite_faults(int first)
    {
        var seen = Hold(first, DefaultSeeds.Whole / 2, bare: false);
        Assert.True(seen.AcknowledgedWrites > 50 * seen.Runs, "clients had writes acknowledged");
        Assert.True(seen.UnknownWrites > 5 * seen.Runs / 2, "some answers were lost");
        Assert.True(seen.RepeatsAnswered > 5 * seen.Runs / 2, "writes were sent again and answered");
        Assert.True(seen.LinearizableReads > 10 * seen.Runs, "linearizable reads were answered");
        Assert.True(seen.WatchEvents > 10 * seen.Runs, "watches fired");
        Assert.True(seen.ExpiredSessions > seen.Runs / 10, "sessions expired");
        Assert.True(seen.PartyRecords > 25 * seen.Runs, "records of atomic commit were acknowledged");
        Assert.True(seen.LostPartyRecords > seen.Runs / 20, "some were lost with their leader");
        Assert.True(seen.TreeTransactions > seen.Runs / 2 && seen.TreeTransactionsGivenUp > seen.Runs / 4 && seen.LockTimeouts > seen.Runs / 7, "trees took part in transactions");
        AssertFaultsWereMet(seen);
        Assert.Equal(0, seen.Undecided);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Zab_properties_hold_for_all_seeds_despite_faults() =>
        AssertFaultsWereMet(Hold(first: 1, TestDepth.Of(gate: 80, whole: DefaultSeeds.Bare), bare: true));

    [Fact]
    [Trait("Tier", "Full")]
    public void Zab_properties_hold_for_all_seeds_with_witness()
    {
        var seeds = TestDepth.Of(gate: 40, whole: DefaultSeeds.Witness);
        var seen = Hold(first: 1, seeds, bare: true, damage: true, witness: true);
        Assert.True(seen.TakenFromWitness > seeds / 4, "leaders took transactions from the witness");
    }

    [Fact]
    public void Ensemble_properties_hold_with_witness() =>
        Hold(first: 1, TestDepth.Of(gate: 4, whole: 10), bare: false, damage: true, witness: true);

    [Theory]
    [InlineData(60, false)]
    [InlineData(200, true)]
    public void Committed_transactions_survive_damaged_disks(int count, bool bare)
    {
        var seen = Hold(first: 1, TestDepth.Of(gate: count / 5, whole: count), bare, damage: true);
        Assert.True(seen.Damages > seen.Runs / 2, "disks were damaged");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public void Same_seed_replays_identical_run(bool bare)
    {
        for (var seed = 1L; seed <= TestDepth.Of(gate: 3, whole: 20); seed++)
        {
            var lines = 0;
            var quiet = Simulation.Run(seed, bare: bare);
            var reported = Simulation.Run(seed, _ => lines++, bare);
            Assert.Equal(quiet.Fingerprint, reported.Fingerprint);
            Assert.Equal(quiet.Statistics.ToString(), reported.Statistics.ToString());
            Assert.True(lines > 100, "the trace is too short");
        }
    }

    private static void AssertFaultsWereMet(RunStatistics seen)
    {
        Assert.True(seen.Epochs > 3 * seen.Runs, "leaders changed");
        Assert.True(seen.Truncations > seen.Runs / 20, "TRUNC was taken");
        Assert.True(seen.Installs > seen.Runs / 4, "SNAP was taken");
        Assert.True(seen.Torn > seen.Runs / 40, "writes were torn");
        Assert.True(seen.LostMessages > 5 * seen.Runs, "messages were lost");
        Assert.True(seen.StreamMessages > 100 * seen.Runs && seen.LostStreamMessages > 3 * seen.Runs, "connections carried messages, and lost some");
    }

    private RunStatistics Hold(long first, long count, bool bare, bool damage = false, bool witness = false)
    {
        var clock = System.Diagnostics.Stopwatch.StartNew();
        var (failed, seen) = Runner.Run(first, count, Environment.ProcessorCount, null, keepGoing: false, bare, damage, witness);
        output.WriteLine($"{clock.Elapsed.TotalSeconds:F1} s: {seen}");
        Assert.True(failed.Count == 0, failed.Count == 0 ? "" : FailureReport.Make(failed[0]));
        Assert.Equal(count, seen.Runs);
        return seen;
    }
}
