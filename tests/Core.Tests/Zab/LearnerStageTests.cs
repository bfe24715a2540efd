using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests what a learner accepts in each stage, and how long it waits there.</summary>
public sealed class LearnerStageTests
{
    private const int Joined = 0;
    private const int Promising = 1;
    private const int Promised = 2;
    private const int InLog = 3;
    private const int InSnapshot = 4;
    private const int WritingLog = 5;
    private const int WritingEpoch = 6;
    private const int Acknowledged = 7;
    private const int Serving = 8;

    [Theory]
    [InlineData(Joined, "LeaderInfo ConfigurationInfo")]
    [InlineData(Promising, "")]
    [InlineData(Promised, "HistoryRequest SyncDiff SyncTruncate SyncSnapshot")]
    [InlineData(InLog, "SyncSnapshot Proposals NewLeader")]
    [InlineData(InSnapshot, "SnapshotChunk")]
    [InlineData(WritingLog, "Proposals Commit")]
    [InlineData(WritingEpoch, "Proposals Commit")]
    [InlineData(Acknowledged, "Proposals UpToDate Commit ConfirmLeadership")]
    [InlineData(Serving, "Proposals Commit ConfirmLeadership Ack Application HashRequest HashMismatch")]
    public void Learner_leaves_a_leader_whose_message_is_out_of_place(int stage, string allowed)
    {
        var accepted = ZabMessageFormatTests.Samples.DistinctBy(m => m.GetType())
            .Where(m => !At(stage).Receive(3, m).LastReason.Contains("out of place", StringComparison.Ordinal));

        Assert.Equal(
            $"{allowed} Ping Leaving HistoryInfo LossInfo OtherBranch".Trim().Split(' ').Order(),
            accepted.Select(m => m.GetType().Name).Order());
    }

    [Fact]
    public void Learner_neither_writes_nor_serves_after_an_impossible_position()
    {
        (int, ZabMessage)[] cases =
        [
            (Promised, new SyncTruncate(Z(1, 4), default)), (InLog, new NewLeader(new(1), Z(1, 4))),
            (InLog, new NewLeader(new(3), Z(1, 4))), (InLog, new NewLeader(new(2), Z(1, 5))),
            (InLog, new NewLeader(new(2), Z(1, 3))), (Acknowledged, new UpToDate(Z(1, 3))),
            (Acknowledged, new UpToDate(Z(1, 5))), (WritingLog, new Ping(Z(1, 5))),
        ];

        foreach (var (stage, message) in cases)
        {
            var server = At(stage);
            Assert.Equal("3: LEAVING", server.Answer(3, message)[^1]);
            Assert.Equal((1, 0, Zxid.Zero), (server.Faults.Count, server.Writes.Count, server.Peer.LastCommitted));
            Assert.DoesNotContain(Following, server.Application.Events);
        }
    }

    [Theory]
    [InlineData(2, 1)]
    [InlineData(3, 0)]
    public void Log_is_truncated_only_down_to_its_start(uint keep, int faults)
    {
        var server = At(Promised).Step(new ZabInput.Persisted(1, Z(1, 3))).Step(new ZabInput.Persisted(1, Z(1, 4)));

        Assert.Equal(faults, server.Receive(3, new SyncTruncate(Z(1, keep), default)).Faults.Count);
    }

    [Fact]
    public void Commit_before_UPTODATE_is_remembered_and_each_position_is_acknowledged_once()
    {
        var server = At(WritingLog).Receive(3, new Proposals([T(2, 1)], Z(2, 1))).FlushAll();
        Assert.Empty(server.Application.Delivered);

        Assert.Equal(Z(2, 1), server.Receive(3, new UpToDate(Z(1, 4))).Peer.LastCommitted);
        Assert.Empty(server.Drain().Step(new ZabInput.Persisted(1)).TakeSent());
    }

    [Fact]
    public void Learner_acknowledges_only_proposals_that_its_disk_has()
    {
        var server = At(WritingEpoch).Receive(3, new Proposals([T(2, 1)], default), new Proposals([T(2, 2)], default));

        Assert.Equal(["3: ACK NEWLEADER at 1.4"], server.Flush(1).TakeSent());
        Assert.Equal(["3: ACK 2.1"], server.Flush(1).TakeSent());
        Assert.Equal(
            Z(2, 1),
            server.Receive(3, new UpToDate(Z(1, 4)), new Ack(Z(2, 2)), new Ack(Z(2, 1))).Peer.LastCommitted);
        Assert.Equal(Z(2, 2), server.Flush().Peer.LastCommitted);
    }

