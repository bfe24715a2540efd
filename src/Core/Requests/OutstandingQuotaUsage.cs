using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <summary>
/// Tracks the usage that subtrees with a quota will have after all outstanding proposals, and checks requests against it (<c>enforceQuota</c>). So
/// concurrent requests cannot exceed a limit together, which is possible in ZooKeeper.
/// </summary>
/// <param name="tree">Returns the applied tree, which may be replaced when a state is restored.</param>
/// <param name="seed">Seeds the hash function.</param>
internal sealed class OutstandingQuotaUsage(Func<DataTree> tree, ulong seed)
{
    private const int MinReserveOfNodes = 32;
    private const int MinReserveOfBytes = 16 * 1024;

    private readonly Dictionary<ReadOnlyMemory<byte>, QuotaUsage> _ahead = new(new ByteKeyComparer(seed));
    private readonly Deque<Change> _order = new();
    private int _inMulti = -1;

    /// <summary>What the operations of the present multi have added to each subtree so far.</summary>
    private Dictionary<ReadOnlyMemory<byte>, QuotaUsage>? _ofMulti;

    /// <summary>Whether any subtree has a quota.</summary>
    public bool IsNeeded => !tree().Quotas.IsEmpty;

    /// <summary>The number of changes that wait for their commit, one for each quota.</summary>
    public int Count => _order.Count;

    /// <summary>Whether a change would exceed an enforced limit of a subtree that contains the path.</summary>
    /// <param name="path">The changed node.</param>
    /// <param name="count">The additional nodes.</param>
    /// <param name="bytes">The additional bytes.</param>
    /// <param name="restorer">In a restore the client: limits that it may change are ignored. Otherwise null.</param>
    /// <param name="reserve">When the change may exceed each limit by a tenth, or by a small minimum.</param>
    public bool Exceeds(
        ReadOnlySpan<byte> path, int count, int bytes, Credentials? restorer = null,
        ReserveUse reserve = ReserveUse.Never) =>
        ExceedsAny(path, count == 0 ? null : count, bytes, restorer, reserve);

    /// <summary>Whether a subtree that contains the path already has more nodes than its enforced limit.</summary>
    public bool HasTooManyNodes(ReadOnlySpan<byte> path) => ExceedsAny(path, 0, 0, null, ReserveUse.Never);

    private bool ExceedsAny(ReadOnlySpan<byte> path, int? count, int bytes, Credentials? restorer, ReserveUse reserve)
    {
        var book = tree().Quotas;
        var length = path.Length;
        while (book.TryFind(path, ref length, out var usage))
        {
            var top = path[..length];
            var limits = book.LimitsOf(top);
            _ahead.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(top, out var ahead);
            var earlier = default(QuotaUsage);
            _ofMulti?.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(top, out earlier);
            var grows = (limits.CountHard > -1 && earlier.Count + count > 0)
                || (limits.BytesHard > -1 && earlier.Bytes + bytes > 0);
            if (reserve is ReserveUse.Always or ReserveUse.Half || (reserve == ReserveUse.WithoutGrowth && !grows))
            {
                var divisor = reserve == ReserveUse.Half && grows ? 2 : 1;
                ahead = ahead.Plus(
                    -Math.Max(limits.CountHard / 10, MinReserveOfNodes) / divisor,
                    -Math.Max(limits.BytesHard / 10, MinReserveOfBytes) / divisor);
            }

            if ((count is not null && limits.CountHard > -1 && usage.Count + ahead.Count + count > limits.CountHard)
                || (bytes != 0 && limits.BytesHard > -1 && usage.Bytes + ahead.Bytes + bytes > limits.BytesHard))
            {
                if (restorer is null || !AclChecker.Allows(book.AclOfLimits(top), Permissions.Write, restorer))
                {
                    return true;
                }
            }

            length = top.LastIndexOf((byte)'/');
        }

        return false;
    }

    /// <summary>Adds the change of a proposal.</summary>
    public void Add(Zxid zxid, ReadOnlySpan<byte> path, long count, long bytes)
    {
        var book = tree().Quotas;
        var length = book.IsEmpty ? 0 : path.Length;
        while (book.TryFind(path, ref length, out _))
        {
            AddTo(path[..length].ToArray(), zxid, count, bytes);
            length = path[..length].LastIndexOf((byte)'/');
        }
    }

    /// <summary>
    /// Records that a proposal deletes a subtree. If the subtree has its own quota, its usage becomes 0. The usage of enclosing subtrees is not
    /// changed.
    /// </summary>
    public void Clear(Zxid zxid, ReadOnlySpan<byte> top)
    {
        if (tree().Quotas.TryGet(top, out var usage))
        {
            var path = top.ToArray();
            _ahead.TryGetValue(path, out var ahead);
            AddTo(path, zxid, -usage.Count - ahead.Count, -usage.Bytes - ahead.Bytes);
        }
    }

    /// <summary>Begins a multi. Its changes can be undone.</summary>
    public void BeginMulti() => _inMulti = _order.Count;

    /// <summary>Ends a multi, and keeps or undoes its changes.</summary>
    public void EndMulti(bool rollBack)
    {
        while (rollBack && _order.Count > _inMulti)
        {
            Undo(_order.RemoveLast());
        }

        (_inMulti, _ofMulti) = (-1, null);
    }

    /// <summary>Removes the changes of proposals that are applied, because the tree has them now.</summary>
    public void Applied(Zxid upTo)
    {
        while (_order.Count > 0 && _order[0].Zxid <= upTo)
        {
            Undo(_order.RemoveFirst());
        }
    }

    private void AddTo(byte[] top, Zxid zxid, long count, long bytes)
    {
        _ahead.TryGetValue(top, out var ahead);
        _ahead[top] = ahead.Plus(count, bytes);
        _order.Add(new Change(zxid, top, count, bytes));
        if (_inMulti >= 0)
        {
            _ofMulti ??= new(_ahead.Comparer);
            _ofMulti[top] = _ofMulti.GetValueOrDefault(top).Plus(count, bytes);
        }
    }

    private void Undo(in Change change)
    {
        // The entry may be missing: if outstanding changes add up to zero, their entry is removed although they still wait for their commit.
        var left = _ahead.GetValueOrDefault(change.Top).Plus(-change.Count, -change.Bytes);
        if (left == default)
        {
            _ahead.Remove(change.Top);
        }
        else
        {
            _ahead[change.Top] = left;
        }
    }

    private readonly record struct Change(Zxid Zxid, ReadOnlyMemory<byte> Top, long Count, long Bytes);
}

/// <summary>When a change may use the reserve of a quota.</summary>
internal enum ReserveUse
{
    /// <summary>ZooKeeper's rule applies.</summary>
    Never,

    /// <summary>If its request does not make the subtree grow. Locks in the reserve must not prevent that.</summary>
    WithoutGrowth,

    /// <summary>It may also grow into half of the reserve. The other half remains for locks.</summary>
    Half,

    /// <summary>In any case.</summary>
    Always,
}
