using System.Buffers;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Replica.Transactions;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

public sealed class CopiedTransactionTests
{
    private static readonly TransactionRole Shop = TransactionRole.Of(new ParticipantId("tree.shop"));

    /// <summary>
    /// The coordinator's records are in the tree root, and the participant's in shop. The last step is copied now.
    /// </summary>
    [Theory]
    [InlineData("root", "commit", CommitProtocol.TwoPhase, "shop")]
    [InlineData("root", "commit", CommitProtocol.ThreePhase, "")]
    [InlineData("root", "commit commit", CommitProtocol.TwoPhase, "")]
    [InlineData("root", "abort", CommitProtocol.TwoPhase, "")]
    [InlineData("root", "commit forget", CommitProtocol.TwoPhase, "shop decided")]
    [InlineData("root", "abort forget", CommitProtocol.TwoPhase, "")]
    [InlineData("root", "forget", CommitProtocol.TwoPhase, "")]
    [InlineData("shop", "prepare", CommitProtocol.TwoPhase, "")]
    [InlineData("shop", "prepare commit", CommitProtocol.TwoPhase, "root")]
    [InlineData("shop", "prepare commit", CommitProtocol.ThreePhase, "")]
    [InlineData("shop", "prepare manual", CommitProtocol.TwoPhase, "")]
    [InlineData("shop", "commit", CommitProtocol.TwoPhase, "")]
    [InlineData("shop", "prepare commit forget", CommitProtocol.TwoPhase, "")]
    public void Commit_is_copied_after_the_votes_and_forgotten_after_the_decisions_of_the_other_trees(
        string tree, string steps, CommitProtocol protocol, string expected)
    {
        var txns =
            steps.Split(' ').Select(step => Txn(step, tree == "root" ? TransactionRole.Coordinator : Shop, protocol));

        var dependencies = TransactionDependencies.Of(tree, txns.Last(), Table(txns.SkipLast(1)));

        Assert.Equal(
            expected, string.Join(", ", dependencies.Select(d => d.Tree + (d.MustBeDecided ? " decided" : ""))));
    }

    [Theory]
    [InlineData("prepare", true, false)]
    [InlineData("prepare commit", true, true)]
    [InlineData("prepare withdraw", false, false)]
    [InlineData("prepare commit forget", false, true)]
    public void Withdrawn_vote_meets_no_dependency(string steps, bool hasVote, bool isDecided)
    {
        var records = Table(steps.Split(' ').Select(step => Txn(step, Shop, CommitProtocol.TwoPhase)));

        Assert.Equal((hasVote, isDecided), (IsMet(mustBeDecided: false), IsMet(mustBeDecided: true)));

        bool IsMet(bool mustBeDecided) =>
            TransactionDependencies.IsMet(new("shop", new(TransactionLogProbe.Id(), Shop), mustBeDecided), records);
    }

    [Fact]
    public void Replaced_ensemble_saves_each_change_of_a_node_with_its_data()
    {
        var server = new TestEnsemble(1).Leader;
        var client = new TestClient(server).Connect();
        client.Create("/before");
        var (count, after) = (server.Log.Count, server.State.LastApplied);
        client.Ask(OpCode.Multi, Frames.Multi(
            (OpCode.Create, Frames.Create("/a", "1")), (OpCode.Check, Frames.PathVersion("/a")),
            (OpCode.SetData, Frames.SetData("/a", "22"))));
        client.Ask(OpCode.Create2, Frames.Create("/a/null", null));
        var upTo = server.State.LastApplied;
        client.Ask(OpCode.CreateContainer, Frames.Create("/box", "", flags: 4));
        client.Ask(OpCode.CreateTtl, Frames.Create("/ttl", "333", flags: 5, ttl: 1_000));
        client.Ask(OpCode.SetAcl, Frames.SetAcl("/ttl", Core.Tree.AclList.Open));
        client.Ask(OpCode.Delete, Frames.PathVersion("/box"));

        Assert.Equal(
            "create /a 1, setData /a 2, create2 /a/null, createContainer /box 0, "
            + "createTtl /ttl 3, setAcl /ttl, delete /box",
            Show(server.Log.Skip(count).SelectMany(AloneOperation.Of)));
        Assert.Equal("state /a 2, state /a/null", Show(AloneOperation.Of(server.State.Tree, after, upTo)));

        static string Show(IEnumerable<AloneOperation> operations) =>
            string.Join(", ", operations.Select(o => $"{o.Operation} {o.Path} {o.Data?.Length}".TrimEnd()));
    }

    [Fact]
    public void Generation_of_an_unapplied_record_counts()
    {
        var record = StandbyRecordTests.Record with { Generation = 5 };
        Txn Change(byte[] payload) => new(new Zxid(1), TxnKind.Application, payload);
        Txn[] txns =
        [
            Change(StandbyTranslation.Encode(record, 0)), Change(StandbyTranslation.Encode(null, 0)),
            Change(TestTransactions.Delete("/a")),
        ];

        Assert.Equal(
            (5, 0), (StandbyTranslation.LastGenerationOf(txns), StandbyTranslation.LastGenerationOf(txns[1..])));
    }

    private static TransactionRecordTable Table(IEnumerable<Txn> txns)
    {
        var table = new TransactionRecordTable();
        txns.ToList().ForEach(txn => TransactionDependencies.Apply(txn, table));
        return table;
    }

    private static Txn Txn(string step, TransactionRole role, CommitProtocol protocol)
    {
        var terms = new TransactionDescriptor(protocol, [new("account.a"), new("tree.root"), Shop.Participant], 0);
        var (key, data) = (new TransactionRoleKey(TransactionLogProbe.Id(), role), new ArrayBufferWriter<byte>());
        if (step == "forget")
        {
            TransactionRecordCodec.EncodeKey(data, key);
        }
        else
        {
            TransactionRecordCodec.Encode(data, new(key.Id, role, step switch
            {
                "prepare" => new TransactionRecord.Prepared(terms, new byte[1], default),
                "withdraw" => new TransactionRecord.Decided(Decision.Abort, terms, "later") { IsDeferred = true },
                "abort" => new TransactionRecord.Decided(Decision.Abort, terms, ""),
                _ => new TransactionRecord.Decided(Decision.Commit, terms, "") { ByHand = step == "manual" },
            }));
        }

        return new(new Zxid(1), TxnKind.Application, step == "forget"
            ? TestTransactions.Make(OpCode.CommitForget, w => w.CommitForget(data.WrittenSpan))
            : TestTransactions.Make(OpCode.CommitRecord, w => w.CommitRecord(data.WrittenSpan)));
    }
}
