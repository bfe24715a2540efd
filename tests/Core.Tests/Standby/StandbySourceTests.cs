using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests the answers of the active ensemble's leader.</summary>
public class StandbySourceTests
{
    [Fact]
    public void Replaced_leader_does_not_report_transactions_of_a_later_epoch_as_diverged()
    {
        var leader = new TestEnsemble(1).Leader;
        var source = new StandbySource(leader.State, leader.Peer);
        var later = Zxid.Of(leader.Peer.CurrentEpoch.Next(), 1);
        var effects = new List<Effect>();

        source.Fetch(1, new StandbyQuestion.Fetch(7, 1, later, later, true, 1_000, 0), 0);
        source.Flush(0, isHolding: false, effects);

        Assert.IsType<StandbyAnswer.Refused>(StandbyAnswer.Decode(Assert.IsType<ReplicaEffect.AnswerRemote>(Assert.Single(effects)).Answer));
    }
}
