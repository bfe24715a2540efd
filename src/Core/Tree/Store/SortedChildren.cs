using System.Buffers.Binary;
using GrainKeeper.Common;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// The children of one node, sorted by the bytes of their names. Their node numbers are stored in chunks of limited length, so that an insert or
/// removal moves only a few of them. An instance is created when a client first requests the sorted children, and is then kept up to date.
/// </summary>
internal sealed class SortedChildren
{
    private const int MaxChunkLength = 1_024;
    private const int Filled = 768;
    private readonly List<Chunk> _chunks = [];
    private readonly NodeStore _store;
    private readonly int _nameStart;

    // The next child for Continue. New children are linked in front of it, so it visits each older child once.
    private int _unsorted = NodeStore.None;

    /// <summary>Sorts the children of a node, or leaves that to <see cref="Continue"/>.</summary>
    public SortedChildren(NodeStore store, int parent, bool isInSteps)
    {
        _store = store;
        _nameStart = parent == 0 ? 1 : store.PathOf(parent).Length + 1;
        if (isInSteps)
        {
            (IsInSteps, _unsorted) = (true, store.FirstChildOf(parent));
            return;
        }

        var children = Gather(parent);
        Sort(children);
        for (var start = 0; start < children.Length; start += Filled)
        {
            var length = Math.Min(Filled, children.Length - start);
            var chunk = new Chunk { Items = new int[children.Length < Filled ? length : MaxChunkLength], Count = length };
            children.AsSpan(start, length).CopyTo(chunk.Items);
            _chunks.Add(chunk);
        }

        Count = children.Length;
    }

    public int Count { get; private set; }

    /// <summary>Whether the children were too many to be sorted at once.</summary>
    public bool IsInSteps { get; }

    /// <summary>Whether all children are sorted. Until then, positions must not be requested.</summary>
    public bool IsComplete => _unsorted == NodeStore.None;

    /// <summary>The logical time of the last request for these children. The cache evicts the least recently used instance.</summary>
    public long LastUse { get; set; }

    /// <summary>The number of children added and removed since the last request.</summary>
    public int Changes { get; private set; }

    /// <summary>Records a request.</summary>
    public void Use(long clock) => (LastUse, Changes) = (clock, 0);

    /// <summary>Sorts further children.</summary>
    public void Continue(int children)
    {
        for (; children > 0 && !IsComplete; children--)
        {
            Add(_unsorted);
            _unsorted = _store[_unsorted].NextSibling;
        }
    }

