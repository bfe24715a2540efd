using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests phase 2 of ZAB, synchronization: the choice of DIFF, TRUNC or SNAP, and all messages that follow. The leader's log contains 1.1 to 1.4 and 3.1 to 3.6.</summary>
public sealed class LearnerSynchronizationTests
{
    private static readonly Txn[] Log = [.. Ts(1, 1, 4), .. Ts(3, 1, 6)];

    [Theory]
    // The same end: the leader sends only the new epoch.
    [InlineData(3, 6u, 0, 0u, "DIFF to 3.6|NEWLEADER 4 at 3.6")]
    // Within the leader's log: the leader sends the missing transactions.
    [InlineData(3, 2u, 0, 0u, "DIFF to 3.6|PROPOSAL 3.3..3.6|NEWLEADER 4 at 3.6")]
    [InlineData(1, 4u, 0, 0u, "DIFF to 3.6|PROPOSAL 3.1..3.6|NEWLEADER 4 at 3.6")]
    [InlineData(1, 1u, 0, 0u, "DIFF to 3.6|PROPOSAL 1.2..3.6|NEWLEADER 4 at 3.6")]
    [InlineData(0, 0u, 0, 0u, "DIFF to 3.6|PROPOSAL 1.1..3.6|NEWLEADER 4 at 3.6")]
    // Beyond the leader's log in a common epoch: the learner truncates, then gets the missing transactions.
    [InlineData(3, 9u, 0, 0u, "TRUNC to 3.6|NEWLEADER 4 at 3.6")]
    [InlineData(1, 7u, 0, 0u, "TRUNC to 1.4|PROPOSAL 3.1..3.6|NEWLEADER 4 at 3.6")]
    [InlineData(1, 7u, 1, 4u, "TRUNC to 1.4|PROPOSAL 3.1..3.6|NEWLEADER 4 at 3.6")]
    // The learner cannot truncate its log that far.
    [InlineData(1, 7u, 1, 5u, "SNAP at 3.6|CHUNK 0 last|NEWLEADER 4 at 3.6")]
    [InlineData(3, 9u, 3, 8u, "SNAP at 3.6|CHUNK 0 last|NEWLEADER 4 at 3.6")]
    // An epoch that the leader does not know: the last common transaction is unknown.
    [InlineData(2, 5u, 0, 0u, "SNAP at 3.6|CHUNK 0 last|NEWLEADER 4 at 3.6")]
    [InlineData(2, 1u, 0, 0u, "SNAP at 3.6|CHUNK 0 last|NEWLEADER 4 at 3.6")]
    public void Leader_selects_DIFF_TRUNC_or_SNAP_by_the_last_zxid_of_the_learner(int epoch, uint counter, int oldestEpoch, uint oldestCounter, string expected)
    {
        foreach (var remembered in new[] { int.MaxValue, 8, 2, 0 })
        {
            var leader = new ZabProbe(3, 3).Seed(3, Log).Start(remembered).Elect(3).Join(2, accepted: 3).FlushAll();
            leader.TakeSent();
            leader.Receive(2, new ZabMessage.AckEpoch(new Epoch(Math.Min(epoch, 2)), Z(epoch, counter), Z(oldestEpoch, oldestCounter), true)).CompleteAllReads();
            Assert.Equal(expected, Joined(leader.TakeSent()));
        }
    }

    [Fact]
    public void Learner_behind_the_start_of_the_leaders_purged_log_receives_a_snapshot()
    {
        var leader = new ZabProbe(3, 3).Seed(3, Log);
        leader.Disk.Purge(Z(1, 3));
        leader.Start().Elect(3).Join(2, accepted: 3).FlushAll();
        leader.TakeSent();
        leader.Receive(2, new ZabMessage.AckEpoch(new Epoch(1), Z(1, 2), Zxid.Zero, true));
        Assert.Equal("SNAP at 3.6|CHUNK 0 last|NEWLEADER 4 at 3.6", Joined(leader.TakeSent()));

        leader.Join(1, accepted: 3).TakeSent();
        leader.Receive(1, new ZabMessage.AckEpoch(new Epoch(1), Z(1, 3), Zxid.Zero, true)).CompleteAllReads();
        Assert.Equal("DIFF to 3.6|PROPOSAL 1.4..3.6|NEWLEADER 4 at 3.6", Joined(leader.TakeSent()));
    }

