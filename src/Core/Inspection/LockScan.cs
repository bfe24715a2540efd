using System.Collections;
using System.Text.Unicode;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Inspection;

/// <summary>
/// Finds the locks at and below a node among the ephemeral nodes. It also reads the other locks with waiters, because a
/// cycle may include them.
/// </summary>
internal sealed class LockScan : TreeScan
{
    /// <summary>The limit for the entries of one lock, and for the holders of a semaphore.</summary>
    private const int MaxEntriesOfLock = 1_000;

    /// <summary>The limit for all entries among which cycles are searched.</summary>
    private const int MaxGraphEntries = 5_000;

    private const int MaxReportedEntries = 5_000;

    /// <summary>A running program finishes its commit within this many milliseconds.</summary>
    private const int CommitTime = 1_000;

    private readonly DataTree _tree;
    private readonly byte[] _path;
    private readonly int _limit;
    private readonly long _wall;
    private readonly TopItems<(int Parent, long Created)> _largest;
    private readonly List<(LockReport Lock, bool IsSelected)> _locks = [];
    private int _entries;

    internal LockScan(DataTree tree, Credentials caller, byte[] path, int limit, long wall)
        : base(tree, caller) => (_tree, _path, _limit, _wall, _largest) = (tree, path, limit, wall, new(limit));

    /// <summary>Selects the locks that this session holds or waits for; 0 for all.</summary>
    internal long Session { get; init; }

    /// <summary>The number of locks at and below the node that the caller may read.</summary>
    public int Total { get; private set; }

    /// <summary>The number of those that it may not read.</summary>
    public int Hidden { get; private set; }

    /// <summary>Whether there were too many waiters to search all of them for cycles.</summary>
    public bool MayMissCycles { get; private set; }

    /// <summary>Returns the locks: first mixed ones and those in cycles, then by waiters, then by age.</summary>
    public LockReport[] GetResult()
    {
        var selected = LockCycles.Mark(MixedRecipes.Mark([.. _locks.Select(l => l.Lock)]))
            .Where((l, i) => _locks[i].IsSelected && (Session == 0 || l.Entries.Any(e => e.Session == Session)))
            .OrderBy(l => l.Warning is null)
            .ThenBy(l => l.Cycle ?? int.MaxValue)
            .ThenByDescending(l => l.Waiters)
            .ThenByDescending(l => l.Entries[0].AgeMs)
            .ThenBy(l => l.Path, StringComparer.Ordinal)
            .Take(_limit)
            .ToList();
        var share = MaxReportedEntries / Math.Max(selected.Count, 1);
        return [.. selected.Select(l => l with { Entries = [.. l.Entries.Where(IsShown)] })];

        bool IsShown(LockEntry entry, int place) => place < share || entry.InCycle || entry.MayHold;
    }

