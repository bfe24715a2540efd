using System.Buffers;
using System.Text;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>
/// Stores the <see cref="Lineage"/> in the root tree. It is an ordinary node, so servers of earlier versions keep it.
/// The ACL of its parent prevents clients from creating or deleting it.
/// </summary>
internal static class LineageNode
{
    private static readonly byte[] _stored = Encoding.ASCII.GetBytes(Lineage.StoredPath);
    private static readonly byte[] _virtual = Encoding.ASCII.GetBytes(Lineage.Path);

    /// <summary>Whether a path is <see cref="Lineage.Path"/> below some chroot.</summary>
    public static bool IsVirtual(ReadOnlySpan<byte> path) => path.EndsWith(_virtual);

    /// <summary>Returns the lineage that earlier pairs have left.</summary>
    public static Lineage Read(DataTree tree) =>
        tree.TryFind(_stored, out var node) ? Lineage.Decode(node.Data) ?? default : default;

    /// <summary>Encodes the transaction that stores a lineage. All proposals must be applied to the tree.</summary>
    public static byte[] Write(DataTree tree, Lineage lineage, long time)
    {
        var output = new ArrayBufferWriter<byte>();
        var (writer, data) = (new TxnWriter(output), lineage.Encode());
        if (tree.TryFind(_stored, out var node))
        {
            writer.Begin(new TxnHeader(0, 0, time, OpCode.SetData));
            writer.SetData(OpCode.SetData, _stored, data, false, node.Stat.Version + 1);
        }
        else
        {
            Invariant.That(tree.TryFind(SystemPaths.Config, out var parent), "/zookeeper/config is missing");
            var creates = parent.InternalCVersion + 1;
            writer.Begin(new TxnHeader(0, 0, time, OpCode.Create));
            writer.Create(OpCode.Create, _stored, data, false, AclList.ReadOnly, NodeKind.Persistent, 0, creates);
        }

        writer.End();
        return output.WrittenSpan.ToArray();
    }
}
