using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Wire;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Builds a tree from the slices of a <see cref="TreeStateReader"/>. If a path occurs twice, because the node was deleted and created again during
/// the snapshot, the later values are kept. A node without a parent in the snapshot is dropped: both were created after the snapshot began, or both
/// were deleted.
/// </summary>
/// <remarks>The methods that run for each node are compiled with optimizations at once. During a server's start, the runtime would do that only after seconds.</remarks>
public sealed class TreeStateWriter
{
    /// <summary>The number of nodes that are decoded before any of them is added, so that the cache misses of their searches overlap.</summary>
    private const int BatchSize = 32;
    private const int BatchPathBytes = 16 * 1024;

    private readonly NodeStore _store = new();
    private readonly DecodedNode[] _batch = new DecodedNode[BatchSize];
    private readonly uint[] _hashes = new uint[BatchSize];
    private readonly List<int> _unlinked = [];
    private readonly List<int> _sliceAcls = [];
    private List<NodeData> _data = [];
    private List<NodeData> _previousData = [];

    // The paths of the batch, one after the other. The last decoded path is the base of the next one.
    private byte[] _paths = new byte[256];
    private int _pathStart;
    private int _pathLength;
    private int _lastParent;
    private ulong _read;
    private NodeCountEstimator _forecast;
    private bool _rootSeen;
    private bool _last;
    private bool _completed;
    private Zxid _fuzzyUntil;

    /// <summary>Announces the approximate size of all slices in bytes.</summary>
    public void Expect(long bytes) => _forecast = new NodeCountEstimator(bytes);

    /// <summary>Adds the next slice.</summary>
    /// <exception cref="FormatException">The bytes are not a valid slice, or follow the last one. The writer cannot be used afterwards.</exception>
    public void Write(ReadOnlySpan<byte> slice)
    {
        AddNodes(slice);
        SetData(_data, slice);
    }

    /// <summary>Adds the next slice, but may leave it to the caller to copy the data of its nodes; see <see cref="Zab.IStateWriter.BeginWrite"/>.</summary>
    internal Action? BeginWrite(ReadOnlyMemory<byte> slice)
    {
        (_data, _previousData) = (_previousData, _data);
        AddNodes(slice.Span);
        var data = _data;
        if (_store.CanSetDataConcurrently)
        {
            return () => SetData(data, slice.Span);
        }

        SetData(data, slice.Span);
        return null;
    }

    /// <summary>Adds the nodes of a slice without their data, and lists the positions of the data in <see cref="_data"/>.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void AddNodes(ReadOnlySpan<byte> slice)
    {
        if (_last)
        {
            throw new FormatException("a slice of the tree follows the last one");
        }

        var reader = new CompactReader(slice);
        var section = reader.Byte("section");
        var format = reader.Byte("format");
        if (section != TreeStateReader.Section || format != TreeSliceFormat.Format)
        {
            throw new FormatException(
                $"a slice of section {section}, format {format} is not a tree's (section {TreeStateReader.Section}, format {TreeSliceFormat.Format})");
        }

        _store.Reserve(_forecast.Estimate((long)_read));
        _forecast.AddBytes(slice.Length);
        _sliceAcls.Clear();
        _data.Clear();
        _pathLength = 0;
        long czxid = 0, ctime = 0;
        var count = 0;
        while (reader.Unsigned("path length") is var suffix && suffix != 0)
        {
            _hashes[count] = PathHash.Of(ReadPath(ref reader, suffix - 1, count == 0 ? 0 : _pathStart + _pathLength));
            ReadNode(ref reader, ref czxid, ref ctime, ref _batch[count]);
            if (++count == BatchSize || _pathStart + _pathLength > BatchPathBytes)
            {
                AddBatch(count);
                count = 0;
            }
        }

        AddBatch(count);
        _sliceAcls.ForEach(_store.Acls.Release);
        var end = reader.Byte("end of slice");
        if (end > TreeSliceFormat.Last)
        {
            throw new FormatException($"end mark {end} of a slice is not known");
        }

        _last = end == TreeSliceFormat.Last;
        if (_last)
        {
            var written = reader.Unsigned("number of nodes");
            if (written != _read)
            {
                throw new FormatException($"{_read} nodes were read, {written} were written: slices are missing or duplicated");
            }

            _fuzzyUntil = new Zxid(reader.Fixed64("end of the copy"));
        }

        reader.ExpectEnd("the slice");
    }

    /// <summary>Returns the tree, applied up to <paramref name="zxid"/>. It becomes exact when the log is applied up to its <see cref="DataTree.FuzzyUntil"/>.</summary>
    /// <param name="zxid">The zxid at which the snapshot began.</param>
    /// <exception cref="FormatException">The last slice, or the root, is missing.</exception>
    public DataTree Complete(Zxid zxid)
    {
        Invariant.That(!_completed, "a tree is completed twice");
        if (!_last || !_rootSeen)
        {
            throw new FormatException(_last ? "the copy of the tree has no root" : "the last slice of the tree is missing");
        }

        _completed = true;
        var orphans = new List<int>();
        foreach (var index in _unlinked)
        {
            if (!TryLink(index, _store.PathOf(index)))
            {
                orphans.Add(index);
            }
        }

        orphans.ForEach(_store.RemoveSubtree);
        return new DataTree(_store, zxid, _fuzzyUntil);
    }

