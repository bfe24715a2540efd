using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Watches;

/// <summary>
/// The watches, by path and by watcher. Each (watcher, path) pair has one entry of 40 bytes, which is linked to the other entries of its
/// path and to those of its watcher. So a trigger, a removal and the end of a connection each access only their own entries. Numbers of
/// entries and watchers begin with 1; 0 means none.
/// </summary>
internal sealed class WatchTable
{
    /// <summary>The entries that are removed between two calls of <see cref="FreeRemoved"/>, in about 1 ms.</summary>
    internal const int RemovalsPerStep = 4_000;

    private readonly PathTable _paths = new();
    private readonly ChunkedArray<int> _pathHeads = new();
    private readonly HashIndex _pairs = new();
    private readonly ChunkedArray<Entry> _entries = new();
    private readonly Dictionary<long, int> _watcherNumbers = [];
    private readonly ChunkedArray<Watcher> _watchers = new();

    // The watchers that were removed, but still have entries. They are muted, and cannot be found by their ids.
    private readonly Queue<int> _removed = new();
    private int _removalsLeft = RemovalsPerStep;
    private int _entryHigh = 1;
    private int _freeEntry;
    private int _watcherHigh = 1;
    private int _freeWatcher;

    public int Count { get; private set; }

    public bool HasRemoved => _removed.Count > 0;

    public int RecursiveCount { get; private set; }

    public int PathCount => _paths.Count;

    public int WatcherCount => _watcherNumbers.Count;

    public ref readonly Entry this[int entry] => ref _entries[entry];

    public long IdOf(int watcher) => _watchers[watcher].Id;

    /// <summary>The first entry of a path, 0 for none; follow <see cref="Entry.NextOfPath"/>.</summary>
    public int FirstOf(ReadOnlySpan<byte> path)
    {
        var id = Count == 0 ? -1 : _paths.Find(path);
        return id < 0 ? 0 : _pathHeads[id];
    }

    /// <summary>Whether a change below a node may trigger a watch.</summary>
    /// <param name="top">The node.</param>
    /// <param name="maxPaths">The maximum number of watched paths to examine. If there are more, the method returns true without examining them.</param>
    public bool MayConcernDescendants(ReadOnlySpan<byte> top, int maxPaths)
    {
        var concerned = _paths.HighWater > maxPaths;
        for (var id = 0; id < _paths.HighWater && !concerned; id++)
        {
            concerned = _paths.IsLive(id) && _paths.PathOf(id) is var path
                && (path.SequenceEqual(top) || NodeStore.IsBelow(path, top) || (RecursiveCount > 0 && (path.Length == 1 || NodeStore.IsBelow(top, path))));
        }

        return concerned;
    }

    public int CountOf(long watcher) => _watcherNumbers.TryGetValue(watcher, out var number) ? _watchers[number].Count : 0;

    public ReadOnlySpan<byte> PathOf(int entry) => _paths.PathOf(_entries[entry].Path);

    /// <summary>The first entry of a watcher, 0 for none; follow <see cref="Entry.NextOfWatcher"/>.</summary>
    public int FirstOf(long watcher) => _watcherNumbers.TryGetValue(watcher, out var number) ? _watchers[number].Head : 0;

    /// <summary>Marks a watcher that is to receive an event, so that it receives the event once, however many of its watches match.</summary>
    /// <param name="watcher">The watcher.</param>
    /// <param name="mark">The mark of the event, greater than those of all earlier events.</param>
    /// <returns>False if the watcher already has the mark, or is muted.</returns>
    public bool Mark(int watcher, long mark)
    {
        ref var w = ref _watchers[watcher];
        if (w.Mark >= mark)
        {
            return false;
        }

        w.Mark = mark;
        return true;
    }

    /// <summary>Stops all events for a watcher: gives it the highest possible mark, so that <see cref="Mark"/> always returns false.</summary>
    public void Mute(long watcher)
    {
        if (_watcherNumbers.TryGetValue(watcher, out var number))
        {
            _watchers[number].Mark = long.MaxValue;
        }
    }

    public int Find(long watcher, ReadOnlySpan<byte> path)
    {
        var id = _paths.Find(path);
        return id >= 0 && _watcherNumbers.TryGetValue(watcher, out var number) ? Find(number, id) : 0;
    }

    /// <summary>Adds an entry without kinds. The pair must not have one.</summary>
    public int Add(long watcher, ReadOnlySpan<byte> path)
    {
        // New entries take the place of removed ones, so those cannot accumulate.
        Free(1);
        var number = NumberOf(watcher);
        var id = _paths.FindOrAdd(path, out var added);
        _pathHeads.EnsureCapacity(_paths.HighWater);
        ref var head = ref _pathHeads[id];
        if (added)
        {
            head = 0;
        }

        var entry = Take(ref _freeEntry, ref _entryHigh);
        _entries.EnsureCapacity(_entryHigh);
        ref var w = ref _watchers[number];
        _entries[entry] = new Entry { Watcher = number, Path = id, NextOfPath = head, NextOfWatcher = w.Head };
        if (head != 0)
        {
            _entries[head].PreviousOfPath = entry;
        }

        if (w.Head != 0)
        {
            _entries[w.Head].PreviousOfWatcher = entry;
        }

        head = entry;
        w.Head = entry;
        w.Count++;
        _pairs.Add(entry, Hash(number, id));
        Count++;
        return entry;
    }

