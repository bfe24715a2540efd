using GrainKeeper.Simulation.Pairs;
using GrainKeeper.Testing.Shared;
using Xunit.Abstractions;

namespace GrainKeeper.Simulation.Tests;

/// <summary>Runs the simulation of all features together. A failure names the command that repeats it.</summary>
public sealed class PairTests(ITestOutputHelper output)
{
    [Fact]
    [Trait("Tier", "Full")]
    public void Properties_hold_for_all_seeds_and_their_combinations_of_features()
    {
        // Most rules of tests/BrokenRules/run need more seeds than the gate runs.
        var seeds = TestDepth.Of(gate: 5, whole: DefaultSeeds.Combined);

        // With a pair, the first five seeds have one disaster each.
        var required = TestDepth.Of(gate: Features.Pair | Features.Trees, whole: Features.None);

        var seen = PairSimulationCommand.RunAll(required, 1, seeds, Environment.ProcessorCount, keepGoing: false);

        output.WriteLine($"{seen}\n{seen.Met}");
        Assert.True(seen.Failures.Count == 0, seen.Failures.Values.FirstOrDefault());
        Assert.True(seen.Acknowledged > 500 * seen.Runs, "writes were acknowledged");
        Assert.True(seen.CheckedReplies > 100 * seen.Runs, "replies were compared with the model");
        Assert.True(seen.Commits > 10 * seen.Runs, "transactions were committed");
        Assert.True(seen.Locks > 10 * seen.Runs, "clients had locks");
        Assert.True(seen.Disasters > 0 && seen.Switches > 0, "the operator worked");
        if (TestDepth.IsLong)
        {
            Assert.True(seen.Bounds > 0 && seen.Lost > 0, "promotions lost writes within a known bound");
            Assert.True(seen.Substitutes > 0, "participants of 3PC finished without their coordinator");
            var all = Enum.GetValues<Features>();
            var pairs = all.SelectMany(first => all.Select(second => first | second)).Distinct();
            Assert.DoesNotContain(pairs, pair => FeatureChoice.CanMeet(pair) && seen.Met.Count(pair) == 0);
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Carts_with_retries_are_whole_after_a_promotion_and_the_decisions_of_the_operator()
    {
        // Every fifth seed has carts, and in these the active ensemble is cut off.
        var resolved = 0;
        for (var i = 0; i < 40 && (resolved == 0 || i < TestDepth.Of(gate: 1, whole: 40)); i++)
        {
            var (run, failure) = PairSimulation.Run(1 + (40 * i), Features.Pair | Features.Programs);
            Assert.True(failure is null, $"seed {1 + (40 * i)}: {failure}");
            resolved += run.ResolvedCarts;
        }

        Assert.True(resolved > 0, "the operator has committed a cart");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Transactions_across_services_stay_atomic_despite_faults_and_a_promotion()
    {
        var runs = new List<(PairSimulation Run, Exception? Failure)>();

        // Every fifth seed has services, and these have a disaster. Not every disaster leads to a promotion.
        Runner.RunSeeds(
            0,
            100,
            Environment.ProcessorCount,
            i => PairSimulation.Run(17 + (40 * i), Features.Pair | Features.Programs),
            Add);

        Assert.All(runs, done => Assert.Null(done.Failure));
        Assert.True(runs.Sum(done => done.Run.BranchCommits) > 10 * runs.Count, "branches have committed");
        Assert.True(runs.Sum(done => done.Run.BranchGrainCommits) > runs.Count, "their grains have committed");
        Assert.Contains(runs, done => done.Run.Used.HasFlag(Features.Promotion));

        bool Add((PairSimulation Run, Exception? Failure) done)
        {
            runs.Add(done);
            return done.Failure is null && (runs.Count < TestDepth.Of(gate: 1, whole: 100)
                || !runs.Exists(run => run.Run.Used.HasFlag(Features.Promotion)));
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Migrated_ensemble_keeps_its_nodes_despite_foreign_disks()
    {
        const Features both = Features.Migration | Features.ForeignDisk;
        (PairSimulation Run, Exception? Failure) last = default;

        // Not every run inserts such a disk.
        Runner.RunSeeds(6, 30, 1, seed => last = PairSimulation.Run(seed, both), IsUneventful);

        Assert.Equal((null, both), (last.Failure, last.Run!.Used & both));

        static bool IsUneventful((PairSimulation Run, Exception? Failure) done) =>
            done.Failure is null && !done.Run.Used.HasFlag(both);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Same_seed_replays_identical_run_with_the_recovery_worker()
    {
        var runs = new List<(string? Failure, long Events, long End, int Writes, int Commits, Features Used)>();
        var required = Features.Programs | TestDepth.Of(gate: Features.Witness, whole: Features.Pair);

        Runner.RunSeeds(1, 2, 1, _ => PairSimulation.Run(1, required), Add);

        Assert.Equal(runs[0], runs[1]);
        Assert.Equal((null, true), (runs[0].Failure, runs[0].Used.HasFlag(Features.Programs)));
        Assert.True(runs[0].Commits > 5, "programs have committed");

        bool Add((PairSimulation Run, Exception? Failure) done)
        {
            var (run, failure) = done;
            var events = run.Loop.ExecutedEvents;
            runs.Add((failure?.ToString(), events, run.Loop.Now, run.Acknowledged, run.ProgramCommits, run.Used));
            return true;
        }
    }
}
