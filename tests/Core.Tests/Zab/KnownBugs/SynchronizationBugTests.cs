using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab.KnownBugs;

/// <summary>
/// Tests for bugs in ZooKeeper's synchronization that left a learner with another history than its leader. The comment on each test names the
/// mutations of the code that made it fail.
/// </summary>
public sealed class SynchronizationBugTests
{
    // Mutation: COMMIT ignored before UPTODATE. 2.1 was never delivered.
    [Fact]
    public void ZOOKEEPER_4394_a_commit_between_NEWLEADER_and_UPTODATE_takes_effect_with_UPTODATE()
    {
        var follower = Acknowledged();
        follower.Receive(3, new ZabMessage.Proposals([T(2, 1)], Z(1, 2)), new ZabMessage.Commit(Z(2, 1))).FlushAll();
        Assert.Empty(follower.Application.Delivered);
        Assert.Equal(["3: ACK 2.1"], follower.TakeSent());

        follower.Receive(3, new ZabMessage.UpToDate(Z(1, 2)));

        Assert.Equal(["1.1", "1.2", "2.1"], follower.Application.Delivered.Select(Text));
        Assert.Equal(("Following/Broadcast", Z(2, 1)), (follower.State, follower.Peer.LastCommitted));
    }

    // Mutation: a follower, and then a leader, reported Broadcast before it had applied the synchronized transactions. Nothing was applied at that time.
    [Fact]
    public void ZOOKEEPER_3023_server_enters_broadcast_only_after_applying_the_synchronized_history()
    {
        var follower = Acknowledged();
        Zxid? appliedThen = null;
        follower.Application.OnRole = (_, phase) => appliedThen = phase == ZabPhase.Broadcast ? follower.Application.LastApplied : appliedThen;
        follower.Receive(3, new ZabMessage.UpToDate(Z(1, 2)));
        Assert.Equal(Z(1, 2), appliedThen);

        var leader = new ZabProbe(3, 3).Seed(1, Ts(1, 1, 2)).Start();
        leader.Application.OnRole = (_, phase) =>
            appliedThen = phase == ZabPhase.Broadcast ? leader.Peer.LastCommitted : appliedThen;
        Lead(leader, 2, Z(1, 2));
        Assert.Equal(Z(1, 2), appliedThen);
    }

    // Mutation: proposals between the ACK of NEWLEADER and UPTODATE ignored. The next one left a gap, and server 2 never served clients.
    [Fact]
    public void ZOOKEEPER_4925_proposals_between_NEWLEADER_and_UPTODATE_leave_no_gap_in_the_log()
    {
        var net = new ZabNetwork(3).StartAll();
        var leader = net.Lead(3, 3, 1);
        leader.Propose("before");
        net.Settle();

        // Server 2 joins. Its acknowledgement stays in transit while more is proposed and committed.
        net[2].Step(new ZabInput.Elected(new ServerId(3)));
        net.Settle(except: (from, to) => (from, to) == (2, 3) && net[3].Peer.Phase == ZabPhase.Broadcast && net[2].Peer.CurrentEpoch == net[3].Peer.CurrentEpoch);
        Assert.NotEqual(ZabPhase.Broadcast, net[2].Peer.Phase);
        foreach (var text in new[] { "a", "b", "c" })
        {
            leader.Propose(text);
            net.Settle(except: (from, to) => (from, to) == (2, 3));
        }

        net.Settle();
        Assert.Equal(ZabPhase.Broadcast, net[2].Peer.Phase);
        net.Crash(3);
        net.Crash(1, 0);
        net[1].Disk.Image.Truncate(net[1].Disk.Log[0].Zxid);
        net[1].Start();
        net.Lead(2, 2, 1);
        net.AssertAgreement(1, 2);
        Assert.Equal(["before", "a", "b", "c"], net[1].Application.Applied.Select(Text));
        Assert.Empty(net[1].Faults);
    }

    // Mutation: an incomplete state not abandoned. It remained on the disk.
    [Fact]
    public void ZOOKEEPER_3642_partially_received_snapshot_is_discarded()
    {
        var follower = Discovered(accepted: 2).Receive(3, new ZabMessage.SyncSnapshot(Z(1, 9), Z(1, 9)), Chunk(0, last: false, Ts(1, 1, 5)));
        follower.TakeSent();
        follower.Disconnect(3);
        Assert.Equal(["abandon state"], follower.Writes);
        follower.FlushAll();
        Assert.Equal((Z(1, 2), "1.1 1.2"), (follower.Peer.LastLogged, Applied(follower)));

        // The next leader's DIFF builds on the history that the follower reports.
        follower.Elect(2).Receive(2, new ZabMessage.LeaderInfo(new Epoch(3))).FlushAll();
        Assert.Contains("2: ACKEPOCH 1 0.0..1.2", follower.TakeSent());
        Finish(follower, 2, 3, [T(1, 3)], Z(1, 3));
        Assert.Equal("1.1 1.2 1.3", Applied(follower));
        Assert.Equal(Ts(1, 1, 3).Select(t => t.Zxid), follower.Disk.Log.Select(t => t.Zxid));
    }

