using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Core.Replica.Events;

/// <summary>
/// The former ACLs of paths, which the log does not record. An entry is added when a node that not everyone may read is
/// created or deleted, and when such an ACL is set or replaced. A missing node counts as public. So changes of data,
/// and trees that everyone may read, cost nothing. Beyond the limits, the oldest entries are dropped.
/// </summary>
/// <remarks>
/// Few entries are ever searched, and a hash table of their paths would slow down each protected create by a fifth. So
/// they are indexed only at the next search.
/// <para>The former ACLs do not count as data. In a tree in which many protected nodes are created and deleted, they
/// usually take up to 20 MB of memory and 8 MB of each snapshot. In the history and in replayed events, the last ACL of
/// a deleted node counts as its present one.</para>
/// </remarks>
/// <param name="since">The ACLs of all transactions after this one are known.</param>
/// <param name="max">The maximum number of entries.</param>
internal sealed class AclHistory(Zxid since, int max = 250_000) : ITreeChangeListener
{
    private const int MaxAclBytes = 8 * 1024 * 1024;
    private const int MaxPathBytes = 16 * 1024 * 1024;
    private const int MaxKeptCopies = 64 * 1024;
    private const int MaxExamined = 32;
    private const int MaxScanned = 100_000;
    private const int MaxScannedInSubtree = 1_000;
    private const int BytesOfEntry = 8;
    private const byte Format = 1;

    private readonly Deque<Entry> _entries = new();
    private readonly ReferenceCountedAclCache _acls = new();
    private readonly PathTable _paths = new();

    // For each number of a path, the number of its newest entry. Entries are numbered from the start of the process.
    private readonly List<long> _newest = [];
    private long _dropped;

    // The entries from this number on are not indexed. Each has its own copy of its path.
    private long _indexed;
    private PathArena _copies = new();
    private long _copiedBytes;

    // A fuzzy tree may report wrong ACLs for the transactions up to this one, so they add no entries.
    private Zxid _recordedTo = since;
    private WatchEventSequencer _ordinals;
    private ITreeChangeListener? _next;

    /// <summary>The ACLs of all transactions after this one are known, once the tree is exact.</summary>
    public Zxid Since { get; private set; } = since;

    /// <summary>The number that the next entry gets.</summary>
    public long End => _dropped + _entries.Count;

    /// <summary>Returns the history of a restored or imported tree: the stored one, or else an empty one.</summary>
    public static AclHistory Of(DataTree tree, AclHistory? stored = null)
    {
        var exactAt = tree.LastApplied > tree.FuzzyUntil ? tree.LastApplied : tree.FuzzyUntil;
        var history = stored ?? new AclHistory(exactAt);
        history._recordedTo = exactAt;
        return history;
    }

    /// <summary>Inserts this history before another listener, for one transaction.</summary>
    public ITreeChangeListener Before(ITreeChangeListener? next)
    {
        _next = next;
        return this;
    }

    /// <summary>
    /// Returns the ACL that a node had at an event after <see cref="Since"/>, its last ACL, and the present ACL of its
    /// path. If the node was public when it was deleted, the last ACL may be that of a successor. The result is the
    /// same for all events up to <paramref name="until"/>.
    /// </summary>
    public (AclList Then, AclList Last, AclList Now) Find(
        DataTree tree, ReadOnlySpan<byte> path, WatchEventPosition at, out WatchEventPosition until)
    {
        var now = tree.TryFind(path, out var node) ? node.Acl : AclList.ReadOnly;
        var newest = NewestOf(path);
        if (newest < 0 || _entries[newest].Until < at)
        {
            until = WatchEventPosition.After(tree.LastApplied);
            return (now, now, now);
        }

        var then = _entries[FindFirst(newest, at, static (e, position) => e.Until >= position)];
        until = then.Until;
        var generation = then.Generation - (then.EndsGeneration ? 1 : 0);
        var last = _entries[newest].Generation == generation
            ? now
            : _acls[_entries[FindFirst(newest, generation, static (e, own) => e.Generation - own > 0)].Acl];
        return (_acls[then.Acl], last, now);
    }

    /// <summary>Whether a former ACL of a path refuses a caller, or there are too many to examine.</summary>
    public bool MayHaveRefused(ReadOnlySpan<byte> path, Visibility caller)
    {
        var index = NewestOf(path);
        for (var left = MaxExamined; index >= 0 && left > 0 && caller.MayRead(_acls[_entries[index].Acl]); left--)
        {
            index = _entries[index].Previous == 0 ? -1 : index - _entries[index].Previous;
        }

        return index >= 0;
    }

