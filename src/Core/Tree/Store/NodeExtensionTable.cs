namespace GrainKeeper.Core.Tree;

/// <summary>Additional values of a node with changed data, ACL or children: 48 bytes, which most nodes do not need.</summary>
internal struct NodeExtension
{
    public long Mzxid;
    public long Pzxid;
    public long Mtime;
    public int Version;
    public int CVersion;
    public int AVersion;
    public int NumChildren;

    /// <summary>The entry in <see cref="AutoDeletedNodes"/>; 0 for a persistent node.</summary>
    public int AutoDeletedEntry;

    /// <summary>The child that was added last, or −1; in a free entry, the next free one.</summary>
    public int FirstChild;
}

/// <summary>Stores the <see cref="NodeExtension"/> of each node that has changed since its creation. Entries are identified by positive numbers.</summary>
/// <remarks>
/// Each group of consecutive nodes has its own blocks of entries, and reuses only entries of these blocks. This keeps the entries of neighboring
/// nodes close together for a snapshot, which reads the nodes in order. If entries were simply stored in the order of their creation, the snapshot
/// would access a different memory page for nearly every node.
/// </remarks>
internal sealed class NodeExtensionTable
{
    private const int NodesPerGroup = 2048;
    private const int EntriesPerBlock = 32;

    private readonly ChunkedArray<NodeExtension> _entries = new();
    private readonly ChunkedArray<Group> _groups = new();

    // The first block is not used, because 0 means no entry.
    private int _highWater = EntriesPerBlock;

    /// <summary>The size of all arrays in bytes.</summary>
    public long ReservedBytes => _entries.Bytes + _groups.Bytes;

    public ref NodeExtension this[int number] => ref _entries[number];

    /// <summary>Adds the entry of a node, and returns its number.</summary>
    public int Add(int node, in NodeExtension changes)
    {
        _groups.EnsureCapacity((node / NodesPerGroup) + 1);
        ref var group = ref _groups[node / NodesPerGroup];
        var number = group.FreeHead;
        if (number == 0)
        {
            if (group.NextUnused % EntriesPerBlock == 0)
            {
                _entries.EnsureCapacity(_highWater + EntriesPerBlock);
                group.NextUnused = _highWater;
                _highWater += EntriesPerBlock;
            }

            number = group.NextUnused++;
        }
        else
        {
            group.FreeHead = _entries[number].FirstChild;
        }

        _entries[number] = changes;
        return number;
    }

    /// <summary>Prefetches the entry that a node would get from the newest block of its group.</summary>
    public void PrefetchUnused(int node)
    {
        if (node / NodesPerGroup < _groups.Capacity && _groups[node / NodesPerGroup].NextUnused is var number && number % EntriesPerBlock != 0)
        {
            CacheLine.PrefetchWhole(in _entries[number]);
        }
    }

    public void Remove(int node, int number)
    {
        ref var group = ref _groups[node / NodesPerGroup];
        _entries[number].FirstChild = group.FreeHead;
        group.FreeHead = number;
    }

    private struct Group
    {
        /// <summary>The entry that was removed last; 0 if none is free.</summary>
        public int FreeHead;

        /// <summary>The next entry of the newest block; a multiple of the block size if a new block is needed.</summary>
        public int NextUnused;
    }
}
