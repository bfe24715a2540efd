using System.Buffers.Binary;
using System.Text;

namespace GrainKeeper.Simulation.Migration;

/// <summary>ZooKeeper's tree as its documentation and sources describe it, written without the product's code: the state, its hash, and its encoding in transactions and snapshots.</summary>
internal sealed class ZooKeeperTree
{
    private static readonly uint[] CrcTable = [.. Enumerable.Range(0, 256).Select(i => Enumerable.Range(0, 8).Aggregate((uint)i, (c, _) => (c & 1) == 1 ? (c >> 1) ^ 0xEDB88320 : c >> 1))];

    public ZooKeeperTree()
    {
        foreach (var path in new[] { "", "/zookeeper", "/zookeeper/quota", "/zookeeper/config" })
        {
            Nodes[path] = new ZooKeeperNode();
            if (path.Length > 0)
            {
                Nodes[ParentOf(path)].Children.Add(path);
            }
        }
    }

    /// <summary>The nodes by path; that of the root is empty.</summary>
    public Dictionary<string, ZooKeeperNode> Nodes { get; } = new(StringComparer.Ordinal);

    public SortedDictionary<long, int> Sessions { get; } = [];

    public ulong Hash => Nodes.Where(n => !n.Key.StartsWith("/zookeeper/", StringComparison.Ordinal)).Aggregate(0UL, (sum, n) => unchecked(sum + HashOf(n.Key, n.Value)));

    public static string ParentOf(string path) => path[..path.LastIndexOf('/')];

    /// <summary>Applies one operation.</summary>
    public void Apply(ZooKeeperOperation operation, long session, long zxid, long time)
    {
        switch (operation.Type)
        {
            case 1:
                var parent = Nodes[ParentOf(operation.Path)];
                (parent.CVersion, parent.Pzxid) = (operation.Version, zxid);
                parent.Children.Add(operation.Path);
                Nodes.Add(operation.Path, new ZooKeeperNode { Data = operation.Data, Czxid = zxid, Mzxid = zxid, Pzxid = zxid, Ctime = time, Mtime = time, Owner = operation.IsEphemeral ? session : 0 });
                break;
            case 2:
                Delete(operation.Path, zxid);
                break;
            case 5:
                var node = Nodes[operation.Path];
                (node.Data, node.Version, node.Mzxid, node.Mtime) = (operation.Data, operation.Version, zxid, time);
                break;
            case -10:
                Sessions.Add(session, operation.Version);
                break;
            case -11:
                Sessions.Remove(session);
                foreach (var path in OwnedBy(session))
                {
                    Delete(path, zxid);
                }

                break;
            default:
                // An error, a check or a reconfiguration.
                break;
        }
    }

    public List<string> OwnedBy(long session) => [.. Nodes.Where(n => n.Value.Owner == session).Select(n => n.Key).Order(StringComparer.Ordinal)];

    private void Delete(string path, long zxid)
    {
        var parent = Nodes[ParentOf(path)];
        parent.Children.Remove(path);
        parent.Pzxid = Math.Max(parent.Pzxid, zxid);
        Nodes.Remove(path);
    }

    private static uint HashOf(string path, ZooKeeperNode node)
    {
        var stat = new byte[60];
        BinaryPrimitives.WriteInt64BigEndian(stat, node.Czxid);
        BinaryPrimitives.WriteInt64BigEndian(stat.AsSpan(8), node.Mzxid);
        BinaryPrimitives.WriteInt64BigEndian(stat.AsSpan(16), node.Pzxid);
        BinaryPrimitives.WriteInt64BigEndian(stat.AsSpan(24), node.Ctime);
        BinaryPrimitives.WriteInt64BigEndian(stat.AsSpan(32), node.Mtime);
        BinaryPrimitives.WriteInt32BigEndian(stat.AsSpan(40), node.Version);
        BinaryPrimitives.WriteInt32BigEndian(stat.AsSpan(44), node.CVersion);
        BinaryPrimitives.WriteInt64BigEndian(stat.AsSpan(52), node.Owner);
        return ~AddToCrc(AddToCrc(AddToCrc(uint.MaxValue, Encoding.UTF8.GetBytes(path)), node.Data), stat);
    }

    private static uint AddToCrc(uint crc, byte[] bytes)
    {
        foreach (var b in bytes)
        {
            crc = (crc >> 8) ^ CrcTable[(byte)(crc ^ b)];
        }

        return crc;
    }
}

internal sealed record ZooKeeperNode
{
    public byte[] Data { get; set; } = [];

    public long Czxid { get; init; }

    public long Mzxid { get; set; }

    public long Pzxid { get; set; }

    public long Ctime { get; init; }

    public long Mtime { get; set; }

    public int Version { get; set; }

    public int CVersion { get; set; }

    public long Owner { get; init; }

    public SortedSet<string> Children { get; } = new(StringComparer.Ordinal);
}

/// <param name="Type">ZooKeeper's operation code.</param>
/// <param name="Path">The node.</param>
/// <param name="Data">The data.</param>
/// <param name="Version">The resulting version; for a create the parent's number of created children; for a session its timeout.</param>
/// <param name="IsEphemeral">Whether a created node belongs to the session.</param>
internal sealed record ZooKeeperOperation(int Type, string Path = "", byte[]? Data = null, int Version = 0, bool IsEphemeral = false)
{
    public byte[] Data { get; } = Data ?? [];
}