    /// <summary>The position of the first child with a name that is not less than this one.</summary>
    public ChildPosition From(ReadOnlySpan<byte> name)
    {
        int low = 0, high = _chunks.Count;
        while (low < high)
        {
            var middle = (low + high) >>> 1;
            if (NameOf(_chunks[middle].Items[0]).SequenceCompareTo(name) < 0)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        // The chunk before "low" is the last one that begins with a smaller name, so it may contain the name.
        var chunk = Math.Max(0, low - 1);
        return new ChildPosition { Chunk = chunk, Index = _chunks.Count == 0 ? 0 : IndexIn(_chunks[chunk], name) };
    }

    /// <summary>The child at a position, or −1 after the last.</summary>
    public int At(ref ChildPosition place)
    {
        while (place.Chunk < _chunks.Count && place.Index >= _chunks[place.Chunk].Count)
        {
            place = new ChildPosition { Chunk = place.Chunk + 1 };
        }

        return place.Chunk < _chunks.Count ? _chunks[place.Chunk].Items[place.Index] : NodeStore.None;
    }

    /// <summary>Adds a child.</summary>
    public void Add(int child)
    {
        Changes++;
        Count++;
        if (_chunks.Count == 0)
        {
            _chunks.Add(new Chunk { Items = [child], Count = 1 });
            return;
        }

        var place = From(NameOf(child));
        var chunk = _chunks[place.Chunk];
        if (chunk.Count == MaxChunkLength)
        {
            Split(place.Chunk);
            place = From(NameOf(child));
            chunk = _chunks[place.Chunk];
        }

        if (chunk.Count == chunk.Items.Length)
        {
            chunk.Items = [.. chunk.Items, .. new int[MaxChunkLength - chunk.Count]];
        }

        Array.Copy(chunk.Items, place.Index, chunk.Items, place.Index + 1, chunk.Count - place.Index);
        chunk.Items[place.Index] = child;
        chunk.Count++;
    }

    /// <summary>Removes a child. The child's path must still exist.</summary>
    public void Remove(int child)
    {
        Changes++;
        var place = From(NameOf(child));
        if (At(ref place) != child)
        {
            Invariant.That(!IsComplete, $"child {child} is not in the order of its parent's children");
            _unsorted = _unsorted == child ? _store[child].NextSibling : _unsorted;
            return;
        }

        Count--;
        var chunk = _chunks[place.Chunk];
        chunk.Count--;
        Array.Copy(chunk.Items, place.Index + 1, chunk.Items, place.Index, chunk.Count - place.Index);
        if (chunk.Count == 0)
        {
            _chunks.RemoveAt(place.Chunk);
        }
    }

    private ReadOnlySpan<byte> NameOf(int child) => _store.PathOf(child)[_nameStart..];

    private int IndexIn(Chunk chunk, ReadOnlySpan<byte> name)
    {
        int low = 0, high = chunk.Count;
        while (low < high)
        {
            var middle = (low + high) >>> 1;
            if (NameOf(chunk.Items[middle]).SequenceCompareTo(name) < 0)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }

    private void Split(int at)
    {
        var full = _chunks[at];
        var half = new Chunk { Items = new int[MaxChunkLength], Count = full.Count / 2 };
        full.Count -= half.Count;
        Array.Copy(full.Items, full.Count, half.Items, 0, half.Count);
        _chunks.Insert(at + 1, half);
    }

    private int[] Gather(int parent)
    {
        var children = new int[_store.NumChildrenOf(parent)];
        var count = 0;
        for (var child = _store.FirstChildOf(parent); child != NodeStore.None; child = _store[child].NextSibling)
        {
            children[count++] = child;
        }

        return children;
    }

    /// <summary>
    /// Sorts the children by a key: the eight bytes that follow the common prefix of all names. Comparing keys needs no access to the paths. Only
    /// children with equal keys are compared by their full names.
    /// </summary>
    private void Sort(int[] children)
    {
        if (children.Length < 2)
        {
            return;
        }

        var first = NameOf(children[0]);
        var common = first.Length;
        foreach (var child in children)
        {
            common = first[..common].CommonPrefixLength(NameOf(child));
        }

        var keys = new ulong[children.Length];
        Span<byte> key = stackalloc byte[8];
        for (var i = 0; i < children.Length; i++)
        {
            key.Clear();
            var rest = NameOf(children[i])[common..];
            rest[..Math.Min(8, rest.Length)].CopyTo(key);
            keys[i] = BinaryPrimitives.ReadUInt64BigEndian(key);
        }

        Array.Sort(keys, children);
        for (var start = 0; start < keys.Length;)
        {
            var end = start + 1;
            while (end < keys.Length && keys[end] == keys[start])
            {
                end++;
            }

            if (end - start > 1)
            {
                children.AsSpan(start, end - start).Sort((a, b) => NameOf(a).SequenceCompareTo(NameOf(b)));
            }

            start = end;
        }
    }

    private sealed class Chunk
    {
        public required int[] Items { get; set; }

        public int Count { get; set; }
    }
}

/// <summary>
/// Caches the sorted children of large nodes that clients list page by page. The total number of cached children is limited; each takes 4 to 8 bytes.
/// Every create and delete must update the cached list of its parent. So a list is dropped when its changes since the last request clearly outnumber
/// its children.
/// </summary>
/// <remarks>
/// Very many children are sorted in steps, because the event loop must not stop. These lists are not evicted, or two
/// listings could undo each other's steps forever.
/// </remarks>
internal sealed class SortedChildrenCache(NodeStore store, int smallest = 512, int max = 8_000_000)
{
    /// <summary>The most children that are sorted at once, in about 20 ms.</summary>
    public const int MaxAtOnce = 50_000;

    /// <summary>The children of one step, which takes about 1 ms.</summary>
    public const int ChildrenPerStep = 1_000;

    private const int MinUnusedChanges = 4_096;
    private readonly Dictionary<int, SortedChildren> _orders = [];
    private long _clock;

    /// <summary>The number of nodes whose sorted children are cached.</summary>
    public int Count => _orders.Count;

    /// <summary>Whether <see cref="Of"/> would take long.</summary>
    public bool NeedsSteps(int parent) =>
        store.NumChildrenOf(parent) > MaxAtOnce && _orders.GetValueOrDefault(parent) is not { IsComplete: true };

    /// <summary>Sorts further children of a node that <see cref="NeedsSteps"/>.</summary>
    public void Step(int parent)
    {
        if (!_orders.TryGetValue(parent, out var order))
        {
            _orders.Add(parent, order = new SortedChildren(store, parent, isInSteps: true));
        }

        order.Continue(ChildrenPerStep);
        order.Use(++_clock);
    }

    /// <summary>Returns the sorted children of a node, and caches them if there are many.</summary>
    public SortedChildren Of(int parent)
    {
        if (_orders.TryGetValue(parent, out var order))
        {
            order.Continue(int.MaxValue);
            order.Use(++_clock);
            return order;
        }

        order = new SortedChildren(store, parent, isInSteps: false);
        if (order.Count >= smallest && order.Count <= max)
        {
            EvictFor(order.Count);
            _orders.Add(parent, order);
            order.Use(++_clock);
        }

        return order;
    }

    public void Added(int parent, int child)
    {
        if (_orders.TryGetValue(parent, out var order))
        {
            order.Add(child);
            DropUnused(parent, order);
        }
    }

    public void Removed(int parent, int child)
    {
        if (_orders.TryGetValue(parent, out var order))
        {
            order.Remove(child);
            DropUnused(parent, order);
        }
    }

    /// <summary>Removes the sorted children of a deleted node from the cache.</summary>
    public void Forget(int parent) => _orders.Remove(parent);

    private void DropUnused(int parent, SortedChildren order)
    {
        if (order.Count < smallest / 2 || order.Changes > order.Count + MinUnusedChanges)
        {
            _orders.Remove(parent);
        }
    }

    private void EvictFor(int children)
    {
        var evictable = _orders.Where(static o => !o.Value.IsInSteps);
        while (evictable.Any() && children + evictable.Sum(static o => (long)o.Value.Count) > max)
        {
            _orders.Remove(evictable.MinBy(static o => o.Value.LastUse).Key);
        }
    }
}

/// <summary>A position in a <see cref="SortedChildren"/>, valid until the tree changes.</summary>
internal struct ChildPosition
{
    public int Chunk;
    public int Index;
}
