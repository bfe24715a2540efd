using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests a standby whose second tree is led by a server that the operator's command cannot reach.</summary>
public class TreeCheckTests
{
    private readonly CopyingStandby _standby = new();
    private long _tickets = 1_000;
    private bool _isMarked;

    public TreeCheckTests() => Receive(Shop, StandbyTranslation.Encode(Remote, 0));

    private TestServer Shop => _standby.Shop;

    private StandbyRecord Remote => _standby.Record with { IsSecond = false };

    private (bool Root, bool Shop) Serving => (_standby.Root.Core.Status.Serving, Shop.Core.Status.Serving);

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Tree_that_is_copied_before_any_step_serves_only_after_the_consent(bool promotes)
    {
        var outcomes = new List<(bool IsCopied, bool Serves)>();
        for (var arrival = 0; outcomes is not [.., (false, _)]; arrival++)
        {
            var run = new TreeCheckTests();
            run.Execute(Create(accepts: false), arrival);
            outcomes.Add((run._isMarked, run.Serving.Shop));
            if (run._isMarked)
            {
                Assert.EndsWith("--accept-mixed-trees", run.Execute(Create(accepts: false))?.TrimEnd('\''));
                Assert.Null(run.Execute(Create(accepts: true)));
            }

            Assert.Equal((true, true), run.Serving);
        }

        Assert.Equal([(true, false), (false, true)], outcomes.Distinct());

        PairProcedure Create(bool accepts) => promotes
            ? new PromoteProcedure(9, isStated: true) { AcceptsMixedHistories = accepts }
            : new DetachProcedure(staysClosed: false) { AcceptsMixedHistories = accepts };
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Marked_leader_of_root_completes_only_a_promotion_with_consent(bool accepts)
    {
        _standby.Root.Run(new ReplicaInput.RootStandbyChanged(_standby.State with { HasCopyMark = true }));

        Execute(new PromoteProcedure(9, isStated: true) { AcceptsMixedHistories = accepts });

        Assert.Equal((accepts, accepts), Serving);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Tree_waits_if_only_it_has_copied_a_promotion_of_the_other_ensemble(bool hasRootCopied)
    {
        Shop.Restart();
        Shop.Run(new ReplicaInput.RootStandbyChanged(_standby.State));
        Receive(Shop, StandbyTranslation.Encode(Remote.Promote(3, Shop.Peer.LastLogged), 0));
        Assert.Equal(3, Shop.State.Standby!.LastPromotion);
        var root = hasRootCopied ? _standby.Record.Promote(3, Zxid.Zero) : _standby.Record;

        Shop.Run(new ReplicaInput.RootStandbyChanged(
            new(root.Promote(4, Zxid.Zero) with { ChecksTrees = true }, 4, long.MaxValue)));

        Assert.Equal(hasRootCopied, Serving.Shop);
    }

    [Fact]
    public void Leader_that_has_missed_the_detachment_does_not_copy_into_a_checked_tree()
    {
        var (following, last) = (_standby.State, Shop.Peer.LastLogged);
        Assert.Null(Send(new StandbyCommand.LeavePair(Remote.Pair, PairRole.Standby, PairRole.Detached)));
        Assert.Null(Send(new StandbyCommand.CheckTrees(0)));
        Shop.Restart();
        Shop.StandbyEffects.Clear();

        Shop.Run(new ReplicaInput.RootStandbyChanged(following));
        Shop.Ensemble.Advance(1_000);

        Assert.Equal(ZabPhase.Broadcast, Shop.Peer.Phase);
        Assert.Empty(Shop.StandbyEffects.OfType<ReplicaEffect.AskRemote>());
        Assert.Equal((false, true), (Shop.State.IsCutOff(last), Shop.State.IsCutOff(last.Next())));
    }

    [Theory]
    [InlineData(DependencyResult.Reached, 0)]
    [InlineData(DependencyResult.Passed, 1)]
    [InlineData(DependencyResult.Abandoned, 1)]
    internal void All_servers_are_marked_when_a_decision_overtakes_another_tree(DependencyResult result, int marks)
    {
        var tree = new TestEnsemble(3, new ReplicaOptions { Tree = "shop" });
        var leader = tree.Leader;
        tree.Servers.ForEach(s => s.Step(new ReplicaInput.RootStandbyChanged(_standby.State)));
        leader.Run(new ReplicaInput.Tick());
        Receive(leader, StandbyEnsembleTests.EncodeDecision());
        var wait = Assert.Single(leader.StandbyEffects.OfType<ReplicaEffect.AwaitTransactions>());

        leader.Run(new ReplicaInput.TransactionsReached(wait.Ticket, result));

        Assert.All(tree.Servers, s => Assert.Equal(
            (true, marks),
            (s.Peer.LastLogged > Zxid.Zero, s.StandbyEffects.OfType<ReplicaEffect.TreeOvertook>().Count())));
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(1, true)]
    public void Server_that_counts_as_active_marks_a_state_from_a_later_generation(int missed, bool isMarked)
    {
        var tree = new TestEnsemble(3, new ReplicaOptions { Tree = "shop" });
        var (leader, learner) = (tree.Leader, tree.Follower);
        learner.Step(new ReplicaInput.RootStandbyChanged(new(Remote, 1, 0)));
        leader.Step(new ReplicaInput.RootStandbyChanged(new(Remote, 1 + missed, 0)));

        leader.Run(new ReplicaInput.Zab(new ZabInput.StepDown("it has a copy")));

        var status = learner.Core.Status.Standby!;
        Assert.Equal((PairRole.Active, isMarked), (status.Role, status.IsUnchecked));
    }

    [Fact]
    public void Restarted_leader_passes_its_mark_to_its_learners()
    {
        var tree = new TestEnsemble(3, new ReplicaOptions { Tree = "shop" });
        var (leader, learner) = (tree.Leader, tree.Follower);
        learner.Step(new ReplicaInput.RootStandbyChanged(_standby.State));

        leader.Run(new ReplicaInput.RootStandbyChanged(_standby.State with { HasCopyMark = true }));

        Assert.NotEmpty(learner.StandbyEffects.OfType<ReplicaEffect.TreeOvertook>());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Only_a_leader_without_a_mark_releases_a_learner_that_has_copied_it(bool isMarked)
    {
        var tree = new TestEnsemble(3, new ReplicaOptions { Tree = "shop" });
        var (leader, learner) = (tree.Leader, tree.Follower);
        learner.Step(new ReplicaInput.RootStandbyChanged(_standby.State with { HasCopyMark = true }));

        leader.Run(new ReplicaInput.RootStandbyChanged(_standby.State with { IsMarked = isMarked }));

        Assert.Equal(!isMarked, learner.StandbyEffects.Contains(new ReplicaEffect.CopyJudged(MayBeNewer: false)));
    }

    [Fact]
    public void Tree_that_has_copied_nothing_needs_no_consent()
    {
        var empty = new CopyingStandby().Shop;
        var promoted = _standby.Record.Promote(2, Zxid.Zero) with { ChecksTrees = true };
        var input = new ReplicaInput.RootStandbyChanged(new(promoted, 2, long.MaxValue) { HasCopyMark = true });

        Array.ForEach([empty, Shop], tree => tree.Run(input));

        Assert.Equal((true, false), (empty.Core.Status.Serving, Serving.Shop));
        Assert.Equal((false, true), (empty.Core.Status.Standby!.IsUnchecked, Shop.Core.Status.Standby!.IsUnchecked));
    }

    [Fact]
    public void Tree_is_checked_only_when_it_knows_of_the_detachment()
    {
        Shop.Command(new StandbyCommand.Seal(), 5);
        Assert.Equal((0, false), (Shop.Results(5).Length, Shop.State.Standby!.IsDetached));

        Assert.Null(Send(new StandbyCommand.LeavePair(Remote.Pair, PairRole.Standby, PairRole.Detached)));

        Assert.Equal((null, true), (Assert.Single(Shop.Results(5)), Shop.State.Standby.IsDetached));
    }

    [Fact]
    public void Tree_is_checked_only_when_all_that_it_has_copied_is_committed()
    {
        var tree = new TestEnsemble(3, new ReplicaOptions { Tree = "shop" });
        var leader = tree.Leader;
        tree.Servers.ForEach(s => s.Step(new ReplicaInput.RootStandbyChanged(_standby.State)));
        leader.Run(new ReplicaInput.Tick());
        tree.Servers[..2].ForEach(follower => tree.Hold(follower, leader));
        Receive(leader, StandbyTranslation.Encode(Remote, 0));
        var (copied, detached) = (leader.Peer.LastProposed, _standby.State with { Record = _standby.Record.Detach() });

        leader.Run(new ReplicaInput.RootStandbyChanged(detached with { HasCopyMark = true }));
        leader.Command(new StandbyCommand.Seal(), 5);
        tree.Release(tree[1], leader);

        Assert.Equal((MixedHistories.NewerTree, copied), (Assert.Single(leader.Results(5)), leader.Peer.LastProposed));
    }

    [Fact]
    public void Tree_with_its_own_data_from_before_the_first_copy_needs_no_check()
    {
        var (last, detached) = (Shop.Peer.LastLogged, _standby.Record.Detach() with { NeedsCopy = true });
        Shop.Run(new ReplicaInput.RootStandbyChanged(_standby.State with { Record = detached, HasCopyMark = true }));

        Assert.Equal((null, last), (Shop.Try(new StandbyCommand.Seal()), Shop.Peer.LastLogged));
    }

    private static void Receive(TestServer tree, byte[] payload)
    {
        var last = tree.Peer.LastLogged;
        var txn = new Txn(last == Zxid.Zero ? new Zxid((1L << 32) + 1) : last.Next(), TxnKind.Application, payload);
        tree.Answer(tree.LastAsked<StandbyQuestion.Fetch>(), new StandbyAnswer.Transactions(txn.Zxid, [txn]));
    }

    /// <summary>Returns the failure of a procedure. Before one step, the second tree gets a copy if it can.</summary>
    private string? Execute(PairProcedure procedure, int arrival = -1)
    {
        var step = procedure.Next();
        for (; step is not PairStep.End; arrival--)
        {
            _isMarked |= arrival == 0 && Shop.Core.Status.Standby is { IsUnchecked: true };
            var view = _standby.Read().Servers[0] with
            {
                Serves = Serving.Root,
                Inconsistency = Serving.Root ? Shop.Core.Status.Standby!.Inconsistency : string.Empty,
            };
            step = procedure.Next(
                step is PairStep.Send { Command: { } sent } ? Send(sent) : null,
                step is PairStep.Read { Side: PairSide.Own } ? new PairView([view]) : null);
        }

        return ((PairStep.End)step).Failure;
    }

    private string? Send(StandbyCommand command)
    {
        _standby.Root.Command(command, ++_tickets);
        Shop.Run(new ReplicaInput.RootStandbyChanged(_standby.State with { HasCopyMark = _isMarked }));
        if (command is StandbyCommand.CheckTrees && _standby.State.Record!.IsDetached)
        {
            Shop.Command(new StandbyCommand.Seal(), _tickets);
            return Assert.Single(Shop.Results(_tickets));
        }

        return Assert.Single(_standby.Root.Results(_tickets));
    }
}
