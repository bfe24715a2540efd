using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Leader;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

/// <summary>Tests how the records of atomic commit share rounds.</summary>
public class RecordGatheringTests
{
    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;
    private long _number = 100;

    public RecordGatheringTests()
    {
        _client = new TestClient(Leader).Connect();
        _client.Create("/a");
    }

    private TestServer Leader => _ensemble.Leader;

    [Fact]
    public void Record_after_a_small_group_is_proposed_immediately()
    {
        RunGroup(RecordGathering.MinGroupSize - 1);
        Assert.Equal(1, CountProposed(Decide));
    }

    [Fact]
    public void Early_vote_shares_the_round_of_its_decision_which_is_refused_without_it()
    {
        var decision = 0L;
        Assert.Equal(0, CountProposed(() => VoteEarly("account.a")));
        Assert.Equal(0, CountProposed(() => decision = DecideAfter("account.a", "account.b")));
        Assert.Contains("the log lacks a vote of root:7:1", Leader.AnswerTo(decision), StringComparison.Ordinal);

        Assert.Equal(1, CountProposed(() => _ensemble.Advance(RecordGathering.MaxGroupWait)));
        Assert.Equal(0, CountProposed(() => VoteEarly("account.b")));
        Assert.Equal(2, CountProposed(() => decision = DecideAfter("account.a", "account.b")));
        Assert.Equal("Done", Leader.AnswerTo(decision));

        void VoteEarly(string grain) => Leader.Write(TransactionLogProbe.Entry(owner: grain) with
        {
            Record = new TransactionRecord.Prepared(TransactionLogProbe.Descriptor, default, default),
            MayWait = true,
        });

        long DecideAfter(params string[] grains) => Leader.Write(TransactionLogProbe.Entry() with
        {
            Role = TransactionRole.Coordinator,
            Record = new TransactionRecord.Decided(Decision.Commit, TransactionLogProbe.Descriptor, string.Empty),
            EarlyVoters = [.. grains.Select(grain => TransactionLogProbe.Key(owner: grain))],
        });
    }

    [Fact]
    public void Round_after_a_group_begins_when_as_many_records_have_arrived()
    {
        RunGroup(RecordGathering.MinGroupSize);
        int[] proposed = [.. Enumerable.Range(0, RecordGathering.MinGroupSize).Select(_ => CountProposed(Decide))];
        Assert.Equal([.. new int[RecordGathering.MinGroupSize - 1], RecordGathering.MinGroupSize], proposed);
    }

    [Fact]
    public void Record_waits_for_a_group_that_has_ended_only_for_a_limited_time_and_only_once()
    {
        RunGroup(RecordGathering.MinGroupSize);
        Assert.Equal(0, CountProposed(Decide));
        Assert.Equal(0, CountProposed(() => _ensemble.Advance(RecordGathering.MaxGroupWait - 1)));
        Assert.Equal(1, CountProposed(() => _ensemble.Advance(1)));
        Assert.Equal(1, CountProposed(Decide));
    }

    [Fact]
    public void Write_of_a_client_does_not_wait_for_a_group_of_records()
    {
        RunGroup(RecordGathering.MinGroupSize);
        Decide();
        Assert.Equal(2, CountProposed(() => _client.Send(OpCode.SetData, Frames.SetData("/a", "x"))));
    }

    [Fact]
    public void End_records_wait_for_the_next_group_but_do_not_count_towards_it()
    {
        RunGroup(RecordGathering.MinGroupSize);
        for (var i = 0; i < RecordGathering.MinGroupSize; i++)
        {
            Assert.Equal(0, CountProposed(() => Write(_number - i, new TransactionRecord.End())));
        }

        var proposed = CountProposed(() => _ensemble.Advance(RecordGathering.MaxGroupWait));
        Assert.Equal(RecordGathering.MinGroupSize, proposed);
    }

    [Fact]
    public void End_record_of_a_single_transaction_shares_the_next_round_or_is_proposed_after_the_limit()
    {
        Decide();
        _ensemble.Run();
        Assert.Equal(0, CountProposed(EndUnawaited));
        Assert.Equal(2, CountProposed(Decide));
        Assert.Equal(0, CountProposed(EndUnawaited));
        Assert.Equal(1, CountProposed(() => _ensemble.Advance(RecordGathering.MaxGroupWait)));
    }

