using System.Buffers;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Storage.ZooKeeper;

/// <summary>
/// Writes a state in the snapshot format of ZooKeeper 3.4 to 3.9, for ZooKeeper, its tools and <c>import</c>. Omits
/// GrainKeeper's hidden nodes: the list of trees, and the key of session passwords.
/// </summary>
/// <param name="state">The state, which must no longer change.</param>
internal sealed class ZooKeeperSnapshotWriter(ReplicaState state)
{
    private const int Magic = 0x5A4B534E; // ZKSN
    private const int Version = 2;
    private const int BytesOfChunk = 64 * 1024;
    private const long OpenAcl = -1;

    /// <summary>The length in bytes of the largest data of any node. Valid after all chunks have been returned.</summary>
    public int LargestData { get; private set; }

    /// <summary>Whether the nodes of unused locks are omitted. The format would make them persistent.</summary>
    internal bool OmitsUnusedLocks { get; init; }

    /// <summary>Returns the file in chunks, each valid until the next one is requested.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> Chunks()
    {
        var buffer = new ArrayBufferWriter<byte>(2 * BytesOfChunk);
        var sum = new Adler32();
        ReadOnlyMemory<byte> Take()
        {
            sum.Add(buffer.WrittenSpan);
            return buffer.WrittenMemory;
        }

        var acls = WriteBeginning(new JuteWriter(buffer));
        foreach (var node in Nodes())
        {
            WriteNode(new JuteWriter(buffer), node, acls);
            LargestData = Math.Max(LargestData, node.Data.Length);
            if (buffer.WrittenCount >= BytesOfChunk)
            {
                yield return Take();
                buffer.ResetWrittenCount();
            }
        }

        // Each part ends with the checksum of everything before it.
        for (var part = 0; part < 3; part++)
        {
            WriteAddition(new JuteWriter(buffer), part);
            yield return Take();
            buffer.ResetWrittenCount();
            new JuteWriter(buffer).WriteLong(sum.Value);
            new JuteWriter(buffer).WriteString("/");
        }

        yield return Take();
    }

    /// <summary>Writes the data after the nodes: the end marker, a digest (of an early version, which no server compares), and the last zxid.</summary>
    private void WriteAddition(JuteWriter writer, int part)
    {
        if (part == 0)
        {
            writer.WriteString("/");
            return;
        }

        writer.WriteLong(state.LastApplied.Value);
        if (part == 1)
        {
            writer.WriteInt(1);
            writer.WriteNull();
        }
    }

    private Dictionary<AclList, long> WriteBeginning(JuteWriter writer)
    {
        writer.WriteInt(Magic);
        writer.WriteInt(Version);
        writer.WriteLong(-1);
        var sessions = state.Sessions.ToSortedArray();
        writer.WriteInt(sessions.Length);
        foreach (var (id, timeout) in sessions)
        {
            writer.WriteLong(id);
            writer.WriteInt(timeout);
        }

        var acls = new Dictionary<AclList, long> { [AclList.Open] = OpenAcl };
        foreach (var node in Nodes())
        {
            acls.TryAdd(node.Acl, acls.Count);
        }

        writer.WriteInt(acls.Count - 1);
        foreach (var (acl, number) in acls.Where(a => a.Value != OpenAcl))
        {
            writer.WriteLong(number);
            JuteAclWriter.Write(writer, acl);
        }

        return acls;
    }

    private static void WriteNode(JuteWriter writer, NodeRef node, Dictionary<AclList, long> acls)
    {
        // The root has the empty path, because a slash marks the end of the list.
        writer.WriteBuffer(node.IsRoot ? default : node.Path);
        writer.WriteBuffer(node.Data, node.DataIsNull);
        writer.WriteLong(acls[node.Acl]);
        var stat = node.Stat;
        writer.WriteLong(stat.Czxid);
        writer.WriteLong(stat.Mzxid);
        writer.WriteLong(stat.Ctime);
        writer.WriteLong(stat.Mtime);
        writer.WriteInt(stat.Version);
        writer.WriteInt(node.InternalCVersion);
        writer.WriteInt(stat.AVersion);
        writer.WriteLong(new EphemeralOwner(node.Kind, node.Kind == NodeKind.Ttl ? node.Ttl : node.EphemeralOwner).Packed);
        writer.WriteLong(stat.Pzxid);
    }

    /// <summary>Returns all nodes, each before its children.</summary>
    private IEnumerable<NodeRef> Nodes()
    {
        var waiting = new Stack<NodeRef>();

        // The present node, after those of its ancestors that are not returned yet.
        var due = new List<NodeRef>();
        waiting.Push(state.Tree.Root);
        while (waiting.TryPop(out var node))
        {
            while (due.Count > 0 && !due[^1].Path.SequenceEqual(node.Parent.Path))
            {
                due.RemoveAt(due.Count - 1);
            }

            due.Add(node);
            if (!OmitsUnusedLocks || !node.IsOnlyForLocks())
            {
                foreach (var needed in due)
                {
                    yield return needed;
                }

                due.Clear();
            }

            foreach (var child in node.Children)
            {
                if (!SystemPaths.IsHidden(child.Path))
                {
                    waiting.Push(child);
                }
            }
        }
    }
}

/// <summary>Writes ACLs in the format of requests and ZooKeeper's snapshots.</summary>
internal static class JuteAclWriter
{
    public static void Write(JuteWriter writer, AclList acl)
    {
        writer.WriteInt(acl.Count);
        foreach (ref readonly var entry in acl.Entries)
        {
            writer.WriteInt((int)entry.Permissions);
            writer.WriteString(entry.Scheme);
            writer.WriteString(entry.Id);
        }
    }
}