    [Fact]
    public void Leader_sends_a_snapshot_if_the_missing_log_exceeds_the_limit()
    {
        var leader = new ZabProbe(3, 3, new ZabOptions { MaxDiffBytes = 300, MaxBatchBytes = 12, SnapshotWindow = 10 }).Seed(3, Log).Start(recent: 1).Elect(3).Join(2, accepted: 3);
        leader.FlushAll().TakeSent();
        leader.Receive(2, new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true)).CompleteAllReads();
        var sent = leader.TakeSent();
        Assert.Contains("2: SNAP at 3.6", sent);
        Assert.Equal("2: NEWLEADER 4 at 3.6", sent[^1]);
        Assert.Equal("2: DIFF to 3.6", sent[0]);
    }

    [Theory]
    [InlineData(0, "DIFF to 3.1|PROPOSAL 3.1|NEWLEADER 4 at 3.1")]
    [InlineData(1, "SNAP at 3.1|CHUNK 0 last|NEWLEADER 4 at 3.1")]
    public void Transaction_that_no_message_can_hold_is_sent_as_a_part_of_the_state(int excess, string expected)
    {
        var large = Ts(3, 1, 1)[0] with { Payload = new byte[ZabEnvelopeCodec.MaxTxnPayload + excess] };
        var leader = new ZabProbe(3, 3, new ZabOptions { MaxDiffBytes = 1 << 30 }).Seed(3, Ts(3, 1, 1)).Start(0);
        leader.Elect(3).Join(2, accepted: 3).FlushAll().TakeSent();

        leader.Receive(2, new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true)).CompleteRead([large]);

        Assert.Equal(expected, Joined(leader.TakeSent()));
    }

    [Fact]
    public void Snapshot_chunks_are_sent_one_window_at_a_time()
    {
        var leader = new ZabProbe(3, 3, new ZabOptions { MaxBatchBytes = 1, SnapshotWindow = 2 }).Seed(3, Log).Start().Elect(3).Join(2, accepted: 3).FlushAll();
        leader.TakeSent();
        leader.Receive(2, new ZabMessage.AckEpoch(new Epoch(2), Z(2, 5), Zxid.Zero, true));
        Assert.Equal(["2: SNAP at 3.6", "2: CHUNK 0", "2: CHUNK 1"], leader.TakeSent());
        for (var i = 0; i < 7; i++)
        {
            Assert.Equal([$"2: CHUNK {i + 2}"], leader.Receive(2, new ZabMessage.SnapshotChunkReceived(i)).TakeSent());
        }

        Assert.Equal(["2: CHUNK 9 last", "2: NEWLEADER 4 at 3.6"], leader.Receive(2, new ZabMessage.SnapshotChunkReceived(7)).TakeSent());
        Assert.Empty(leader.Receive(2, new ZabMessage.SnapshotChunkReceived(8)).TakeSent());
        Assert.Equal("Leading/Synchronization", leader.State);
    }

    [Fact]
    public void Log_is_sent_no_faster_than_the_learner_receives_it()
    {
        var leader = new ZabProbe(3, 3, new ZabOptions { MaxBatchBytes = 1 }).Seed(3, Ts(3, 1, 40)).Start(recent: 0).Elect(3).Join(2, accepted: 3).FlushAll();
        leader.TakeSent();

        leader.Receive(2, new ZabMessage.AckEpoch(new Epoch(3), Z(3, 10), Zxid.Zero, true)).CompleteAllReads();
        Assert.Equal("DIFF to 3.40|PROPOSAL 3.11..3.26", Joined(leader.TakeSent()));

        leader.Receive(2, new ZabMessage.Pong(default), new ZabMessage.Pong(default)).CompleteAllReads();
        Assert.Equal("PROPOSAL 3.27..3.28", Joined(leader.TakeSent()));

        leader.Receive(2, [.. Enumerable.Repeat(new ZabMessage.Pong(default), 16)]).CompleteAllReads();
        Assert.Equal("PROPOSAL 3.29..3.40|NEWLEADER 4 at 3.40", Joined(leader.TakeSent()));
    }

    [Fact]
    public void Heartbeats_separate_the_batches_from_memory_so_that_a_slow_learner_answers()
    {
        var leader = new ZabProbe(3, 3, new ZabOptions { MaxBatchBytes = 1 }).Seed(3, Ts(3, 1, 12)).Start(recent: 12).Elect(3).Join(2, accepted: 3).FlushAll();
        leader.TakeSent();

        leader.Receive(2, new ZabMessage.AckEpoch(new Epoch(3), Z(3, 10), Zxid.Zero, true));

        Assert.Equal(["2: DIFF to 3.12", "2: PROPOSAL 3.11", "2: PING", "2: PROPOSAL 3.12", "2: NEWLEADER 4 at 3.12"], leader.TakeSent());
    }

    [Fact]
    public void Leader_drops_only_the_learner_if_the_log_is_purged_during_its_snapshot()
    {
        var leader = new ZabProbe(3, 3, new ZabOptions { MaxBatchBytes = 1, SnapshotWindow = 1, RecentBytes = 1 }).Lead(2);
        Commit(1, 2);
        leader.Join(1, accepted: 0).Receive(1, new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true)).CompleteRead(null);
        Assert.Contains("1: SNAP at 1.2", leader.TakeSent());

        Commit(3, 6);
        leader.Receive(1, [.. Enumerable.Range(0, 5).Select(chunk => new ZabMessage.SnapshotChunkReceived(chunk))]);
        Assert.Equal("1: CHUNK 5 last", leader.TakeSent()[^1]);
        leader.CompleteRead(null);

        Assert.StartsWith("1: LEAVING", Assert.Single(leader.TakeSent()), StringComparison.Ordinal);
        Assert.Equal("Leading/Broadcast", leader.State);

        void Commit(uint first, uint last)
        {
            for (var counter = first; counter <= last; counter++)
            {
                leader.Propose("a").FlushAll().Receive(2, new ZabMessage.Ack(Z(1, counter)));
            }
        }
    }

    [Fact]
    public void Elected_server_reloads_if_it_has_missed_a_committed_reconfiguration()
    {
        var server = new ZabProbe(3, 3).Seed(3, Log).Start().Step(new ZabInput.ConfigurationCommitted(Z(3, 9)));

        server.Elect(3);

        Assert.Equal(1, server.Restarts);
    }

    [Fact]
    public void Observer_synchronizes_after_the_epoch_is_established_and_gets_only_committed_txns()
    {
        var leader = new ZabProbe(3, ZabNetwork.Majority(3, observers: 1)).Seed(3, Log).Start().Elect(3).Join(4, accepted: 3, observer: true).Join(2, accepted: 3).FlushAll();
        leader.TakeSent();
        leader.Receive(4, new ZabMessage.AckEpoch(new Epoch(3), Z(3, 2), Zxid.Zero, true));
        Assert.Empty(leader.TakeSent());
        leader.Receive(2, new ZabMessage.AckEpoch(new Epoch(3), Z(3, 6), Zxid.Zero, true)).FlushAll();
        Assert.Equal(["2: DIFF to 3.6", "2: NEWLEADER 4 at 3.6"], leader.TakeSent());
        leader.Receive(2, new ZabMessage.AckNewLeader(Z(3, 6)));
        Assert.Equal(["2: UPTODATE at 3.6", "4: DIFF to 3.6", "4: PROPOSAL 3.3..3.6", "4: NEWLEADER 4 at 3.6"], leader.TakeSent());
        leader.Receive(4, new ZabMessage.AckNewLeader(Z(3, 6)));
        Assert.Equal(["4: UPTODATE at 3.6"], leader.TakeSent());

        leader.Propose("a");
        Assert.Equal(["2: PROPOSAL 4.1"], leader.TakeSent());
        leader.FlushAll().Receive(4, new ZabMessage.Ack(Z(3, 6)));
        Assert.Equal(["2: ACK 4.1"], leader.TakeSent());
        leader.Receive(2, new ZabMessage.Ack(Z(4, 1)));
        Assert.Equal(["4: PROPOSAL 4.1"], leader.TakeSent());
    }

    /// <summary>The messages to one learner, without heartbeats. Consecutive proposals are merged, because their division into messages depends on where they are read from.</summary>
    private static string Joined(string[] sent)
    {
        var parts = new List<string>();
        foreach (var message in sent.Select(m => m[3..]).Where(m => !m.StartsWith("PING", StringComparison.Ordinal)))
        {
            if (message.StartsWith("PROPOSAL", StringComparison.Ordinal) && parts is [.., var previous] && previous.StartsWith("PROPOSAL", StringComparison.Ordinal))
            {
                var first = parts[^1].Split(' ')[1].Split("..")[0];
                var last = message.Split(' ')[1].Split("..")[^1];
                parts[^1] = $"PROPOSAL {first}..{last}";
            }
            else
            {
                parts.Add(message);
            }
        }

        return string.Join('|', parts);
    }
}
