using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests that nothing from one pair or history is taken for a part of the next one.</summary>
public class SuccessivePairsTests
{
    [Fact]
    public void Late_refusal_from_the_last_pair_does_not_make_the_active_ensemble_a_standby()
    {
        var (server, record, late) = EndPair(lease: 0);
        server.Command(new StandbyCommand.SetRecord(record with { Pair = 8 }));

        server.Answer(late, new StandbyAnswer.Refused(2, null, "us has left the pair"));

        Assert.Equal((PairRole.Active, true), (server.Core.Status.Standby!.Role, server.Core.Status.Serving));
    }

    [Fact]
    public void Lease_of_the_last_pair_does_not_count_in_the_next_one()
    {
        var (server, record, _) = EndPair(lease: 60_000);

        server.Command(new StandbyCommand.SetRecord(record with { Pair = 8 }));

        Assert.False(server.Core.Status.Serving);
    }

    [Fact]
    public void Tree_that_has_copied_a_later_generation_than_root_warns_and_raises_the_generation_of_a_promotion()
    {
        var root = new TestEnsemble(1).Leader;
        var tree = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        var own = root.CreateRecord();
        var copied = own.Promote(4, tree.Peer.LastLogged);
        root.Command(new StandbyCommand.SetRecord(own));
        tree.Peer.Propose(TxnKind.Application, StandbyTranslation.Encode(copied, 0));
        tree.Run(new ReplicaInput.RootStandbyChanged(new RootStandbyState(own, 4, 0)));

        // A restart makes the root tree forget generation 4.
        tree.Run(new ReplicaInput.RootStandbyChanged(new RootStandbyState(own, 1, 0)));

        var (ofRoot, ofTree) = (root.Core.Status.Standby!, tree.Core.Status.Standby!);
        Assert.Contains("tree 'shop' has already copied the data of us", ofTree.Inconsistency);
        Assert.Equal((3, 5), (ofRoot.NextGeneration, ofRoot.FindNextGeneration([ofTree, null])));
    }

    [Fact]
    public void Promoted_ensemble_moves_above_the_epochs_of_a_failed_promotion_in_the_replaced_one()
    {
        var server = new TestEnsemble(1).Leader;
        var record = server.CreateRecord() with { IsSecond = true };
        server.Command(new StandbyCommand.SetRecord(record));
        server.Command(new StandbyCommand.GiveTicket(9));
        server.Command(new StandbyCommand.Promote(9, 2, IsStated: true));
        var last = Zxid.Of(record.ActiveEpoch(3), 1);

        server.Fetch(last);

        Assert.Equal((true, true), (server.Peer.CurrentEpoch > last.Epoch, server.Core.Status.Serving));
    }