    // Mutation: a state considered complete up to the end of its leader's log. The follower reported that it had 1.9.
    [Fact]
    public void ZOOKEEPER_3642_snapshot_received_without_its_log_tail_counts_only_up_to_its_own_zxid()
    {
        // The snapshot is fuzzy: 1.6 was applied while it was taken. The leader's log continued to 1.9, and the leader crashes before it has sent the rest.
        var follower = Discovered(accepted: 2).Receive(3, new ZabMessage.SyncSnapshot(Z(1, 5), Z(1, 9)), Chunk(0, last: true, Ts(1, 1, 6)));
        follower.Disconnect(3).FlushAll();
        Assert.Equal((Z(1, 5), Z(1, 5)), (follower.Peer.LastLogged, follower.Disk.Image.LogStart));
        follower.TakeSent();

        follower.Elect(2).Receive(2, new ZabMessage.LeaderInfo(new Epoch(3))).FlushAll();
        Assert.Equal(["2: FOLLOWERINFO 2", "2: ACKEPOCH 1 1.5..1.5"], follower.TakeSent());
        Finish(follower, 2, 3, Ts(1, 6, 7), Z(1, 7));
        Assert.Equal("1.1 1.2 1.3 1.4 1.5 1.6 1.7", Applied(follower));
    }

    // Mutation: no restart after a truncation of applied transactions. 2.2 stayed in memory with the log at 2.1, which the invariants detected.
    [Fact]
    public void ZOOKEEPER_2845_truncation_removes_uncommitted_transactions_from_log_and_memory()
    {
        // Logged but not applied: truncated without a restart.
        var follower = Serving();
        follower.Receive(3, new ZabMessage.Proposals([T(2, 1)], Z(1, 2))).FlushAll();
        follower.Disconnect(3).Elect(2).Receive(2, new ZabMessage.LeaderInfo(new Epoch(3))).FlushAll();
        follower.Receive(2, new ZabMessage.SyncTruncate(Z(1, 2), Z(1, 2)));
        Finish(follower, 2, 3, [], Z(1, 2), diff: false);
        Assert.Equal((0, "1.1 1.2", Z(1, 2)), (follower.Restarts, Applied(follower), follower.Disk.Last));

        // At a start everything in the log is applied, so the state must be rebuilt from the disk.
        var restarted = new ZabProbe(1, 3).Seed(2, T(1, 1), T(1, 2), T(2, 1), T(2, 2)).Start().Elect(2);
        restarted.Receive(2, new ZabMessage.LeaderInfo(new Epoch(3))).FlushAll();
        restarted.Receive(2, new ZabMessage.SyncTruncate(Z(2, 1), Z(2, 1)));
        Assert.Equal((1, "1.1 1.2 2.1", Z(2, 1), Z(2, 1)), (restarted.Restarts, Applied(restarted), restarted.Disk.Last, restarted.Peer.LastLogged));
        Assert.Equal("Looking/Election", restarted.State);
    }

    // Mutations: NEWLEADER acknowledged immediately, before the truncation was durable; and no restart after a truncation of applied transactions:
    // memory stayed at 2.3 with the log at 2.1, which the invariants detected.
    [Fact]
    public void ZOOKEEPER_5094_log_truncation_is_acked_when_durable_and_repeated_after_a_crash()
    {
        // The truncated transactions were not applied in this incarnation, so the follower does not restart, and the test can observe the acknowledgement.
        var follower = Serving();
        follower.Receive(3, new ZabMessage.Proposals(Ts(2, 1, 3), Z(1, 2))).FlushAll();
        follower.Disconnect(3).Elect(2).Receive(2, new ZabMessage.LeaderInfo(new Epoch(3))).FlushAll();
        follower.TakeSent();
        follower.Receive(2, new ZabMessage.SyncTruncate(Z(2, 1), Z(2, 1)), new ZabMessage.NewLeader(new Epoch(3), Z(2, 1)));
        Assert.Empty(follower.TakeSent());

        // The power fails before the truncation. The log is complete, and the vote and the next ACKEPOCH report that.
        follower.Disk.Crash(0);
        follower.Start().Elect(2).Receive(2, new ZabMessage.LeaderInfo(new Epoch(3))).FlushAll();
        Assert.Equal(["2: FOLLOWERINFO 3", "2: ACKEPOCH 2 0.0..2.3 again"], follower.TakeSent());
        follower.Receive(2, new ZabMessage.SyncTruncate(Z(2, 1), Z(2, 1)));
        Assert.Equal((1, Z(2, 1), Z(2, 1)), (follower.Restarts, follower.Peer.LastLogged, follower.Application.LastApplied));
    }