    private protected override IEnumerable<int> Run()
    {
        // Pages, because one large array would cause a full garbage collection.
        const int PageSize = 1 << 16;
        var seen = new Dictionary<int, BitArray>();
        foreach (var parent in FindParents())
        {
            if (parent == Pause)
            {
                yield return Pause;
                continue;
            }

            if (seen.GetValueOrDefault(parent / PageSize)?[parent % PageSize] == true)
            {
                continue;
            }

            Spend(4 * CostOfNode);
            var layout = LockLayout.Of(Store, parent);
            var size = Visit(layout.Queue) + Visit(layout.Leases);
            var isSelected = IsSelected(parent) || IsSelected(layout.Top);
            if (!IsVisible(layout))
            {
                Hidden += isSelected ? 1 : 0;
                continue;
            }

            if (size > 1 && _entries < MaxGraphEntries)
            {
                var before = _locks.Count;
                foreach (var pause in Read(layout, isSelected))
                {
                    yield return pause;
                }

                Total += isSelected ? _locks.Count - before : 0;
                continue;
            }

            MayMissCycles |= size > 1;
            if (isSelected && (Session == 0 || size > 1 || Store.LifetimeOf(Store.FirstChildOf(parent)) == Session))
            {
                Total++;
                var age = Math.Clamp(_wall - Store[Store.FirstChildOf(parent)].Ctime, 0, uint.MaxValue);
                _largest.Add((parent, Store[parent].Czxid), ((long)size << 32) + age);
            }
        }

        foreach (var (parent, created) in _largest.ToList().TakeWhile(_ => _entries < 2 * MaxGraphEntries))
        {
            if (Store.IsLive(parent) && Store[parent].Czxid == created
                && LockLayout.Of(Store, parent) is var layout && IsVisible(layout))
            {
                foreach (var pause in Read(layout, isSelected: true))
                {
                    yield return pause;
                }
            }
        }

        int Visit(int node)
        {
            if (node >= 0)
            {
                var page = seen.GetValueOrDefault(node / PageSize) ?? (seen[node / PageSize] = new(PageSize));
                page[node % PageSize] = true;
            }

            return node < 0 ? 0 : Store.NumChildrenOf(node);
        }
    }

    /// <summary>Returns the parent of each node that is named like an entry.</summary>
    private IEnumerable<int> FindParents()
    {
        for (var number = 1; number < Store.AutoDeleted.HighWater; number++)
        {
            var (node, kind) = (Store.AutoDeleted[number].Node, Store.AutoDeleted[number].Kind);

            // A lock may have only the barrier of a crashed holder, which is not ephemeral.
            node = node >= 0 && kind != NodeKind.Ephemeral ? Store.FirstChildOf(node) : node;
            if (node > 0 && Store.IsLive(node) && IsEntry(node))
            {
                yield return Store[node].Parent;
            }

            if (Spend(CostOfNode / 2))
            {
                yield return Pause;
            }
        }

        bool IsEntry(int node) => MayBeEntry(node) && (LockLayout.IsKazooLease(Store.NameOf(node))
            ? LockLayout.Of(Store, Store[node].Parent).Leases >= 0
            : LockLayout.ModeOf(Store.NameOf(node)) is not null);
    }

    private bool MayBeEntry(int node) => Store.KindOf(node) == NodeKind.Ephemeral || IsQueued(node, out _);

    private bool IsQueued(int node, out int sequence) =>
        LockQueue.IsEntry(Store.NameOf(node), Store.KindOf(node) == NodeKind.Ephemeral, out sequence);

    private bool IsSelected(int node) =>
        _path.Length == 1 || Store.PathOf(node).SequenceEqual(_path) || NodeStore.IsBelow(Store.PathOf(node), _path);

    private bool IsVisible(LockLayout layout) => IsVisible(layout.Queue) && IsVisible(layout.Leases);

    private bool IsVisible(int node)
    {
        // The caller has named the path, so it need not be able to list the nodes above it.
        for (; node >= 0; node = Store.PathOf(node).SequenceEqual(_path) ? NodeStore.None : Store[node].Parent)
        {
            if (!MayRead(node))
            {
                return false;
            }
        }

        return true;
    }

    private IEnumerable<int> Read(LockLayout layout, bool isSelected)
    {
        var path = TextOf(Store.PathOf(layout.Top));
        var (leases, queue) = (Begin(layout.Leases), Begin(layout.Queue));
        foreach (var pause in Read(leases, areLeases: true).Concat(Read(queue, areLeases: false)))
        {
            yield return pause;
        }

        var omitted = leases.Omitted + queue.Omitted;
        var entries = layout.Leases < 0 ? OfLock(queue.Entries) : OfSemaphore(leases.Entries, queue.Entries);
        if (entries.Length > 0)
        {
            var waiters = entries.Count(e => !e.Holds) + (entries[^1].Holds ? 0 : queue.Omitted);
            var report = new LockReport(path, entries.Length + omitted - waiters, waiters, entries);
            _locks.Add((report with { Warning = leases.Warning ?? queue.Warning }, isSelected));
            _entries += entries.Length;
            MayMissCycles |= omitted > 0;
        }

        if (Spend(8 * CostOfNode * (entries.Length + 1)))
        {
            yield return Pause;
        }

        Listing Begin(int node) => new(node, node < 0 ? 0 : Store[node].Czxid);
    }

