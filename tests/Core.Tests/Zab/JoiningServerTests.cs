using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests servers whose first attempt to join meets a change of the epoch or of the server list.</summary>
public sealed class JoiningServerTests
{
    [Fact]
    public void New_voter_leads_although_it_has_logged_its_list_after_the_report_of_the_commit()
    {
        var change = TxnText.Reconfiguration(1, 2, ZabNetwork.Majority(4));
        var voter = new ZabProbe(4, 3).Seed(1, T(1, 1)).Start().Step(new ZabInput.ConfigurationCommitted(change.Zxid));
        voter.Elect(1).Receive(1, new ZabMessage.LeaderInfo(new Epoch(2))).FlushAll();
        voter.Receive(1, new ZabMessage.SyncDiff(change.Zxid), new ZabMessage.Proposals([change], Zxid.Zero));
        voter.FlushAll().Disconnect(1);
        Assert.Equal((change.Zxid, Zxid.Zero), (voter.Peer.LastLogged, voter.Peer.Configuration.Version));

        voter.Elect(4);

        Assert.Equal(("Leading/Discovery", change.Zxid), (voter.State, voter.Peer.Configuration.Version));
    }

    [Fact]
    public void Unlisted_observer_joins_although_it_has_promised_an_epoch_that_never_began()
    {
        var leader = new ZabProbe(3, 3).Lead(1);

        leader.Join(4, accepted: 5, observer: true).TakeSent();

        Assert.Equal("Looking/Election", leader.State);
        leader.Elect(3).Join(1, accepted: 1).FlushAll().Join(4, accepted: 5, observer: true);
        Assert.Equal(["1: LEADERINFO 6", "4: LEADERINFO 6"], leader.TakeSent());
    }

    [Fact]
    public void Unlisted_observer_without_this_history_ends_no_leadership()
    {
        var leader = new ZabProbe(3, 3).Lead(1);

        leader.Join(4, accepted: 5, observer: true, origin: new(HistoryId.None, false, EmptyReason.NothingToRecover));

        Assert.Equal(["Leading/Broadcast", "4: LEAVING"], [leader.State, .. leader.TakeSent()]);
    }

    [Fact]
    public void Late_promise_for_an_earlier_epoch_neither_counts_nor_marks_the_follower_as_faulty()
    {
        var leader = new ZabProbe(1, 3).Seed(2).Start().Elect(1).Join(2, accepted: 0).FlushAll();
        var promise = new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true, Promised: new Epoch(2));

        leader.Receive(2, promise);

        Assert.Equal(["Leading/Discovery"], [leader.State, .. leader.Faults]);
        leader.Join(2, accepted: 0).Receive(2, promise with { Promised = new Epoch(3) });
        Assert.Equal("Leading/Synchronization", leader.State);
    }

    [Fact]
    public void Witness_without_a_history_joins_once_an_epoch_lasts()
    {
        var members = ZabNetwork.Majority(2).Members.Append(new Member(new ServerId(3), MemberRole.Witness));
        var witness = new ZabProbe(3, new QuorumConfiguration(Zxid.Zero, members), new ZabOptions { IsWitness = true });
        witness.Disk.Image.Lose();
        witness.Start();

        Join(found: 1, present: 2);
        Join(found: 2, present: 3);
        Assert.Equal(("Looking/Election", Epoch.None), (witness.State, witness.Peer.AcceptedEpoch));

        Join(found: 3, present: 3);
        witness.Receive(2, new ZabMessage.SyncDiff(Z(1, 2)), new ZabMessage.Proposals(Ts(1, 1, 2), Zxid.Zero));
        witness.Receive(2, new ZabMessage.NewLeader(new Epoch(3), Z(1, 2))).FlushAll();
        witness.Receive(2, new ZabMessage.UpToDate(Z(1, 2)));
        Assert.Equal(("Following/Broadcast", false), (witness.State, witness.Peer.IsHistoryLost));

        void Join(int found, int present) => witness
            .Step(new ZabInput.EstablishedLeaderFound(new ServerId(2), new Epoch(found)))
            .Receive(2, new ZabMessage.LeaderInfo(new Epoch(present))).FlushAll();
    }
}
