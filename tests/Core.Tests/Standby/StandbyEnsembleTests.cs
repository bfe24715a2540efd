using System.Buffers;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests an in-memory standby ensemble. The test plays the role of the active ensemble, and answers the standby's requests.</summary>
public class StandbyEnsembleTests
{
    [Fact]
    public void All_servers_serve_after_the_end_of_the_pair()
    {
        var ensemble = new TestEnsemble(3);
        var leader = Follow(ensemble, needsCopy: true);

        Command(leader, new StandbyCommand.SetRecord(null));

        Assert.All(ensemble.Servers, s => Assert.True(s.Core.Status.Serving, $"{s} does not serve"));
        new TestClient(ensemble[1]).Connect().Create("/a");
    }

    [Fact]
    public void Standby_asks_again_after_transactions_that_it_cannot_use()
    {
        // The standby buffers at most eight times StandbyRangeBytes of fetched transactions.
        var ensemble = new TestEnsemble(1, new ReplicaOptions { StandbyRangeBytes = 64 });
        var standby = Follow(ensemble, needsCopy: false);
        var last = standby.Peer.LastLogged;
        var next = new Zxid(last.Value + 1);

        // The first transaction waits for another tree. The second answer skips a transaction.
        Answer(standby, last, new Txn(next, TxnKind.Application, EncodeDecision()));
        var wait = Assert.Single(standby.StandbyEffects.OfType<ReplicaEffect.AwaitTransactions>());
        Answer(standby, next, new Txn(new Zxid(last.Value + 3), TxnKind.Application, new byte[1_000]));
        standby.StandbyEffects.Clear();
        standby.Step(new ReplicaInput.TransactionsReached(wait.Ticket, DependencyResult.Reached));
        ensemble.Advance(1_000);

        Answer(standby, last, new Txn(next, TxnKind.Application, Encode(OpCode.Multi)));
        Assert.Equal(next, standby.Core.Status.LastCommitted);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Nodes_of_an_ensemble_are_saved_before_it_becomes_a_copy_of_another_one()
    {
        var ensemble = new TestEnsemble(1);
        new TestClient(ensemble[1]).Connect().Create("/own");
        var standby = Follow(ensemble, needsCopy: true);

        var save = Assert.Single(standby.StandbyEffects.OfType<ReplicaEffect.SaveAlone>());
        Assert.Equal((Zxid.Zero, standby.Peer.LastLogged), (save.After, save.UpTo));
        Assert.DoesNotContain(standby.StandbyEffects, IsQuestionForCopy);
        standby.Step(new ReplicaInput.AloneSaved(save.Ticket));
        Assert.Single(standby.StandbyEffects, IsQuestionForCopy);

        static bool IsQuestionForCopy(ReplicaEffect effect) => effect is ReplicaEffect.AskRemote asked && StandbyQuestion.Decode(asked.Question.Span) is StandbyQuestion.Copy;
    }

    [Fact]
    public void Late_slice_of_an_abandoned_copy_is_not_part_of_the_next_copy()
    {
        var ensemble = new TestEnsemble(1);
        var standby = Follow(ensemble, needsCopy: true);
        var zxid = new Zxid(standby.Peer.LastLogged.Value + 10);
        var first = new ArrayBufferWriter<byte>();
        new TestEnsemble(1).Leader.Core.OpenState().ReadNext(first, 1);
        Respond(Asked(0), new StandbyAnswer.Slice(1, 0, zxid, false, first.WrittenMemory));
        var late = Asked(1);
        Respond(Asked(2), new StandbyAnswer.Refused(0, null, "this server does not lead"));
        ensemble.Advance(1_000);

        // The next leader also numbers its first copy 1.
        Respond(Asked(0), new StandbyAnswer.Slice(1, 0, zxid.Next(), false, first.WrittenMemory));
        standby.StandbyEffects.Clear();
        Respond(late, new StandbyAnswer.Slice(1, 1, zxid, false, default));
        ensemble.Advance(1_000);

        // The copier still waits for the slices of its second attempt.
        Assert.DoesNotContain(standby.StandbyEffects.OfType<ReplicaEffect.AskRemote>(), a => StandbyQuestion.Decode(a.Question.Span) is StandbyQuestion.Copy);

        long Asked(int index) => standby.StandbyEffects.OfType<ReplicaEffect.AskRemote>().Last(a => StandbyQuestion.Decode(a.Question.Span) is StandbyQuestion.Copy copy && copy.Index == index).Ticket;

        void Respond(long ticket, StandbyAnswer answer)
        {
            standby.Step(new ReplicaInput.RemoteAnswered(ticket, answer.Encode()));
            ensemble.Run();
        }
    }

    /// <summary>
    /// Answers the standby's request for the transactions after <paramref name="after"/>. The answer states that the active ensemble is two
    /// transactions ahead of the standby.
    /// </summary>
    private static void Answer(TestServer standby, Zxid after, Txn txn)
    {
        var asked = standby.StandbyEffects.OfType<ReplicaEffect.AskRemote>().LastOrDefault(a => StandbyQuestion.Decode(a.Question.Span) is StandbyQuestion.Fetch fetch && fetch.After == after);
        Assert.NotNull(asked);
        standby.Step(new ReplicaInput.RemoteAnswered(asked.Ticket, new StandbyAnswer.Transactions(new Zxid(standby.Peer.LastLogged.Value + 2), [txn]).Encode()));
        standby.Ensemble.Run();
    }

    /// <summary>The decision to commit a transaction in which another tree participates.</summary>
    internal static byte[] EncodeDecision()
    {
        var record = new ArrayBufferWriter<byte>();
        var participants = new TransactionDescriptor(CommitProtocol.TwoPhase, [new ParticipantId("tree.other")], 0);
        TransactionRecordCodec.Encode(record, new KeyedTransactionRecord(new TransactionId("root", 1, 1), TransactionRole.Coordinator, new TransactionRecord.Decided(Decision.Commit, participants, "")));
        return Encode(OpCode.CommitRecord, record.WrittenSpan);
    }

    private static byte[] Encode(OpCode type, ReadOnlySpan<byte> record = default)
    {
        var output = new ArrayBufferWriter<byte>();
        var writer = new TxnWriter(output);
        writer.Begin(new TxnHeader(0, 0, 0, type));
        if (type == OpCode.CommitRecord)
        {
            writer.CommitRecord(record);
        }

        writer.End();
        return output.WrittenSpan.ToArray();
    }

    /// <summary>Makes an ensemble a standby.</summary>
    /// <returns>Its new leader.</returns>
    private static TestServer Follow(TestEnsemble ensemble, bool needsCopy)
    {
        Command(ensemble.Leader, new StandbyCommand.SetRecord(StandbyRecordTests.Record with
        {
            Generation = 1,
            IsComplete = false,
            NeedsCopy = needsCopy,
            AwaitsReturn = false,
            Switch = 0,
            Lease = 0,
            Forks = [],
            Second = new StandbyEnsemble("us", [.. ensemble.Servers.Select(s => new StandbyServer(s.Id, $"us{s.Id}:2180"))]),
        }));

        // The leader has stepped down, because it may no longer serve clients.
        var leader = ensemble.Servers[^1];
        foreach (var server in ensemble.Servers)
        {
            server.Step(new ReplicaInput.Zab(new ZabInput.Elected(leader.Id)));
        }

        ensemble.Run();
        Assert.All(ensemble.Servers, s => Assert.Equal((ZabPhase.Broadcast, false), (s.Core.Status.Phase, s.Core.Status.Serving)));
        return leader;
    }

    private static void Command(TestServer server, StandbyCommand command)
    {
        server.Step(new ReplicaInput.StandbyCommanded(1, command));
        server.Ensemble.Run();
        Assert.Null(Assert.Single(server.StandbyEffects.OfType<ReplicaEffect.StandbyCommandCompleted>()).Problem);
        server.StandbyEffects.Clear();
    }
}