    [Theory]
    [InlineData(false, 3)]
    [InlineData(true, 4)]
    public void Only_a_witness_applies_uncommitted_history_and_only_from_its_disk(bool isWitness, uint applied)
    {
        var options = new ZabOptions { RecentBytes = 1, IsWitness = isWitness };

        foreach (var (stage, writes) in ((int, int)[])[(InLog, 1), (WritingLog, 2)])
        {
            var server = At(stage, Started(options: options)).Receive(3, new Proposals([T(2, 1)], default));
            Assert.Equal(Z(1, applied), server.Flush(writes).Application.LastApplied);
            server.Step(new ZabInput.Persisted(1, Z(1, 2))).Receive(3, new Ping(default));
            Assert.Equal(new Pong(isWitness ? Z(1, 2) : default), server.Messages[^1]);
        }
    }

    [Theory]
    [InlineData(Acknowledged)]
    [InlineData(Serving)]
    public void Committed_list_turns_a_follower_into_an_observer(int stage)
    {
        var list = TxnText.Reconfiguration(2, 1, Servers("opp"));
        var server = At(stage).Receive(3, new Proposals([list], default));

        server.Receive(3, stage == Serving ? new Commit(list.Zxid) : new UpToDate(list.Zxid));

        Assert.Equal("Observing/Broadcast", server.State);
        Assert.Equal(["3: OBSERVERINFO 2"], server.Disconnect(3).Drain().Elect(3).TakeSent());
    }

    [Theory]
    [InlineData(Acknowledged, 3)]
    [InlineData(Serving, 2)]
    [InlineData(Serving, 3, "3: APPLICATION ")]
    public void Application_reaches_only_the_leader_of_a_serving_learner(int stage, int to, params string[] sent)
    {
        var server = At(stage);

        Assert.Equal(sent, server.Call(e => server.Peer.SendApplication(new(to), default, e)).TakeSent());
    }

    [Theory]
    [InlineData(Promised, "ppp", true)]
    [InlineData(Promised, "pwp", false)]
    [InlineData(InLog, "pwp", true)]
    [InlineData(Promising, "pop", false)]
    public void Heartbeats_are_progress_only_while_a_disk_or_the_witness_is_awaited(
        int stage, string roles, bool leaves)
    {
        var server = At(stage, Started(roles)).Flush(stage == InLog ? 1 : 0).WaitWith(10_000, 3);
        Assert.NotEqual(Looking, server.State);

        Assert.Equal(leaves, server.Wait(250).LastReason.StartsWith("no progress", StringComparison.Ordinal));
    }

    [Fact]
    public void Messages_and_writes_restart_the_time_of_a_synchronization()
    {
        var server = At(Promised, Started("opp")).WaitWith(9_000, 3);

        server.Receive(3, new SyncDiff(default), new Proposals([T(1, 4)], default)).WaitWith(9_000, 3);

        Assert.Equal("Observing/Synchronization", server.Flush().WaitWith(9_000, 3).State);
    }

    [Fact]
    public void Serving_follower_stays_although_its_disk_hangs()
    {
        Assert.Equal(Following, At(Serving).Receive(3, new Proposals([T(2, 1)], default)).WaitWith(3_000, 3).State);
    }

    [Theory]
    [InlineData(Joined, true)]
    [InlineData(Promised, false)]
    public void Leader_is_reported_as_unresponsive_if_it_is_silent_or_lost_before_its_epoch(int stage, bool isReported)
    {
        var silent = At(stage).Wait(2_000).Step(new ZabInput.PartialMessageReceived(new(2)));
        Assert.NotEqual(Looking, silent.State);

        Assert.Equal(new ServerId(3), silent.Wait(250).Changed.UnresponsiveLeader);
        Assert.Equal(0, silent.Peer.AbandonedTransfers);
        Assert.Equal(isReported, At(stage).Disconnect(3).Changed.UnresponsiveLeader.HasValue);
    }

