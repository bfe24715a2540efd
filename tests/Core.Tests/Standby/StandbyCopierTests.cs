using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Reconfiguration;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

public sealed class StandbyCopierTests
{
    private static readonly StandbyAnswer Unknown = new StandbyAnswer.Diverged([], IsUnknown: true);

    private readonly TestServer _standby = new TestEnsemble(1).Leader;
    private readonly Zxid _last;

    public StandbyCopierTests()
    {
        _standby.Command(new StandbyCommand.SetRecord(_standby.CreateRecord() with { IsSecond = true }));
        _last = _standby.Peer.LastLogged;
    }

    private StandbyStatus Status => _standby.Core.Status.Standby!;

    private IEnumerable<ReplicaEffect.SaveAlone> Saves => _standby.StandbyEffects.OfType<ReplicaEffect.SaveAlone>();

    [Fact]
    public void Copy_is_complete_up_to_the_time_of_a_position_that_it_has_reached()
    {
        var askedAt = _standby.Ensemble.Now.Monotonic;
        _standby.Answer(_standby.LastAsked<StandbyQuestion.Position>(), new StandbyAnswer.Reached(_last));
        _standby.Ensemble.Advance(250);
        _standby.Answer(_standby.LastAsked<StandbyQuestion.Position>(), new StandbyAnswer.Reached(_last.Next()));
        Assert.Null(Status.CompleteAt);

        Send(_last.Next(), []);
        Assert.Equal((askedAt, 250, false), (Status.CompleteAt, Status.Delay, Status.IsCaughtUp));
        _standby.Ensemble.Advance(10);
        Send(_last.Next(), [Nothing(_last.Next())]);
        Assert.Equal((askedAt + 250, 10, true), (Status.CompleteAt, Status.Delay, Status.IsCaughtUp));
    }

    [Fact]
    public void Lag_grows_while_a_transaction_does_not_arrive()
    {
        _standby.Answer(_standby.LastAsked<StandbyQuestion.Position>(), new StandbyAnswer.Reached(_last));
        Send(_last, []);
        _standby.Ensemble.Advance(250);
        _standby.Answer(_standby.LastAsked<StandbyQuestion.Position>(), new StandbyAnswer.Reached(_last.Next()));
        Assert.Equal(0, Status.Delay);

        _standby.Ensemble.Advance(5_000);
        _standby.Run(new ReplicaInput.Tick());

        Assert.Equal(5_000, Status.Delay);
    }

    [Theory]
    [InlineData(true, false)]
    [InlineData(true, true)]
    [InlineData(false, false)]
    public void Standby_reports_a_complete_copy_only_if_all_trees_have_one(bool areCopied, bool isBehind)
    {
        Assert.Null(_standby.Try(new StandbyCommand.SetTreesCopied(areCopied)));

        Send(isBehind ? _last.Next() : _last, []);
        _standby.Ensemble.Advance(10);

        var fetch = StandbyQuestion.Decode(_standby.Asked<StandbyQuestion.Fetch>()[^1].Question.Span);
        Assert.Equal(areCopied && !isBehind, ((StandbyQuestion.Fetch)fetch).IsComplete);
    }

    [Fact]
    public void Unreadable_transaction_or_answer_is_reported_and_not_logged()
    {
        Send(_last.Next(), [new Txn(_last.Next(), TxnKind.Application, new byte[1])]);
        Expect.Refusal($"transaction {_last.Next()} cannot be read", Status.Problem);

        _standby.Ensemble.Advance(100);
        _standby.Run(new ReplicaInput.RemoteAnswered(_standby.LastAsked<StandbyQuestion.Fetch>(), new byte[] { 99 }));

        Expect.Refusal("answer 99 of another ensemble is not known", Status.Problem);
        Assert.Equal(_last, _standby.Peer.LastLogged);
    }

