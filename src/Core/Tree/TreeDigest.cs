using System.Runtime.CompilerServices;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// The hash by which replicas compare their trees: the sum, modulo 2^64, of two hashes for each node outside
/// <c>/zookeeper</c>. One covers the values that change with the node's children, the other everything else, so that a
/// new child does not cost a hash of its parent's data. To keep the sum up to date, remove the part of a node before it
/// changes, and add it afterwards.
/// </summary>
/// <remarks>
/// Nothing is stored for a node. The existing nodes are added in small steps, in the order of their numbers, so a start
/// does not wait for the hash. Changes of nodes that these steps have not reached are ignored. Servers of different
/// versions compare these values, so a change of the function needs a new <see cref="ZxidDigest.Version"/>.
/// Observers are compared, but are no part of the quorum that decides. Each ensemble of a pair compares only its own
/// servers.
/// </remarks>
internal sealed class TreeDigest(NodeStore store)
{
    /// <summary>The interval and the length of ZooKeeper's digest log.</summary>
    private const int LogInterval = 128;
    private const int LogLength = 1_024;

    /// <summary>The work for a node besides its data, in the unit of bytes of data.</summary>
    private const int NodeCost = 256;

    private Queue<ZxidDigest> _log = new();
    private ulong _sum;
    private int _next;

    /// <summary>Whether all nodes have been added.</summary>
    public bool IsComplete => _next == int.MaxValue;

    /// <summary>The hash; null while it lacks nodes, or contains deleted ones that are not freed yet.</summary>
    public ulong? Value => IsComplete && store.DetachedNodes == 0 ? _sum : null;

    /// <summary>The hashes after the last transactions whose zxids are multiples of 128, oldest first.</summary>
    public IReadOnlyCollection<ZxidDigest> Log => _log;

    /// <summary>Continues a complete hash in a copy of the store.</summary>
    public TreeDigest For(NodeStore copy) => new(copy) { _log = _log, _sum = _sum, _next = _next };

    /// <summary>Adds further existing nodes, with about the given number of bytes.</summary>
    public void Continue(int bytes)
    {
        while (bytes > 0 && _next < store.HighWater)
        {
            var index = _next++;
            bytes -= NodeCost;
            if (store.IsAllocated(index))
            {
                bytes -= store[index].DataLength;
                Add(index, store.DataOf(index));
            }
        }

        _next = _next < store.HighWater ? _next : int.MaxValue;
    }

    /// <summary>Call it after each transaction.</summary>
    public void OnApplied(Zxid zxid)
    {
        if (zxid.Value % LogInterval == 0 && Value is { } value)
        {
            if (_log.Count == LogLength)
            {
                _log.Dequeue();
            }

            _log.Enqueue(new ZxidDigest(zxid, unchecked((long)value)));
        }
    }

    /// <summary>Adds both parts of a node.</summary>
    /// <param name="index">The node.</param>
    /// <param name="data">Its data. After a change, pass the original: the new copy is not cached yet.</param>
    public void Add(int index, ReadOnlySpan<byte> data) =>
        _sum = unchecked(_sum + ContentOf(index, data) + ChildrenOf(index));

    public void Remove(int index) => _sum = unchecked(_sum - ContentOf(index, store.DataOf(index)) - ChildrenOf(index));

    /// <summary>Adds the part with the data; see <see cref="Add"/>.</summary>
    public void AddContent(int index, ReadOnlySpan<byte> data) => _sum = unchecked(_sum + ContentOf(index, data));

    public void RemoveContent(int index) => _sum = unchecked(_sum - ContentOf(index, store.DataOf(index)));

    public void AddChildren(int index) => _sum = unchecked(_sum + ChildrenOf(index));

    public void RemoveChildren(int index) => _sum = unchecked(_sum - ChildrenOf(index));

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static long Pair(int high, int low) => ((long)high << 32) | unchecked((uint)low);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private bool IsIncluded(int index, ReadOnlySpan<byte> path) =>
        index < _next && !(path.StartsWith("/zookeeper"u8) && (path.Length == 10 || path[10] == (byte)'/'));

    private ulong ContentOf(int index, ReadOnlySpan<byte> data)
    {
        var path = store.PathOf(index);
        if (!IsIncluded(index, path))
        {
            return 0;
        }

        ref var node = ref store[index];
        var changes = store.ExtensionOf(index);
        var hash = new StableHash(node.Czxid, node.Ctime);
        hash.Add(changes.Mzxid, changes.Mtime);
        hash.Add(Pair(changes.Version, changes.AVersion), Pair(path.Length, node.NullableLength));
        if (changes.AutoDeletedEntry != 0)
        {
            hash.Add((long)store.KindOf(index), store.LifetimeOf(index));
        }

        hash.Add(path);
        hash.Add(data);
        return hash.Finish(store.AclOf(index).Digest);
    }

    private ulong ChildrenOf(int index)
    {
        var path = store.PathOf(index);
        if (!IsIncluded(index, path))
        {
            return 0;
        }

        var changes = store.ExtensionOf(index);
        var hash = new StableHash(changes.Pzxid, Pair(path.Length, changes.CVersion));
        hash.Add(path);
        return hash.Finish(0);
    }
}

/// <summary>The hash of a tree after a transaction.</summary>
/// <param name="Zxid">The transaction.</param>
/// <param name="Digest">The hash.</param>
internal readonly record struct ZxidDigest(Zxid Zxid, long Digest)
{
    /// <summary>Identifies the hash function. It is not ZooKeeper's, which has version 2.</summary>
    public const int Version = 101;
}
