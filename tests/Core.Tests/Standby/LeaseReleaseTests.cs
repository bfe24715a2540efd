using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests the end of a pair with a lease by a command that has not changed the standby, as in 0.3.0.</summary>
public class LeaseReleaseTests
{
    private const long Detach = 2;

    private readonly TestServer _server = new TestEnsemble(1).Leader;
    private readonly StandbyRecord _record;

    public LeaseReleaseTests() => _record = _server.CreateRecord() with { Lease = 60_000 };

    [Fact]
    public void Active_ensemble_leaves_when_the_standby_has_copied_the_announcement()
    {
        _server.Join(_record);
        var before = _server.State.LastApplied;
        _server.Command(new StandbyCommand.SetRecord(null), Detach);
        _server.Fetch(before);
        Assert.Equal((true, 0), (_server.State.Standby!.IsEnding, _server.Results(Detach).Length));

        _server.Fetch(_server.State.LastApplied);

        AssertAlone();
    }

    [Theory]
    [InlineData("this ensemble does not belong to the pair")]
    [InlineData("us has left the pair")]
    public void Active_ensemble_leaves_when_the_standby_has_left(string reason)
    {
        _server.Join(_record);
        _server.Command(new StandbyCommand.SetRecord(null), Detach);

        _server.Answer(_server.LastAsked<StandbyQuestion.Position>(), new StandbyAnswer.Refused(0, null, reason));

        AssertAlone();
    }

    [Fact]
    public void Active_ensemble_leaves_a_silent_standby_only_after_a_statement()
    {
        _server.Join(_record);
        _server.Command(new StandbyCommand.SetRecord(null), 3);
        _server.Ensemble.Advance(3_100);

        Assert.StartsWith("us has not confirmed the end of the lease", Assert.Single(_server.Results(3)));
        Assert.False(_server.State.Standby!.IsEnding);
        new TestClient(_server).Connect().Create("/a");
        _server.Command(new StandbyCommand.LeavePair(7, PairRole.Active, PairRole.Alone, IsStated: true), Detach);
        AssertAlone();
    }

    [Fact]
    public void Standby_that_has_the_announcement_is_promoted_only_after_a_statement()
    {
        _server.Command(new StandbyCommand.SetRecord(_record with { IsSecond = true, IsEnding = true }));
        _server.Answer(_server.LastAsked<StandbyQuestion.Position>(), new StandbyAnswer.Reached(default));
        _server.Command(new StandbyCommand.GiveTicket(9));
        _server.Ensemble.Advance(_record.LeaseWait);

        _server.Command(new StandbyCommand.Promote(9, 2, IsStated: false), 3);
        _server.Command(new StandbyCommand.Promote(9, 2, IsStated: true), 4);

        Assert.Contains("--stopped", Assert.Single(_server.Results(3)), StringComparison.Ordinal);
        Assert.Equal((true, false), (_server.Core.Status.Serving, _server.State.Standby!.IsEnding));
    }

    [Theory]
    [InlineData(false, false, true)]
    [InlineData(true, false, false)]
    [InlineData(true, true, true)]
    public void Announcement_that_is_applied_during_a_promotion_ends_it_unless_it_has_a_statement(
        bool isEnding, bool isStated, bool isPromoted)
    {
        _server.Command(new StandbyCommand.SetRecord(_record with { IsSecond = true }));
        _server.Answer(_server.LastAsked<StandbyQuestion.Position>(), new StandbyAnswer.Reached(default));
        _server.Command(new StandbyCommand.GiveTicket(9));
        _server.Ensemble.Advance(_record.LeaseWait);
        var record = StandbyTranslation.Encode(_record with { IsEnding = isEnding }, 0);
        var txn = new Txn(_server.Peer.LastLogged.Next(), TxnKind.Application, record);
        _server.ConfirmsWrites = false;
        _server.Answer(_server.LastAsked<StandbyQuestion.Fetch>(), new StandbyAnswer.Transactions(txn.Zxid, [txn]));
        _server.ConfirmsWrites = true;

        Assert.Null(_server.Try(new StandbyCommand.Promote(9, 2, isStated)));

        Assert.Equal((isPromoted, isPromoted), (_server.Core.Status.Serving, _server.State.Standby!.IsActive));
    }

    [Theory]
    [InlineData("left left", true)]
    [InlineData("left busy busy", false)]
    [InlineData("left silent silent", false)]
    public void Ensemble_that_does_not_serve_leaves_only_if_most_servers_of_the_standby_have_left(
        string answers, bool leaves)
    {
        var standby = new StandbyEnsemble("us", [new(new(1), "a"), new(new(2), "b"), new(new(3), "c")]);
        _server.Command(new StandbyCommand.SetRecord(_record with { Second = standby }));
        _server.Restart();
        _server.Run(new ReplicaInput.Tick());
        _server.Command(new StandbyCommand.LeavePair(7, PairRole.Active, PairRole.Alone), Detach);

        foreach (var (ask, answer) in _server.Asked<StandbyQuestion.Position>()[^3..].Zip(answers.Split(' ')))
        {
            var refusal = answer == "left" ? StandbyAnswer.NotInPair : new StandbyAnswer.Refused(1, null, answer);
            _server.Run(new ReplicaInput.RemoteAnswered(ask.Ticket, answer == "silent" ? default : refusal.Encode()));
        }

        Assert.Equal((leaves, leaves), (_server.State.Standby is null, _server.Core.Status.Serving));
    }

    [Fact]
    public void Active_ensemble_leaves_a_standby_without_a_complete_copy_at_once()
    {
        _server.Command(new StandbyCommand.SetRecord(_record with { IsComplete = false }));

        _server.Command(new StandbyCommand.SetRecord(null), Detach);

        AssertAlone();
    }

    [Fact]
    public void Writes_and_switches_wait_while_the_ensemble_leaves()
    {
        _server.Join(_record);
        var client = new TestClient(_server).Connect();
        _server.Command(new StandbyCommand.SetRecord(null), Detach);

        Assert.Null(client.Write(1, OpCode.Create, Frames.Create("/a")));
        Assert.Equal("another change is in progress", _server.Try(new StandbyCommand.Switch(5)));
    }

    private void AssertAlone()
    {
        Assert.Null(Assert.Single(_server.Results(Detach)));
        Assert.Equal((null, true), (_server.Core.Status.Standby, _server.Core.Status.Serving));
    }
}