    [Fact]
    public void Transactions_of_its_own_are_replaced_only_after_they_were_saved()
    {
        AnswerFetch(Unknown);
        var save = Assert.Single(Saves);
        Assert.Equal((Zxid.Zero, _last), (save.After, save.UpTo));
        _standby.Run(new ReplicaInput.AloneSaved(save.Ticket + 1));
        _standby.Run(new ReplicaInput.AloneSaved(save.Ticket, "the disk is full"));
        var fetches = _standby.Asked<StandbyQuestion.Fetch>().Length;
        _standby.Ensemble.Advance(4_999);
        Assert.Equal(("the disk is full", fetches), (Status.Problem, _standby.Asked<StandbyQuestion.Fetch>().Length));

        _standby.Ensemble.Advance(10);
        AnswerFetch(Unknown);
        Assert.Empty(_standby.Asked<StandbyQuestion.Copy>());
        _standby.Run(new ReplicaInput.AloneSaved(Saves.Last().Ticket));

        Assert.Single(_standby.Asked<StandbyQuestion.Copy>());
    }

    [Theory]
    [InlineData(true, 1, 0)]
    [InlineData(false, 0, 1)]
    public void Only_transactions_after_a_promotion_are_saved(bool hasFork, int saves, int copies)
    {
        AnswerFetch(new StandbyAnswer.Diverged(hasFork ? [new(3, new Zxid(1))] : [], IsUnknown: false));

        Assert.Equal(Enumerable.Repeat(new Zxid(1), saves), Saves.Select(save => save.After));
        Assert.Equal(copies, _standby.Asked<StandbyQuestion.Copy>().Length);
    }

    [Fact]
    public void Lost_slice_is_requested_a_hundred_times()
    {
        BeginCopy(_last.Next());
        var asked = _standby.Asked<StandbyQuestion.Copy>().Length;

        for (var i = 0; i < 102; i++)
        {
            _standby.Run(new ReplicaInput.RemoteAnswered(_standby.LastAsked<StandbyQuestion.Copy>(), default));
        }

        Assert.Equal((17, 117), (asked, _standby.Asked<StandbyQuestion.Copy>().Length));
        Assert.Equal("eu:1 does not answer", Status.Problem);
    }

    /// <summary>The last request asks for slice 16. An abandoned copy is followed by a new fetch.</summary>
    [Theory]
    [InlineData(1, 16, false, false)]
    [InlineData(1, 15, true, false)]
    [InlineData(1, 15, false, true)]
    [InlineData(2, 16, false, true)]
    public void Slice_of_another_copy_or_place_ends_the_copy(long copy, int index, bool isLast, bool isAbandoned)
    {
        BeginCopy(_last.Next());
        var fetch = _standby.LastAsked<StandbyQuestion.Fetch>();

        AnswerSlice(new StandbyAnswer.Slice(copy, index, _last.Next(), isLast, new byte[1]));
        _standby.Ensemble.Advance(300);

        Assert.Equal(isAbandoned, _standby.LastAsked<StandbyQuestion.Fetch>() != fetch);
    }

    [Fact]
    public void Copy_that_is_empty_or_not_newer_is_not_used()
    {
        BeginCopy(_last);
        Assert.Single(_standby.Asked<StandbyQuestion.Copy>());
        _standby.Ensemble.Advance(300);
        AnswerFetch(new StandbyAnswer.Diverged([], IsUnknown: false));

        AnswerSlice(new StandbyAnswer.Slice(1, 0, _last.Next(), false, default));

        Expect.Refusal("the state of the other ensemble cannot be read", Status.Problem);
        Assert.Equal(_last, _standby.State.LastApplied);
    }

    [Fact]
    public void Copy_from_a_later_epoch_needs_a_new_election()
    {
        var later = new Epoch(_standby.Peer.AcceptedEpoch.Value + 5);

        BeginCopy(Zxid.Of(later, 1));

        Assert.Equal(later.Next(), _standby.Peer.AcceptedEpoch);
    }

