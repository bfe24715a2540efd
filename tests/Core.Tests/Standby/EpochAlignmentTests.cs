using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests a healthy tree beside a recovered one. A transaction has the epoch of its coordinator.</summary>
public sealed class EpochAlignmentTests
{
    [Fact]
    public void Only_earlier_transactions_count_as_lost_after_one_tree_was_recovered()
    {
        var (root, shop) = (new TestEnsemble(1).Leader, new TestEnsemble(3, new ReplicaOptions { Tree = "shop" }));
        new TestClient(root).Connect();
        new TestClient(shop.Leader).Connect();
        var earlier = root.Peer.CurrentEpoch.Value;
        shop.Servers.ForEach(shop.Kill);
        shop[2].Empty(EmptyReason.LossAccepted);
        shop[3].Empty(EmptyReason.LossAccepted);
        shop.Servers.ForEach(s => s.Restart());
        shop[1].Run(new ReplicaInput.Tick());

        var common = shop.Leader.Core.Status.CommonEpoch;
        for (var i = 0; i < 10 && EpochAlignment.Check(root.Core.Status, common) is { } input; i++)
        {
            root.Run(input);
            root.Ensemble.Advance(1_000);
        }

        var lineage = shop.Leader.TransactionLogEvents.OfType<TransactionLogEvent.LeadershipStarted>().Last().Lineage;
        Assert.Equal((true, false), (lineage.MayHaveLost(earlier), lineage.MayHaveLost(root.Peer.CurrentEpoch.Value)));
    }
}
