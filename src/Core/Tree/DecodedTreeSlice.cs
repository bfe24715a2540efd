using System.Runtime.CompilerServices;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// The decoded nodes of one snapshot slice, which <see cref="TreeSliceWriter"/> has written. Decoding stores the data of the nodes in the tree's
/// <see cref="ValueArena"/>, but accesses no other part of the tree. So another thread can add the nodes of earlier slices at the same time. An
/// instance is reused for many slices.
/// </summary>
/// <remarks>The methods that run for each node bypass tiered compilation, which would leave them unoptimized for seconds during a server's start.</remarks>
internal sealed class DecodedTreeSlice
{
    private readonly List<AclList> _acls = [];
    private DecodedNode[] _nodes = new DecodedNode[16];
    private byte[] _suffixes = new byte[256];
    private byte[] _path = new byte[256];
    private int _count;
    private int _suffixBytes;
    private volatile bool _isAdded;

    /// <summary>For each node in turn, the part of its path after <see cref="DecodedNode.SharedLength"/>.</summary>
    public ReadOnlySpan<byte> Suffixes => _suffixes.AsSpan(0, _suffixBytes);

    public ReadOnlySpan<DecodedNode> Nodes => _nodes.AsSpan(0, _count);

    public IReadOnlyList<AclList> Acls => _acls;

    /// <summary>The number that the first node gets in the <see cref="NodeStore"/>. The others follow without gaps.</summary>
    public int FirstIndex { get; private set; }

    /// <summary>A size in bytes that no path exceeds.</summary>
    public int MaxPathLength => _path.Length;

    /// <summary>Set only for the last slice: the number of nodes in all slices, and the last transaction whose changes the snapshot may contain.</summary>
    public (ulong Nodes, Zxid FuzzyUntil)? End { get; private set; }

    /// <summary>Whether the nodes are in a tree, so that this instance can be reused. Thread-safe.</summary>
    public bool IsAdded
    {
        get => _isAdded;
        set => _isAdded = value;
    }

    /// <summary>Replaces the content.</summary>
    /// <param name="slice">The slice. No reference to it is kept.</param>
    /// <param name="firstIndex">The new <see cref="FirstIndex"/>.</param>
    /// <param name="values">Receives the data of the nodes.</param>
    /// <exception cref="FormatException">The bytes are not a valid slice.</exception>
    public void Decode(ReadOnlySpan<byte> slice, int firstIndex, ValueArena values)
    {
        (_isAdded, _count, _suffixBytes, FirstIndex) = (false, 0, 0, firstIndex);
        _acls.Clear();
        var reader = new CompactReader(slice);
        var section = reader.Byte("section");
        var format = reader.Byte("format");
        if (section != TreeStateReader.Section || format != TreeSliceFormat.Format)
        {
            throw new FormatException(
                $"a slice of section {section}, format {format} is not a tree's (section {TreeStateReader.Section}, format {TreeSliceFormat.Format})");
        }

        reader = ReadNodes(reader, values);
        var end = reader.Byte("end of slice");
        End = end switch
        {
            TreeSliceFormat.More => null,
            TreeSliceFormat.Last => (reader.Unsigned("number of nodes"), new Zxid(reader.Fixed64("end of the copy"))),
            _ => throw new FormatException($"end mark {end} of a slice is not known"),
        };
        reader.ExpectEnd("the slice");
    }

    private static FormatException ImpossiblePath(ulong shared, ulong own, int position) => new($"a path of {shared} shared and {own} own bytes before offset {position} is impossible");

    private static FormatException InvalidPath(int position) => new($"the path before offset {position} does not begin with a slash, or ends with one");

    private static FormatException UnknownKind(NodeKind kind, int position) => new($"node kind {(int)kind} before offset {position} is not known");

    private FormatException UnknownAcl(ulong number, int position) => new($"ACL number {number} before offset {position} exceeds the {_acls.Count} of the slice");