    [Theory]
    [InlineData("gap", "the writes during the copy of the other ensemble cannot be read")]
    [InlineData("diverged", "")]
    [InlineData("later epoch", "")]
    public void Copy_whose_later_writes_cannot_follow_it_is_not_stored(string fault, string problem)
    {
        var source = new TestEnsemble(1).Leader;
        var client = new TestClient(source).Connect();
        client.Create("/copied");
        var reader = source.Core.OpenState();
        client.Create("/during");
        AnswerFetch(new StandbyAnswer.Diverged([], IsUnknown: false));
        for (var (index, hasMore) = (0, true); hasMore; index++)
        {
            var data = new ArrayBufferWriter<byte>();
            hasMore = reader.ReadNext(data, 1 << 20);
            var slice = new StandbyAnswer.Slice(1, index, reader.Zxid, !hasMore, data.WrittenMemory);
            _standby.Answer(_standby.Asked<StandbyQuestion.Copy>()[index].Ticket, slice);
        }

        _standby.Ensemble.Advance(300);
        var later = new Epoch(_standby.Peer.AcceptedEpoch.Value + 5);
        var next = fault == "gap" ? reader.Zxid.Next().Next() : Zxid.Of(later, 1);
        AnswerFetch(fault == "diverged" ? Unknown : new StandbyAnswer.Transactions(next, [Nothing(next)]));

        Assert.Equal((false, problem), (_standby.State.Tree.TryFind("/copied"u8, out _), Status.Problem.Split(':')[0]));
        Assert.Equal(fault == "later epoch", _standby.Peer.AcceptedEpoch > later);
    }

    [Fact]
    public void Leader_that_the_record_lacks_is_asked_at_its_address_until_it_is_silent()
    {
        var redirect = new StandbyAnswer.Refused(1, new ServerId(4), "server 1 does not lead the tree");
        string?[] addresses =
            [.. new StandbyAnswer?[] { StandbyAnswer.NotInPair, new StandbyAnswer.Found("new:1"), null }
            .Select(found =>
            {
                AnswerFetch(redirect);
                _standby.Answer(
                    found is null ? 0 : _standby.LastAsked<StandbyQuestion.FindServer>(), found ?? redirect);
                _standby.Ensemble.Advance(100);
                return Receiver();
            })];
        _standby.Run(new ReplicaInput.RemoteAnswered(_standby.LastAsked<StandbyQuestion.Fetch>(), default));
        _standby.Ensemble.Advance(100);

        Assert.Equal("eu:1 eu:1 new:1", string.Join(' ', addresses));
        Assert.Equal(("new:1 does not answer", "eu:1"), (Status.Problem, Receiver()));

        string? Receiver() => _standby.Asked<StandbyQuestion.Fetch>()[^1].FindReceiver(Status.Record)?.Address;
    }

    [Theory]
    [InlineData(3_000)]
    [InlineData(9_500)]
    public void Transaction_arrives_over_a_slow_link_while_followers_refuse_at_once(int transferTime)
    {
        var standby = new TestEnsemble(1).Leader;
        var servers = Enumerable.Range(1, 3).Select(n => new StandbyServer(new ServerId(n), $"eu:{n}"));
        var record = standby.CreateRecord() with { IsSecond = true, First = new("eu", [.. servers]) };
        Assert.Null(standby.Try(new StandbyCommand.SetRecord(record)));
        var next = standby.Peer.LastLogged.Next();
        var (seen, transfers) = (0, new Queue<(long Ticket, int At)>());

        for (var now = 0; now < 60_000 && standby.Peer.LastLogged < next; now += 50)
        {
            standby.Ensemble.Advance(50);
            for (; seen < standby.StandbyEffects.Count; seen++)
            {
                if (standby.StandbyEffects[seen] is not ReplicaEffect.AskRemote ask)
                {
                    continue;
                }

                if (ask.FindReceiver(record)?.Address != "eu:1")
                {
                    standby.Answer(ask.Ticket, new StandbyAnswer.Refused(1, new ServerId(1), "it does not lead"));
                }
                else if (StandbyQuestion.Decode(ask.Question.Span) is StandbyQuestion.Fetch)
                {
                    transfers.Enqueue((ask.Ticket, now + transferTime));
                }
                else
                {
                    standby.Answer(ask.Ticket, new StandbyAnswer.Reached(next));
                }
            }

            while (transfers.TryPeek(out var transfer) && transfer.At <= now)
            {
                standby.Answer(transfers.Dequeue().Ticket, new StandbyAnswer.Transactions(next, [Nothing(next)]));
            }
        }

        Assert.Equal((next, ""), (standby.Peer.LastLogged, standby.Core.Status.Standby!.Problem));
    }

