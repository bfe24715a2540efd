using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Simulation.AtomicCommit;
using GrainKeeper.Testing.Shared;
using Xunit.Abstractions;

namespace GrainKeeper.Simulation.Tests.AtomicCommit;

/// <summary>Checks AC1 to AC5 over many seeds: 2PC and Paxos Commit with all faults, 3PC with crashes and a network of bounded delay. A failure names the seed and the command that repeats it.</summary>
public sealed class AtomicCommitSeedTests(ITestOutputHelper output)
{
    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [InlineData(CommitProtocol.ThreePhase)]
    [InlineData(CommitProtocol.PaxosCommit)]
    public void Atomic_commit_properties_hold_for_all_seeds(CommitProtocol protocol)
    {
        var clock = System.Diagnostics.Stopwatch.StartNew();
        var seeds = TestDepth.Of(gate: 500, whole: DefaultSeeds.Commit);
        var (failed, seen) =
            CommitSimulationRunner.Run(protocol, first: 1, seeds, Environment.ProcessorCount, keepGoing: false);
        output.WriteLine($"{protocol} in {clock.Elapsed.TotalSeconds:F1} s: {seen}");
        Assert.True(failed.Count == 0, failed.Count == 0 ? "" : CommitSimulationRunner.Report(failed[0]));
        Assert.Equal(seeds, seen.Runs);
        Assert.True(seen.Committed > seen.Runs / 2, "transactions committed");
        Assert.True(seen.Aborted > seen.Runs / 2, "transactions aborted");
        Assert.True(seen.Crashes > 5 * seen.Runs / 2, "processes died");
        Assert.True(seen.RecoveredInDoubt > seen.Runs / 2, "parties started again in doubt");
        Assert.True(seen.LostRecords > seen.Runs / 40, "crashes lost records");
        Assert.Equal(protocol != CommitProtocol.ThreePhase, seen.Lost > 0);
        Assert.Equal(protocol != CommitProtocol.TwoPhase, seen.Recoveries > seen.Runs / 2);
    }

    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [InlineData(CommitProtocol.ThreePhase)]
    [InlineData(CommitProtocol.PaxosCommit)]
    public void Same_seed_replays_identical_run(CommitProtocol protocol)
    {
        for (var seed = 1L; seed <= TestDepth.Of(gate: 10, whole: 50); seed++)
        {
            var lines = 0;
            var quiet = CommitSimulation.Run(protocol, seed);
            var reported = CommitSimulation.Run(protocol, seed, _ => lines++);
            Assert.Equal(quiet.Fingerprint, reported.Fingerprint);
            Assert.Equal(quiet.Statistics.ToString(), reported.Statistics.ToString());
            Assert.True(lines > 0, "the trace is empty");
        }
    }
}
