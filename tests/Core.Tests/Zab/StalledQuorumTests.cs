using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests a leader whose only follower answers heartbeats, but acknowledges no proposal.</summary>
public sealed class StalledQuorumTests
{
    [Fact]
    public void Time_of_a_hanging_disk_begins_with_the_first_answered_heartbeat_after_the_proposal()
    {
        var (leader, interval) = (new ZabProbe(3, 3).Lead(1), TestOptions.Shipped.HeartbeatInterval);
        AnswerHeartbeat();
        leader.Propose("a").FlushAll();
        AnswerHeartbeat();

        for (var end = leader.Time + DiskMonitor.Timeout; leader.Time < end;)
        {
            AnswerHeartbeat();
        }

        Assert.Equal("Leading/Broadcast", leader.State);
        Assert.Equal("Looking/Election", leader.Wait(interval).State);
        Assert.Equal("the disk of server 1 has confirmed no write for 2000 ms", leader.LastReason);

        void AnswerHeartbeat() => leader.Wait(interval).Receive(1, new ZabMessage.Pong());
    }
}