    [Fact]
    public void Divergence_after_transactions_that_are_not_logged_yet_replaces_nothing()
    {
        Send(_last.Next(), [new Txn(_last.Next(), TxnKind.Application, StandbyEnsembleTests.EncodeDecision())]);
        _standby.Ensemble.Advance(10);
        Assert.Equal(_last, _standby.Peer.LastLogged);

        AnswerFetch(Unknown);

        Assert.Equal((0, 0), (Saves.Count(), _standby.Asked<StandbyQuestion.Copy>().Length));
    }

    [Fact]
    public void Standby_that_leaves_copies_nothing_further_and_counts_that_as_lost()
    {
        var (copied, late) = (_last.Next(), _last.Next().Next());
        _standby.ConfirmsWrites = false;
        Send(copied, [Nothing(copied)]);
        _standby.Ensemble.Advance(10);
        _standby.Command(new StandbyCommand.LeavePair(7, PairRole.Standby, PairRole.Alone));

        Send(late, [Nothing(late)]);
        _standby.ConfirmsWrites = true;
        _standby.Run(new ReplicaInput.Tick());

        Assert.Null(_standby.State.Standby);
        Assert.Equal([copied], _standby.Core.Gaps.Select(gap => gap.Last));
    }

    [Fact]
    public void Decision_waits_for_the_answer_to_its_own_question()
    {
        Send(_last.Next(), [new Txn(_last.Next(), TxnKind.Application, StandbyEnsembleTests.EncodeDecision())]);
        var wait = Assert.Single(_standby.StandbyEffects.OfType<ReplicaEffect.AwaitTransactions>());

        _standby.Run(new ReplicaInput.TransactionsReached(wait.Ticket - 1, DependencyResult.Reached));
        Assert.Equal(_last, _standby.Peer.LastLogged);
        _standby.Run(new ReplicaInput.TransactionsReached(wait.Ticket, DependencyResult.Reached));
        Assert.Equal(_last.Next(), _standby.Peer.LastLogged);
    }

    [Fact]
    public void Server_list_of_the_other_ensemble_is_copied_neither_from_its_log_nor_from_its_state()
    {
        var source = ServerChanges.Start(ServerChanges.Options).Leader;
        new TestClient(source).Connect().Change(1, 2, 3, 4);
        source.SaveSnapshot();
        var copy = new ReplicaState();
        var writer = copy.BeginRestore();

        Send(_last.Next(), [source.Log[^1] with { Zxid = _last.Next() }]);
        source.Chunks.Select(chunk => StandbyTranslation.Of(chunk.Data)).OfType<ReadOnlyMemory<byte>>().ToList()
            .ForEach(slice => writer.Write(slice.Span));
        writer.Complete(source.State.LastApplied);

        Assert.Equal(
            (_last.Next(), null, null),
            (_standby.State.LastApplied, _standby.State.LatestMembership, copy.LatestMembership));
    }

    private static Txn Nothing(Zxid zxid) =>
        new(zxid, TxnKind.Application, TestTransactions.Make(OpCode.Multi, _ => { }));

    private void Send(Zxid committed, Txn[] txns) => AnswerFetch(new StandbyAnswer.Transactions(committed, txns));

    private void AnswerFetch(StandbyAnswer answer) =>
        _standby.Answer(_standby.LastAsked<StandbyQuestion.Fetch>(), answer);

    private void AnswerSlice(StandbyAnswer answer) =>
        _standby.Answer(_standby.LastAsked<StandbyQuestion.Copy>(), answer);

    private void BeginCopy(Zxid zxid)
    {
        var first = new ArrayBufferWriter<byte>();
        new TestEnsemble(1).Leader.Core.OpenState().ReadNext(first, 1 << 20);
        AnswerFetch(new StandbyAnswer.Diverged([], IsUnknown: false));
        AnswerSlice(new StandbyAnswer.Slice(1, 0, zxid, false, first.WrittenMemory));
    }
}
