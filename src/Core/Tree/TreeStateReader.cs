using System.Buffers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Wire;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// A fuzzy snapshot of a tree in progress. The caller reads slices between transactions. Each slice begins with the byte <see cref="Section"/>. Nodes
/// are copied in the order of their numbers, which never change. So a node that exists all the time is in the snapshot exactly once.
/// </summary>
public sealed class TreeStateReader
{
    /// <summary>The first byte of each slice, which identifies the part of the state. Other parts in the same stream use other values.</summary>
    public const byte Section = (byte)'T';

    /// <summary>The estimated size of a node in bytes without path, data and ACL. It determines the end of a slice.</summary>
    private const int TypicalOverhead = 32;

    private readonly DataTree _tree;
    private readonly NodeStore _store;
    private readonly int _end;
    private readonly TreeSliceWriter _slice = new();
    private int _next;
    private bool _done;

    internal TreeStateReader(DataTree tree)
    {
        _tree = tree;
        _store = tree.Store;
        _end = _store.HighWater;
        Zxid = tree.LastApplied;
    }

    /// <summary>The last transaction that is certainly in the snapshot.</summary>
    public Zxid Zxid { get; }

    /// <summary>Returns the size of a tree in the unit in which <see cref="ReadNext"/> measures slices.</summary>
    internal static long SizeOf(DataTree tree) => tree.DataBytes + (tree.Count * (long)TypicalOverhead);

    /// <summary>Writes the next slice.</summary>
    /// <param name="output">Receives the slice.</param>
    /// <param name="targetBytes">The approximate length. The last node may exceed it.</param>
    /// <returns>False if this was the last slice.</returns>
    /// <exception cref="InvariantViolationException">The snapshot is already complete.</exception>
    public bool ReadNext(IBufferWriter<byte> output, int targetBytes)
    {
        Invariant.That(!_done, "a slice is read after the last one");
        _slice.Begin(output);
        for (var size = 0; _next < _end && size < targetBytes; _next++)
        {
            if (!_store.IsLive(_next))
            {
                // Long runs of free numbers must not prolong one slice.
                size++;
                continue;
            }

            ref var node = ref _store[_next];
            var path = _store.PathOf(_next);
            size += TypicalOverhead + path.Length + node.DataLength;
            var changes = _store.ExtensionOf(_next);
            _slice.Add(
                path,
                _store.KindOf(_next),
                _store.LifetimeOf(_next),
                _store.DataOf(_next),
                node.NullableLength < 0,
                _store.AclOf(_next),
                new PersistedStat(node.Czxid, changes.Mzxid, changes.Pzxid, node.Ctime, changes.Mtime, changes.Version, changes.CVersion, changes.AVersion));
        }

        _done = _next >= _end;
        if (_done)
        {
            _slice.EndLast(_tree.LastApplied > _tree.FuzzyUntil ? _tree.LastApplied : _tree.FuzzyUntil);
        }
        else
        {
            _slice.End();
        }

        return !_done;
    }
}

/// <summary>Writes the slices of a tree; see docs/inside/formats.md. Each slice is complete in itself.</summary>
internal sealed class TreeSliceWriter
{
    private readonly Dictionary<AclList, int> _acls = [];
    private CompactWriter _writer;
    private byte[] _previousPath = new byte[256];
    private int _previousLength;
    private long _previousCzxid;
    private long _previousCtime;
    private long _written;

    /// <summary>Begins a slice.</summary>
    public void Begin(IBufferWriter<byte> output)
    {
        _writer = new CompactWriter(output);
        _writer.Byte(TreeStateReader.Section);
        _writer.Byte(TreeSliceFormat.Format);
        _acls.Clear();
        (_previousLength, _previousCzxid, _previousCtime) = (0, 0, 0);
    }

    /// <summary>Adds a node.</summary>
    public void Add(ReadOnlySpan<byte> path, NodeKind kind, long lifetime, ReadOnlySpan<byte> data, bool dataIsNull, AclList acl, in PersistedStat stat)
    {
        WritePath(path);
        _writer.Byte((byte)kind);
        if (kind is NodeKind.Ephemeral or NodeKind.Ttl)
        {
            _writer.Fixed64(lifetime);
        }

        _writer.NullableBytes(data, dataIsNull);
        if (_acls.TryGetValue(acl, out var number))
        {
            _writer.Unsigned((uint)number);
        }
        else
        {
            _writer.Unsigned(0);
            _writer.Bytes(acl.Encoded);
            _acls.Add(acl, _acls.Count + 1);
        }

        _writer.Signed(unchecked(stat.Czxid - _previousCzxid));
        _writer.Signed(unchecked(stat.Mzxid - stat.Czxid));
        _writer.Signed(unchecked(stat.Pzxid - stat.Czxid));
        _writer.Signed(unchecked(stat.Ctime - _previousCtime));
        _writer.Signed(unchecked(stat.Mtime - stat.Ctime));
        _writer.Signed(stat.Version);
        _writer.Signed(stat.CVersion);
        _writer.Signed(stat.AVersion);
        (_previousCzxid, _previousCtime) = (stat.Czxid, stat.Ctime);
        _written++;
    }

    /// <summary>Ends a slice that others follow.</summary>
    public void End()
    {
        _writer.Unsigned(0);
        _writer.Byte(TreeSliceFormat.More);
    }

    /// <summary>Ends the last slice.</summary>
    /// <param name="fuzzyUntil">The last transaction of which the slices may contain a part.</param>
    public void EndLast(Zxid fuzzyUntil)
    {
        _writer.Unsigned(0);
        _writer.Byte(TreeSliceFormat.Last);
        _writer.Unsigned((ulong)_written);
        _writer.Fixed64(fuzzyUntil.Value);
    }

    /// <summary>Writes the length of the path's suffix plus 1, the length of the prefix shared with the previous path, and the suffix.</summary>
    private void WritePath(ReadOnlySpan<byte> path)
    {
        var shared = path.CommonPrefixLength(_previousPath.AsSpan(0, _previousLength));
        _writer.Unsigned((ulong)(path.Length - shared) + 1);
        _writer.Unsigned((ulong)shared);
        _writer.Raw(path[shared..]);
        if (path.Length > _previousPath.Length)
        {
            _previousPath = new byte[path.Length * 2];
        }

        path.CopyTo(_previousPath);
        _previousLength = path.Length;
    }
}

/// <summary>The markers at the beginning and end of a slice; see docs/inside/formats.md.</summary>
internal static class TreeSliceFormat
{
    /// <summary>The second byte of each slice: the version of the format.</summary>
    public const byte Format = 1;

    /// <summary>Follows the last node of a slice if more slices follow.</summary>
    public const byte More = 0;

    /// <summary>Follows the last node of the last slice.</summary>
    public const byte Last = 1;
}
