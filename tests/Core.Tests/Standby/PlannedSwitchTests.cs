using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;

namespace GrainKeeper.Core.Tests.Standby;

public sealed class PlannedSwitchTests
{
    private const string CannotSwitch = "this ensemble is not active, or its standby has no complete copy yet";
    private const string InProgress = "the switch is in progress, or decided";

    private readonly TestServer _root = new TestEnsemble(1, new ReplicaOptions { SkipAcl = true }).Leader;

    private PairRole Role => _root.Core.Status.Standby!.Role;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Switch_is_decided_only_when_the_trees_are_closed_and_the_standby_has_everything(bool closesFirst)
    {
        _root.Join(_root.CreateRecord());
        var client = new TestClient(_root).Connect();
        Action[] steps =
        [
            () => Assert.Null(_root.Try(new StandbyCommand.SetTreesClosed(5, []))),
            () => _root.Fetch(_root.State.LastApplied),
        ];

        _root.Command(new StandbyCommand.Switch(5), ticket: 2);
        client.Send(OpCode.Create, Frames.Create("/held"));
        Assert.Equal("another change is in progress", _root.Try(new StandbyCommand.Switch(6)));
        Assert.Equal("the switch has ended", _root.Try(new StandbyCommand.SetTreesClosed(6, [])));
        Assert.Equal(InProgress, _root.Try(new StandbyCommand.ConfirmFailed(5)));
        Assert.Null(_root.Try(new StandbyCommand.ConfirmFailed(4)));
        Expect.Refusal("cannot change its record now", _root.Try(new StandbyCommand.SetRecord(null)));
        steps[closesFirst ? 0 : 1]();
        Assert.Equal((0, PairRole.Active), (_root.Results(2).Length, Role));
        steps[closesFirst ? 1 : 0]();

        Assert.Equal((null, PairRole.Standby), (Assert.Single(_root.Results(2)), Role));
        Assert.Equal((0, false), (client.Received.Count, _root.State.Tree.TryFind("/held"u8, out _)));
        Assert.Equal(InProgress, _root.Try(new StandbyCommand.ConfirmFailed(5)));
        Assert.Equal(CannotSwitch, _root.Try(new StandbyCommand.Switch(6)));
    }

    [Fact]
    public void Linearizable_read_is_not_confirmed_during_a_switch()
    {
        _root.Join(_root.CreateRecord());
        var client = new TestClient(_root).Connect();
        var before = client.SendLinearizableGet("/");

        _root.Command(new StandbyCommand.Switch(5), ticket: 2);
        client.SendLinearizableGet("/");

        Assert.Equal([$"{before}:Ok"], client.TakeReceived());
    }

    [Fact]
    public void Switch_that_times_out_releases_the_writes()
    {
        _root.Join(_root.CreateRecord());
        var client = new TestClient(_root).Connect(40_000);
        _root.Command(new StandbyCommand.Switch(5), ticket: 2);
        client.Send(OpCode.Create, Frames.Create("/held"));

        _root.Ensemble.Advance(4_999);
        Assert.Equal((0, 0), (_root.Results(2).Length, client.Received.Count));
        _root.Ensemble.Advance(1);

        Expect.Refusal("did not catch up within 5000 ms", Assert.Single(_root.Results(2)));
        _root.Ensemble.Advance(_root.Ensemble.Options.Zab.HeartbeatInterval);
        Assert.Equal(["1:Ok"], client.TakeReceived());
        Assert.Null(_root.Try(new StandbyCommand.ConfirmFailed(5)));
    }

