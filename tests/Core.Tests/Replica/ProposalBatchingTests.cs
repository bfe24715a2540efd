using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Leader;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests how the leader groups requests into rounds of proposals.</summary>
public class ProposalBatchingTests
{
    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;
    private readonly int _before;

    public ProposalBatchingTests()
    {
        _client = new TestClient(_ensemble.Leader).Connect();
        _client.Create("/a");
        _before = _ensemble.Leader.Log.Count;
    }

    private int Proposed => _ensemble.Leader.Log.Count - _before;

    [Fact]
    public void Single_request_is_proposed_immediately()
    {
        Set();
        Assert.Equal(1, Proposed);
    }

    [Fact]
    public void Requests_that_arrive_during_a_round_are_proposed_together_after_its_commit()
    {
        SetDisksResponsive(false);
        for (var i = 0; i < 10; i++)
        {
            Set();
        }

        _ensemble.Run();
        Assert.Equal(1, Proposed);

        var appends = _ensemble.Leader.Appends;
        SetDisksResponsive(true);
        _ensemble.Run();

        Assert.Equal(10, Proposed);
        Assert.Equal(appends + 1, _ensemble.Leader.Appends);
        Assert.Equal(10, _client.Received.Count(r => r is { Error: ErrorCode.Ok, Body.Length: > 0 } && r.Xid > 1));
    }

    [Fact]
    public void Requests_wait_behind_a_long_round_for_at_most_MaxRoundWait()
    {
        SetDisksResponsive(false);
        Set();
        Set();
        _ensemble.Advance(ProposalFlowControl.MaxRoundWait - 1);
        Assert.Equal(1, Proposed);
        _ensemble.Advance(1);
        Assert.Equal(2, Proposed);
    }

    [Fact]
    public void Large_batch_begins_a_second_round_and_only_a_full_batch_a_third()
    {
        SetDisksResponsive(false);
        Set();
        Times(ProposalFlowControl.OverlapBatchSize - 1, Set);
        Assert.Equal(1, Proposed);
        Set();
        Assert.Equal(1 + ProposalFlowControl.OverlapBatchSize, Proposed);

        Times(ProposalFlowControl.FullBatchSize - 1, Set);
        Assert.Equal(1 + ProposalFlowControl.OverlapBatchSize, Proposed);
        Set();
        Assert.Equal(1 + ProposalFlowControl.OverlapBatchSize + ProposalFlowControl.FullBatchSize, Proposed);
    }

    [Fact]
    public void Requests_that_are_available_together_are_proposed_in_one_log_write()
    {
        var appends = _ensemble.Leader.Appends;
        _ensemble.Leader.HasMoreInputs = true;
        Set();
        Set();
        Assert.Equal(0, Proposed);
        Assert.True(_ensemble.Leader.Core.NextDeadline <= _ensemble.Now.Monotonic, "a step is due at once");

        _ensemble.Leader.HasMoreInputs = false;
        Set();
        Assert.Equal(3, Proposed);
        Assert.Equal(appends + 1, _ensemble.Leader.Appends);
    }

    [Fact]
    public void Request_held_for_further_inputs_is_proposed_if_none_arrive()
    {
        _ensemble.Leader.HasMoreInputs = true;
        Set();
        Assert.Equal(0, Proposed);

        _ensemble.Leader.HasMoreInputs = false;
        _ensemble.Leader.Step(new ReplicaInput.Tick());
        Assert.Equal(1, Proposed);
    }

    [Fact]
    public void Round_after_a_large_group_waits_for_all_clients_of_the_group()
    {
        var after = RunGroup();
        for (var i = 1; i < ProposalFlowControl.MinGroupSize; i++)
        {
            Set();
            Assert.Equal(after, Proposed);
        }

        Set();
        Assert.Equal(after + ProposalFlowControl.MinGroupSize, Proposed);
    }

    [Fact]
    public void Round_after_a_large_group_waits_for_at_most_MaxGroupWait()
    {
        var after = RunGroup();
        Set();
        _ensemble.Advance(ProposalFlowControl.MaxGroupWait - 1);
        Assert.Equal(after, Proposed);
        _ensemble.Advance(1);
        Assert.Equal(after + 1, Proposed);

        _ensemble.Run();
        Set();
        Assert.Equal(after + 2, Proposed);
    }

    [Theory]
    [InlineData(85, 86)] // One complete round has followed, which raises the expected size by one.
    [InlineData(1, ProposalFlowControl.MinGroupShare / 10)]
    [Trait("Tier", "Full")]
    public void Expected_group_size_shrinks_after_missing_requests_and_slowly_recovers(int came, int wanted)
    {
        RunGroup(100);
        Times(came, Set);
        _ensemble.Advance(ProposalFlowControl.MaxGroupWait);
        _ensemble.Run();

        AssertWaitsFor(wanted);
        Times(150, () => RunGroup(100));
        AssertWaitsFor(100);

        void AssertWaitsFor(int requests)
        {
            var after = RunGroup(100);
            Times(requests - 1, Set);
            Assert.Equal(after, Proposed);
            Set();
            Assert.Equal(after + requests, Proposed);
            _ensemble.Run();
        }
    }

