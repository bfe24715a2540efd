using System.Buffers;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Migration;

/// <summary>
/// Translates the snapshot that ZooKeeper's leader sends (SNAP) to slices of GrainKeeper's state, as it arrives. The snapshot is fuzzy: it may already contain changes of later
/// transactions. Only the leader's next packets identify the last of these transactions, so <see cref="Complete"/> produces the last slice afterwards.
/// </summary>
internal sealed class SnapshotTranslator
{
    private const int SliceBytes = 256 * 1024;
    private const int MaxField = 64 * 1024 * 1024;
    private const long OpenAcl = -1;
    private const int MaxSessionTimeout = 40_000;
    private readonly TreeSliceWriter _tree = new();
    private readonly Dictionary<long, AclList> _acls = new() { [OpenAcl] = AclList.Open };
    private readonly Dictionary<long, int> _sessions = [];
    private readonly HashSet<long> _owners = [];
    private ArrayBufferWriter<byte>? _slice;
    private Stage _stage = Stage.SessionCount;
    private int _left;

    private enum Stage
    {
        SessionCount,
        Sessions,
        AclCount,
        Acls,
        Nodes,
        Signature,
        Complete,
    }

    /// <summary>The number of nodes read.</summary>
    public int Nodes { get; private set; }

    /// <summary>The number of sessions.</summary>
    public int Sessions => _sessions.Count;

    /// <summary>The largest node: the size of its data and path in bytes, and its path.</summary>
    public (int Bytes, string Path) Largest { get; private set; }

    /// <summary>Whether the whole state was read.</summary>
    public bool IsRead => _stage == Stage.Complete;

    /// <summary>Reads as much as has arrived.</summary>
    /// <param name="input">The stream.</param>
    /// <param name="slices">Receives the completed slices.</param>
    /// <exception cref="JuteFormatException">The bytes are not a snapshot.</exception>
    /// <exception cref="NotTransferableException">GrainKeeper cannot store a part of the snapshot.</exception>
    public void Read(ReceivedStream input, List<ReadOnlyMemory<byte>> slices)
    {
        while (_stage != Stage.Complete)
        {
            var reader = new PartialJuteReader(input.Unread);
            if (!TryReadNext(ref reader, slices))
            {
                return;
            }

            input.Advance(reader.Position);
        }
    }

    /// <summary>Returns the last slices.</summary>
    /// <param name="fuzzyUntil">The last transaction whose changes may be in the snapshot.</param>
    public IReadOnlyList<ReadOnlyMemory<byte>> Complete(Zxid fuzzyUntil)
    {
        // A session that was created during the copy may be missing, although its ephemeral nodes are included. Without the session these nodes would never be deleted.
        foreach (var owner in _owners)
        {
            _sessions.TryAdd(owner, MaxSessionTimeout);
        }

        Begin();
        _tree.Add("/zookeeper/config"u8, NodeKind.Persistent, 0, default, false, AclList.ReadOnly, new PersistedStat { AVersion = -1 });
        _tree.Add("/zookeeper/trees"u8, NodeKind.Persistent, 0, default, false, AclList.ReadOnly, default);
        _tree.EndLast(fuzzyUntil);
        return [SessionSlice(), _slice!.WrittenMemory];
    }

    private bool TryReadNext(ref PartialJuteReader reader, List<ReadOnlyMemory<byte>> slices)
    {
        switch (_stage)
        {
            case Stage.SessionCount or Stage.AclCount:
                return TryReadCount(ref reader);
            case Stage.Sessions:
                return TryReadSession(ref reader);
            case Stage.Acls:
                return TryReadAcl(ref reader);
            case Stage.Nodes:
                return TryReadNode(ref reader, slices);
            default:
                if (!reader.TryBuffer(MaxField, out var signature, out _))
                {
                    return false;
                }

                _stage = signature.SequenceEqual("BenWasHere"u8) ? Stage.Complete : throw new JuteFormatException("the state has no end mark");
                return true;
        }
    }

    private bool TryReadCount(ref PartialJuteReader reader)
    {
        if (!reader.TryInt(out _left))
        {
            return false;
        }

        if (_left < 0)
        {
            throw new JuteFormatException($"a count is {_left}");
        }

        _stage++;
        EndList();
        return true;
    }

    private void EndList()
    {
        if (_left == 0)
        {
            _stage++;
        }
    }

    private bool TryReadSession(ref PartialJuteReader reader)
    {
        if (!reader.TryLong(out var id) || !reader.TryInt(out var timeout))
        {
            return false;
        }

        _sessions[id] = timeout > 0 ? timeout : throw new JuteFormatException($"session 0x{id:x} has a timeout of {timeout} ms");
        _left--;
        EndList();
        return true;
    }

