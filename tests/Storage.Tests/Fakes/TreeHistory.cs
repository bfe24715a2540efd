using System.Buffers;
using System.Text;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Snapshots;

namespace GrainKeeper.Storage.Tests.Fakes;

/// <summary>Transactions of a real tree in epoch 1, and the state after them.</summary>
internal sealed class TreeHistory
{
    public ReplicaState State { get; } = new();

    public List<Txn> Txns { get; } = [];

    public TreeHistory Add(
        OpCode type, Action<TxnWriter> body, long session = 7, long time = 1_000, bool cachesReply = false)
    {
        var payload = new ArrayBufferWriter<byte>();
        var writer = new TxnWriter(payload);
        writer.Begin(new TxnHeader(session, 1, time, type, cachesReply));
        body(writer);
        writer.End();
        Txns.Add(new Txn(StorageHarness.Z(1, (uint)Txns.Count + 1), TxnKind.Application, payload.WrittenMemory));
        State.Replay(Txns[^1]);
        return this;
    }

    public TreeHistory Create(
        string path, int bytes = 0, NodeKind kind = NodeKind.Persistent, long lifetime = 0, AclList? acl = null)
    {
        var name = Encoding.UTF8.GetBytes(path);
        Assert.True(State.Tree.TryFind(NodeStore.ParentPath(name), out var parent));
        var type = kind switch
        {
            NodeKind.Container => OpCode.CreateContainer,
            NodeKind.Ttl => OpCode.CreateTtl,
            _ => OpCode.Create,
        };
        var count = parent.InternalCVersion + 1;
        return Add(type, w => w.Create(type, name, new byte[bytes], false, acl ?? AclList.Open, kind, lifetime, count));
    }

    /// <summary>Writes a snapshot of the present state, and returns its path.</summary>
    public string WriteSnapshot(IFileSystem files)
    {
        var (reader, path) = (State.OpenState(), StorageHarness.Path(FileNames.Snapshot(State.LastApplied)));
        using var writer = new SnapshotFileWriter(files, path, State.LastApplied);
        for (var hasMore = true; hasMore;)
        {
            var slice = new ArrayBufferWriter<byte>();
            hasMore = reader.ReadNext(slice, 1 << 20);
            writer.Append(slice.WrittenSpan);
        }

        writer.Finish(State.LastApplied);
        return path;
    }
}
