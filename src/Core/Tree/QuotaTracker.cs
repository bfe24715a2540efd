using System.Globalization;
using System.Text;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Tracks the usage of subtrees with a quota. The subtree <c>/a/b</c> has a quota if the node <c>/zookeeper/quota/a/b</c> has a child
/// <c>zookeeper_limits</c> or <c>zookeeper_stats</c>. The usage depends only on the tree, so it is the same on every server, whether that server has
/// applied each change or was restored from a snapshot. If a client writes to <c>zookeeper_stats</c>, the tracked usage immediately replaces the
/// written data.
/// </summary>
internal sealed class QuotaTracker(NodeStore store)
{
    /// <summary>The share of a limit from which operators are warned.</summary>
    public const double NearlyFull = 0.9;

    private readonly Dictionary<byte[], QuotaUsage> _usage = new(new PathComparer());

    private static ReadOnlySpan<byte> Root => "/zookeeper/quota"u8;

    private static ReadOnlySpan<byte> System => "/zookeeper"u8;

    private static ReadOnlySpan<byte> LimitsName => "/zookeeper_limits"u8;

    private static ReadOnlySpan<byte> StatsName => "/zookeeper_stats"u8;

    /// <summary>Whether no subtree has a quota.</summary>
    public bool IsEmpty => _usage.Count == 0;

    /// <summary>Records the creation of a node.</summary>
    public void Created(ReadOnlySpan<byte> path, int dataLength)
    {
        if (IsEntry(path, out var top))
        {
            if (!_usage.GetAlternateLookup<ReadOnlySpan<byte>>().ContainsKey(top))
            {
                _usage.Add(top.ToArray(), Measure(top));
            }

            Changed(path, 1, dataLength);
            WriteStats(top);
            return;
        }

        Changed(path, 1, dataLength);
    }

    /// <summary>Records the deletion of a node with its descendants.</summary>
    /// <param name="path">The node. If it has descendants, it must not be below <c>/zookeeper</c>.</param>
    /// <param name="nodes">The number of all deleted nodes.</param>
    /// <param name="dataLength">The size of their data.</param>
    public void Deleted(ReadOnlySpan<byte> path, int nodes, long dataLength)
    {
        if (IsEmpty)
        {
            return;
        }

        if (nodes > 1)
        {
            ClearBelow(path);
        }

        Changed(path, -nodes, -dataLength);
        if (IsEntry(path, out var top) && store.Find(Entry(top, LimitsName)) < 0 && store.Find(Entry(top, StatsName)) < 0)
        {
            _usage.GetAlternateLookup<ReadOnlySpan<byte>>().Remove(top);
        }
    }

    /// <summary>Records a change of a node's data.</summary>
    public void DataChanged(ReadOnlySpan<byte> path, int lengthBefore, int length)
    {
        if (IsEmpty)
        {
            return;
        }

        Changed(path, 0, length - lengthBefore);
        if (IsEntry(path, out var top))
        {
            WriteStats(top);
        }
    }

    /// <summary>Recomputes all values from the tree.</summary>
    public void Recompute()
    {
        _usage.Clear();
        var tops = new List<byte[]>();
        Collect(store.Find(Root), tops);
        foreach (var top in tops)
        {
            _usage[top] = Measure(top);
        }

        foreach (var top in _usage.Keys)
        {
            WriteStats(top);
        }
    }

    /// <summary>Finds the next subtree with a quota that contains a path, from the path upwards.</summary>
    /// <param name="path">The path.</param>
    /// <param name="length">The length of the path at which to start; on return the length of the subtree's path.</param>
    /// <param name="usage">The usage of the subtree.</param>
    /// <returns>False if no further subtree contains the path.</returns>
    public bool TryFind(ReadOnlySpan<byte> path, ref int length, out QuotaUsage usage)
    {
        var usages = _usage.GetAlternateLookup<ReadOnlySpan<byte>>();
        while (length > 1)
        {
            if (usages.TryGetValue(path[..length], out usage))
            {
                return true;
            }

            length = path[..length].LastIndexOf((byte)'/');
        }

        usage = default;
        return false;
    }

