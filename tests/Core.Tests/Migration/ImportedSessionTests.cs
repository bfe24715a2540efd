using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Sessions;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Migration;

/// <summary>Tests sessions that ZooKeeper has created, and that were imported in a migration.</summary>
public sealed class ImportedSessionTests
{
    private const long Imported = 0x100001e7694000e;
    private const long Own = 0x200000000000001;

    [Fact]
    public void Imported_sessions_keep_their_mark_in_log_and_snapshots_until_they_end()
    {
        var state = new ReplicaState();
        Replay(state, 1, TestTransactions.Make(OpCode.CreateSession, w => w.CreateSession(4_000), Imported, cxid: TxnHeader.ImportedCxid));
        Replay(state, 2, TestTransactions.Make(OpCode.CreateSession, w => w.CreateSession(5_000), Own, cxid: 0));

        // The client has asked for another timeout since.
        Replay(state, 3, TestTransactions.Make(OpCode.CreateSession, w => w.CreateSession(6_000), Imported, cxid: 1));
        var copy = Copy(state);
        Assert.Equal((2, true, false), (copy.Sessions.Count, copy.Sessions.IsImported(Imported), copy.Sessions.IsImported(Own)));
        Assert.True(copy.Sessions.TryGetTimeout(Imported, out var timeout));
        Assert.Equal(6_000, timeout);

        Replay(copy, 4, TestTransactions.CloseSession(Imported));
        Replay(copy, 5, TestTransactions.Make(OpCode.CreateSession, w => w.CreateSession(4_000), Imported, cxid: 0));
        Assert.False(copy.Sessions.IsImported(Imported));
    }

    [Fact]
    public void End_of_an_imported_session_deletes_nodes_that_the_transaction_does_not_list()
    {
        var state = new ReplicaState();
        Replay(state, 1, TestTransactions.Make(OpCode.CreateSession, w => w.CreateSession(4_000), Imported, cxid: TxnHeader.ImportedCxid));
        Replay(state, 2, TestTransactions.Create(state.Tree, "/a", kind: NodeKind.Ephemeral, lifetime: Imported));
        Replay(state, 3, TestTransactions.Create(state.Tree, "/b", kind: NodeKind.Ephemeral, lifetime: Imported));
        Replay(state, 4, TestTransactions.Make(OpCode.CloseSession, w => w.CloseSession(0), Imported, cxid: TxnHeader.ImportedCxid));
        Assert.Equal((0, 0), (state.Tree.EphemeralCount, state.Sessions.Count));
    }

    [Theory]
    [InlineData(Imported, TxnHeader.ImportedCxid, true)]
    [InlineData(Own, 0, false)]
    [Trait("Tier", "Full")]
    public void Only_an_imported_session_keeps_a_password_that_ZooKeeper_accepts(long id, int cxid, bool keeps)
    {
        var state = new ReplicaState();
        Replay(state, 1, TestTransactions.Make(OpCode.CreateSession, w => w.CreateSession(4_000), id, cxid: cxid));
        var options = new ReplicaOptions { Secret = "0123456789abcdef"u8.ToArray() };
        var password = new byte[16];

        new SessionPasswordPolicy(options, state).Derive(id, password);

        Assert.Equal(keeps, ZooKeeperSessionPassword.Matches(id, password));
        Assert.True(new SessionPasswordPolicy(options, Copy(state)).Accepts(id, password));
    }

    private static void Replay(ReplicaState state, uint counter, byte[] payload) => state.Replay(new Txn(Zxid.Of(new Epoch(1), counter), TxnKind.Application, payload));

    private static ReplicaState Copy(ReplicaState state)
    {
        var (copy, reader) = (new ReplicaState(), state.OpenState());
        var writer = copy.BeginRestore();
        bool more;
        do
        {
            var slice = new ArrayBufferWriter<byte>();
            more = reader.ReadNext(slice, 64);
            writer.Write(slice.WrittenSpan);
        }
        while (more);

        writer.Complete(state.LastApplied);
        return copy;
    }
}