    private bool TryReadAcl(ref PartialJuteReader reader)
    {
        if (!reader.TryLong(out var number) || !reader.TryInt(out var count))
        {
            return false;
        }

        NotTransferableException.Check(count <= AclList.MaxEntries, $"an ACL has {count} entries, at most {AclList.MaxEntries} are possible");
        var entries = new List<AclEntry>(Math.Max(count, 0));
        while (entries.Count < count)
        {
            if (!reader.TryInt(out var permissions) || !reader.TryBuffer(MaxField, out var scheme, out _) || !reader.TryBuffer(MaxField, out var id, out _))
            {
                return false;
            }

            entries.Add(new AclEntry((Permissions)permissions, Encoding.UTF8.GetString(scheme), Encoding.UTF8.GetString(id)));
        }

        _acls[number] = new AclList(entries);
        _left--;
        EndList();
        return true;
    }

    private bool TryReadNode(ref PartialJuteReader reader, List<ReadOnlyMemory<byte>> slices)
    {
        if (!reader.TryBuffer(MaxField, out var path, out _))
        {
            return false;
        }

        if (path.SequenceEqual("/"u8))
        {
            NotTransferableException.Check(Nodes > 0, "the state has no root");
            _stage = Stage.Signature;
            return true;
        }

        if (!reader.TryBuffer(MaxField, out var data, out var isNull) || !reader.TryLong(out var acl)
            || !reader.TryLong(out var czxid) || !reader.TryLong(out var mzxid) || !reader.TryLong(out var ctime) || !reader.TryLong(out var mtime)
            || !reader.TryInt(out var version) || !reader.TryInt(out var cversion) || !reader.TryInt(out var aversion)
            || !reader.TryLong(out var owner) || !reader.TryLong(out var pzxid))
        {
            return false;
        }

        // The root has the empty path, because a slash marks the end of the list.
        Add(path.IsEmpty ? "/"u8 : path, data, isNull, acl, EphemeralOwner.Of(owner), new PersistedStat(czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion));
        if (_slice!.WrittenCount >= SliceBytes)
        {
            _tree.End();
            slices.Add(_slice.WrittenMemory);
            _slice = null;
        }

        return true;
    }

    private void Add(ReadOnlySpan<byte> path, ReadOnlySpan<byte> data, bool isNull, long acl, EphemeralOwner owner, in PersistedStat stat)
    {
        Begin();
        if (!ZooKeeperTxnReader.IsPath(path))
        {
            throw new JuteFormatException($"'{Encoding.UTF8.GetString(path)}' is not a valid path");
        }

        if (OwnNodes.Contains(path))
        {
            return;
        }

        Nodes++;
        if (path.Length + data.Length > Largest.Bytes)
        {
            Largest = (path.Length + data.Length, Encoding.UTF8.GetString(path));
        }

        if (owner.Kind == NodeKind.Ephemeral)
        {
            _owners.Add(owner.Value);
        }

        // ZooKeeper writes the ACLs before the nodes. If a node was created or changed in between, its ACL may be missing (ZOOKEEPER-4846).
        // The transaction that made this change follows the snapshot and supplies the ACL.
        _tree.Add(path, owner.Kind, owner.Value, data, isNull, _acls.GetValueOrDefault(acl) ?? new AclList([]), stat);
    }

    private void Begin()
    {
        if (_slice is null)
        {
            _slice = new ArrayBufferWriter<byte>(SliceBytes + (SliceBytes / 4));
            _tree.Begin(_slice);
        }
    }

    /// <summary>Encodes all sessions. Each session is listed twice, because the snapshot format marks sessions that ZooKeeper has created in this way.</summary>
    private ReadOnlyMemory<byte> SessionSlice()
    {
        var slice = new ArrayBufferWriter<byte>(64 + (_sessions.Count * 24));
        var writer = new CompactWriter(slice);
        writer.Byte((byte)'S');
        writer.Unsigned((uint)_sessions.Count * 2);
        foreach (var (id, timeout) in _sessions.Concat(_sessions))
        {
            writer.Fixed64(id);
            writer.Unsigned((uint)timeout);
        }

        return slice.WrittenMemory;
    }
}

/// <summary>Nodes of ZooKeeper that are not copied, because each ensemble has its own.</summary>
internal static class OwnNodes
{
    /// <summary>Whether the node must not be copied. The only such node is the server list, <c>/zookeeper/config</c>.</summary>
    /// <exception cref="NotTransferableException">The node conflicts with GrainKeeper's list of trees.</exception>
    public static bool Contains(ReadOnlySpan<byte> path)
    {
        NotTransferableException.Check(
            !path.StartsWith("/zookeeper/trees"u8) || (path.Length > 16 && path[16] != (byte)'/'), "ZooKeeper has a node /zookeeper/trees, where GrainKeeper lists its trees: delete it there");
        return path.SequenceEqual("/zookeeper/config"u8);
    }
}

/// <summary>ZooKeeper has data that GrainKeeper cannot store. The message names the data and the remedy. A retry fails in the same way until the data is changed in ZooKeeper.</summary>
internal sealed class NotTransferableException(string message) : Exception(message)
{
    public static void Check(bool condition, string message)
    {
        if (!condition)
        {
            throw new NotTransferableException(message);
        }
    }
}
