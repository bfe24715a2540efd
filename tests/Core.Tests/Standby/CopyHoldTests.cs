using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Standby;
using GrainKeeper.Core.Replica.Standby.Procedures;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests what a server does not copy between the last check of its trees and their service.</summary>
public class CopyHoldTests
{
    private readonly CopyingStandby _standby = new();

    private TestServer Shop => _standby.Shop;

    [Fact]
    public void Full_copy_is_stored_when_the_hold_of_an_interrupted_command_ends()
    {
        var deliver = CopyingStandby.BeginCopy(Shop);
        Hold();

        deliver();
        Advance(Shop, CopyHold.Duration - 1_000);
        Assert.False(Shop.State.HasNodes);

        Advance(Shop, 2_000);
        Assert.True(Shop.State.HasNodes);
    }

    [Theory]
    [InlineData(DependencyResult.Reached, true)]
    [InlineData(DependencyResult.Passed, false)]
    [InlineData(DependencyResult.Abandoned, false)]
    public void Decision_does_not_overtake_another_tree_during_a_hold(DependencyResult result, bool isCopied)
    {
        var zxid = Receive(Shop, StandbyEnsembleTests.EncodeDecision());
        var wait = Assert.Single(Shop.StandbyEffects.OfType<ReplicaEffect.AwaitTransactions>());
        Hold();

        Shop.Run(new ReplicaInput.TransactionsReached(wait.Ticket, result));
        Assert.Equal(isCopied, Shop.Peer.LastLogged == zxid);

        Advance(Shop, CopyHold.Duration + 1_000);
        Assert.Equal(zxid, Shop.Peer.LastLogged);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Hold_delays_the_record_of_a_promotion_but_not_that_of_a_switch(bool isPromotion)
    {
        var (root, remote) = (_standby.Root, _standby.Record with { IsSecond = false });
        var record = isPromotion ? remote.Promote(3, root.Peer.LastLogged) : remote with { Generation = 2 };
        Hold();

        var zxid = Receive(root, StandbyTranslation.Encode(record, 0));

        Assert.Equal(!isPromotion, root.Peer.LastLogged >= zxid);
    }

    [Fact]
    public void Promotion_is_refused_if_it_could_outlast_the_hold()
    {
        Assert.Null(_standby.Send(new StandbyCommand.GiveTicket(9)));
        Hold();
        Advance(_standby.Root, CopyHold.CommandTime + 1_000);

        Assert.Contains("more than 30 s ago", _standby.Send(new StandbyCommand.Promote(9, 2, true)));

        // An older gk requests no hold.
        Assert.Null(_standby.Send(new StandbyCommand.GiveTicket(10)));
        Assert.Null(_standby.Send(new StandbyCommand.Promote(10, 2, true)));
    }

    [Fact]
    public void Hold_outlasts_a_reload_of_root_but_not_the_promotion_or_the_pair()
    {
        Hold();
        var (before, record, now) = (_standby.State, _standby.Record, _standby.Root.Ensemble.Now.Monotonic);

        _standby.Root.Restart();
        _standby.Root.Run(new ReplicaInput.Tick());

        var hold = before.UpdatedBy(_standby.State).Hold!;
        StandbyRecord?[] records = [record, record.Promote(2, Zxid.Zero), record with { Pair = 8 }, null];
        Assert.Equal([true, false, false, false], records.Select(r => hold.IsInForce(r, now)));
    }

    [Fact]
    public void Root_tree_itself_stores_no_full_copy_after_a_reload_during_a_hold()
    {
        Hold();
        var (before, root) = (_standby.State, _standby.Root);
        Assert.True(before.IsNeededAfterLoad(isRoot: true));

        root.Restart();
        root.Run(new ReplicaInput.RootStandbyChanged(before));
        root.Run(new ReplicaInput.Zab(new ZabInput.Elected(root.Peer.Self)));
        CopyingStandby.BeginCopy(root)();
        Advance(root, 2_000);
        Assert.False(root.State.HasNodes);

        Advance(root, CopyHold.Duration);
        Assert.True(root.State.HasNodes);
    }

    [Theory]
    [InlineData("this server does not know request 12", null)]
    [InlineData("no answer", "the trees of server 1 cannot be checked: no answer. Repeat the command. "
        + "If it fails again, stop that server first")]
    public void Only_an_older_server_is_promoted_without_a_hold(string refusal, string? failure)
    {
        var procedure = new PromoteProcedure(9, isStated: true);
        var step = procedure.Next();
        while (step is not PairStep.End)
        {
            step = procedure.Next(
                step is not PairStep.Send { Command: { } sent } ? null
                    : sent is StandbyCommand.HoldCopies ? refusal : _standby.Send(sent),
                step is PairStep.Read { Side: PairSide.Own } ? _standby.Read() : null);
        }

        Assert.Equal((new PairStep.End(failure), failure is null), (step, _standby.Root.Core.Status.Serving));
    }

    [Fact]
    public void Detached_standby_stays_closed_if_a_copy_has_arrived_after_the_end_of_the_first_hold()
    {
        var deliver = CopyingStandby.BeginCopy(Shop);
        var procedure = new DetachProcedure(staysClosed: false);
        var step = procedure.Next();
        while (step is not PairStep.End)
        {
            var sent = (step as PairStep.Send)?.Command;
            if (sent is StandbyCommand.LeavePair { To: PairRole.Detached })
            {
                deliver();
                Advance(Shop, CopyHold.Duration + 1_000);
            }

            var refusal = sent is null ? null : _standby.Send(sent);
            step = procedure.Next(
                sent is StandbyCommand.HoldCopies ? _standby.Inconsistency : refusal,
                step is PairStep.Read { Side: PairSide.Own } ? _standby.Read() : null);
        }

        Assert.EndsWith("To serve these trees, add --accept-mixed-trees", ((PairStep.End)step).Failure);
        Assert.Equal(PairRole.Detached, _standby.Root.Core.Status.Standby!.Role);
    }

    private static Zxid Receive(TestServer tree, byte[] payload)
    {
        var last = tree.Peer.LastLogged;
        var txn = new Txn(last == Zxid.Zero ? new Zxid((1L << 32) + 1) : last.Next(), TxnKind.Application, payload);
        tree.Answer(tree.LastAsked<StandbyQuestion.Fetch>(), new StandbyAnswer.Transactions(txn.Zxid, [txn]));
        return txn.Zxid;
    }

    private static void Advance(TestServer tree, int milliseconds)
    {
        for (var left = milliseconds; left > 0; left -= 1_000)
        {
            tree.Ensemble.Advance(1_000);
        }
    }

    private void Hold() => Assert.Null(_standby.Send(new StandbyCommand.HoldCopies(9)));
}
