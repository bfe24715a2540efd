using GrainKeeper.Core.Replica.Standby;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;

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

    private void AssertAlone()
    {
        Assert.Null(Assert.Single(_server.Results(Detach)));
        Assert.Equal((null, true), (_server.Core.Status.Standby, _server.Core.Status.Serving));
    }
}