    // Mutation: a DIFF only if memory contains transactions. A learner with the whole log was requested to truncate it.
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(4)]
    public void ZOOKEEPER_3526_leader_with_few_transactions_in_memory_reads_older_ones_from_its_log(int remembered)
    {
        // As after a time in read-only mode without a leader, or after any start: memory contains only the newest part of the log, or nothing.
        foreach (var last in new[] { 20u, 18u, 7u })
        {
            var leader = new ZabProbe(3, 3).Seed(1, Ts(1, 1, 20)).Start(recent: remembered).Elect(3).Join(2, accepted: 1);
            leader.FlushAll();
            leader.TakeSent();
            leader.Receive(2, new ZabMessage.AckEpoch(new Epoch(1), Z(1, last), Zxid.Zero, true)).CompleteAllReads();
            var sent = leader.TakeSent();
            Assert.Equal("2: DIFF to 1.20", sent[0]);
            Assert.Equal("2: NEWLEADER 2 at 1.20", sent[^1]);
            Assert.All(sent[1..^1], m => Assert.StartsWith("2: PROPOSAL", m));
            Assert.Equal(last == 20, sent.Length == 2);
        }
    }

    // Mutation: a commit target of 0 treated as missing. The leader of an empty ensemble stayed in Synchronization.
    [Fact]
    public void ZOOKEEPER_4352_leader_with_an_empty_log_serves_and_sends_a_snapshot_at_zxid_0()
    {
        var leader = new ZabProbe(3, 3).Start();
        Lead(leader, 2, Zxid.Zero);
        Assert.Equal(("Leading/Broadcast", Zxid.Zero), (leader.State, leader.Peer.LastCommitted));

        // A learner with transactions that no other server has is not requested to truncate to zxid 0, where its log may not begin.
        leader.Join(1, accepted: 1).TakeSent();
        leader.Receive(1, new ZabMessage.AckEpoch(new Epoch(1), Z(1, 5), Z(1, 3), false));
        Assert.Equal(["1: SNAP at 0.0", "1: CHUNK 0 last", "1: NEWLEADER 1 at 0.0"], leader.TakeSent());
    }

    // Mutation: the check for gaps removed. 1.5 was appended after 1.3.
    [Fact]
    public void ZOOKEEPER_2846_follower_rejects_proposals_with_a_gap_before_it_logs_them()
    {
        var follower = Discovered(accepted: 2).Receive(3, new ZabMessage.SyncDiff(Z(1, 9)));
        follower.Receive(3, new ZabMessage.Proposals([T(1, 3), T(1, 5)], Zxid.Zero));
        Assert.Empty(follower.Writes);
        Assert.Equal(("Looking/Election", Z(1, 2)), (follower.State, follower.Peer.LastLogged));
        Assert.Equal(["3: its proposals are refused: gap: 0x100000005 does not directly follow 0x100000003"], follower.Faults);
    }

    // Mutation: a read without an answer treated as the end of the log. 1.19 followed 1.8.
    [Fact]
    public void ZOOKEEPER_2846_leader_sends_a_snapshot_if_its_log_is_purged_during_synchronization()
    {
        var leader = new ZabProbe(3, 3, new ZabOptions { MaxBatchBytes = 1 }).Seed(1, Ts(1, 1, 20)).Start(recent: 2);
        leader.Elect(3).Join(2, accepted: 1).FlushAll();
        leader.TakeSent();
        leader.Receive(2, new ZabMessage.AckEpoch(new Epoch(1), Z(1, 7), Zxid.Zero, true));
        leader.CompleteRead([T(1, 8)]).CompleteRead(null);
        Assert.Equal(["2: DIFF to 1.20", "2: PROPOSAL 1.8", "2: PING", "2: SNAP at 1.20"], leader.TakeSent()[..4]);
    }

    // Mutation: the transactions read not checked. There was no exception, and 1.10 was sent after 1.8.
    [Fact]
    public void ZOOKEEPER_2846_leader_with_a_gap_in_its_own_log_throws_instead_of_sending_it()
    {
        var leader = new ZabProbe(3, 3).Seed(1, Ts(1, 1, 20)).Start(recent: 2).Elect(3).Join(2, accepted: 1);
        leader.FlushAll().Receive(2, new ZabMessage.AckEpoch(new Epoch(1), Z(1, 7), Zxid.Zero, true));
        var error = Assert.Throws<InvariantViolationException>(() => leader.CompleteRead([T(1, 8), T(1, 10)]));
        Assert.Contains("gap between 0x100000008 and 0x10000000a", error.Message, StringComparison.Ordinal);
        Assert.DoesNotContain(leader.TakeSent(), m => m.Contains("PROPOSAL", StringComparison.Ordinal));
    }

    // Mutation: the transactions in memory considered sent when the learner goes live. 1.19 to 2.2 were missing.
    [Fact]
    public void ZOOKEEPER_4785_proposals_made_during_a_learners_synchronization_follow_without_a_gap()
    {
        var leader = new ZabProbe(3, 3).Seed(1, Ts(1, 1, 20)).Start(recent: 2);
        Lead(leader, 2, Z(1, 20));
        leader.Join(1, accepted: 1).Receive(1, new ZabMessage.AckEpoch(new Epoch(1), Z(1, 15), Zxid.Zero, true));
        leader.TakeSent();
        leader.Propose("a", "b").FlushAll().Receive(2, new ZabMessage.Ack(Z(2, 2)));
        Assert.Equal(Z(2, 2), leader.Peer.LastCommitted);
        Assert.Equal(["2: PROPOSAL 2.1..2.2", "2: ACK 2.2"], leader.TakeSent());

        leader.CompleteAllReads();
        Assert.Equal(["1: DIFF to 1.20", "1: PROPOSAL 1.16..1.18", "1: PROPOSAL 1.19..2.2", "1: NEWLEADER 2 at 2.2"], leader.TakeSent());

        // Later transactions are not lost either.
        leader.Propose("c");
        Assert.Equal(["1: PROPOSAL 2.3", "2: PROPOSAL 2.3"], leader.TakeSent());
    }

    /// <summary>A follower of server 3 with 1.1 and 1.2 that has reported its history.</summary>
    private static ZabProbe Discovered(int accepted)
    {
        var follower = new ZabProbe(1, 3).Seed(1, Ts(1, 1, 2)).Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(accepted)));
        follower.FlushAll().TakeSent();
        return follower;
    }

    /// <summary>A follower of server 3 that was empty, was sent 1.1 and 1.2, and has acknowledged epoch 2.</summary>
    private static ZabProbe Acknowledged()
    {
        var follower = new ZabProbe(1, 3).Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(2))).FlushAll();
        follower.Receive(3, new ZabMessage.SyncDiff(Z(1, 2)), new ZabMessage.Proposals(Ts(1, 1, 2), Zxid.Zero), new ZabMessage.NewLeader(new Epoch(2), Z(1, 2)));
        follower.FlushAll().TakeSent();
        return follower;
    }

    private static ZabProbe Serving()
    {
        var follower = Acknowledged().Receive(3, new ZabMessage.UpToDate(Z(1, 2)));
        Assert.Equal("Following/Broadcast", follower.State);
        follower.TakeSent();
        return follower;
    }

    private static void Finish(ZabProbe follower, int leader, int epoch, Txn[] missing, Zxid end, bool diff = true)
    {
        if (diff)
        {
            follower.Receive(leader, new ZabMessage.SyncDiff(end));
        }

        if (missing.Length > 0)
        {
            follower.Receive(leader, new ZabMessage.Proposals(missing, Zxid.Zero));
        }

        follower.Receive(leader, new ZabMessage.NewLeader(new Epoch(epoch), end)).FlushAll();
        follower.Receive(leader, new ZabMessage.UpToDate(end));
        Assert.Equal(("Following/Broadcast", end), (follower.State, follower.Peer.LastCommitted));
    }

    private static void Lead(ZabProbe leader, int with, Zxid end)
    {
        var epoch = leader.Peer.AcceptedEpoch;
        leader.Elect(leader.Self.Value).Join(with, epoch.Value).FlushAll();
        leader.Receive(with, new ZabMessage.AckEpoch(epoch, end, Zxid.Zero, true)).FlushAll();
        leader.Receive(with, new ZabMessage.AckNewLeader(end));
        Assert.Equal("Leading/Broadcast", leader.State);
    }

    private static ZabMessage.SnapshotChunk Chunk(int index, bool last, Txn[] txns)
    {
        var output = new System.Buffers.ArrayBufferWriter<byte>();
        foreach (var txn in txns)
        {
            Write(output, txn);
        }

        return new ZabMessage.SnapshotChunk(index, last, output.WrittenMemory);
    }

    private static string Applied(ZabProbe probe) => string.Join(' ', probe.Application.Applied.Select(Text));
}
