using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Zab;
using OpCode = GrainKeeper.Core.Jute.OpCode;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests responses that need longer than any timeout of a standby, and links that fail in them.</summary>
public sealed class SlowLinkTests
{
    private const int Step = 500;
    private readonly TestServer _standby = new TestEnsemble(1).Leader;
    private readonly Zxid _next;

    public SlowLinkTests()
    {
        var servers = Enumerable.Range(1, 3).Select(n => new StandbyServer(new ServerId(n), $"eu:{n}"));
        var record = _standby.CreateRecord() with { IsSecond = true, First = new("eu", [.. servers]) };
        Assert.Null(_standby.Try(new StandbyCommand.SetRecord(record)));
        _next = _standby.Peer.LastLogged.Next();
    }

    private StandbyStatus Status => _standby.Core.Status.Standby!;

    private long LastFetch => _standby.LastAsked<StandbyQuestion.Fetch>();

    [Fact]
    public void Transaction_that_arrives_for_minutes_is_requested_once_and_the_contact_remains()
    {
        var ticket = LastFetch;

        // That is longer than the standby tracks positions.
        Receive(ticket, 300_000);

        Assert.Equal((ticket, ""), (LastFetch, Status.Problem));
        Assert.InRange(Status.ContactAge, 0, Step);
        Assert.Equal(_standby.Ensemble.Now.Monotonic, Status.ReceivingAt);
        Deliver(ticket);
        Assert.Equal(_next, _standby.Peer.LastLogged);
    }

    [Theory]
    [InlineData(Step, 1_000)]
    [InlineData(4_500, 4_000)]
    [InlineData(60_000, 10_000)]
    public void Link_that_dies_within_a_response_is_noticed_after_its_last_bytes(int transfer, int retry)
    {
        var ticket = LastFetch;
        Receive(ticket, transfer);

        _standby.Ensemble.Advance(retry - 1);
        Assert.Equal(ticket, LastFetch);
        _standby.Ensemble.Advance(101);
        Assert.NotEqual(ticket, LastFetch);

        // Then the first retry has timed out too.
        _standby.Ensemble.Advance(RemoteCalls.Timeout);
        Assert.EndsWith(" does not answer", Status.Problem, StringComparison.Ordinal);
    }