    private IEnumerable<int> Read(Listing listing, bool areLeases)
    {
        if (listing.Parent < 0 || !Store.IsLive(listing.Parent) || Store[listing.Parent].Czxid != listing.Created)
        {
            yield break;
        }

        // Sequence numbers overflow, so only their distance from the next one counts.
        var next = Store.ExtensionOf(listing.Parent).CVersion;
        var first = new TopItems<(int Node, long Created, int Sequence, LockEntryMode Mode)>(MaxEntriesOfLock);
        var count = 0;
        foreach (var node in ChildrenOf(listing.Parent))
        {
            if (node == Pause)
            {
                yield return Pause;
            }
            else if (IsQueued(node, out var sequence) || (areLeases && MayBeEntry(node)))
            {
                count++;
                var mode = LockLayout.ModeOf(Store.NameOf(node)) ?? (areLeases ? null : LockEntryMode.Exclusive);
                var rank = mode is null ? -Store[node].Czxid : unchecked(next - sequence);
                first.Add((node, Store[node].Czxid, sequence, mode ?? LockEntryMode.Permit), rank);
            }
        }

        listing.Omitted = Math.Max(0, count - MaxEntriesOfLock);
        foreach (var (index, created, sequence, mode) in first.ToList())
        {
            if (Store.IsLive(index) && Store[index].Czxid == created)
            {
                var node = new NodeRef(Store, index);
                var hasText = node.Data.Length is > 0 and <= 1_000 && Utf8.IsValid(node.Data) && MayRead(index);
                var age = Math.Max(0, _wall - Store[index].Ctime);
                var entry = new LockEntry(TextOf(node.Name, 100), node.EphemeralOwner, mode, age)
                {
                    Data = hasText ? TextOf(node.Data, 100) : null,
                };
                listing.Entries.Add(new(entry, sequence, created));
                if (hasText && age >= CommitTime && listing.Warning is null && LockLayout.IsBarrier(node.Name)
                    && BarrierWait.Read(_tree, node) is { HasDatabases: true, IsOpen: false } wait)
                {
                    listing.Warning = $"it waits for a recovery worker to finish transaction {wait.Record}: run a "
                        + "program with AddGrainKeeperTransactions, and check the databases that 'gk tx list' names";
                }
            }
        }
    }

    private static LockEntry[] OfLock(List<Place> queue)
    {
        // A barrier has the number of its holder.
        var readers = queue.TakeWhile(p => p.Entry.Mode == LockEntryMode.Read).Count();
        return [.. queue.Select((p, i) => p.Entry with { Holds = i < readers || p.Sequence == queue[0].Sequence })];
    }

    private static LockEntry[] OfSemaphore(List<Place> leases, List<Place> queue)
    {
        // The first waiter has already created its lease. It leaves the queue when that lease counts.
        var pending = queue is [var first, ..]
            ? leases.FindLast(l => l.Entry.Session == first.Entry.Session && l.Created > first.Created)
            : null;
        return
        [
            .. leases.Where(l => l != pending).Select(l => l.Entry with { Holds = true, Mode = LockEntryMode.Permit }),
            .. queue.Select(p => p.Entry with { Mode = LockEntryMode.Permit }),
        ];
    }

    private sealed record Place(LockEntry Entry, int Sequence, long Created);

    private sealed record Listing(int Parent, long Created)
    {
        public List<Place> Entries { get; } = [];

        public int Omitted { get; set; }

        public string? Warning { get; set; }
    }
}
