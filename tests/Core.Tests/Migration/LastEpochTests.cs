using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Migration;

/// <summary>
/// Tests the epoch that a replica gets when it stops following ZooKeeper. If one replica got a higher epoch than the others, it would win the election
/// even if their histories are longer.
/// </summary>
public sealed class LastEpochTests
{
    private const int Source = 3_000_000;
    private const int Offset = 4_000_000;
    private readonly ZooKeeperLeaderProxy _proxy = new(new LeaderProxyOptions { Self = new ServerId(1), SourceId = 101, NewServers = new HashSet<int> { 101 }, SourceEpoch = Source, MaxEpoch = Offset });

    [Theory]
    [InlineData(Source + 2)]
    [InlineData(Offset + 2)]
    public void Epoch_of_a_history_is_the_same_if_a_crash_has_left_it_promised_and_grows_by_the_same_number_in_each_move(int promised)
    {
        Step(new LeaderProxyInput.End(Offset));
        var position = new ZabMessage.AckEpoch(new Epoch(Source + 2), Zxid.Of(new Epoch(Source + 2), 7), Zxid.Zero, false, new Epoch(promised));
        Assert.Equal(promised, Open(1, promised));
        Assert.IsType<ZabMessage.Leaving>(Sent(Step(new LeaderProxyInput.ReplicaMessage(new ZabEnvelope(1, 1, position)))));
        Assert.Equal(Offset + 2, Open(2, promised));
    }

    [Fact]
    public void Replica_without_its_history_leaves_at_once_after_the_end_of_ZooKeeper()
    {
        Assert.Empty(Step(new LeaderProxyInput.ReplicaLost()));
        Step(new LeaderProxyInput.End(Offset));
        Assert.Single(Step(new LeaderProxyInput.ReplicaLost()).OfType<LeaderProxyEffect.Ended>());
        Assert.Empty(Step(new LeaderProxyInput.ReplicaLost()));
    }

    /// <summary>The replica finds the proxy as its leader, and gets an epoch.</summary>
    private int Open(long channel, int accepted)
    {
        Assert.Contains(Step(new LeaderProxyInput.ReplicaLooking()), e => e is LeaderProxyEffect.Elect);
        var info = new ZabMessage.FollowerInfo(new Epoch(accepted), false, default);
        return Assert.IsType<ZabMessage.LeaderInfo>(Sent(Step(new LeaderProxyInput.ReplicaMessage(new ZabEnvelope(channel, 0, info))))).NewEpoch.Value;
    }

    private List<Effect> Step(LeaderProxyInput input)
    {
        var effects = new List<Effect>();
        _proxy.Step(input, new Now(1, 1), effects);
        return effects;
    }

    private static ZabMessage Sent(List<Effect> effects) => Assert.Single(effects.OfType<ZabEffect.Send>()).Envelope.Message;
}
