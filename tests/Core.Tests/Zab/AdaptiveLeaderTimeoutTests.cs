using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests how long a learner waits for a silent leader. The learner derives this timeout from the measured intervals between the leader's heartbeats.</summary>
public sealed class AdaptiveLeaderTimeoutTests
{
    [Theory]
    [InlineData(250, 875)]
    [InlineData(400, 1_200)]
    [InlineData(900, 2_000)]
    public void Leader_timeout_adapts_to_heartbeat_gaps_but_never_exceeds_the_sync_timeout(int pause, int limit)
    {
        var follower = Following(learns: true);
        Listen(follower, ms: 12_000, pause);

        follower.Wait(limit);
        Assert.Equal("Following/Broadcast", follower.State);
        follower.Wait(1);
        Assert.Equal("Looking/Election", follower.State);
        Assert.Equal($"the leader, server 3, was silent for {limit + 1} ms", follower.LastReason);
    }

    [Fact]
    public void Long_heartbeat_gap_extends_the_leader_timeout_for_30_to_60_seconds()
    {
        var follower = Following(learns: true);
        Listen(follower, ms: 12_000, pause: 250);
        Listen(follower, ms: 600, pause: 600);
        Listen(follower, ms: 30_000, pause: 250);
        Assert.Equal("Following/Broadcast", follower.Wait(1_700).State);

        Listen(follower, ms: 60_000, pause: 250);
        Assert.Equal("Looking/Election", follower.Wait(900).State);
    }

    [Theory]
    [InlineData(true, 2_000)]
    [InlineData(false, 60_000)]
    public void New_leader_or_disabled_adaptation_uses_the_full_sync_timeout(bool learns, int duration)
    {
        var follower = Following(learns);
        Listen(follower, duration, pause: 250);
        Assert.Equal("Following/Broadcast", follower.Wait(2_000).State);
        Assert.Equal("Looking/Election", follower.Wait(250).State);
    }

    private static void Listen(ZabProbe follower, int ms, int pause)
    {
        for (var passed = 0; passed < ms; passed += pause)
        {
            follower.Wait(pause).Receive(3, new ZabMessage.Ping(Zxid.Zero));
        }
    }

    private static ZabProbe Following(bool learns)
    {
        var follower = new ZabProbe(1, 3, TestOptions.Shipped with { LearnsSilence = learns })
            .Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(1))).FlushAll();
        follower.Receive(3, new ZabMessage.SyncDiff(Zxid.Zero), new ZabMessage.NewLeader(new Epoch(1), Zxid.Zero)).FlushAll();
        return follower.Receive(3, new ZabMessage.UpToDate(Zxid.Zero));
    }
}