    /// <summary>Sets the kinds of an entry. An entry without kinds is removed.</summary>
    public void SetKinds(int entry, WatchKind kinds)
    {
        ref var e = ref _entries[entry];
        RecursiveCount += (kinds & WatchKind.PersistentRecursive) != 0 ? 1 : 0;
        RecursiveCount -= (e.Kinds & WatchKind.PersistentRecursive) != 0 ? 1 : 0;
        e.Kinds = kinds;
        if (kinds == WatchKind.None)
        {
            Remove(entry);
        }
    }

    /// <summary>Ends the watches of a watcher. <see cref="FreeRemoved"/> frees the entries that are too many.</summary>
    public void RemoveWatcher(long watcher)
    {
        if (_watcherNumbers.Remove(watcher, out var number))
        {
            ref var w = ref _watchers[number];
            (w.Mark, w.IsRemoved) = (long.MaxValue, true);
            Count -= w.Count;
            _removed.Enqueue(number);
            _removalsLeft -= Free(_removalsLeft);
        }
    }

    /// <summary>Frees further entries of removed watchers, and begins the next step.</summary>
    public void FreeRemoved()
    {
        Free(_removalsLeft);
        _removalsLeft = RemovalsPerStep;
    }

    private static uint Hash(int watcher, int path) =>
        (uint)((((ulong)(uint)watcher << 32 | (uint)path) * 0x9E3779B97F4A7C15) >> 32);

    /// <returns>The number of freed entries.</returns>
    private int Free(int max)
    {
        var freed = 0;
        while (_removed.TryPeek(out var number))
        {
            ref var w = ref _watchers[number];
            for (; w.Head != 0; freed++)
            {
                if (freed == max)
                {
                    return freed;
                }

                SetKinds(w.Head, WatchKind.None);
            }

            FreeWatcher(_removed.Dequeue());
        }

        return freed;
    }

    private void FreeWatcher(int number)
    {
        _watchers[number] = new Watcher { Head = _freeWatcher };
        _freeWatcher = number;
    }

    private int Take(ref int free, ref int high)
    {
        if (free == 0)
        {
            return high++;
        }

        var taken = free;
        free = _entries[taken].NextOfPath;
        return taken;
    }

    private int Find(int watcher, int path)
    {
        for (var entry = _pairs.First(Hash(watcher, path)); entry >= 0; entry = _pairs.Next(entry))
        {
            ref var e = ref _entries[entry];
            if (e.Watcher == watcher && e.Path == path)
            {
                return entry;
            }
        }

        return 0;
    }

    private int NumberOf(long watcher)
    {
        if (_watcherNumbers.TryGetValue(watcher, out var number))
        {
            return number;
        }

        if (_freeWatcher != 0)
        {
            number = _freeWatcher;
            _freeWatcher = _watchers[number].Head;
        }
        else
        {
            number = _watcherHigh++;
            _watchers.EnsureCapacity(_watcherHigh);
        }

        _watchers[number] = new Watcher { Id = watcher };
        _watcherNumbers.Add(watcher, number);
        return number;
    }

    private void Remove(int entry)
    {
        ref var e = ref _entries[entry];
        _pairs.Remove(entry);
        RemoveFromPath(e);
        RemoveFromWatcher(e);
        e = new Entry { NextOfPath = _freeEntry };
        _freeEntry = entry;
    }

    private void RemoveFromPath(in Entry e)
    {
        if (e.NextOfPath != 0)
        {
            _entries[e.NextOfPath].PreviousOfPath = e.PreviousOfPath;
        }

        if (e.PreviousOfPath != 0)
        {
            _entries[e.PreviousOfPath].NextOfPath = e.NextOfPath;
            return;
        }

        _pathHeads[e.Path] = e.NextOfPath;
        if (e.NextOfPath == 0)
        {
            _paths.Remove(e.Path);
        }
    }

    private void RemoveFromWatcher(in Entry e)
    {
        ref var w = ref _watchers[e.Watcher];
        if (e.NextOfWatcher != 0)
        {
            _entries[e.NextOfWatcher].PreviousOfWatcher = e.PreviousOfWatcher;
        }

        if (e.PreviousOfWatcher != 0)
        {
            _entries[e.PreviousOfWatcher].NextOfWatcher = e.NextOfWatcher;
        }
        else
        {
            w.Head = e.NextOfWatcher;
        }

        if (w.IsRemoved)
        {
            return;
        }

        Count--;
        if (--w.Count == 0)
        {
            _watcherNumbers.Remove(w.Id);
            FreeWatcher(e.Watcher);
        }
    }

    internal struct Entry
    {
        public int Watcher;
        public int Path;

        /// <summary>In a free entry, the next free one.</summary>
        public int NextOfPath;
        public int PreviousOfPath;
        public int NextOfWatcher;
        public int PreviousOfWatcher;
        public WatchKind Kinds;
    }

    private struct Watcher
    {
        public long Id;
        public long Mark;

        /// <summary>The watcher's first entry. In a free record, the next free record.</summary>
        public int Head;
        public int Count;
        public bool IsRemoved;
    }
}

/// <summary>The kinds of watches.</summary>
[Flags]
internal enum WatchKind : byte
{
    /// <summary>Nothing.</summary>
    None = 0,

    /// <summary>The node itself, once (set by getData and exists).</summary>
    Data = 1,

    /// <summary>The node's children, once (set by getChildren).</summary>
    Child = 2,

    /// <summary>Node and children, until removed (addWatch mode 0).</summary>
    Persistent = 4,

    /// <summary>The node and everything below it, until removed; no children events (addWatch mode 1).</summary>
    PersistentRecursive = 8,
}
