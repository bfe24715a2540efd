using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests states of a pair that the simulation reaches only in one of several hundred seeds.</summary>
public class StandbyRecoveryTests
{
    [Fact]
    public void Closed_tree_is_reopened_only_while_its_ensemble_may_write()
    {
        var server = new TestEnsemble(1, new ReplicaOptions { Tree = "t" }).Leader;
        var permitted = new RootStandbyState(RecordOf(server), 1, long.MaxValue);
        Run(server, new ReplicaInput.RootStandbyChanged(permitted));
        Command(server, new StandbyCommand.Close(5));
        Run(server, new ReplicaInput.RootStandbyChanged(permitted with { ServesUntil = 0 }));
        Elect(server);

        Command(server, new StandbyCommand.Reopen(5));
        var withoutPermission = server.Core.ClosedForSwitch;
        Run(server, new ReplicaInput.RootStandbyChanged(permitted));
        Command(server, new StandbyCommand.Reopen(5));

        Assert.Equal((5, null), (withoutPermission, server.Core.ClosedForSwitch));
    }

    [Fact]
    public void Active_leader_leaves_an_epoch_from_before_the_last_promotion()
    {
        var server = new TestEnsemble(1).Leader;
        var record = RecordOf(server).Promote(3, server.Peer.LastLogged);

        Command(server, new StandbyCommand.SetRecord(record));
        Elect(server);

        Assert.Equal(record.ActiveEpoch(3), server.Peer.CurrentEpoch);
    }

    [Fact]
    public void Standby_finds_a_new_leader_while_a_transaction_waits_for_another_tree()
    {
        var server = new TestEnsemble(1).Leader;
        Command(server, new StandbyCommand.SetRecord(RecordOf(server) with { IsSecond = true, First = Ensemble(3) }));
        Elect(server);
        var decision = new Txn(new Zxid(server.Peer.LastLogged.Value + 1), TxnKind.Application, EncodeDecision());
        Answer<StandbyQuestion.Fetch>(server, new StandbyAnswer.Transactions(decision.Zxid, [decision]));
        Assert.Single(server.StandbyEffects.OfType<ReplicaEffect.AwaitTransactions>());

        Answer<StandbyQuestion.Position>(server, new StandbyAnswer.Refused(1, new ServerId(3), "it does not lead"));
        server.Ensemble.Advance(300);

        Assert.Equal(2, LastAsked<StandbyQuestion.Position>(server).Server);
    }

    [Fact]
    public void Standby_does_not_stay_in_an_epoch_in_which_the_active_ensemble_has_written()
    {
        var server = new TestEnsemble(1).Leader;
        Command(server, new StandbyCommand.SetRecord(RecordOf(server) with { IsSecond = true }));
        Elect(server);
        var epoch = server.Peer.CurrentEpoch;
        var txn = new Txn(new Zxid(((long)epoch.Value << 32) + 1), TxnKind.Application, EncodeDecision());

        Answer<StandbyQuestion.Fetch>(server, new StandbyAnswer.Transactions(txn.Zxid, [txn]));
        Elect(server);

        Assert.Equal(epoch.Next(), server.Peer.CurrentEpoch);
    }