    [Fact]
    public void Switch_fails_if_a_tree_was_not_closed()
    {
        new TestClient(_root).Connect().Create("/zookeeper/trees/shop");
        _root.Join(_root.CreateRecord());
        _root.Command(new StandbyCommand.Switch(5), ticket: 2);
        _root.Command(new StandbyCommand.SetTreesClosed(5, []));

        _root.Fetch(_root.State.LastApplied);

        Expect.Refusal("tree shop was created during the switch", Assert.Single(_root.Results(2)));
        Assert.Equal(PairRole.Active, Role);
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, true)]
    public void Switch_needs_a_standby_that_has_caught_up(bool isComplete, bool awaitsReturn)
    {
        var record = _root.CreateRecord() with { IsComplete = isComplete, AwaitsReturn = awaitsReturn };
        _root.Command(new StandbyCommand.SetRecord(record));

        Assert.Equal(CannotSwitch, _root.Try(new StandbyCommand.Switch(5)));
    }

    [Fact]
    public void Only_another_tree_is_closed_and_it_reports_that_when_the_standby_has_the_record()
    {
        const string CannotClose = "the tree cannot be closed now";
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        _root.Join(_root.CreateRecord());
        shop.Run(new ReplicaInput.RootStandbyChanged(new(_root.State.Standby, 1, long.MaxValue)));
        Assert.Equal(CannotClose, _root.Try(new StandbyCommand.Close(5)));
        Expect.Refusal("not closed for this switch", _root.Try(new StandbyCommand.Reopen(0)));
        Assert.Equal(CannotSwitch, shop.Try(new StandbyCommand.Switch(5)));
        var open = shop.State.LastApplied;

        shop.Command(new StandbyCommand.Close(5), ticket: 2);
        Assert.Equal(CannotClose, shop.Try(new StandbyCommand.Close(6)));
        Expect.Refusal("not closed for this switch", shop.Try(new StandbyCommand.Reopen(6)));
        shop.Fetch(open);
        Assert.Empty(shop.Results(2));
        shop.Fetch(shop.State.LastApplied);
        Assert.Null(Assert.Single(shop.Results(2)));

        Assert.Null(shop.Try(new StandbyCommand.Reopen(5)));
        shop.Command(new StandbyCommand.Close(6), ticket: 3);
        Assert.Null(shop.Try(new StandbyCommand.Reopen(6)));
        shop.Fetch(shop.State.LastApplied);
        Assert.Equal("the tree was opened again", Assert.Single(shop.Results(3)));
    }

    [Fact]
    public void Leader_confirms_a_failed_switch_and_its_position_only_with_a_quorum()
    {
        var ensemble = new TestEnsemble(3);
        var leader = ensemble.Leader;
        leader.Join(leader.CreateRecord());
        ensemble.Hold(ensemble[1], leader);
        ensemble.Hold(ensemble[2], leader);
        leader.StandbyEffects.Clear();

        Assert.Null(leader.Request(new StandbyQuestion.Position(7, 1)));
        Enumerable.Range(0, 64).ToList().ForEach(_ => leader.Command(new StandbyCommand.ConfirmFailed(5), ticket: 2));
        Assert.Equal("too many commands are in progress", leader.Try(new StandbyCommand.ConfirmFailed(5)));
        Assert.Empty(leader.Results(2));
        ensemble.Release(ensemble[1], leader);

        Assert.Equal(new string?[64], leader.Results(2));
        var answer = leader.StandbyEffects.OfType<ReplicaEffect.AnswerRemote>().Single(a => a.Ticket == 1_000).Answer;
        Assert.Equal(new StandbyAnswer.Reached(leader.State.LastApplied), StandbyAnswer.Decode(answer));
    }

    [Theory]
    [InlineData("switch")]
    [InlineData("confirm")]
    [InlineData("accept")]
    [InlineData("leave")]
    [InlineData("seal")]
    public void Command_is_interrupted_with_its_leadership(string command)
    {
        var ensemble = new TestEnsemble(3);
        var leader = ensemble.Leader;
        leader.Join(leader.CreateRecord());
        ensemble.Servers[..2].ForEach(follower => ensemble.Hold(follower, leader));

        leader.Command(ticket: 2, command: command switch
        {
            "switch" => new StandbyCommand.Switch(5),
            "confirm" => new StandbyCommand.ConfirmFailed(5),
            "accept" => new StandbyCommand.AcceptTrees(),
            "leave" => new StandbyCommand.LeavePair(7, PairRole.Active, PairRole.Alone),
            _ => new StandbyCommand.Seal(),
        });
        ensemble.Cut(leader, ensemble[1]);
        ensemble.Cut(leader, ensemble[2]);

        Assert.Equal(PendingCommands.Interrupted, Assert.Single(leader.Results(2)));
    }
}