    /// <summary>
    /// Whether a node of a subtree has a newer entry than a transaction, and refuses a caller or has refused it since.
    /// True also if there are too many entries to examine.
    /// </summary>
    public bool MayHaveRefusedBelow(DataTree tree, ReadOnlySpan<byte> top, Zxid after, Visibility caller)
    {
        var inSubtree = 0;
        for (var index = _entries.Count - 1; index >= 0 && _entries[index].Zxid > after; index--)
        {
            var path = PathOf(_dropped + index);
            var isInSubtree = path.StartsWith(top)
                && (top.Length <= 1 || path.Length == top.Length || path[top.Length] == (byte)'/');
            if (_entries.Count - index > MaxScanned || (isInSubtree && (++inSubtree > MaxScannedInSubtree
                || !caller.MayRead(_acls[_entries[index].Acl]) || caller.IsRefused(tree, path))))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Encodes some entries for a snapshot. It skips those that were dropped since the last call.</summary>
    /// <returns>The number of the first entry that is not written.</returns>
    public long Write(in CompactWriter writer, long next, long end, int targetBytes)
    {
        writer.Byte(Format);
        writer.Fixed64(Since.Value);
        var numbers = new Dictionary<int, int>();
        var (zxid, size) = (0L, 0L);
        ReadOnlySpan<byte> before = default;
        for (next = Math.Max(next, _dropped); next < end && size < targetBytes; next++)
        {
            var entry = _entries[(int)(next - _dropped)];
            var path = PathOf(next);
            var shared = path.CommonPrefixLength(before);
            writer.Unsigned((ulong)(entry.Zxid.Value - zxid));
            writer.Unsigned(((uint)entry.Ordinal << 1) | (entry.EndsGeneration ? 1u : 0));
            writer.Unsigned((uint)shared);
            writer.Bytes(path[shared..]);
            writer.Unsigned((uint)numbers.GetValueOrDefault(entry.Acl));
            if (numbers.TryAdd(entry.Acl, numbers.Count + 1))
            {
                writer.Bytes(_acls[entry.Acl].Encoded);
                size += _acls[entry.Acl].Encoded.Length;
            }

            (zxid, size) = (entry.Zxid.Value, size + BytesOfEntry + path.Length);
            before = path;
        }

        return next;
    }

    /// <summary>Adds the entries that <see cref="Write"/> has encoded.</summary>
    /// <exception cref="FormatException">The bytes are malformed.</exception>
    public void Read(ReadOnlySpan<byte> bytes)
    {
        var reader = new CompactReader(bytes);
        if (reader.Byte("format") is not Format and var format)
        {
            throw new FormatException($"former ACLs have format {format}; this program reads format {Format}");
        }

        Forget(new Zxid(reader.Fixed64("start of former ACLs")));
        var acls = new List<AclList>();
        byte[] path = [];
        for (var zxid = 0L; reader.Remaining > 0;)
        {
            zxid += (long)reader.Unsigned("zxid");
            var ordinal = reader.Unsigned32("ordinal");
            var shared = reader.Unsigned32("shared length");
            var rest = reader.Bytes("path");
            var number = reader.Unsigned32("number of an ACL");
            if (shared > path.Length || number > acls.Count)
            {
                throw new FormatException("a former ACL refers to a path or an ACL that its slice lacks");
            }

            if (number == 0)
            {
                acls.Add(AclList.Decode(reader.Bytes("ACL")));
            }

            path = [.. path.AsSpan(0, (int)shared), .. rest];
            var acl = number == 0 ? acls[^1] : acls[(int)number - 1];
            Add(path, new WatchEventPosition(new Zxid(zxid), (int)(ordinal >> 1)), acl, (ordinal & 1) != 0);
        }
    }

    public void NodeCreated(Zxid zxid, OpCode type, NodeRef node, NodeRef parent)
    {
        if (!Visibility.IsPublic(node.Acl))
        {
            Add(node.Path, _ordinals.Skip(zxid, 0), AclList.ReadOnly, endsGeneration: true);
        }

        _ordinals.Skip(zxid, 2);
        _next?.NodeCreated(zxid, type, node, parent);
    }

    public void NodeDeleted(Zxid zxid, OpCode type, ReadOnlySpan<byte> path, AclList acl, NodeRef parent)
    {
        var at = _ordinals.Skip(zxid, WatchManager.EventsOfDeletion);
        if (!Visibility.IsPublic(acl))
        {
            Add(path, at, acl, endsGeneration: true);
        }

        _next?.NodeDeleted(zxid, type, path, acl, parent);
    }

    public bool TryDescendantsDeleted(Zxid zxid, ReadOnlySpan<byte> top, int count)
    {
        if (_next?.TryDescendantsDeleted(zxid, top, count) == false)
        {
            return false;
        }

        _ordinals.Skip(zxid, count * WatchManager.EventsOfDeletion);
        return true;
    }

    public void NodeDataChanged(Zxid zxid, OpCode type, NodeRef node)
    {
        _ordinals.Next(zxid);
        _next?.NodeDataChanged(zxid, type, node);
    }

    void ITreeChangeListener.NodeAclChanged(Zxid zxid, NodeRef node, AclList former)
    {
        if (!Visibility.IsPublic(former) || !Visibility.IsPublic(node.Acl))
        {
            Add(node.Path, _ordinals.Skip(zxid, 0), former, endsGeneration: false);
        }

        NodeAclChanged(zxid, node);
    }

    public void NodeAclChanged(Zxid zxid, NodeRef node) => _next?.NodeAclChanged(zxid, node);

    public void Checked(Zxid zxid, ReadOnlySpan<byte> path) => _next?.Checked(zxid, path);

    public void Failed(Zxid zxid, ErrorCode code) => _next?.Failed(zxid, code);

    private void Add(ReadOnlySpan<byte> path, WatchEventPosition until, AclList acl, bool endsGeneration)
    {
        if (until.Zxid <= _recordedTo || until.Zxid <= Since)
        {
            return;
        }

        var copy = _copies.Add(path);
        var entry = new Entry(until.Zxid, until.Ordinal, copy, path.Length, _acls.Intern(acl), endsGeneration);
        _acls.Acquire(entry.Acl);
        _entries.Add(entry);
        _copiedBytes += path.Length;
        if (_paths.Bytes + _copiedBytes > MaxPathBytes)
        {
            // The limit counts each path once.
            Index();
        }

        while (_entries.Count > max || _acls.EncodedBytes > MaxAclBytes || _paths.Bytes > MaxPathBytes)
        {
            DropFirst();
        }
    }

    private ReadOnlySpan<byte> PathOf(long number)
    {
        ref readonly var entry = ref _entries[(int)(number - _dropped)];
        return number < _indexed ? _paths.PathOf(entry.Path) : _copies.Get(entry.Path, entry.Length);
    }

    private void DropFirst()
    {
        var first = _entries.RemoveFirst();
        _acls.Release(first.Acl);
        Forget(first.Zxid);
        if (_dropped == _indexed)
        {
            FreeCopy(first);
        }
        else if (_newest[first.Path] == _dropped)
        {
            _paths.Remove(first.Path);
        }

        _dropped++;
    }

    private void FreeCopy(in Entry entry)
    {
        _copies.Free(entry.Path, entry.Length);
        _copiedBytes -= entry.Length;
        _indexed++;
    }

    /// <summary>Enters the paths of the new entries in the table, and links each entry to its earlier ones.</summary>
    private void Index()
    {
        var isLarge = _copiedBytes > MaxKeptCopies;
        for (var position = (int)(_indexed - _dropped); position < _entries.Count; position++)
        {
            ref var entry = ref _entries[position];
            var id = _paths.FindOrAdd(_copies.Get(entry.Path, entry.Length), out var isFirst);
            if (!isFirst)
            {
                Link(ref entry, position, (int)(_newest[id] - _dropped));
            }
            else if (id == _newest.Count)
            {
                _newest.Add(0);
            }

            _newest[id] = _indexed;
            FreeCopy(entry);
            entry.Path = id;
        }

        _copies = isLarge ? new() : _copies;
    }

    private void Link(ref Entry entry, int position, int index)
    {
        var previous = _entries[index];
        entry.Generation = previous.Generation + (entry.EndsGeneration ? 1 : 0);
        entry.Previous = entry.Jump = position - index;
        if (previous.Jump > 0 && previous.Jump <= index
            && _entries[index - previous.Jump] is { Jump: > 0 } target && target.Level == previous.Level)
        {
            entry.Jump += previous.Jump + target.Jump;
            entry.Level = (byte)(previous.Level + 1);
        }
    }

    private int NewestOf(ReadOnlySpan<byte> path)
    {
        Index();
        return _paths.Find(path) is >= 0 and var id ? (int)(_newest[id] - _dropped) : -1;
    }

    private void Forget(Zxid upTo) => Since = upTo > Since ? upTo : Since;

    /// <summary>Finds a path's oldest entry that meets a condition, which all its later entries meet too.</summary>
    private int FindFirst<T>(int index, T bound, Func<Entry, T, bool> condition)
    {
        while (Meets(_entries[index].Previous))
        {
            index -= Meets(_entries[index].Jump) ? _entries[index].Jump : _entries[index].Previous;
        }

        return index;

        bool Meets(int distance) => distance > 0 && distance <= index && condition(_entries[index - distance], bound);
    }

    /// <summary>The ACL that a path had up to an event. A creation or deletion ends a generation of the path.</summary>
    /// <remarks><c>Path</c> is the handle of its copy until the entry is indexed, and then its number.</remarks>
    private record struct Entry(Zxid Zxid, int Ordinal, int Path, int Length, int Acl, bool EndsGeneration)
    {
        /// <summary><see cref="Jump"/> leads back by 2^(Level + 1) − 1 entries of the path.</summary>
        public byte Level { get; set; }

        /// <summary>The generation after this entry.</summary>
        public int Generation { get; set; }

        /// <summary>The distance to the path's previous entry; 0 without one.</summary>
        public int Previous { get; set; }

        /// <summary>The distance to an earlier entry, for a search in logarithmic time (skew-binary jumps).</summary>
        public int Jump { get; set; }

        public readonly WatchEventPosition Until => new(Zxid, Ordinal);
    }
}