    [Fact]
    public void Leader_steps_down_after_copying_a_state_that_makes_its_ensemble_active()
    {
        var (source, server) = (new TestEnsemble(1).Leader, new TestEnsemble(1).Leader);
        var record = RecordOf(source);

        // A source gives copies only after it has written in an epoch of the pair.
        Command(source, new StandbyCommand.SetRecord(record));
        Run(source, new ReplicaInput.Zab(new ZabInput.StepDown("a test")));
        Elect(source);
        Command(source, new StandbyCommand.SetRecord(null));
        Command(source, new StandbyCommand.SetRecord(record with { Generation = 2 }));
        Command(server, new StandbyCommand.SetRecord(record with { IsSecond = true, NeedsCopy = true }));
        Elect(source);
        Elect(server);

        for (var i = 0; server.State.Standby!.NeedsCopy; i++)
        {
            var ask = server.StandbyEffects.OfType<ReplicaEffect.AskRemote>().ElementAt(i);
            Run(source, new ReplicaInput.RemoteAsked(ask.Ticket, ask.Question));
            var answer = source.StandbyEffects.OfType<ReplicaEffect.AnswerRemote>().Last();
            Run(server, new ReplicaInput.RemoteAnswered(answer.Ticket, answer.Answer));
        }

        Assert.Equal((true, ZabPhase.Election), (server.State.Standby.IsActive, server.Core.Status.Phase));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Standby_keeps_its_files_until_a_copy_has_the_writes_that_were_made_during_it(bool isCut)
    {
        var (source, server) = (new TestEnsemble(1).Leader, new TestEnsemble(1).Leader);
        var record = RecordOf(source);
        source.Join(record);
        source.Run(new ReplicaInput.Zab(new ZabInput.StepDown("a test")));
        var writer = new TestClient(source).Connect();
        new TestClient(server).Connect().Create("/earlier");
        server.Command(new StandbyCommand.SetRecord(record with { IsSecond = true, NeedsCopy = true }));
        var save = server.StandbyEffects.OfType<ReplicaEffect.SaveAlone>().Last();
        server.Run(new ReplicaInput.AloneSaved(save.Ticket));

        for (var i = 0; server.State.Standby!.NeedsCopy; i++)
        {
            var ask = server.StandbyEffects.OfType<ReplicaEffect.AskRemote>().ElementAt(i);
            if (isCut && StandbyQuestion.Decode(ask.Question.Span) is StandbyQuestion.Fetch)
            {
                break;
            }

            source.Run(new ReplicaInput.RemoteAsked(ask.Ticket, ask.Question));
            writer.Create($"/n{i}");
            var answer = source.StandbyEffects.OfType<ReplicaEffect.AnswerRemote>().Last();
            server.Run(new ReplicaInput.RemoteAnswered(answer.Ticket, answer.Answer));
        }

        server.Restart();
        var tree = server.State.Tree;
        Assert.True(tree.IsExact);
        Assert.Equal((isCut, !isCut), (tree.TryFind("/earlier"u8, out _), tree.TryFind("/n0"u8, out _)));
    }

    private static StandbyRecord RecordOf(TestServer server) => new()
    {
        Pair = 7,
        Generation = 1,
        IsSecond = false,
        IsComplete = true,
        Base = server.Peer.AcceptedEpoch,
        First = Ensemble(1),
        Second = Ensemble(1),
        Key = new byte[32],
    };

    private static StandbyEnsemble Ensemble(int servers) =>
        new("e", [.. Enumerable.Range(1, servers).Select(id => new StandbyServer(new ServerId(id), $"e{id}:2180"))]);

    /// <summary>Encodes a coordinator's commit, which a standby copies only after the record in tree t.</summary>
    private static byte[] EncodeDecision()
    {
        var descriptor = new TransactionDescriptor(CommitProtocol.TwoPhase, [new ParticipantId("tree.t")], 0);
        var decided = new TransactionRecord.Decided(Decision.Commit, descriptor, string.Empty);
        var (entry, payload) = (new ByteBuffer(), new ByteBuffer());
        var id = new TransactionId("root", 1, 1);
        TransactionRecordCodec.Encode(entry, new KeyedTransactionRecord(id, TransactionRole.Coordinator, decided));
        var writer = new TxnWriter(payload);
        writer.Begin(new TxnHeader(0, 0, 0, OpCode.CommitRecord));
        writer.CommitRecord(entry.Written);
        writer.End();
        return payload.Written.ToArray();
    }

    private static ReplicaEffect.AskRemote LastAsked<T>(TestServer server) => server.StandbyEffects
        .OfType<ReplicaEffect.AskRemote>().Last(ask => StandbyQuestion.Decode(ask.Question.Span) is T);

    private static void Answer<T>(TestServer server, StandbyAnswer answer) =>
        Run(server, new ReplicaInput.RemoteAnswered(LastAsked<T>(server).Ticket, answer.Encode()));

    private static void Elect(TestServer server) => Run(server, new ReplicaInput.Zab(new ZabInput.Elected(server.Id)));

    private static void Command(TestServer server, StandbyCommand command) =>
        Run(server, new ReplicaInput.StandbyCommanded(1, command));

    private static void Run(TestServer server, ReplicaInput input)
    {
        server.Step(input);
        server.Ensemble.Run();
    }
}