    [Fact]
    public void Sync_does_not_wait_with_an_end_record()
    {
        Decide();
        _ensemble.Run();
        EndUnawaited();
        Assert.Equal(1, CountProposed(() => _client.Send(OpCode.Sync, Frames.Path("/a"))));
    }

    [Theory]
    [InlineData(true, 2 * RecordGathering.MinGroupSize)]
    [InlineData(false, 0)]
    public void Commits_complete_a_group_only_if_their_callers_await_them(bool isAwaited, int expected)
    {
        var numbers = Enumerable.Range(1, RecordGathering.MinGroupSize).ToList();
        numbers.ForEach(i => Leader.MustPrepare(i, (OpCode.Create, Frames.Create($"/n{i}"))));
        RunGroup(RecordGathering.MinGroupSize);
        Assert.Equal(expected, numbers.Sum(i => CountProposed(() => Leader.Write(CommitOf(i, isAwaited)))));
    }

    [Fact]
    public void Records_wait_for_no_group_after_repeated_timeouts_until_some_rounds_have_passed()
    {
        const int Size = 8 * RecordGathering.MinGroupSize;
        RunGroup(Size);
        for (var i = 0; i < RecordGathering.MaxTimeouts; i++)
        {
            Assert.Equal(0, CountProposed(Decide));
            Assert.Equal(1, CountProposed(() => _ensemble.Advance(RecordGathering.MaxGroupWait)));
        }

        Assert.All(Enumerable.Range(1, RecordGathering.SuspendedRounds), _ => Assert.Equal(1, CountProposed(Decide)));
        RunGroup(Size);
        Assert.Equal(0, CountProposed(Decide));
    }

    [Fact]
    public void Commit_of_the_tree_is_applied_in_the_round_of_its_decision()
    {
        Leader.MustPrepare(1, (OpCode.SetData, Frames.SetData("/a", "1")));
        var appends = Leader.Appends;
        Assert.Equal(2, CountProposed(() => Leader.WriteDecision(1)));
        Assert.Equal((appends + 1, "1"), (Leader.Appends, _client.Get("/a").Data));
        Assert.Equal("Done", Leader.AnswerTo(Leader.Finish(1, commit: true)));
    }

    [Fact]
    public void Next_transaction_is_checked_against_a_commit_that_is_only_proposed()
    {
        Leader.MustPrepare(1, (OpCode.Create, Frames.Create("/n")));
        var next = Leader.Prepare(2, TransactionLogProbe.Operations((OpCode.Create, Frames.Create("/n"))));
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        Leader.WriteDecision(1);
        Assert.Equal("No (operation 1 on /n: NodeExists)", Leader.VoteOf(next));
        Assert.Equal(ErrorCode.NoNode, _client.Exists("/n").Error);
    }

    private static KeyedTransactionRecord CommitOf(int number, bool isAwaited)
    {
        var key = TransactionLogProbe.TreeKey(number);
        var commit = new TransactionRecord.Decided(Decision.Commit, TransactionLogProbe.Descriptor, string.Empty);
        return new(key.Id, key.Role, commit) { IsAwaited = isAwaited };
    }

    private int CountProposed(Action action)
    {
        var before = Leader.Log.Count;
        action();
        _ensemble.Run();
        return Leader.Log.Count - before;
    }

    private void RunGroup(int size)
    {
        for (var i = 1; i <= size; i++)
        {
            Leader.HasMoreInputs = i < size;
            Decide();
        }

        _ensemble.Run();
    }

    private void Decide() => Write(++_number, new TransactionRecord.Decided(Decision.Commit, null, string.Empty));

    private void EndUnawaited() => Leader.Write(
        new(TransactionLogProbe.Id(_number), TransactionRole.Coordinator, new TransactionRecord.End())
        {
            MayWait = true,
        });

    private void Write(long number, TransactionRecord record) =>
        Leader.Write(new KeyedTransactionRecord(TransactionLogProbe.Id(number), TransactionRole.Coordinator, record));
}
