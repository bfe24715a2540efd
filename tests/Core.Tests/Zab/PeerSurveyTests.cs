using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests which server stops when two histories meet.</summary>
public sealed class PeerSurveyTests
{
    [Theory]
    [InlineData(true, 9)]
    [InlineData(false, 1)]
    public void With_one_server_list_the_quorum_decides_and_not_the_later_transaction(bool serves, int epochOfOther)
    {
        var server = new ZabProbe(3, 3).Seed(2, TxnText.T(2, 1)).Start();
        if (serves)
        {
            var last = server.Peer.LastLogged;
            server.Elect(1).Receive(1, new ZabMessage.LeaderInfo(new Epoch(2)), new ZabMessage.SyncDiff(last));
            server.Receive(1, new ZabMessage.NewLeader(new Epoch(2), last), new ZabMessage.UpToDate(last));
        }

        var other = new ReplicaSummary(new ServerId(2), ReplicaCondition.Complete)
        {
            History = new HistoryId(99),
            LastZxid = TxnText.Z(epochOfOther, 1),
            Configuration = ZabNetwork.Majority(3),
            Serves = true,
        };
        server.Step(new ZabInput.PeerSurveyed(other.Server, other));

        Assert.Equal(serves ? ReplicaCondition.Complete : ReplicaCondition.Foreign, server.Peer.Condition);
    }
}
