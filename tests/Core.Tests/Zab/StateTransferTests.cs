using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests when a leader sends its state, and what a learner keeps of its old log.</summary>
public sealed class StateTransferTests
{
    [Fact]
    public void Snapshot_waits_until_it_contains_all_that_the_learner_may_have_acknowledged()
    {
        var leader = FormerFollower().Discover(2, 3).Promise(2, Z(1, 3)).FlushAll();

        Assert.Equal(
            ["3: TRUNC to 2.2", "3: NEWLEADER 3 at 2.2"],
            leader.Promise(3, Z(2, 3), oldest: Z(1, 3)).TakeSent());
        Assert.Empty(leader.Join(3, 2).Promise(3, Z(2, 3), oldest: Z(2, 3)).TakeSent());
        Assert.Equal(
            ["2: UPTODATE at 2.2", "3: SNAP at 2.2", "3: CHUNK 0 last", "3: NEWLEADER 3 at 2.2"],
            leader.Answer(2, new AckNewLeader(Z(2, 2))));
    }

    [Fact]
    public void Leader_reloads_if_its_quorum_needs_a_snapshot_of_unapplied_transactions()
    {
        var leader = FormerFollower().Discover(2).Promise(2, Z(1, 4), oldest: Z(1, 4)).FlushAll();
        var old = leader.Peer;

        Assert.Equal(0, leader.WaitWith(2_000, 2).Restarts);
        Assert.Equal(["2: PING", "2: LEAVING"], leader.Drain().Wait(250).TakeSent());
        Assert.Equal(Z(2, 2), leader.Application.LastApplied);
        Assert.Empty(leader.Call(e => old.Step(new ZabInput.Elected(new(2)), default, e)).TakeSent());
        Assert.Equal(
            (ReplicaRole.Looking, ZabPhase.Election, null, null),
            (old.Role, old.Phase, old.Leader, old.NextDeadline));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Snapshot_that_covers_the_log_of_the_learner_is_sent_at_once(bool isWitness)
    {
        var leader = FormerFollower().Elect(1).Join(2, 1, witness: isWitness).FlushAll().Promise(2, default);

        Assert.Equal(
            ["2: SNAP at 1.3", "2: CHUNK 0 last", "2: PROPOSAL 2.1..2.2", "2: NEWLEADER 3 at 2.2"],
            leader.CompleteRead(null).TakeSent());
        Assert.Equal(isWitness, leader.Application.Events.Contains("state for a witness"));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(9)]
    public void Copied_state_at_the_start_of_an_epoch_is_never_taken_for_a_part_of_the_log(int recent)
    {
        var leader = new ZabProbe(1, 3).Seed(3, T(1, 1), T(3, 1)).Start(recent).Discover(2);

        Assert.Equal("2: SNAP at 3.1", leader.Promise(2, Z(2, 0), oldest: Z(2, 0)).CompleteAllReads().TakeSent()[0]);
        Assert.Equal(
            "3: SNAP at 3.1",
            leader.Join(3, 3).Promise(3, Z(3, 0), oldest: Z(3, 0)).CompleteAllReads().TakeSent()[0]);
    }

    [Fact]
    public void Log_that_is_purged_during_the_search_leads_to_a_snapshot()
    {
        var leader = new ZabProbe(1, 3).Seed(3, T(1, 1), T(3, 1)).Start(0).Discover(2).Promise(2, Z(1, 2));

        Assert.Empty(leader.Step(new ZabInput.LogRead(77, null)).TakeSent());
        Assert.Equal("2: SNAP at 3.1", leader.CompleteRead(null).TakeSent()[0]);
    }

    [Theory]
    [InlineData(66, "2: SNAP at 1.3", 0)]
    [InlineData(67, "2: DIFF to 1.3", 1)]
    public void Large_difference_is_recognized_without_a_read_and_a_small_one_commits_nothing(
        int limit, string first, int reads)
    {
        var leader = Started(options: new() { MaxDiffBytes = limit }).Start(1).Discover(2).Promise(2, Z(1, 1));

        Assert.Equal(reads, leader.Reads.Count);
        Assert.Equal(first, leader.CompleteAllReads().TakeSent()[0]);
        Assert.All(leader.Messages.OfType<Proposals>(), m => Assert.Equal(Zxid.Zero, m.Committed));
    }

    [Fact]
    public void Writes_during_a_snapshot_follow_from_the_log_whatever_their_size()
    {
        var options = new ZabOptions { MaxDiffBytes = 0, MaxBatchBytes = 20, SnapshotWindow = 1, RecentBytes = 1 };
        var leader = Started("po", options).Establish().Join(2, 1).Promise(2, Z(1, 4), Z(1, 4)).Drain();
        Assert.Empty(leader.Propose("a", "b").FlushAll().TakeSent());

        leader.Receive(2, new SnapshotChunkReceived(0), new SnapshotChunkReceived(1)).Drain().CompleteAllReads();

        Assert.Equal("2: NEWLEADER 2 at 2.2", leader.TakeSent()[^1]);
        Assert.All(leader.Messages.OfType<Proposals>(), m => Assert.Equal(m.Txns[^1].Zxid, m.Committed));
    }

    [Fact]
    public void Observer_gets_no_state_before_the_epoch_is_established()
    {
        var leader = Started("pppo").Discover(2, 4).Promise(2, Z(1, 3));

        Assert.Empty(leader.Promise(4, Z(1, 4), Z(1, 4)).TakeSent());
    }

    [Fact]
    public void Observer_with_an_uncommitted_proposal_waits_for_its_commit()
    {
        var leader = Started("po").Establish().Propose("a").Join(2, 2, observer: true);

        Assert.Empty(leader.Promise(2, Z(2, 1)).TakeSent());
        Assert.Equal(["2: DIFF to 2.1", "2: NEWLEADER 2 at 2.1"], leader.FlushAll().TakeSent());
        Assert.Equal([new LearnerPosition(new(2), false, Z(2, 1))], leader.Peer.Learners);
        Assert.Equal("2: PROPOSAL 2.2", leader.Propose("b").Join(2, 2).Promise(2, Z(2, 1)).TakeSent()[1]);
    }

    [Fact]
    public void Leader_without_its_state_sends_none_and_reloads_if_the_copy_is_abandoned()
    {
        var leader = Started().Establish(2);
        var (peer, application) = (leader.Peer, leader.Application);
        leader.Call(peer.BeginCopiedState).Application.IsStateReleased = true;

        Assert.False(peer.CanPropose);
        Assert.Empty(leader.Join(3, 1).Promise(3, Z(1, 4), Z(1, 4)).TakeSent());
        Assert.Empty(leader.Call(peer.AbandonCopiedState).Writes);
        Assert.Equal(1, leader.Wait(1).Restarts);
        Assert.Equal(Looking, application.Events[^1]);
    }

    [Fact]
    public void Copied_state_is_installed_whole_or_abandoned()
    {
        var leader = Started().Establish(2);
        var peer = leader.Peer;
        ZabProbe Store(uint counter) => leader.Call(e => peer.StoreCopiedState(Z(2, counter), e));

        Assert.Equal(["begin state at 2.5"], Store(5).Writes);
        Assert.Equal(["abandon state"], leader.Call(peer.BeginCopiedState).Writes);
        Store(6).Call(e => peer.CompleteCopiedState(leader.Application.BeginRestore().Complete, e));
        Assert.Equal(["install state at 2.6"], leader.Writes);
        Assert.Empty(leader.Call(peer.AbandonCopiedState).Writes);
        peer.ProposeCopied(T(2, 7));
        Assert.Throws<InvariantViolationException>(() => peer.ProposeCopied(T(2, 9)));
        Assert.Throws<InvariantViolationException>(() => peer.ProposeCopied(T(3, 1)));
        Assert.Equal(Z(2, 8), peer.NextZxid);
        Assert.Throws<InvariantViolationException>(() => Store(6));
        Assert.Equal(["abandon state"], Store(9).Disconnect(2).Writes);
        Assert.Empty(leader.Call(peer.AbandonCopiedState).Writes);
    }

    [Theory]
    [InlineData(3, 3, 3, false)]
    [InlineData(5, 4, 5, true)]
    public void Truncation_removes_later_lists_and_pending_confirmations(
        uint keep, uint first, uint second, bool keepsList)
    {
        var history = Started().Peer.History;
        history.Append([T(1, 4)], []);
        history.Append([TxnText.Reconfiguration(1, 5, Servers("p")), T(1, 6)], []);

        Assert.False(history.Truncate(Z(1, keep), []));

        Assert.Equal((Z(1, 3), keepsList), (history.LastDurable, history.Configurations.IsAnyPending));
        history.Confirm(1);
        Assert.Equal(Z(1, first), history.LastDurable);
        history.Confirm(2);
        Assert.Equal(Z(1, second), history.LastDurable);
    }

    [Fact]
    public void Truncation_below_the_log_in_memory_moves_the_end_of_the_log()
    {
        var history = Started().Start(1).Peer.History;

        Assert.True(history.Truncate(Z(1, 1), []));
        Assert.Equal((Z(1, 1), Z(1, 1), 0), (history.LastLogged, history.LastDurable, history.RecentLog.Bytes));
    }

    [Fact]
    public void Snapshot_replaces_the_pending_lists_and_is_durable_only_by_its_own_write()
    {
        var server = Started().Elect(3).Receive(3, new LeaderInfo(new(2))).FlushAll();
        var (history, state) = (server.Peer.History, new ArrayBufferWriter<byte>());
        Write(state, TxnText.Reconfiguration(1, 5, Servers("pppp")));
        server.Receive(3, new SyncDiff(default), new Proposals([TxnText.Reconfiguration(2, 1, Servers("p"))], default));

        server.Receive(3, new SyncSnapshot(Z(1, 5), default), new SnapshotChunk(0, true, state.WrittenMemory));

        Assert.Equal((Zxid.Zero, Z(1, 5)), (server.Peer.Configuration.Version, server.Peer.Summary.Proposed!.Version));
        Assert.Equal((Zxid.Zero, 0), (history.LastDurable, history.RecentLog.Bytes));
        Assert.Null(server.Flush(1).WaitWith(5_000, 3).Peer.DiskHangsSince);
        Assert.Equal(Zxid.Zero, history.LastDurable);
        Assert.Equal(Z(1, 5), server.FlushAll().Peer.History.LastDurable);
    }

    [Fact]
    public void Every_logged_list_after_the_committed_one_is_in_force_after_a_restart()
    {
        Txn[] log = [TxnText.Reconfiguration(1, 1, Servers("ppppp")), TxnText.Reconfiguration(1, 2, Servers("pooop")),
            TxnText.Reconfiguration(1, 3, Servers("p"))];
        var lists = new ZabProbe(1, 1).Seed(1, log).Start().Peer.History.Configurations;

        Assert.False(lists.IsQuorum([new(1), new(5)]));
        Assert.False(lists.IsQuorumWithout([new(5)]));
        Assert.True(lists.IsQuorumWithout([new(2)]));
        Assert.Equal((true, false), (lists.Contains(new(5)), lists.IsParticipant(new(6))));
        Assert.False(new ZabProbe(1, Servers("p", Z(1, 3))).Seed(1, log).Start().Peer.IsReconfiguring);
    }

    [Fact]
    public void Memory_keeps_the_transactions_that_are_not_both_durable_and_applied()
    {
        var server = Started(options: new() { RecentTxns = 1 }).Follow();
        var log = server.Peer.History.RecentLog;
        Assert.Equal(Z(1, 2), log.Before);

        server.Receive(3, new Proposals(Ts(2, 1, 4), Z(2, 2)));
        Assert.Equal(Z(1, 3), log.Before);
        server.FlushAll();
        Assert.Equal(Z(2, 2), log.Before);
        Assert.Equal(99, server.Receive(3, new Proposals(Ts(2, 5, 99), Z(2, 99))).Application.Delivered.Count);
    }

    [Fact]
    public void Leader_keeps_more_transactions_in_memory_while_a_learner_catches_up()
    {
        var leader = Started("po", new() { RecentTxns = 1 }).Establish().Join(2, 1).Promise(2, Z(1, 1));

        Assert.Equal(3, leader.Propose("a", "b").FlushAll().Peer.History.RecentLog.Count);
        Assert.Equal(1, leader.CompleteAllReads().Peer.History.RecentLog.Count);
    }

    [Fact]
    public void Batches_in_transit_are_limited_by_their_size()
    {
        var window = new LogBatchWindow();
        window.Send(1, 16 << 20);

        Assert.False(window.HasCapacity);
        window.Receive(1);
        Assert.True(window.HasCapacity);
    }

    [Fact]
    public void Snapshot_at_the_last_commit_is_written_and_confirmed_chunk_by_chunk()
    {
        var server = Started().Follow().Disconnect(3).Elect(3).Receive(3, new LeaderInfo(new(2)));
        server.Receive(3, new SyncSnapshot(Z(1, 3), default));

        Assert.Equal(["3: CHUNK RECEIVED 0"], server.Answer(3, new SnapshotChunk(0, false, default)));
        Assert.Equal(
            ["part of state", "install state at 1.3"],
            server.Receive(3, new SnapshotChunk(1, true, default)).Writes);
        Assert.Empty(server.Answer(3, new NewLeader(new(2), Z(1, 3))));
        Assert.Equal(["3: ACK NEWLEADER at 1.3"], server.FlushAll().TakeSent());
    }

    [Fact]
    public void Commit_goes_to_no_learner_that_still_reads_the_log()
    {
        var leader = Started("po").Establish().Join(2, 1).Promise(2, default);

        Assert.Equal(
            ["2: DIFF to 1.3", "2: PROPOSAL 1.1", "2: PROPOSAL 1.2..2.1", "2: NEWLEADER 2 at 2.1"],
            leader.Propose("a").FlushAll().CompleteRead([T(1, 1)]).TakeSent());
        Assert.Equal([Z(1, 1), Z(2, 1)], leader.Messages.OfType<Proposals>().Select(m => m.Committed));
    }

    [Fact]
    public void Shared_messages_are_created_again_after_a_heartbeat()
    {
        var leader = Started().Establish(2).Propose("a").Wait(250).Join(3, 1);

        Assert.Equal(
            ["3: DIFF to 2.1", "3: PROPOSAL 2.1", "3: NEWLEADER 2 at 2.1"],
            leader.Promise(3, Z(1, 3)).TakeSent());
    }

    [Fact]
    public void Receipt_releases_at_most_two_chunks_beyond_the_smallest_window()
    {
        var window = new SnapshotChunkWindow(1);
        for (var now = 5; now < 100; now += 5)
        {
            var before = window.Next;
            while (window.HasCapacity)
            {
                window.Send(now - 5);
            }

            Assert.Equal(before == 0 ? 1 : 2, window.Next - before);
            while (window.IsAwaited)
            {
                window.Receive(now);
            }
        }
    }

    /// <summary>Has logged 2.1 and 2.2, but has applied only 1.3.</summary>
    private static ZabProbe FormerFollower() =>
        Started().Follow().Receive(3, new Proposals(Ts(2, 1, 2), default)).FlushAll().Disconnect(3);
}
