using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests how an elected leader takes the transactions that it lacks from the witness.</summary>
public sealed class WitnessHistoryTests
{
    private const int Witness = 3;

    [Fact]
    public void Leader_enters_its_epoch_only_when_the_history_of_the_witness_is_on_its_disk()
    {
        var leader = Elect(Ts(1, 1, 2)).Receive(Witness, AckEpoch(1, 1, 4));
        Assert.Equal(["3: HISTORY after 1.2"], leader.TakeSent());

        leader.Receive(Witness, new ZabMessage.HistoryPart(Z(1, 2), Ts(1, 3, 3)));
        Assert.Equal(["append 1.3", "3: HISTORY after 1.3"], [.. leader.Writes, .. leader.TakeSent()]);

        leader.Receive(Witness, new ZabMessage.HistoryPart(Z(1, 3), Ts(1, 4, 4)));
        Assert.Equal("Leading/Discovery", leader.State);

        leader.Flush();
        Assert.Equal(["Leading/Synchronization", "enter 2"], [leader.State, .. leader.Writes]);
        leader.FlushAll().CompleteAllReads();
        Assert.Equal(["3: DIFF to 1.4", "3: NEWLEADER 2 at 1.4"], leader.TakeSent());
        leader.Receive(Witness, new ZabMessage.AckNewLeader(Z(1, 4)));
        Assert.Equal(("Leading/Broadcast", Z(1, 4)), (leader.State, leader.Peer.LastCommitted));
    }

    [Fact]
    public void Emptied_leader_stores_the_identity_before_the_transactions_of_the_witness()
    {
        var id = new HistoryId(0xf0).WithOriginal(true);
        var leader = new ZabProbe(2, Configuration());
        leader.Disk.Image.Empty();
        leader.Start().Elect(2).Join(Witness, accepted: 1, witness: true, origin: new(id, true, default)).FlushAll();

        leader.Receive(Witness, AckEpoch(1, 1, 4));

        Assert.Equal([$"identity {id}"], leader.Writes);
    }

    [Fact]
    public void Leader_needs_no_transactions_if_the_witness_has_the_same_last_one_in_a_later_epoch()
    {
        var leader = Elect(Ts(1, 1, 2), accepted: 3).Receive(Witness, AckEpoch(3, 1, 2));
        Assert.Equal("Leading/Synchronization", leader.State);

        leader = Elect(Ts(1, 1, 4), accepted: 3).Receive(Witness, AckEpoch(3, 1, 2)).Receive(Witness, new ZabMessage.HistoryPart(Z(1, 2), []));
        leader.Elect(2).Join(Witness, accepted: 4, witness: true).FlushAll().Receive(Witness, AckEpoch(3, 1, 2));
        Assert.Equal(("Leading/Synchronization", Z(1, 2), 1), (leader.State, leader.Peer.LastLogged, leader.Restarts));
    }

    [Theory]
    [InlineData(2, "cut after 1.2")]
    [InlineData(0, "cut after 0.0")]
    public void Leader_truncates_transactions_that_the_witness_does_not_have(uint common, string write)
    {
        var leader = new ZabProbe(2, Configuration()).Start().Elect(2).Join(Witness, accepted: 0, witness: true).FlushAll();
        leader.Receive(Witness, AckEpoch(0, 0, 0)).FlushAll().Receive(Witness, new ZabMessage.AckNewLeader(Zxid.Zero)).Propose("a", "b", "c", "d").FlushAll();
        leader.Disconnect(Witness).Elect(2).Join(Witness, accepted: 3, witness: true).FlushAll().TakeSent();
        leader.Receive(Witness, AckEpoch(3, 3, 1)).Receive(Witness, new ZabMessage.HistoryPart(Z(1, common), []));
        Assert.Equal([write], leader.Writes);
        Assert.Equal(["3: HISTORY after 1.4", $"3: HISTORY after {write.Split(' ')[^1]}"], leader.TakeSent());
    }

    [Fact]
    public void Leader_that_has_applied_replaced_transactions_loads_its_disk_again()
    {
        var leader = Elect(Ts(1, 1, 4)).Receive(Witness, AckEpoch(2, 2, 1)).Receive(Witness, new ZabMessage.HistoryPart(Z(1, 3), []));
        Assert.Equal((1, Z(1, 3), "Looking/Election"), (leader.Restarts, leader.Peer.LastLogged, leader.State));
    }

    [Fact]
    public void Leader_does_not_lead_without_transactions_that_the_witness_has_dropped()
    {
        var leader = Elect(Ts(1, 1, 2)).Receive(Witness, AckEpoch(1, 1, 9)).Receive(Witness, new ZabMessage.HistoryPart(Z(1, 2), []));
        Assert.Equal("Leading/Discovery", leader.State);
        for (var i = 0; i < 7; i++)
        {
            leader.Receive(Witness, new ZabMessage.Pong()).Wait(1_500);
        }

        Assert.Equal(("Looking/Election", true), (leader.State, leader.FailedToLead));
        Assert.Equal("witness 3 has dropped transactions after 0x100000002, which this server lacks: start a server that has them", leader.LastReason);

        leader.Elect(2).Join(Witness, accepted: 2, witness: true).FlushAll().Receive(Witness, AckEpoch(1, 1, 9)).Receive(Witness, new ZabMessage.HistoryPart(Z(1, 2), []));
        leader.Join(1, accepted: 2).Receive(1, AckEpoch(1, 1, 2));
        Assert.Equal("Leading/Synchronization", leader.State);
    }