    /// <summary>Decodes a path to a position of <see cref="_paths"/>.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private ReadOnlySpan<byte> ReadPath(ref CompactReader reader, ulong suffixLength, int start)
    {
        var shared = reader.Unsigned("shared length of a path");
        if (shared > (ulong)_pathLength || suffixLength > (ulong)reader.Remaining)
        {
            throw new FormatException($"a path of {shared} shared and {suffixLength} own bytes before offset {reader.Position} is impossible");
        }

        var suffix = reader.Raw((int)suffixLength, "path");
        var length = (int)shared + suffix.Length;
        if (start + length > _paths.Length)
        {
            Array.Resize(ref _paths, (start + length) * 2);
        }

        var path = _paths.AsSpan(start, length);
        _paths.AsSpan(_pathStart, (int)shared).CopyTo(path);
        suffix.CopyTo(path[(int)shared..]);
        (_pathStart, _pathLength) = (start, length);
        return length == 0 || path[0] != (byte)'/' || (length > 1 && path[^1] == (byte)'/')
            ? throw new FormatException($"the path before offset {reader.Position} does not begin with a slash, or ends with one")
            : path;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void ReadNode(ref CompactReader reader, ref long czxid, ref long ctime, ref DecodedNode node)
    {
        var kind = (NodeKind)reader.Byte("node kind");
        if (kind > NodeKind.Ttl)
        {
            throw new FormatException($"node kind {(int)kind} before offset {reader.Position} is not known");
        }

        (node.PathStart, node.PathLength, node.Kind) = (_pathStart, _pathLength, kind);
        node.Lifetime = kind is NodeKind.Ephemeral or NodeKind.Ttl ? reader.Fixed64("owner or time to live") : 0;
        var data = reader.NullableBytes("data", out var isNull);
        (node.DataStart, node.DataLength) = (reader.Position - data.Length, isNull ? -1 : data.Length);
        node.Acl = ReadAcl(ref reader);
        czxid = unchecked(czxid + reader.Signed("czxid"));
        var mzxid = unchecked(czxid + reader.Signed("mzxid"));
        var pzxid = unchecked(czxid + reader.Signed("pzxid"));
        ctime = unchecked(ctime + reader.Signed("ctime"));
        var mtime = unchecked(ctime + reader.Signed("mtime"));
        var (version, cversion, aversion) = (reader.Signed32("version"), reader.Signed32("cversion"), reader.Signed32("aversion"));
        node.Stat = new PersistedStat(czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion);
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void AddBatch(int count)
    {
        _store.Prefetch(_hashes.AsSpan(0, count));
        for (var i = 0; i < count; i++)
        {
            ref var node = ref _batch[i];
            var index = FindOrAdd(_paths.AsSpan(node.PathStart, node.PathLength), _hashes[i]);
            _store.SetAcl(index, node.Acl);
            _store.SetKind(index, node.Kind, node.Lifetime);
            _store.SetStat(index, node.Stat);
            _data.Add(new NodeData(index, node.DataStart, node.DataLength));
        }

        _read += (ulong)count;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void SetData(List<NodeData> nodes, ReadOnlySpan<byte> slice)
    {
        foreach (var (index, start, length) in CollectionsMarshal.AsSpan(nodes))
        {
            _store.SetData(index, slice.Slice(start, Math.Max(length, 0)), isNull: length < 0);
        }
    }

    private int ReadAcl(ref CompactReader reader)
    {
        var number = reader.Unsigned("ACL number");
        if (number == 0)
        {
            // The slice holds a reference: an earlier node of the batch may replace the last other use of this ACL.
            var id = _store.Acls.Intern(reader.Bytes("ACL"));
            _store.Acls.Acquire(id);
            _sliceAcls.Add(id);
            return id;
        }

        return number <= (ulong)_sliceAcls.Count
            ? _sliceAcls[(int)number - 1]
            : throw new FormatException($"ACL number {number} before offset {reader.Position} exceeds the {_sliceAcls.Count} of the slice");
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private int FindOrAdd(ReadOnlySpan<byte> path, uint hash)
    {
        if (path.Length == 1)
        {
            _rootSeen = true;
            return 0;
        }

        var index = _store.FindOrAdd(path, hash, out var added);
        if (added && !TryLink(index, path))
        {
            _unlinked.Add(index);
        }

        return index;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private bool TryLink(int index, ReadOnlySpan<byte> path)
    {
        // Siblings are often adjacent, so most parents are found without a search.
        var parentPath = NodeStore.ParentPath(path);
        var parent = _store.PathOf(_lastParent).SequenceEqual(parentPath) ? _lastParent : _store.Find(parentPath);
        if (parent < 0)
        {
            return false;
        }

        _lastParent = parent;
        _store.Link(parent, index);
        return true;
    }

    /// <summary>The position of a node's data in its slice. The length is −1 if the data is null.</summary>
    private readonly record struct NodeData(int Index, int Start, int Length);

    /// <summary>A node of the batch. Its path is in <see cref="_paths"/>, its data in the slice.</summary>
    private struct DecodedNode
    {
        public int PathStart;
        public int PathLength;
        public int DataStart;
        public int DataLength;
        public int Acl;
        public NodeKind Kind;
        public long Lifetime;
        public PersistedStat Stat;
    }
}

/// <summary>
/// Estimates the number of nodes in a tree while it is loaded, from the nodes read so far. To reserve the capacity at once is cheaper than to grow
/// with each node. The estimate may be wrong, so it never exceeds a small multiple of the nodes read.
/// </summary>
/// <param name="expected">The approximate size of all slices in bytes.</param>
internal struct NodeCountEstimator(long expected)
{
    private const int MostForeseen = 8;
    private long _taken;

    /// <summary>Counts the bytes of a slice.</summary>
    public void AddBytes(int bytes) => _taken += bytes;

    /// <summary>The estimated total number of nodes, or 0 if no estimate is possible.</summary>
    /// <param name="nodes">The number of nodes in the bytes counted so far.</param>
    public readonly long Estimate(long nodes) =>
        _taken > 0 && _taken < expected ? (long)Math.Min(nodes * ((double)expected / _taken), nodes * (double)MostForeseen) : 0;
}
