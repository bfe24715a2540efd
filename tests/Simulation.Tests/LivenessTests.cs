using GrainKeeper.Simulation.Liveness;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Tests;

/// <summary>Tests that writes resume within 5 s, without any repair, while a majority has disks and links.</summary>
public sealed class LivenessTests
{
    public static TheoryData<int> Seeds => [1, 2, 3];

    [Fact]
    [Trait("Tier", "Full")]
    public void Writes_resume_despite_permanent_faults_outside_a_majority()
    {
        for (var seed = 1; seed <= TestDepth.Of(gate: 21, whole: DefaultSeeds.Liveness); seed++)
        {
            var failure = SeedCommand.Liveness.Try(seed);
            Assert.True(failure is null, failure);
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public void Site_that_reaches_the_bridge_elects_a_leader_after_the_other_site_has_lost_it(bool isWitness)
    {
        for (var seed = 1; seed <= 5; seed++)
        {
            var run = new LivenessSimulation(seed, LivenessSimulation.ProfileOf(5, isWitness));
            var leader = run.Leader;
            var others = run.Servers.Where(s => s != leader).OrderBy(s => s.IsWitness).ToList();

            // The leader's neighbour gets more history than the other site. The last server is the bridge.
            foreach (var far in others[1..3])
            {
                run.Cut(leader, far);
                run.Cut(others[0], far);
            }

            run.Run(3 * EventLoop.Second);
            run.Drop(leader, others[3]);
            run.Run(100 * EventLoop.Millisecond);
            run.Kill(leader);

            run.RequireProgress();
        }
    }

    [Theory]
    [MemberData(nameof(Seeds))]
    public void Leader_whose_disk_hangs_steps_down_if_it_reaches_only_one_follower(int seed)
    {
        var run = new LivenessSimulation(seed, LivenessSimulation.ProfileOf(3));
        var leader = run.Leader;

        run.Hang(leader);
        run.Cut(leader, run.Servers.First(s => s != leader));

        run.RequireProgress();
    }

    [Theory]
    [MemberData(nameof(Seeds))]
    public void Follower_whose_disk_hangs_is_no_candidate(int seed)
    {
        var run = new LivenessSimulation(seed, LivenessSimulation.ProfileOf(5));
        var leader = run.Leader;
        run.Hang(run.Servers.Last(s => s != leader));
        run.Run(3 * EventLoop.Second);

        run.Kill(leader);

        Assert.InRange(run.RequireProgress(), 0, 3 * EventLoop.Second);
    }

    [Fact]
    public void Leader_whose_disk_hangs_stays_while_its_followers_commit()
    {
        var run = new LivenessSimulation(1, LivenessSimulation.ProfileOf(3));
        var leader = run.Leader;

        run.Hang(leader);

        Assert.InRange(run.RequireProgress(), 0, 200 * EventLoop.Millisecond);
        Assert.Same(leader, run.Leader);
    }

    [Theory]
    [MemberData(nameof(Seeds))]
    public void Disks_that_are_all_slower_than_the_timeout_end_with_a_stable_leader(int seed)
    {
        var run = new LivenessSimulation(seed, LivenessSimulation.ProfileOf(3));
        foreach (var server in run.Servers)
        {
            // The simulated disk limits a flush to 3 s.
            server.Disk.Slowness = 100_000;
        }

        run.Kill(run.Leader);
        run.Run(60 * EventLoop.Second);
        var (epoch, commits) = (run.Leader.Replica!.Status.CurrentEpoch, run.Commits);
        run.Run(60 * EventLoop.Second);

        Assert.Equal(epoch, run.Leader.Replica!.Status.CurrentEpoch);
        Assert.True(run.Commits > commits);
    }
}
