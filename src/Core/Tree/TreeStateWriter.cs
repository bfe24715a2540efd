using System.Numerics;
using System.Runtime.CompilerServices;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Builds a tree from the slices of a <see cref="TreeStateReader"/>. If a path occurs twice, because the node was deleted and created again during
/// the snapshot, the later values are kept. A node whose parent is not in the snapshot is dropped: either the node and its parent were created after
/// the snapshot began, or both have been deleted.
/// </summary>
/// <remarks>The methods that run for each node bypass tiered compilation, which would leave them unoptimized for seconds during a server's start.</remarks>
internal sealed class TreeStateWriter
{
    /// <summary>The number of nodes that are entered in the hash table together. With fewer, most of the time is spent on cache misses of the page tables.</summary>
    private const int BatchSize = 32_768;

    private readonly NodeStore _store = new();
    private readonly List<int> _unlinked = [];
    private readonly List<int> _sliceAcls = [];
    private readonly List<(int Original, int Duplicate)> _duplicates = [];

    // Decoded slices, oldest first. An instance is reused for another slice after its nodes have been added to the store.
    private readonly Queue<DecodedTreeSlice> _slices = new();

    private byte[] _path = [];
    private int _lastParent;

    // The nodes below this number are in the hash table. A new store has the root.
    private int _indexed = 1;
    private int _decoded;
    private NodeCountEstimator _forecast;
    private bool _completed;

    // Null until the last slice.
    private Zxid? _fuzzyUntil;

    /// <summary>Announces the approximate size of all slices in bytes.</summary>
    public void Expect(long bytes) => _forecast = new NodeCountEstimator(bytes);

    /// <summary>Adds the next slice.</summary>
    /// <exception cref="FormatException">The bytes are not a valid slice, or follow the last one. The writer cannot be used afterwards.</exception>
    public void Write(ReadOnlySpan<byte> slice) => AddNodes(Decode(slice), _forecast.Estimate(_decoded));

    /// <summary>Decodes the next slice, and leaves it to the caller to add its nodes; see <see cref="Zab.IStateWriter.BeginWrite"/>.</summary>
    internal Action BeginWrite(ReadOnlySpan<byte> slice)
    {
        var decoded = Decode(slice);
        var expectedNodes = _forecast.Estimate(_decoded);
        return () => AddNodes(decoded, expectedNodes);
    }

    /// <summary>Returns the tree, applied up to <paramref name="zxid"/>. It becomes exact when the log is applied up to its <see cref="DataTree.FuzzyUntil"/>.</summary>
    /// <param name="zxid">The zxid at which the snapshot began.</param>
    /// <exception cref="FormatException">The last slice, or the root, is missing.</exception>
    public DataTree Complete(Zxid zxid)
    {
        Invariant.That(!_completed, "a tree is completed twice");
        if (_fuzzyUntil is null)
        {
            throw new FormatException("the last slice of the tree is missing");
        }

        Invariant.That(_store.HighWater == _decoded + 1, "a tree is completed before all its nodes are added");
        IndexAndLink();

        // The root of the snapshot is a duplicate of the root of the new store.
        if (!_duplicates.Exists(static d => d.Original == 0))
        {
            throw new FormatException("the copy of the tree has no root");
        }

        _completed = true;
        _duplicates.ForEach(d => _store.Merge(d.Original, d.Duplicate));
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

    /// <summary>Whether a path is that of a child of a node other than the root.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static bool IsChild(ReadOnlySpan<byte> path, ReadOnlySpan<byte> parent) => NodeStore.IsBelow(path, parent) && !path[(parent.Length + 1)..].Contains((byte)'/');

    private DecodedTreeSlice Decode(ReadOnlySpan<byte> slice)
    {
        if (_fuzzyUntil is not null)
        {
            throw new FormatException("a slice of the tree follows the last one");
        }

        var decoded = _slices.TryPeek(out var oldest) && oldest.IsAdded ? _slices.Dequeue() : new DecodedTreeSlice();
        decoded.Decode(slice, _decoded + 1, _store.Values);
        _decoded += decoded.Nodes.Length;
        if (decoded.End is var (written, fuzzyUntil))
        {
            _fuzzyUntil = written == (ulong)_decoded ? fuzzyUntil : throw new FormatException($"{_decoded} nodes were read, {written} were written: slices are missing or duplicated");
        }

        _forecast.AddBytes(slice.Length);
        _slices.Enqueue(decoded);
        return decoded;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void AddNodes(DecodedTreeSlice slice, long expectedNodes)
    {
        Invariant.That(slice.FirstIndex == _store.HighWater, "slices are added out of order");
        if (_path.Length < slice.MaxPathLength)
        {
            _path = new byte[slice.MaxPathLength];
        }

        _sliceAcls.Clear();
        foreach (var acl in slice.Acls)
        {
            _sliceAcls.Add(_store.Acls.Intern(acl));
        }

        var suffixes = slice.Suffixes;
        foreach (ref readonly var node in slice.Nodes)
        {
            var path = _path.AsSpan(0, node.PathLength);
            var suffix = path[node.SharedLength..];
            suffixes[..suffix.Length].CopyTo(suffix);
            suffixes = suffixes[suffix.Length..];
            _store.Append(path, node, _sliceAcls[node.Acl]);
        }

        slice.IsAdded = true;
        if (_store.HighWater - _indexed >= BatchSize)
        {
            _store.Reserve(expectedNodes);
            IndexAndLink();
        }
    }

    /// <summary>Enters the nodes that were added since the last call in the hash table, and links them to their parents.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void IndexAndLink()
    {
        var nextDuplicate = _duplicates.Count;
        _store.IndexAppended(_indexed, _duplicates);
        for (var index = _indexed; index < _store.HighWater; index++)
        {
            if (nextDuplicate < _duplicates.Count && _duplicates[nextDuplicate].Duplicate == index)
            {
                nextDuplicate++;
            }
            else if (!TryLink(index, _store.PathOf(index)))
            {
                _unlinked.Add(index);
            }
        }

        _indexed = _store.HighWater;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private bool TryLink(int index, ReadOnlySpan<byte> path)
    {
        // Siblings are often adjacent, so most parents are found without a search.
        var parent = IsChild(path, _store.PathOf(_lastParent)) ? _lastParent : _store.Find(NodeStore.ParentPath(path));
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

        // Until an eighth of the expected bytes is read, the estimate is the next power of 8 above the node count. Reserving capacity in a few large
        // steps is cheaper than in many small ones.
        return _taken << StepBits >= expected ? (long)(nodes * ((double)expected / _taken)) : 1L << (((BitOperations.Log2((ulong)nodes) / StepBits) + 1) * StepBits);
    }
}