    /// <summary>Finds the usage of a subtree.</summary>
    /// <returns>False if it has no quota of its own.</returns>
    public bool TryGet(ReadOnlySpan<byte> top, out QuotaUsage usage) => _usage.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(top, out usage);

    /// <summary>The limits of a subtree with a quota.</summary>
    public QuotaLimits LimitsOf(ReadOnlySpan<byte> top)
    {
        var index = store.Find(Entry(top, LimitsName));
        return index < 0 ? new QuotaLimits(-1, -1, -1, -1) : QuotaLimits.Parse(store.DataOf(index));
    }

    /// <summary>Returns the subtrees that have a quota, in no order.</summary>
    public byte[][] ListTops() => [.. _usage.Keys];

    /// <summary>Returns the highest used share of a subtree's soft and hard limits; 0 without a quota.</summary>
    /// <param name="top">The subtree.</param>
    /// <param name="parsedBytes">The size of the text of its limits, which a client chooses.</param>
    public double UsedShareOf(ReadOnlySpan<byte> top, out int parsedBytes)
    {
        var text = store.Find(Entry(top, LimitsName)) is >= 0 and var node ? store.DataOf(node) : default;
        var limits = QuotaLimits.Parse(text);
        parsedBytes = text.Length;
        return !TryGet(top, out var used) ? 0 : Math.Max(
            Math.Max(Share(used.Count, limits.Count), Share(used.Count, limits.CountHard)),
            Math.Max(Share(used.Bytes, limits.Bytes), Share(used.Bytes, limits.BytesHard)));

        static double Share(long used, long limit) => limit < 0 ? 0 : used / (double)Math.Max(1, limit);
    }

    /// <summary>The ACL of the node with the limits of a subtree. That node must exist.</summary>
    public AclList AclOfLimits(ReadOnlySpan<byte> top) => store.AclOf(store.Find(Entry(top, LimitsName)));

    private static byte[] Entry(ReadOnlySpan<byte> top, ReadOnlySpan<byte> name) => [.. Root, .. top, .. name];

    private static bool IsEntry(ReadOnlySpan<byte> path, out ReadOnlySpan<byte> top)
    {
        var name = path.EndsWith(LimitsName) ? LimitsName.Length : path.EndsWith(StatsName) ? StatsName.Length : 0;
        if (name == 0 || !path.StartsWith(Root) || path.Length - name <= Root.Length || path[Root.Length] != (byte)'/')
        {
            top = default;
            return false;
        }

        // Quotas on /zookeeper and below are ignored: such a quota would count the zookeeper_stats nodes, so writing the usage would change the usage.
        top = path[Root.Length..^name];
        return !top.SequenceEqual(System) && !(top.StartsWith(System) && top[System.Length] == (byte)'/');
    }

    private void ClearBelow(ReadOnlySpan<byte> path)
    {
        foreach (var top in _usage.Keys.ToArray())
        {
            if (NodeStore.IsBelow(top, path))
            {
                _usage[top] = default;
                WriteStats(top);
            }
        }
    }

    private void Changed(ReadOnlySpan<byte> path, long count, long bytes)
    {
        if (IsEmpty || (count == 0 && bytes == 0))
        {
            return;
        }

        var length = path.Length;
        while (TryFind(path, ref length, out var usage))
        {
            var top = path[..length];
            var usages = _usage.GetAlternateLookup<ReadOnlySpan<byte>>();
            usages[top] = usage.Plus(count, bytes);
            WriteStats(top);
            length = top.LastIndexOf((byte)'/');
        }
    }

    private void WriteStats(ReadOnlySpan<byte> top)
    {
        var index = store.Find(Entry(top, StatsName));
        if (index >= 0 && _usage.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(top, out var usage))
        {
            store.SetData(index, Encoding.ASCII.GetBytes(usage.ToString()), isNull: false);
        }
    }