    [Fact]
    public void Leader_does_without_a_witness_with_more_history_when_the_others_are_a_quorum()
    {
        var leader = Elect(Ts(1, 1, 2)).Receive(Witness, AckEpoch(1, 1, 4)).Join(1, accepted: 1).Receive(1, AckEpoch(1, 1, 2));
        Assert.Equal("Leading/Synchronization", leader.State);
        leader.Receive(Witness, new ZabMessage.HistoryPart(Z(1, 2), Ts(1, 3, 4)));
        Assert.Equal((Z(1, 2), 0), (leader.Peer.LastLogged, leader.Faults.Count));

        leader = Elect(Ts(1, 1, 2)).Receive(Witness, AckEpoch(1, 1, 4)).Join(1, accepted: 1).Disconnect(Witness);
        Assert.Equal("Leading/Discovery", leader.State);
        Assert.Equal("Leading/Synchronization", leader.Receive(1, AckEpoch(1, 1, 2)).State);
    }

    [Fact]
    public void Leader_needs_the_witness_if_another_server_of_the_quorum_has_more_history_than_itself()
    {
        var leader = Elect(Ts(1, 1, 2)).Receive(Witness, AckEpoch(1, 1, 4)).Join(1, accepted: 1).Receive(1, AckEpoch(1, 1, 3));
        Assert.Equal("Leading/Discovery", leader.State);
        leader.Receive(Witness, new ZabMessage.HistoryPart(Z(1, 2), Ts(1, 3, 4)));
        Assert.Equal("Leading/Discovery", leader.State);
        Assert.Equal("Leading/Synchronization", leader.FlushAll().State);
    }

    [Fact]
    public void Long_history_of_the_witness_is_not_kept_in_memory_and_is_applied_by_one_restart()
    {
        var leader = Elect(Ts(1, 1, 2), options: new ZabOptions { MaxDiffBytes = 1_000, RecentBytes = 1_000 }).Receive(Witness, AckEpoch(1, 1, 202));
        for (uint last = 2; last < 202; last += 10)
        {
            Assert.Equal((0, "Leading/Discovery"), (leader.Restarts, leader.State));
            Assert.InRange(leader.Peer.History.RecentLog.Bytes, 0, 2_000);
            leader.Receive(Witness, new ZabMessage.HistoryPart(Z(1, last), Ts(1, last + 1, last + 10))).FlushAll();
        }

        Assert.Equal((1, "Looking/Election", 202), (leader.Restarts, leader.State, leader.Application.Applied.Count));
        leader.Elect(2).Join(Witness, accepted: 2, witness: true).FlushAll().Receive(Witness, AckEpoch(1, 1, 202));
        Assert.Equal("Leading/Synchronization", leader.State);
    }

    [Fact]
    public void Leader_that_loses_the_witness_applies_the_transactions_that_are_no_longer_in_memory()
    {
        var leader = Elect(Ts(1, 1, 2), options: new ZabOptions { MaxDiffBytes = 1_000, RecentBytes = 1_000 }).Join(1, accepted: 1);
        leader.Receive(Witness, AckEpoch(1, 1, 202)).Receive(Witness, new ZabMessage.HistoryPart(Z(1, 2), Ts(1, 3, 102))).FlushAll().Disconnect(Witness);
        Assert.Equal((1, "Looking/Election", 102), (leader.Restarts, leader.State, leader.Application.Applied.Count));
    }

    [Fact]
    public void Witness_does_not_keep_a_long_history_in_memory_while_it_is_synchronized()
    {
        var witness = new ZabProbe(1, Configuration(witness: 1), new ZabOptions { IsWitness = true, RecentBytes = 1_000 }).Start().Elect(3);
        witness.Receive(3, new ZabMessage.LeaderInfo(new Epoch(1))).FlushAll().Receive(3, new ZabMessage.SyncDiff(Z(1, 200)));
        for (uint last = 0; last < 200; last += 10)
        {
            witness.Receive(3, new ZabMessage.Proposals(Ts(1, last + 1, last + 10), Zxid.Zero)).FlushAll();
            Assert.InRange(witness.Peer.History.RecentLog.Bytes, 1, 2_000);
        }

        witness.Receive(3, new ZabMessage.NewLeader(new Epoch(1), Z(1, 200))).FlushAll().Receive(3, new ZabMessage.UpToDate(Z(1, 200)));
        Assert.Equal(("Following/Broadcast", 200, 0), (witness.State, witness.Application.Applied.Count, witness.Restarts));
    }