    [Fact]
    public void Learner_without_its_state_waits_for_the_init_timeout_and_then_reloads()
    {
        var server = At(InSnapshot).FlushAll();
        server.Application.IsStateReleased = true;

        Assert.Equal(0, server.Wait(10_000).Restarts);
        Assert.Equal(1, server.Wait(250).Restarts);
    }

    [Theory]
    [InlineData(249, false, Looking)]
    [InlineData(249, true, "Following/Discovery")]
    [InlineData(250, false, "Following/Discovery")]
    public void Leader_that_was_just_lost_gets_one_heartbeat_to_answer(int since, bool answers, string state)
    {
        var server = Started().Disconnect(3).Wait(since).Elect(3);

        Assert.Equal(state, server.Receive(3, answers ? [new Ping(default)] : []).Wait(250).State);
    }

    [Fact]
    public void Own_stall_extends_the_wait_for_a_leader_once()
    {
        Assert.Equal(Following, At(Serving).Stall(3_000).Wait(500).State);
        At(Serving).Stall(3_000).Wait(501).AssertLeft("was silent");
        At(Serving).Stall(3_000).Wait(1).Stall(1_000).Wait(1).AssertLeft("was silent");
    }

    [Fact]
    public void Server_that_serves_forgets_the_problems_of_its_earlier_attempts()
    {
        var server = Started().Step(new ZabInput.RecoveryOrdered(new(1)));
        var peer = server.Peer;
        (peer.AbandonedTransfers, peer.LeadershipObstacle, peer.IsBehindWitness) = (1, "x", true);
        (int, string?, bool, bool) Problems() =>
            (peer.AbandonedTransfers, peer.LeadershipObstacle, peer.IsBehindWitness, peer.IsOrderedToLead);

        server.Elect(2).Disconnect(2);
        Assert.Equal((1, "x", true, true), Problems());
        server.Follow().Step(new ZabInput.RecoveryOrdered(new(1)));
        Assert.Equal((0, null, false, false), Problems());
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Learner_promises_nothing_under_another_server_list(bool leaderLeaves)
    {
        var server = At(Joined).Receive(3, new ConfigurationInfo(Z(1, 1)), new LeaderInfo(new(2)));

        Assert.Equal(("Following/Discovery", 0), (server.State, server.Disk.Waiting));
        (leaderLeaves ? server.Receive(3, new Leaving("")) : server.Wait(250)).AssertLeft("has the server list");
        Assert.Equal(
            ["accept 2"],
            At(Joined).Receive(3, new ConfigurationInfo(default), new LeaderInfo(new(2))).Writes);
    }

    [Theory]
    [InlineData(Joined, "Observing/Discovery", "3: OBSERVERINFO 1")]
    [InlineData(Promising, Looking, "3: LEAVING")]
    [InlineData(Serving, Looking, "3: LEAVING")]
    public void Adopted_list_ends_a_role_that_has_an_epoch(int stage, string state, string sent)
    {
        var server = At(stage);
        var adopted = new ZabInput.ConfigurationAdopted(Servers("opp", Z(1, 9)));

        Assert.Equal([sent], server.Step(adopted).Step(adopted).TakeSent());
        Assert.Equal((state, adopted.Configuration), (server.State, server.Peer.Configuration));
        Started().Establish(2).Step(adopted).AssertLeft("new server list");
        Assert.Empty(Started().Step(adopted).Step(new ZabInput.StepDown("")).Application.Events);
    }

    [Fact]
    public void Leader_outside_the_list_may_be_silent_until_the_init_timeout()
    {
        Assert.Equal("Following/Discovery", Started().Elect(9).Wait(10_000).State);
    }

    [Fact]
    public void Abandoned_transfers_extend_only_the_wait_during_a_transfer()
    {
        var server = At(Promised);
        server.Peer.AbandonedTransfers = 1;

        server.Wait(2_250).AssertLeft("was silent");
    }

    [Theory]
    [InlineData(999, Looking)]
    [InlineData(1_000, "Following/Synchronization")]
    public void Only_a_disk_that_was_slow_before_is_awaited(int firstWrite, string state)
    {
        var server = At(Promising).Wait(firstWrite).Flush();

        Assert.Equal(
            state,
            server.Receive(3, new SyncDiff(default), new Proposals([T(1, 4)], default)).WaitWith(2_500, 3).State);
    }

    [Fact]
    public void Timeout_learns_only_from_a_serving_leader_and_not_from_an_own_stall()
    {
        var server = At(Serving).WaitWith(3_250, 3).Stall(700).Receive(3, new Ping(default)).Wait(875);

        Assert.Equal(Following, server.State);
        server.Wait(1).AssertLeft("silent for 876 ms");
        Assert.Equal(
            Following,
            At(Acknowledged).WaitWith(4_000, 3).Receive(3, new UpToDate(Z(1, 4))).Wait(2_000).State);
    }

    [Fact]
    public void Long_silence_counts_in_its_own_period_and_in_the_next()
    {
        var timeout = new AdaptiveLeaderTimeout(TestOptions.Shipped);
        (int Silence, int At)[] messages = [(1, 0), (1, 3_000), (500, 4_000), (1, 30_000), (2, 59_999), (1, 60_000)];

        var timeouts = messages.Select(m =>
        {
            timeout.Record(m.Silence, m.At);
            return timeout.Timeout;
        });

        Assert.Equal([2_000L, 875, 1_500, 1_500, 1_500, 875], timeouts.ToArray());
    }

    [Fact]
    public void Witness_does_not_lead_even_if_its_list_permits_it()
    {
        Started(options: new() { IsWitness = true }).Elect(1).AssertLeft("may not lead");
    }

    [Theory]
    [InlineData(3, 9, 1)]
    [InlineData(9, 9, 0)]
    [InlineData(0, 3, 0)]
    public void Elected_server_reloads_only_for_a_list_that_it_has_neither_stored_nor_logged(
        uint stored, uint reported, int restarts)
    {
        var server = new ZabProbe(1, Servers("ppp", Z(1, stored))).Seed(1, Ts(1, 1, 3)).Start();

        Assert.Equal(restarts, server.Step(new ZabInput.ConfigurationCommitted(Z(1, reported))).Elect(1).Restarts);
    }

    [Theory]
    [InlineData(Promising, 3)]
    [InlineData(InLog, 4)]
    public void Repeated_promise_waits_for_the_writes_of_the_earlier_attempt(int stage, uint last)
    {
        var server = At(stage).Disconnect(3).Elect(3);

        Assert.Empty(server.Answer(3, new LeaderInfo(new(2))));
        Assert.Single(server.FlushAll().TakeSent());
        Assert.Equal(new AckEpoch(new(1), Z(1, last), default, false, new(2)), server.Messages[^1]);
    }

    [Fact]
    public void Unreadable_chunk_is_neither_stored_nor_confirmed()
    {
        var server = At(InSnapshot);
        server.Application.RefusesSlices = true;

        Assert.Equal(["3: LEAVING"], server.Answer(3, new SnapshotChunk(0, true, default)));
        Assert.Equal(["abandon state"], server.Writes);
        Assert.Equal((1, Z(1, 4)), (server.Faults.Count, server.FlushAll().Disk.Last));
    }

    [Fact]
    public void Joining_learner_stays_when_a_committed_list_takes_its_vote()
    {
        var list = TxnText.Reconfiguration(2, 1, Servers("opp"));
        var server = At(InLog).Receive(3, new Proposals([list], default));

        Assert.Equal("Following/Synchronization", server.Step(new ZabInput.ConfigurationCommitted(list.Zxid)).State);
        Assert.Equal(list.Zxid, server.Peer.Configuration.Version);
    }

    private static ZabProbe At(int stage, ZabProbe? server = null)
    {
        server ??= Started();
        Func<ZabProbe>[] steps =
        [
            () => server.Elect(3),
            () => server.Receive(3, new LeaderInfo(new(2))),
            () => server.Flush(),
            () => server.Receive(3, new SyncDiff(Z(1, 4)), new Proposals([T(1, 4)], default)),
            () => stage == InSnapshot ? server.Receive(3, new SyncSnapshot(Z(1, 4), Z(1, 4))) : server,
            () => server.Receive(3, new NewLeader(new(2), Z(1, 4))),
            () => server.Flush(),
            () => server.Flush(),
            () => server.Receive(3, new UpToDate(Z(1, 4))),
        ];
        Array.ForEach(steps[..(stage + 1)], step => step());
        return server.Drain();
    }
}