    [Theory]
    [InlineData(20, 80, 0)]
    [InlineData(21, 79, 21)]
    public void Round_starts_immediately_if_most_clients_of_the_group_are_already_waiting(int answered, int waiting, int wanted)
    {
        SetDisksResponsive(false);
        _ensemble.Leader.HasMoreInputs = true;
        Times(answered - 1, Set);
        _ensemble.Leader.HasMoreInputs = false;
        Set();
        Assert.Equal(answered, Proposed);
        Times(waiting, Set);
        SetDisksResponsive(true);
        _ensemble.Run();
        Times(wanted, () =>
        {
            Assert.Equal(answered, Proposed);
            Set();
        });
        Assert.Equal(answered + waiting + wanted, Proposed);
    }

    [Theory]
    [InlineData(4, true)]
    [InlineData(5, false)]
    public void Round_does_not_wait_for_clients_with_long_think_time(int late, bool waits)
    {
        WriteAgain(late, ThinkTimeEstimator.ShortThinkTime + 1);
        AssertWaits(waits);
    }

    [Fact]
    public void Round_waits_for_clients_at_the_limit_of_short_think_time()
    {
        WriteAgain(50, ThinkTimeEstimator.ShortThinkTime);
        AssertWaits(true);
    }

    [Fact]
    public void Round_waits_for_clients_again_after_their_think_time_has_become_short()
    {
        WriteAgain(100, ThinkTimeEstimator.ShortThinkTime + 1);
        AssertWaits(false);
        WriteAgain(100, 0);
        AssertWaits(true);
    }

    [Theory]
    [InlineData(ThinkTimeEstimator.ShortThinkTime, true)]
    [InlineData(ThinkTimeEstimator.ShortThinkTime + 1, false)]
    public void Interval_between_new_sessions_counts_as_think_time(int after, bool waits)
    {
        WriteAgain(100, ThinkTimeEstimator.ShortThinkTime + 1);
        Times(100, () =>
        {
            new TestClient(_ensemble.Leader).Connect();
            _ensemble.Advance(after);
        });
        AssertWaits(waits);
    }

    [Fact]
    public void Request_after_a_round_of_a_small_group_is_proposed_immediately()
    {
        RunGroup(ProposalFlowControl.MinGroupSize - 1);
        var after = Proposed;
        Set();
        Assert.Equal(after + 1, Proposed);
    }

    [Theory]
    [InlineData(ProposalFlowControl.MinSlowRounds - 1, 1)]
    [InlineData(ProposalFlowControl.MinSlowRounds, ProposalFlowControl.MaxSlowRoundsAtOnce)]
    public void Rounds_overlap_after_many_slow_ones_until_one_is_fast(int slowRounds, int atOnce)
    {
        Times(slowRounds, () => RunSlowRound(1));

        Assert.Equal([atOnce, 1], new[] { CountOverlapping(), CountOverlapping() });

        int CountOverlapping()
        {
            var before = Proposed;
            SetDisksResponsive(false);
            Times(ProposalFlowControl.MaxSlowRoundsAtOnce + 1, Set);
            var count = Proposed - before;
            SetDisksResponsive(true);
            _ensemble.Advance(20);
            return count;
        }
    }

    [Fact]
    public void Slow_rounds_wait_for_no_group()
    {
        Times(ProposalFlowControl.MinSlowRounds, () => RunSlowRound(ProposalFlowControl.MinGroupSize));
        var before = Proposed;
        Set();
        Assert.Equal(before + 1, Proposed);
    }

    private void RunSlowRound(int requests)
    {
        SetDisksResponsive(false);
        RunGroup(requests);
        _ensemble.Advance(ProposalFlowControl.SlowRoundTime);
        SetDisksResponsive(true);
        _ensemble.Run();
    }

    /// <summary>Commits a round with the given number of requests.</summary>
    private int RunGroup(int requests = ProposalFlowControl.MinGroupSize)
    {
        var before = Proposed;
        _ensemble.Leader.HasMoreInputs = true;
        Times(requests - 1, Set);
        _ensemble.Leader.HasMoreInputs = false;
        Set();
        _ensemble.Run();
        Assert.Equal(before + requests, Proposed);
        return Proposed;
    }

    /// <summary>Makes the client write the given number of times. After each reply the clock advances by the given time in ms.</summary>
    private void WriteAgain(int times, int after) => Times(times, () =>
    {
        Set();
        _ensemble.Run();
        _ensemble.Advance(after);
    });

    private void AssertWaits(bool waits)
    {
        var after = RunGroup(100);
        Set();
        Assert.Equal(after + (waits ? 0 : 1), Proposed);
        _ensemble.Advance(ProposalFlowControl.MaxGroupWait);
        Assert.Equal(after + 1, Proposed);
    }

    private static void Times(int times, Action action)
    {
        for (var i = 0; i < times; i++)
        {
            action();
        }
    }

    private void Set() => _client.Send(OpCode.SetData, Frames.SetData("/a", "x"));

    private void SetDisksResponsive(bool answer) => _ensemble.Servers.ForEach(s => s.ConfirmsWrites = answer);
}