    private QuotaUsage Measure(ReadOnlySpan<byte> top) =>
        store.Find(top) is > 0 and var index ? store.UsageOf(index) : default;

    private void Collect(int index, List<byte[]> tops)
    {
        if (index < 0)
        {
            return;
        }

        var pending = new Stack<int>([index]);
        while (pending.TryPop(out var at))
        {
            if (IsEntry(store.PathOf(at), out var top))
            {
                tops.Add(top.ToArray());
            }

            for (var child = store.FirstChildOf(at); child != NodeStore.None; child = store[child].NextSibling)
            {
                pending.Push(child);
            }
        }
    }

    private sealed class PathComparer : IEqualityComparer<byte[]>, IAlternateEqualityComparer<ReadOnlySpan<byte>, byte[]>
    {
        public bool Equals(byte[]? x, byte[]? y) => x.AsSpan().SequenceEqual(y);

        public int GetHashCode(byte[] obj) => (int)PathHash.Of(obj);

        public bool Equals(ReadOnlySpan<byte> alternate, byte[] other) => alternate.SequenceEqual(other);

        public int GetHashCode(ReadOnlySpan<byte> alternate) => (int)PathHash.Of(alternate);

        public byte[] Create(ReadOnlySpan<byte> alternate) => alternate.ToArray();
    }
}

/// <summary>
/// The limits of a subtree, as stored in <c>zookeeper_limits</c> nodes, for example <c>count=10,bytes=-1=;byteHardLimit=1000;countHardLimit=-1</c>.
/// −1 means no limit, and so does an unreadable value.
/// </summary>
/// <param name="Count">The soft limit of nodes. Exceeding it is only reported.</param>
/// <param name="Bytes">The soft limit of data in bytes.</param>
/// <param name="CountHard">The enforced limit of nodes.</param>
/// <param name="BytesHard">The enforced limit of data in bytes.</param>
internal readonly record struct QuotaLimits(long Count, long Bytes, long CountHard, long BytesHard)
{
    /// <summary>Parses the data of a <c>zookeeper_limits</c> node.</summary>
    /// <param name="data">The data.</param>
    public static QuotaLimits Parse(ReadOnlySpan<byte> data)
    {
        var limits = new QuotaLimits(-1, -1, -1, -1);
        foreach (var pair in Encoding.UTF8.GetString(data).Split(',', ';'))
        {
            var parts = pair.Split('=');
            if (parts.Length < 2 || !long.TryParse(parts[1], NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out var value))
            {
                continue;
            }

            limits = parts[0] switch
            {
                "count" => limits with { Count = value },
                "bytes" => limits with { Bytes = value },
                "countHardLimit" => limits with { CountHard = value },
                "byteHardLimit" => limits with { BytesHard = value },
                _ => limits,
            };
        }

        return limits;
    }

    /// <summary>Formats the limits for <see cref="Parse"/> and ZooKeeper's tools.</summary>
    public override string ToString() => string.Create(
        CultureInfo.InvariantCulture,
        $"count={Count},bytes={Bytes}{(BytesHard < 0 && CountHard < 0 ? string.Empty : string.Create(CultureInfo.InvariantCulture, $"=;byteHardLimit={BytesHard};countHardLimit={CountHard}"))}");
}

/// <summary>The usage of a subtree with a quota.</summary>
/// <param name="Count">The number of nodes, including the top of the subtree.</param>
/// <param name="Bytes">The size of their data in bytes.</param>
internal readonly record struct QuotaUsage(long Count, long Bytes)
{
    /// <summary>Returns the sum with further nodes and bytes.</summary>
    public QuotaUsage Plus(long count, long bytes) => new(Count + count, Bytes + bytes);

    /// <summary>Formats the usage as in <c>zookeeper_stats</c> nodes.</summary>
    public override string ToString() => string.Create(System.Globalization.CultureInfo.InvariantCulture, $"count={Count},bytes={Bytes}");
}
