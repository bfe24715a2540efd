namespace GrainKeeper.Core.Requests.Locks;

/// <summary>The leader's table of the paths that prepared transactions have locked.</summary>
/// <param name="seed">Seeds the hash function.</param>
/// <typeparam name="T">The type that identifies a holder.</typeparam>
internal sealed class PathLockTable<T>(ulong seed)
    where T : struct, IEquatable<T>
{
    private readonly Dictionary<ReadOnlyMemory<byte>, List<(T Holder, LockMode Mode)>> _held = new(new ByteKeyComparer(seed));
    private readonly Dictionary<ReadOnlyMemory<byte>, LockRequest> _subtrees = new(new ByteKeyComparer(seed));

    // The lengths of the paths that were locked with their descendants. Only such ancestors are looked up.
    private readonly HashSet<int> _subtreeLengths = [];

    /// <summary>Whether no path is locked. Then no lookup is needed.</summary>
    public bool IsEmpty => _held.Count == 0;

    /// <summary>The number of locked paths.</summary>
    public int Count => _held.Count;

    /// <summary>Finds a lock request that conflicts with the lock of another holder.</summary>
    public bool TryFindConflict(List<LockRequest> needs, T? self, out LockConflict<T> conflict)
    {
        _subtrees.Clear();
        foreach (var need in needs)
        {
            if (_held.TryGetValue(need.Path, out var holds) && TryFindConflict(holds, need.Path, need, self, out conflict))
            {
                return true;
            }

            if (_subtreeLengths.Count > 0 && TryFindConflictAbove(need, self, out conflict))
            {
                return true;
            }

            if ((need.Mode & LockMode.WithDescendants) != 0)
            {
                _subtrees.TryAdd(need.Path, need);
            }
        }

        conflict = default;
        return _subtrees.Count > 0 && TryFindConflictBelow(self, out conflict);
    }

    /// <summary>Locks paths for a holder. The caller must have checked for conflicts.</summary>
    public void Lock(T holder, List<LockRequest> needs)
    {
        foreach (var need in needs)
        {
            if (!_held.TryGetValue(need.Path, out var holds))
            {
                _held.Add(need.Path.ToArray(), holds = []);
            }

            if ((need.Mode & LockMode.WithDescendants) != 0)
            {
                _subtreeLengths.Add(need.Path.Length);
            }

            var at = holds.FindIndex(h => h.Holder.Equals(holder));
            if (at < 0)
            {
                holds.Add((holder, need.Mode));
            }
            else
            {
                holds[at] = (holder, holds[at].Mode | need.Mode);
            }
        }
    }

    /// <summary>Releases all locks.</summary>
    public void Clear()
    {
        _held.Clear();
        _subtreeLengths.Clear();
    }

    /// <summary>Releases the locks of a holder.</summary>
    public void Release(T holder, List<LockRequest> needs)
    {
        foreach (var need in needs)
        {
            if (_held.TryGetValue(need.Path, out var holds))
            {
                holds.RemoveAll(h => h.Holder.Equals(holder));
                if (holds.Count == 0)
                {
                    _held.Remove(need.Path);
                }
            }
        }
    }

    private bool TryFindConflictAbove(in LockRequest need, T? self, out LockConflict<T> conflict)
    {
        for (var above = need.Path; above.Span.LastIndexOf((byte)'/') is > 0 and var slash;)
        {
            above = above[..slash];
            if (_subtreeLengths.Contains(slash) && _held.TryGetValue(above, out var holds)
                && holds.FindAll(h => (h.Mode & LockMode.WithDescendants) != 0) is var subtrees
                && TryFindConflict(subtrees, above, need, self, out conflict))
            {
                return true;
            }
        }

        conflict = default;
        return false;
    }

    /// <summary>
    /// Finds a conflicting lock below one of <see cref="_subtrees"/>. The method looks up the ancestors of each locked path, so its time does not
    /// depend on the number of subtrees. A request can contain thousands of them.
    /// </summary>
    private bool TryFindConflictBelow(T? self, out LockConflict<T> conflict)
    {
        foreach (var (path, holds) in _held)
        {
            for (var above = path; above.Span.LastIndexOf((byte)'/') is > 0 and var slash;)
            {
                above = above[..slash];
                if (_subtrees.TryGetValue(above, out var need) && TryFindConflict(holds, path, need, self, out conflict))
                {
                    return true;
                }
            }
        }

        conflict = default;
        return false;
    }

    private static bool TryFindConflict(List<(T Holder, LockMode Mode)> holds, ReadOnlyMemory<byte> path, in LockRequest need, T? self, out LockConflict<T> conflict)
    {
        foreach (var (holder, mode) in holds)
        {
            if (!(self is { } own && own.Equals(holder)) && Excludes(mode, need.Mode))
            {
                conflict = new LockConflict<T>(path, holder, need.Part);
                return true;
            }
        }

        conflict = default;
        return false;
    }

    private static bool Excludes(LockMode held, LockMode needed)
    {
        const LockMode shared = LockMode.NodeShared | LockMode.ChildrenShared | LockMode.AclShared
            | LockMode.BarriersShared;
        held &= ~LockMode.WithDescendants;

        // An exclusive mode conflicts with itself, and with the shared mode, which is one bit below it.
        var against = (LockMode)((int)(held & ~shared) | ((int)(held & ~shared) >> 1) | ((int)(held & shared) << 1));
        return (needed & against) != 0;
    }
}

/// <summary>A lock for which a request must wait.</summary>
/// <param name="Path">The path.</param>
/// <param name="Holder">The holder of the lock.</param>
/// <param name="Part">In a multi, the operation that needs the path.</param>
/// <typeparam name="T">The type that identifies a holder.</typeparam>
internal readonly record struct LockConflict<T>(ReadOnlyMemory<byte> Path, T Holder, int Part);

/// <summary>The kinds of locks on a node: shared or exclusive access to the node itself, its children or its ACL.</summary>
[Flags]
internal enum LockMode
{
    None = 0,

    /// <summary>The existence of the node, its data and its version do not change.</summary>
    NodeShared = 1,

    /// <summary>The existence of the node, its data or its version changes.</summary>
    NodeExclusive = 2,

    /// <summary>The node remains, and children may be added.</summary>
    ChildrenShared = 4,

    /// <summary>No other holder adds a child: the node is created or deleted, or gets a sequential child.</summary>
    ChildrenExclusive = 8,

    /// <summary>The ACL does not change.</summary>
    AclShared = 16,

    /// <summary>The ACL changes.</summary>
    AclExclusive = 32,

    /// <summary>The other modes apply to all descendants too.</summary>
    WithDescendants = 64,

    /// <summary>The node remains, and gets a commit barrier. Contenders may still enter the lock's queue.</summary>
    BarriersShared = 128,

    /// <summary>No other holder adds a commit barrier.</summary>
    BarriersExclusive = 256,
}

/// <summary>A path that an operation uses, and how.</summary>
/// <param name="Path">The path. The memory must not change afterwards.</param>
/// <param name="Mode">The lock that it needs.</param>
/// <param name="Part">In a multi, the index of the operation that needs the lock.</param>
internal readonly record struct LockRequest(ReadOnlyMemory<byte> Path, LockMode Mode, int Part);
