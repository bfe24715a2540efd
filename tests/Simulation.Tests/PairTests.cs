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
    public void Migrated_ensemble_keeps_its_nodes_despite_foreign_disks() =>
        Hold(6, Features.Migration | Features.ForeignDisk);

    [Fact]
    [Trait("Tier", "Full")]
    public void Three_phase_commit_ends_after_a_recovery_whose_first_election_failed() => Hold(101_149);

    [Fact]
    [Trait("Tier", "Full")]
    public void Recovery_without_a_readable_record_takes_no_missing_decision_for_an_abort() => Hold(102_058);

    [Fact]
    [Trait("Tier", "Full")]
    public void Promotion_is_refused_at_once_while_only_some_servers_migrate() => Hold(110_114);

    [Fact]
    [Trait("Tier", "Full")]
    public void New_voter_leads_although_it_has_logged_its_list_after_the_report_of_the_commit() => Hold(150_596);

    [Fact]
    [Trait("Tier", "Full")]
    public void Recovery_ends_the_wait_for_a_damaged_voter_of_a_proposed_list() => Hold(161_017);

    [Fact]
    [Trait("Tier", "Full")]
    public void Server_with_the_longest_history_does_not_abstain_again_after_following() => Hold(162_691);

    [Fact]
    [Trait("Tier", "Full")]
    public void Replaced_leader_that_knows_of_no_pair_begins_no_migration() => Hold(151_784);

    [Fact]
    [Trait("Tier", "Full")]
    public void Only_earlier_transactions_need_the_operator_after_one_tree_was_recovered() => Hold(141_168);

    [Fact]
    [Trait("Tier", "Full")]
    public void Unlisted_observer_joins_although_it_has_promised_an_epoch_that_never_began() => Hold(142_704);

    [Fact]
    [Trait("Tier", "Full")]
    public void Recovery_prefers_a_voter_with_all_commits_to_an_observer_with_a_further_proposal() => Hold(141_990);

    [Fact]
    [Trait("Tier", "Full")]
    public void Standby_is_not_promoted_between_a_full_copy_and_the_writes_during_it() => Hold(121_645);

    [Fact]
    [Trait("Tier", "Full")]
    public void Standby_replaces_an_older_backup_after_it_has_finished_an_interrupted_copy() => Hold(4_123);

    [Fact]
    public void Same_seed_replays_identical_run_with_the_recovery_worker()
    {
        var runs = new List<(string? Failure, long Events, long End, int Writes, Features Used)>();
        var required = Features.Programs | TestDepth.Of(gate: Features.Witness, whole: Features.Pair);

        // The worker's continuations run at once only on a thread without the test's synchronization context.
        Runner.RunSeeds(1, 2, 1, _ => PairSimulation.Run(1, required), Add);

        Assert.Equal(runs[0], runs[1]);
        Assert.Equal((null, true), (runs[0].Failure, runs[0].Used.HasFlag(Features.Programs)));

        bool Add((PairSimulation Run, Exception? Failure) done)
        {
            var (run, failure) = done;
            runs.Add((failure?.ToString(), run.Loop.ExecutedEvents, run.Loop.Now, run.Acknowledged, run.Used));
            return true;
        }
    }

    private static void Hold(long seed, Features required = Features.None) =>
        Assert.Empty(PairSimulationCommand.RunAll(required, seed, 1, 1, keepGoing: false).Failures.Values);
}