    [Fact]
    public void Promoted_ensemble_takes_no_missing_record_of_those_epochs_for_an_abort()
    {
        var server = new TestEnsemble(1).Leader;
        var record = server.CreateRecord() with { IsSecond = true };
        server.Command(new StandbyCommand.SetRecord(record));
        server.Command(new StandbyCommand.GiveTicket(9));
        server.Command(new StandbyCommand.Promote(9, 2, IsStated: true));
        var lost = Zxid.Of(record.ActiveEpoch(3), 1);

        server.Fetch(lost);

        var started = server.TransactionLogEvents.OfType<TransactionLogEvent.LeadershipStarted>().Last();
        Assert.True(server.Core.Status.Serving && server.State.IsCutOff(lost));
        Assert.True(started.Lineage.MayHaveLost(lost.Epoch.Value));
        Assert.False(started.Lineage.MayHaveLost(server.Peer.CurrentEpoch.Value));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Detach_before_the_replaced_ensemble_returns_counts_its_next_generation_as_lost(bool isRestarted)
    {
        var server = new TestEnsemble(1).Leader;
        var record = server.CreateRecord() with { IsSecond = true };
        server.Command(new StandbyCommand.SetRecord(record));
        server.Command(new StandbyCommand.GiveTicket(9));
        server.Command(new StandbyCommand.Promote(9, 2, IsStated: true));
        var (own, lost) = (server.State.LastApplied, Zxid.Of(record.ActiveEpoch(3), 1));
        if (isRestarted)
        {
            server.Restart();
            server.Run(new ReplicaInput.Tick());
        }

        server.Command(new StandbyCommand.LeavePair(7, PairRole.Active, PairRole.Alone, IsStated: true), ticket: 2);

        var started = server.TransactionLogEvents.OfType<TransactionLogEvent.LeadershipStarted>().Last();
        Assert.Null(Assert.Single(server.Results(2)));
        Assert.True(server.Core.Status.Serving && server.State.IsCutOff(lost) && !server.State.IsCutOff(own));
        Assert.True(started.Lineage.MayHaveLost(lost.Epoch.Value));
        Assert.False(started.Lineage.MayHaveLost(server.Peer.CurrentEpoch.Value));
    }

    [Fact]
    public void Promotion_exceeds_the_epochs_in_which_the_active_ensemble_serves_after_a_failed_one()
    {
        var (eu, us) = (new TestEnsemble(1).Leader, new TestEnsemble(1).Leader);
        var record = eu.CreateRecord();
        eu.Join(record);
        us.Command(new StandbyCommand.SetRecord(record with { IsSecond = true }));
        eu.Restart();
        eu.Peer.NoteAcceptedEpoch(record.PromotionEpoch(3));
        eu.StandbyEffects.Clear();
        eu.Run(new ReplicaInput.Zab(new ZabInput.Elected(eu.Id)));

        for (var ticket = 1; ticket < 5 && !eu.Core.Status.Serving; ticket++)
        {
            var asked = eu.StandbyEffects.OfType<ReplicaEffect.AskRemote>().Last();
            var question = asked.Question.ToArray();
            us.Run(new ReplicaInput.RemoteAsked(ticket, question));
            var answer = us.StandbyEffects.OfType<ReplicaEffect.AnswerRemote>().Last().Answer;
            eu.Run(new ReplicaInput.RemoteAnswered(asked.Ticket, answer));
            eu.Ensemble.Advance(250);
        }

        Assert.Equal((true, 3), (eu.Core.Status.Serving, record.GenerationOf(eu.Peer.CurrentEpoch)));
        Assert.Equal(4, us.Core.Status.Standby!.NextGeneration);
    }

    [Fact]
    public void Restarted_server_reports_the_generation_of_a_switch_only_when_that_is_committed()
    {
        var root = new TestEnsemble(1).Leader;
        var tree = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;
        root.Command(new StandbyCommand.SetRecord(root.CreateRecord() with { Generation = 2 }));

        root.Restart();

        Assert.Equal((0, 0), (Ask(root), Ask(tree)));
        root.Run(new ReplicaInput.Tick());
        Assert.Equal((2, 2), (Ask(root), Ask(tree)));

        int Ask(TestServer server)
        {
            var state = root.StandbyEffects.OfType<ReplicaEffect.StandbyChanged>().Last().State;
            tree.Step(new ReplicaInput.RootStandbyChanged(state));
            server.Step(new ReplicaInput.RemoteAsked(1, new StandbyQuestion.Position(7, 1).Encode()));
            var answer = server.StandbyEffects.OfType<ReplicaEffect.AnswerRemote>().Last().Answer;
            return ((StandbyAnswer.Refused)StandbyAnswer.Decode(answer)).Generation;
        }
    }

    /// <summary>Forms and ends a pair. Returns a request that its standby has not answered.</summary>
    private static (TestServer Server, StandbyRecord Record, long Request) EndPair(int lease)
    {
        var server = new TestEnsemble(1).Leader;
        var record = server.CreateRecord() with { Lease = lease };
        server.Join(record);
        server.Ensemble.Advance(2_000);
        var request = server.LastAsked<StandbyQuestion.Position>();
        server.Command(new StandbyCommand.LeavePair(7, PairRole.Active, PairRole.Alone, IsStated: true));
        Assert.Equal((null, true), (server.Core.Status.Standby, server.Core.Status.Serving));
        return (server, record, request);
    }
}