    [Fact]
    public void Connection_that_breaks_within_a_response_is_reported_at_once()
    {
        var ticket = LastFetch;
        Receive(ticket, 20_000);

        _standby.Run(new ReplicaInput.RemoteAnswered(ticket, default));
        _standby.Ensemble.Advance(100);

        Assert.Equal(("eu:1 does not answer", 1), (Status.Problem, _standby.Asked<StandbyQuestion.Fetch>()[^1].Server));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Failure_of_a_repeated_request_does_not_discard_the_response_that_is_arriving(bool isRefusal)
    {
        var first = LastFetch;
        _standby.Ensemble.Advance(1_000);
        Assert.NotEqual(first, LastFetch);
        Receive(first, Step);

        var refusal = new StandbyAnswer.Refused(1, new ServerId(1), "it does not lead").Encode();
        _standby.Run(new ReplicaInput.RemoteAnswered(LastFetch, isRefusal ? refusal : default(ReadOnlyMemory<byte>)));
        Receive(first, 20_000);

        Assert.Empty(Status.Problem);
        Deliver(first);
        Assert.Equal(_next, _standby.Peer.LastLogged);
    }

    [Fact]
    public void Only_requests_for_data_wait_for_a_large_response()
    {
        var (calls, failed) = (new RemoteCalls(0), new List<string>());
        calls.Ask(0, new StandbyQuestion.Permission(7, 1, default, 0), 0, _ => failed.Add("permission"));
        calls.Ask(0, new StandbyQuestion.Copy(7, 1, 0, 0, default), 0, _ => failed.Add("copy"), () => { });

        calls.OnReceiving(1, 9_000);
        calls.OnReceiving(2, 9_000);
        calls.Tick(10_000);

        Assert.Equal(["permission"], failed);
        Assert.Equal((19_000, true), (calls.NextDeadline, calls.IsReceiving));
        calls.Tick(19_000);
        Assert.Equal(["permission", "copy"], failed);
        Assert.False(calls.IsReceiving);
    }

    [Fact]
    public void Slice_that_arrives_for_minutes_is_requested_once_and_the_contact_remains()
    {
        var deliver = CopyingStandby.BeginCopy(_standby);
        var ticket = _standby.LastAsked<StandbyQuestion.Copy>();

        Receive(ticket, 120_000);

        Assert.Equal((1, ""), (_standby.Asked<StandbyQuestion.Copy>().Length, Status.Problem));
        Assert.InRange(Status.ContactAge, 0, Step);
        deliver();
        Assert.True(_standby.State.Tree.TryFind("/copied"u8, out _));
    }

    [Fact]
    public void Slice_that_fails_while_another_arrives_is_requested_again_after_that_one()
    {
        _standby.Answer(LastFetch, new StandbyAnswer.Diverged([], IsUnknown: false));
        var first = new ArrayBufferWriter<byte>();
        new TestEnsemble(1).Leader.Core.OpenState().ReadNext(first, 1 << 20);
        var slice = new StandbyAnswer.Slice(1, 0, _next, false, first.WrittenMemory);
        _standby.Answer(_standby.LastAsked<StandbyQuestion.Copy>(), slice);
        var asked = _standby.Asked<StandbyQuestion.Copy>();
        Receive(asked[2].Ticket, Step);

        _standby.Run(new ReplicaInput.RemoteAnswered(asked[1].Ticket, default));
        Assert.Equal(asked.Length, _standby.Asked<StandbyQuestion.Copy>().Length);
        _standby.Answer(asked[2].Ticket, new StandbyAnswer.Slice(1, 2, _next, false, new byte[1]));

        var again = Assert.Single(_standby.Asked<StandbyQuestion.Copy>().Skip(asked.Length));
        Assert.Equal(1, Assert.IsType<StandbyQuestion.Copy>(StandbyQuestion.Decode(again.Question.Span)).Index);
    }

    [Theory]
    [InlineData(false, typeof(StandbyAnswer.Slice))]
    [InlineData(true, typeof(StandbyAnswer.Refused))]
    public void Leader_keeps_a_copy_while_the_standby_has_contact_and_does_not_fetch(bool fetches, Type expected)
    {
        var active = new TestEnsemble(1).Leader;
        var source = new StandbySource(active.State, active.Peer);
        Copy(source, active, id: 0, index: 0, now: 0);
        if (fetches)
        {
            var last = active.Peer.LastLogged;
            source.Fetch(2, new StandbyQuestion.Fetch(7, 1, last, Zxid.Zero, false, 1_000, 0), 0);
        }

        for (var now = 10_000; now <= 120_000; now += 10_000)
        {
            source.Position(3, now);
            source.Flush(now, isHolding: false, []);
        }

        Assert.IsType(expected, Copy(source, active, id: 1, index: 1, now: 120_000));
    }

    [Fact]
    public void Request_beyond_the_end_of_a_copy_does_not_get_the_last_data_again()
    {
        var active = new TestEnsemble(1).Leader;
        var source = new StandbySource(active.State, active.Peer);
        Copy(source, active, id: 0, index: 0, now: 0);

        var beyond = Assert.IsType<StandbyAnswer.Slice>(Copy(source, active, id: 1, index: 16, now: 0));
        var last = Assert.IsType<StandbyAnswer.Slice>(Copy(source, active, id: 1, beyond.Index, now: 0));

        Assert.Equal((true, true, true, false), (beyond.IsLast, beyond.Data.IsEmpty, last.IsLast, last.Data.IsEmpty));
    }

    private static StandbyAnswer Copy(StandbySource source, TestServer active, long id, int index, long now)
    {
        var effects = new List<Effect>();
        source.Copy(1, new StandbyQuestion.Copy(7, 1, id, index, Zxid.Zero), active.CreateRecord(), now);
        source.Flush(now, isHolding: false, effects);
        return StandbyAnswer.Decode(effects.OfType<ReplicaEffect.AnswerRemote>().Single(a => a.Ticket == 1).Answer);
    }

    /// <summary>Lets parts of a response arrive, and answers the requests for the position between them.</summary>
    private void Receive(long ticket, int milliseconds)
    {
        for (var (time, seen) = (0, 0); time < milliseconds; time += Step)
        {
            _standby.Ensemble.Advance(Step);
            _standby.Run(new ReplicaInput.RemoteReceiving(ticket));
            for (; seen < _standby.StandbyEffects.Count; seen++)
            {
                if (_standby.StandbyEffects[seen] is ReplicaEffect.AskRemote ask
                    && StandbyQuestion.Decode(ask.Question.Span) is StandbyQuestion.Position)
                {
                    _standby.Answer(ask.Ticket, new StandbyAnswer.Reached(_next));
                }
            }
        }
    }

    private void Deliver(long ticket) => _standby.Answer(ticket, new StandbyAnswer.Transactions(
        _next, [new Txn(_next, TxnKind.Application, TestTransactions.Make(OpCode.Multi, _ => { }))]));
}
