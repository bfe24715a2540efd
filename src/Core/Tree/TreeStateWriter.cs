using System.Numerics;
using System.Runtime.CompilerServices;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Builds a tree from the slices of a <see cref="TreeStateReader"/>. If a path occurs twice, because the node was deleted and created again during
/// the snapshot, the later values are kept. A node without a parent in the snapshot is dropped: both were created after the snapshot began, or both
/// were deleted.
/// </summary>
/// <remarks>The methods that run for each node are compiled with optimizations at once. During a server's start, the runtime would do that only after seconds.</remarks>
public sealed class TreeStateWriter
{
    /// <summary>The number of lookups that are prefetched together, so that their cache misses overlap.</summary>
    private const int BatchSize = 32;

    private readonly NodeStore _store = new();
    private readonly List<int> _unlinked = [];
    private readonly List<int> _sliceAcls = [];

    // Decoded slices, oldest first. Their data is not copied yet.
    private readonly Queue<DecodedTreeSlice> _pending = new();
    private readonly Stack<DecodedTreeSlice> _spare = new();
    private bool _canDefer;

    private byte[] _path = [];
    private int _lastParent;
    private ulong _decoded;
    private NodeCountEstimator _forecast;
    private bool _rootSeen;
    private bool _completed;

    // Null until the last slice.
    private Zxid? _fuzzyUntil;

    /// <summary>Announces the approximate size of all slices in bytes.</summary>
    public void Expect(long bytes) => _forecast = new NodeCountEstimator(bytes);

    /// <summary>Adds the next slice.</summary>
    /// <exception cref="FormatException">The bytes are not a valid slice, or follow the last one. The writer cannot be used afterwards.</exception>
    public void Write(ReadOnlySpan<byte> slice)
    {
        AddNodes(Decode(slice), _forecast.Estimate((long)_decoded));
        CopyData();
        _canDefer = _store.CanSetDataConcurrently;
    }

    /// <summary>Decodes the next slice, and may leave it to the caller to add its nodes; see <see cref="Zab.IStateWriter.BeginWrite"/>. A later call copies their data.</summary>
    internal Action? BeginWrite(ReadOnlySpan<byte> slice)
    {
        if (!_canDefer)
        {
            Write(slice);
            return null;
        }

        CopyData();
        var decoded = Decode(slice);
        var expectedNodes = _forecast.Estimate((long)_decoded);
        return () => AddNodes(decoded, expectedNodes);
    }

    /// <summary>Returns the tree, applied up to <paramref name="zxid"/>. It becomes exact when the log is applied up to its <see cref="DataTree.FuzzyUntil"/>.</summary>
    /// <param name="zxid">The zxid at which the snapshot began.</param>
    /// <exception cref="FormatException">The last slice, or the root, is missing.</exception>
    public DataTree Complete(Zxid zxid)
    {
        Invariant.That(!_completed, "a tree is completed twice");
        if (_fuzzyUntil is null || !_rootSeen)
        {
            throw new FormatException(_fuzzyUntil is null ? "the last slice of the tree is missing" : "the copy of the tree has no root");
        }

        _completed = true;
        CopyData();
        Invariant.That(_pending.Count == 0, "a tree is completed before all its nodes are added");
        var orphans = new List<int>();
        foreach (var index in _unlinked)
        {
            if (!TryLink(index, _store.PathOf(index)))
            {
                orphans.Add(index);
            }
        }

        orphans.ForEach(_store.RemoveSubtree);
        return new DataTree(_store, zxid, _fuzzyUntil.Value);
    }

    private DecodedTreeSlice Decode(ReadOnlySpan<byte> slice)
    {
        if (_fuzzyUntil is not null)
        {
            throw new FormatException("a slice of the tree follows the last one");
        }

        var decoded = _spare.TryPop(out var spare) ? spare : new DecodedTreeSlice();
        decoded.Decode(slice);
        _decoded += (ulong)decoded.Nodes.Length;
        if (decoded.End is var (written, fuzzyUntil))
        {
            _fuzzyUntil = written == _decoded ? fuzzyUntil : throw new FormatException($"{_decoded} nodes were read, {written} were written: slices are missing or duplicated");
        }

        _forecast.AddBytes(slice.Length);
        _pending.Enqueue(decoded);
        return decoded;
    }

    /// <summary>Adds the nodes of a slice without their data.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void AddNodes(DecodedTreeSlice slice, long expectedNodes)
    {
        _store.Reserve(expectedNodes);
        if (_path.Length < slice.MaxPathLength)
        {
            _path = new byte[slice.MaxPathLength];
        }

        _sliceAcls.Clear();
        foreach (var acl in slice.Acls)
        {
            // The slice holds a reference: an earlier node may replace the last other use of this ACL.
            _sliceAcls.Add(_store.Acls.Intern(slice.Bytes[acl]));
            _store.Acls.Acquire(_sliceAcls[^1]);
        }

        var nodes = slice.Nodes;
        var hashes = slice.Hashes;
        var suffixes = slice.Suffixes;
        for (var i = 0; i < nodes.Length; i++)
        {
            if (i % BatchSize == 0)
            {
                _store.Prefetch(hashes[i..Math.Min(i + BatchSize, nodes.Length)]);
            }

            ref var node = ref nodes[i];
            var path = _path.AsSpan(0, node.PathLength);
            var suffix = path[node.SharedLength..];
            suffixes[..suffix.Length].CopyTo(suffix);
            suffixes = suffixes[suffix.Length..];
            node.Index = FindOrAdd(path, hashes[i]);
            _store.SetAcl(node.Index, _sliceAcls[node.Acl]);
            _store.SetKind(node.Index, node.Kind, node.Lifetime);
            _store.SetStat(node.Index, node.Stat);
        }

        _sliceAcls.ForEach(_store.Acls.Release);
        slice.IsAdded = true;
    }

    /// <summary>Copies the data of pending slices, up to the first one that is not added yet.</summary>
    private void CopyData()
    {
        while (_pending.TryPeek(out var slice) && slice.IsAdded)
        {
            _store.SetData(slice);
            _spare.Push(_pending.Dequeue());
        }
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
}

/// <summary>
/// Estimates the number of nodes in a tree while it is loaded, from the nodes read so far. To reserve the capacity at once is cheaper than to grow
/// with each node. The estimate may be wrong, so it never exceeds a small multiple of the nodes read.
/// </summary>
/// <param name="expected">The approximate size of all slices in bytes.</param>
internal struct NodeCountEstimator(long expected)
{
    private const int StepBits = 3;
    private long _taken;

    /// <summary>Counts the bytes of a slice.</summary>
    public void AddBytes(int bytes) => _taken += bytes;

    /// <summary>The estimated total number of nodes, or 0 if no estimate is possible.</summary>
    /// <param name="nodes">The number of nodes in the bytes counted so far.</param>
    public readonly long Estimate(long nodes)
    {
        if (nodes == 0 || _taken >= expected)
        {
            return 0;
        }

        // While the total is too far away, the next power of 8 is returned: few large steps are cheaper than many small ones.
        return _taken << StepBits >= expected ? (long)(nodes * ((double)expected / _taken)) : 1L << (((BitOperations.Log2((ulong)nodes) / StepBits) + 1) * StepBits);
    }
}
