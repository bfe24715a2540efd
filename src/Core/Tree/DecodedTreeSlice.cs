using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Wire;

namespace GrainKeeper.Core.Tree;

/// <summary>A copy of a slice of <see cref="TreeSliceWriter"/>, with its nodes decoded. Decoding does not access the tree, so it can run while another thread adds nodes. An instance is reused for many slices.</summary>
/// <remarks>The methods that run for each node are compiled with optimizations at once. During a server's start, the runtime would do that only after seconds.</remarks>
internal sealed class DecodedTreeSlice
{
    private readonly ArrayBufferWriter<byte> _bytes = new();
    private readonly ArrayBufferWriter<byte> _suffixes = new();
    private readonly List<DecodedNode> _nodes = [];
    private readonly List<uint> _hashes = [];
    private readonly List<Range> _acls = [];
    private byte[] _path = new byte[256];
    private volatile bool _isAdded;

    /// <summary>The slice, to which all positions refer.</summary>
    public ReadOnlySpan<byte> Bytes => _bytes.WrittenSpan;

    /// <summary>For each node in turn, the part of its path after <see cref="DecodedNode.SharedLength"/>. Another processor reads these bytes faster than those between the data in <see cref="Bytes"/>.</summary>
    public ReadOnlySpan<byte> Suffixes => _suffixes.WrittenSpan;

    public Span<DecodedNode> Nodes => CollectionsMarshal.AsSpan(_nodes);

    /// <summary>The <see cref="PathHash"/> of each node.</summary>
    public ReadOnlySpan<uint> Hashes => CollectionsMarshal.AsSpan(_hashes);

    /// <summary>The positions of the encoded ACLs, which are not validated yet.</summary>
    public ReadOnlySpan<Range> Acls => CollectionsMarshal.AsSpan(_acls);

    /// <summary>A size in bytes that no path exceeds.</summary>
    public int MaxPathLength => _path.Length;

    /// <summary>In the last slice: the number of nodes in all slices, and the last transaction of which they may contain a part.</summary>
    public (ulong Nodes, Zxid FuzzyUntil)? End { get; private set; }

    /// <summary>Whether the nodes are in a tree, and have their <see cref="DecodedNode.Index"/>. Thread-safe.</summary>
    public bool IsAdded
    {
        get => _isAdded;
        set => _isAdded = value;
    }

    /// <summary>Replaces the content.</summary>
    /// <exception cref="FormatException">The bytes are not a valid slice.</exception>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public void Decode(ReadOnlySpan<byte> slice)
    {
        _isAdded = false;
        _nodes.Clear();
        _hashes.Clear();
        _acls.Clear();
        _suffixes.ResetWrittenCount();
        _bytes.ResetWrittenCount();
        Append(_bytes, slice);
        var reader = new CompactReader(slice);
        var section = reader.Byte("section");
        var format = reader.Byte("format");
        if (section != TreeStateReader.Section || format != TreeSliceFormat.Format)
        {
            throw new FormatException(
                $"a slice of section {section}, format {format} is not a tree's (section {TreeStateReader.Section}, format {TreeSliceFormat.Format})");
        }

        // Each node is encoded as the difference from the previous one.
        var node = default(DecodedNode);
        while (reader.Unsigned("path length") is var suffix && suffix != 0)
        {
            _hashes.Add(PathHash.Of(ReadPath(ref reader, suffix - 1, ref node)));
            ReadValues(ref reader, ref node);
            _nodes.Add(node);
        }

        var end = reader.Byte("end of slice");
        End = end switch
        {
            TreeSliceFormat.More => null,
            TreeSliceFormat.Last => (reader.Unsigned("number of nodes"), new Zxid(reader.Fixed64("end of the copy"))),
            _ => throw new FormatException($"end mark {end} of a slice is not known"),
        };
        reader.ExpectEnd("the slice");
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void Append(ArrayBufferWriter<byte> buffer, ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(buffer.GetSpan(bytes.Length));
        buffer.Advance(bytes.Length);
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private ReadOnlySpan<byte> ReadPath(ref CompactReader reader, ulong suffixLength, ref DecodedNode node)
    {
        var shared = reader.Unsigned("shared length of a path");
        if (shared > (ulong)node.PathLength || suffixLength > (ulong)reader.Remaining)
        {
            throw new FormatException($"a path of {shared} shared and {suffixLength} own bytes before offset {reader.Position} is impossible");
        }

        (node.SharedLength, node.PathLength) = ((int)shared, (int)(shared + suffixLength));
        if (node.PathLength > _path.Length)
        {
            Array.Resize(ref _path, node.PathLength * 2);
        }

        var path = _path.AsSpan(0, node.PathLength);
        var suffix = reader.Raw((int)suffixLength, "path");
        suffix.CopyTo(path[node.SharedLength..]);
        Append(_suffixes, suffix);
        return path is not [(byte)'/', ..] or [_, .., (byte)'/']
            ? throw new FormatException($"the path before offset {reader.Position} does not begin with a slash, or ends with one")
            : path;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void ReadValues(ref CompactReader reader, ref DecodedNode node)
    {
        node.Kind = (NodeKind)reader.Byte("node kind");
        if (node.Kind > NodeKind.Ttl)
        {
            throw new FormatException($"node kind {(int)node.Kind} before offset {reader.Position} is not known");
        }

        node.Lifetime = node.Kind is NodeKind.Ephemeral or NodeKind.Ttl ? reader.Fixed64("owner or time to live") : 0;
        var data = reader.NullableBytes("data", out var isNull);
        (node.DataStart, node.DataLength) = (reader.Position - data.Length, isNull ? -1 : data.Length);
        node.Acl = ReadAcl(ref reader);
        var czxid = unchecked(node.Stat.Czxid + reader.Signed("czxid"));
        var mzxid = unchecked(czxid + reader.Signed("mzxid"));
        var pzxid = unchecked(czxid + reader.Signed("pzxid"));
        var ctime = unchecked(node.Stat.Ctime + reader.Signed("ctime"));
        var mtime = unchecked(ctime + reader.Signed("mtime"));
        var (version, cversion, aversion) = (reader.Signed32("version"), reader.Signed32("cversion"), reader.Signed32("aversion"));
        node.Stat = new PersistedStat(czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion);
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private int ReadAcl(ref CompactReader reader)
    {
        var number = reader.Unsigned("ACL number");
        if (number == 0)
        {
            var length = reader.Bytes("ACL").Length;
            _acls.Add(new Range(reader.Position - length, reader.Position));
            return _acls.Count - 1;
        }

        return number <= (ulong)_acls.Count
            ? (int)number - 1
            : throw new FormatException($"ACL number {number} before offset {reader.Position} exceeds the {_acls.Count} of the slice");
    }
}

/// <summary>A node of a <see cref="DecodedTreeSlice"/>.</summary>
internal struct DecodedNode
{
    /// <summary>The number of bytes at the start of the path that equal those of the previous node.</summary>
    public int SharedLength;
    public int PathLength;
    public int DataStart;

    /// <summary>The length of the data in bytes; −1 if the data is null.</summary>
    public int DataLength;

    /// <summary>The index in <see cref="DecodedTreeSlice.Acls"/>.</summary>
    public int Acl;

    /// <summary>The number in the <see cref="NodeStore"/>, once the node is added.</summary>
    public int Index;
    public NodeKind Kind;
    public long Lifetime;
    public PersistedStat Stat;
}