    [Fact]
    public void Slow_witness_does_not_count_as_backlog_for_clients()
    {
        var leader = new ZabProbe(2, Configuration()).Start().Elect(2).Join(Witness, accepted: 0, witness: true).FlushAll();
        leader.Receive(Witness, AckEpoch(0, 0, 0)).FlushAll().Receive(Witness, new ZabMessage.AckNewLeader(Zxid.Zero)).Propose("a", "b", "c").FlushAll();
        Assert.Equal(0, leader.Peer.LargestBacklog(new Now(leader.Time, leader.Time)));
    }

    [Fact]
    public void Leader_steps_down_when_the_witness_disconnects_before_its_history_is_complete()
    {
        var leader = Elect(Ts(1, 1, 2)).Receive(Witness, AckEpoch(1, 1, 4)).Receive(Witness, new ZabMessage.HistoryPart(Z(1, 2), Ts(1, 3, 3))).Disconnect(Witness);
        Assert.Equal(("Looking/Election", Z(1, 3)), (leader.State, leader.Peer.LastLogged));
    }

    [Theory]
    [InlineData(1, 2, "3: PART after 1.2: 1.3..2.2")]
    [InlineData(1, 9, "3: PART after 1.3: nothing")]
    [InlineData(3, 1, "3: PART after 3.0: nothing")]
    public void Witness_answers_with_the_transactions_after_the_last_common_one(int epoch, uint counter, string expected)
    {
        var witness = new ZabProbe(1, Configuration(witness: 1), new ZabOptions { IsWitness = true }).Seed(2, [.. Ts(1, 1, 3), .. Ts(2, 1, 2)]).Start().Elect(3);
        witness.Receive(3, new ZabMessage.LeaderInfo(new Epoch(4))).FlushAll().TakeSent();
        witness.Receive(3, new ZabMessage.HistoryRequest(Z(epoch, counter))).CompleteAllReads();
        Assert.Equal([expected], witness.TakeSent());
    }

    [Fact]
    public void Other_learners_wait_while_the_leader_takes_a_long_history()
    {
        var learner = new ZabProbe(1, Configuration()).Start().Elect(2).Receive(2, new ZabMessage.LeaderInfo(new Epoch(1))).FlushAll();
        for (var i = 0; i < 40; i++)
        {
            learner.Wait(1_500).Receive(2, new ZabMessage.Ping(Zxid.Zero));
            Assert.Equal("Following/Synchronization", learner.State);
        }

        Assert.Equal("Looking/Election", learner.Wait(10_500).State);
    }

    [Fact]
    public void Witness_never_leads()
    {
        var witness = new ZabProbe(3, Configuration(), new ZabOptions { IsWitness = true }).Start().Elect(3);
        Assert.Equal("Looking/Election", witness.State);
    }

    [Fact]
    public void Leader_is_irreplaceable_while_the_others_lack_what_the_witness_has_dropped()
    {
        var leader = new ZabProbe(2, Configuration()).Start().Elect(2).Join(Witness, accepted: 0, witness: true).FlushAll();
        leader.Receive(Witness, AckEpoch(0, 0, 0)).FlushAll().Receive(Witness, new ZabMessage.AckNewLeader(Zxid.Zero)).Propose("a", "b", "c").FlushAll();
        leader.Receive(Witness, new ZabMessage.Ack(Z(1, 3)), new ZabMessage.Pong());
        Assert.False(leader.Peer.IsIrreplaceable);

        // The other server has not joined since the epoch began, so it has none of its transactions.
        leader.Receive(Witness, new ZabMessage.Pong(Z(1, 2)));
        Assert.True(leader.Peer.IsIrreplaceable);
        leader.Join(1, accepted: 0).Receive(1, AckEpoch(0, 0, 0));
        Assert.True(leader.Peer.IsIrreplaceable);

        leader.CompleteAllReads().Receive(1, new ZabMessage.AckNewLeader(Z(1, 3)));
        Assert.False(leader.Peer.IsIrreplaceable);
        leader.Disconnect(1).Receive(Witness, new ZabMessage.Pong(Z(1, 3)));
        Assert.False(leader.Peer.IsIrreplaceable);
        leader.Propose("d").FlushAll().Receive(Witness, new ZabMessage.Pong(Z(1, 4)));
        Assert.True(leader.Peer.IsIrreplaceable);
    }

    private static QuorumConfiguration Configuration(int witness = Witness) =>
        new(Zxid.Zero, Enumerable.Range(1, 3).Select(id => new Member(new ServerId(id), id == witness ? MemberRole.Witness : MemberRole.Participant)));

    /// <summary>Makes server 2 the elected leader, and the witness join it.</summary>
    private static ZabProbe Elect(Txn[] log, int accepted = 1, ZabOptions? options = null)
    {
        var leader = new ZabProbe(2, Configuration(), options).Seed(1, log).Start().Elect(2).Join(Witness, accepted, witness: true).FlushAll();
        leader.TakeSent();
        return leader;
    }

    private static ZabMessage.AckEpoch AckEpoch(int current, int epoch, uint counter) => new(new Epoch(current), Z(epoch, counter), Zxid.Zero, true);
}
