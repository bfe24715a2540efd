using GrainKeeper.Common.Quorum;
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

    [Theory]
    [InlineData(1, "Looking/Election")]
    [InlineData(2, "Following/Synchronization")]
    public void Server_joins_a_reserved_epoch_only_if_it_has_promised_it_before(int promised, string state)
    {
        var follower = new ZabProbe(1, 3).Seed(promised, T(1, 1)).Start();
        follower.Application.ReservedEpoch = new Epoch(2);

        follower.Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(2))).FlushAll();

        Assert.Equal((state, new Epoch(promised)), (follower.State, follower.Peer.AcceptedEpoch));
    }

    [Fact]
    public void Join_ends_the_time_in_which_a_learner_is_cut_off_but_never_extends_it()
    {
        var leader = new ZabProbe(3, 3).Lead(1, 2);
        Assert.Null(ServesUntil());

        var back = leader.Disconnect(2).Wait(10).Join(2, accepted: 0).Time;
        Assert.Equal(back, ServesUntil());

        leader.Wait(10).Join(2, accepted: 0);
        Assert.Equal(back, ServesUntil());

        long? ServesUntil() => leader.Peer.CutOffServesUntil(new ServerId(2), minSilence: 1_000, leader.Time);
    }

    [Fact]
    public void First_epoch_begins_when_a_follower_returns_with_the_identity_that_it_has_not_acknowledged()
    {
        var leader = new ZabProbe(3, 3);
        leader.Disk.Image.HistoryId = HistoryId.None;
        leader.Start().Elect(3);
        Synchronize(Epoch.None, HistoryId.None);
        Assert.Equal(("Leading/Synchronization", true), (leader.State, leader.Peer.HistoryId.IsOriginal));

        Synchronize(new Epoch(1), leader.Peer.HistoryId);

        Assert.Equal("Leading/Broadcast", leader.State);

        void Synchronize(Epoch epoch, HistoryId id) => leader
            .Join(1, epoch.Value, origin: new(id, HasTransactions: false, EmptyReason.NothingToRecover)).FlushAll()
            .Receive(1, new ZabMessage.AckEpoch(epoch, Zxid.Zero, Zxid.Zero, epoch == Epoch.None)).FlushAll()
            .Receive(1, new ZabMessage.AckNewLeader(Zxid.Zero)).FlushAll();
    }

    [Fact]
    public void Learner_waits_for_a_looking_server_without_the_deadline_of_one_that_has_left()
    {
        var (server, timeout) = (new ZabProbe(3, 3).Start(), TestOptions.Shipped.JoinTimeout);
        server.Join(1, accepted: 0).Wait(timeout / 2).Disconnect(1).Join(2, accepted: 0);

        Assert.Empty(server.Wait(timeout - 1).TakeSent());
        Assert.Equal(["2: LEAVING"], server.Wait(1).TakeSent());
    }

    [Fact]
    public void Progress_of_an_observer_does_not_keep_a_leader_without_a_quorum()
    {
        var members = ZabNetwork.Majority(3).Members.Append(new Member(new ServerId(4), MemberRole.Observer));
        var leader = new ZabProbe(3, new QuorumConfiguration(Zxid.Zero, members)).Start().Elect(3);
        var promise = new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true);
        leader.Join(1, accepted: 0).Join(4, accepted: 0, observer: true).FlushAll().Receive(1, promise).FlushAll();

        leader.Wait(TestOptions.Shipped.InitTimeout).Receive(4, promise);

        Assert.Equal("Leading/Synchronization", leader.State);
        Assert.Equal("Looking/Election", leader.Wait(TestOptions.Shipped.HeartbeatInterval).State);
    }
}
