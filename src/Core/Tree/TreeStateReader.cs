using System.Buffers;
using System.Buffers.Binary;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Produces a fuzzy snapshot of a tree as a sequence of slices, which the caller reads between transactions. Each slice begins with the byte
/// <see cref="Section"/>. Nodes are copied in the order of their numbers, which never change in one store.
/// So a node that exists throughout the copy is in the snapshot exactly once.
/// </summary>
internal sealed class TreeStateReader
{
    /// <summary>The first byte of each slice, which identifies the part of the state. Other parts in the same stream use other values.</summary>
    public const byte Section = (byte)'T';

    /// <summary>The estimated size of a node in bytes without path, data and ACL. It determines the end of a slice.</summary>
    private const int TypicalOverhead = 32;

    /// <summary>
    /// The number of nodes that are prefetched together. Without prefetching, copying a large tree with changed nodes would take 1.2 times as long.
    /// </summary>
    private const int PrefetchedNodes = 64;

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
    internal static long SizeOf(DataTree tree) => tree.DataBytes + tree.Store.Acls.EncodedBytes + (tree.Count * (long)TypicalOverhead);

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
            if (_next % PrefetchedNodes == 0)
            {
                PrefetchNextNodes();
            }

            if (!_store.IsLive(_next))
            {
                // An unused node number counts as one byte, so that a long run of them cannot make one call take too long.
                size++;
                continue;
            }

            ref var node = ref _store[_next];
            var path = _store.PathOf(_next);
            size += TypicalOverhead + path.Length + node.DataLength;
            size += _slice.Add(path, _store.KindOf(_next), _store.LifetimeOf(_next), _store.DataOf(_next), node.NullableLength < 0, _store.AclOf(_next), _store.StatOf(_next));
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

    /// <summary>
    /// Prefetches the extensions of the next nodes. The processor cannot predict their addresses, because within a group of nodes they are stored in
    /// the order in which the nodes first changed.
    /// </summary>
    private void PrefetchNextNodes()
    {
        for (int index = _next, end = _next + Math.Min(PrefetchedNodes, _end - _next); index < end; index++)
        {
            _store.PrefetchExtension(index);
        }
    }
}

/// <summary>Writes the slices of a tree; see docs/inside/formats.md. Each slice is complete in itself.</summary>
internal sealed class TreeSliceWriter
{
    /// <summary>The maximum size of a node without the bytes of its path, data and ACL.</summary>
    private const int MaxOverhead = 1 + sizeof(long) + (13 * CompactWriter.MaxNumberBytes);

    private readonly Dictionary<AclList, int> _acls = [];
    private IBufferWriter<byte> _output = null!;
    private (AclList? Acl, int Number) _previousAcl;
    private byte[] _previousPath = new byte[256];
    private int _previousLength;
    private long _previousCzxid;
    private long _previousCtime;
    private long _written;

    /// <summary>Begins a slice.</summary>
    public void Begin(IBufferWriter<byte> output)
    {
        _output = output;
        output.Write([TreeStateReader.Section, TreeSliceFormat.Format]);
        _acls.Clear();
        _previousAcl = default;
        (_previousLength, _previousCzxid, _previousCtime) = (0, 0, 0);
    }

    /// <summary>Adds a node.</summary>
    /// <returns>The bytes written for its ACL: 0 if an earlier node of the slice has the same ACL.</returns>
    public int Add(ReadOnlySpan<byte> path, NodeKind kind, long lifetime, ReadOnlySpan<byte> data, bool dataIsNull, AclList acl, in PersistedStat stat)
    {
        var aclNumber = NumberOf(acl);

        // Requests one span for the whole node, because a call to the output for each field would take most of the time.
        var span = _output.GetSpan(MaxOverhead + path.Length + data.Length + (aclNumber == 0 ? acl.Encoded.Length : 0));
        var at = WritePath(span, path);
        span[at++] = (byte)kind;
        if (kind is NodeKind.Ephemeral or NodeKind.Ttl)
        {
            BinaryPrimitives.WriteInt64LittleEndian(span[at..], lifetime);
            at += sizeof(long);
        }

        at = dataIsNull ? CompactWriter.Unsigned(span, at, 0) : Copy(span, CompactWriter.Unsigned(span, at, (ulong)data.Length + 1), data);
        at = CompactWriter.Unsigned(span, at, (ulong)aclNumber);
        if (aclNumber == 0)
        {
            at = Copy(span, CompactWriter.Unsigned(span, at, (ulong)acl.Encoded.Length), acl.Encoded);
        }

        at = CompactWriter.Signed(span, at, unchecked(stat.Czxid - _previousCzxid));
        at = CompactWriter.Signed(span, at, unchecked(stat.Mzxid - stat.Czxid));
        at = CompactWriter.Signed(span, at, unchecked(stat.Pzxid - stat.Czxid));
        at = CompactWriter.Signed(span, at, unchecked(stat.Ctime - _previousCtime));
        at = CompactWriter.Signed(span, at, unchecked(stat.Mtime - stat.Ctime));
        at = CompactWriter.Signed(span, at, stat.Version);
        at = CompactWriter.Signed(span, at, stat.CVersion);
        _output.Advance(CompactWriter.Signed(span, at, stat.AVersion));
        (_previousCzxid, _previousCtime) = (stat.Czxid, stat.Ctime);
        _written++;
        return aclNumber == 0 ? acl.Encoded.Length : 0;
    }

    /// <summary>Ends a slice that others follow.</summary>
    public void End() => _output.Write<byte>([0, TreeSliceFormat.More]);

    /// <summary>Ends the last slice.</summary>
    /// <param name="fuzzyUntil">The last transaction whose changes the slices may contain.</param>
    public void EndLast(Zxid fuzzyUntil)
    {
        var writer = new CompactWriter(_output);
        writer.Unsigned(0);
        writer.Byte(TreeSliceFormat.Last);
        writer.Unsigned((ulong)_written);
        writer.Fixed64(fuzzyUntil.Value);
    }

    private static int Copy(Span<byte> span, int position, ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(span[position..]);
        return position + bytes.Length;
    }

    /// <summary>Returns the number of an ACL within the slice, or 0 at its first use.</summary>
    private int NumberOf(AclList acl)
    {
        if (ReferenceEquals(acl, _previousAcl.Acl))
        {
            return _previousAcl.Number;
        }

        var isNew = _acls.TryAdd(acl, _acls.Count + 1);
        _previousAcl = (acl, _acls[acl]);
        return isNew ? 0 : _previousAcl.Number;
    }

    /// <summary>Writes the length of the path's suffix plus 1, the length of the prefix shared with the previous path, and the suffix.</summary>
    /// <returns>The number of bytes written.</returns>
    private int WritePath(Span<byte> span, ReadOnlySpan<byte> path)
    {
        var shared = path.CommonPrefixLength(_previousPath.AsSpan(0, _previousLength));
        if (path.Length > _previousPath.Length)
        {
            _previousPath = new byte[path.Length * 2];
        }

        path.CopyTo(_previousPath);
        _previousLength = path.Length;
        var at = CompactWriter.Unsigned(span, 0, (ulong)(path.Length - shared) + 1);
        return Copy(span, CompactWriter.Unsigned(span, at, (ulong)shared), path[shared..]);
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