    /// <returns>The reader after the last node.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private CompactReader ReadNodes(CompactReader reader, ValueArena values)
    {
        // Each node is encoded as the difference from the previous one.
        var (pathLength, czxid, ctime) = (0, 0L, 0L);
        while (reader.Unsigned("path length") is var suffix && suffix != 0)
        {
            if (_count == _nodes.Length)
            {
                Array.Resize(ref _nodes, _count * 2);
            }

            ref var node = ref _nodes[_count];
            var shared = reader.Unsigned("shared length of a path");
            if (shared > (ulong)pathLength || suffix - 1 > (ulong)reader.Remaining)
            {
                throw ImpossiblePath(shared, suffix - 1, reader.Position);
            }

            SetPath(ref node, (int)shared, reader.Raw((int)(suffix - 1), "path"), reader.Position);
            pathLength = node.PathLength;
            node.Kind = (NodeKind)reader.Byte("node kind");
            if (node.Kind > NodeKind.Ttl)
            {
                throw UnknownKind(node.Kind, reader.Position);
            }

            node.Lifetime = node.Kind is NodeKind.Ephemeral or NodeKind.Ttl ? reader.Fixed64("owner or time to live") : 0;
            var data = reader.NullableBytes("data", out var isNull);
            node.Data = data.IsEmpty ? 0 : values.Add(data, FirstIndex + _count);
            node.NullableLength = isNull ? -1 : data.Length;
            var acl = reader.Unsigned("ACL number");
            node.Acl = acl == 0 ? AddAcl(reader.Bytes("ACL")) : acl <= (ulong)_acls.Count ? (int)acl - 1 : throw UnknownAcl(acl, reader.Position);
            czxid = unchecked(czxid + reader.Signed("czxid"));
            var mzxid = unchecked(czxid + reader.Signed("mzxid"));
            var pzxid = unchecked(czxid + reader.Signed("pzxid"));
            ctime = unchecked(ctime + reader.Signed("ctime"));
            var mtime = unchecked(ctime + reader.Signed("mtime"));
            var (version, cversion, aversion) = (reader.Signed32("version"), reader.Signed32("cversion"), reader.Signed32("aversion"));
            node.Stat = new PersistedStat(czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion);
            _count++;
        }

        return reader;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void SetPath(ref DecodedNode node, int shared, ReadOnlySpan<byte> suffix, int position)
    {
        (node.SharedLength, node.PathLength) = (shared, shared + suffix.Length);
        if (node.PathLength > _path.Length)
        {
            Array.Resize(ref _path, node.PathLength * 2);
        }

        if (_suffixBytes + suffix.Length > _suffixes.Length)
        {
            Array.Resize(ref _suffixes, (_suffixBytes + suffix.Length) * 2);
        }

        var path = _path.AsSpan(0, node.PathLength);
        suffix.CopyTo(path[shared..]);
        suffix.CopyTo(_suffixes.AsSpan(_suffixBytes));
        _suffixBytes += suffix.Length;
        if (path is not [(byte)'/', ..] or [_, .., (byte)'/'])
        {
            throw InvalidPath(position);
        }
    }

    private int AddAcl(ReadOnlySpan<byte> encoded)
    {
        _acls.Add(AclList.Decode(encoded));
        return _acls.Count - 1;
    }
}

/// <summary>A node of a <see cref="DecodedTreeSlice"/>.</summary>
internal struct DecodedNode
{
    /// <summary>The number of bytes at the start of the path that equal those of the previous node.</summary>
    public int SharedLength;
    public int PathLength;

    /// <inheritdoc cref="TreeNode.Data"/>
    public int Data;

    /// <inheritdoc cref="TreeNode.NullableLength"/>
    public int NullableLength;

    /// <summary>The index in <see cref="DecodedTreeSlice.Acls"/>.</summary>
    public int Acl;
    public NodeKind Kind;
    public long Lifetime;
    public PersistedStat Stat;
}
