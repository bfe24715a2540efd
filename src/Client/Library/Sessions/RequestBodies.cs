using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Restore;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Sessions;

/// <summary>Writes the bodies of requests.</summary>
internal static class RequestBodies
{
    /// <summary>See <see cref="CachedReplies.ReceiptPath"/>.</summary>
    internal static ReadOnlyMemory<byte> Receipt { get; } = Multi(
        [.. Enumerable.Repeat(new TreeOperation.Check(Encoding.UTF8.GetString(CachedReplies.ReceiptPath), -1), 2)],
        new Chroot(string.Empty));

    internal static OpCode TypeOf(CreateMode mode) => mode switch
    {
        CreateMode.Container => OpCode.CreateContainer,
        CreateMode.PersistentTtl or CreateMode.PersistentSequentialTtl => OpCode.CreateTtl,
        _ => OpCode.Create2,
    };

    internal static bool IsSequential(CreateMode mode) =>
        mode is CreateMode.PersistentSequential or CreateMode.EphemeralSequential or CreateMode.PersistentSequentialTtl;

    internal static ReadOnlyMemory<byte> Path(byte[] path)
    {
        var body = new ArrayBufferWriter<byte>(4 + path.Length);
        new PathRecord(path).Write(new JuteWriter(body));
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> PathWatch(byte[] path, bool watch, ChildSelection selection = default)
    {
        var body = new ArrayBufferWriter<byte>(5 + path.Length + selection.Size);
        new PathWatchRequest(path, watch).Write(new JuteWriter(body));
        selection.Write(new JuteWriter(body));
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> PathMode(byte[] path, int mode)
    {
        var body = new ArrayBufferWriter<byte>(8 + path.Length);
        new PathModeRequest(path, mode).Write(new JuteWriter(body));
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> Page(byte[] path, string? prefix, string? after, int limit) => Page(path, prefix, Encoding.UTF8.GetBytes(after ?? string.Empty), limit);

    internal static ReadOnlyMemory<byte> Page(byte[] path, string? prefix, byte[] after, int limit)
    {
        var body = new ArrayBufferWriter<byte>(32 + path.Length + after.Length);
        new PageRequest(path, Encoding.UTF8.GetBytes(prefix ?? string.Empty), after, limit).Write(new JuteWriter(body));
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> DetailedList(byte[] path, bool watch, bool withData)
    {
        var body = new ArrayBufferWriter<byte>(8 + path.Length);
        new FilteredListRequest(path, watch, ChildFilter.All, withStat: true, withData).Write(new JuteWriter(body), OpCode.FilteredListWithStatsAndData);
        return body.WrittenMemory;
    }

    /// <summary>Writes a recursive delete, wrapped in a multi.</summary>
    internal static ReadOnlyMemory<byte> RemoveRecursive(byte[] path, int limit)
    {
        var body = new ArrayBufferWriter<byte>(32 + path.Length);
        var writer = new JuteWriter(body);
        MultiHeader.Request(OpCode.RemoveRecursive).Write(writer);
        new PathLimitRequest(path, (uint)limit).Write(writer);
        MultiHeader.End.Write(writer);
        return body.WrittenMemory;
    }

    /// <summary>Writes a multi that deletes an ephemeral node only if it belongs to the given session.</summary>
    internal static ReadOnlyMemory<byte> DeleteOwned(byte[] path, long session)
    {
        var body = new ArrayBufferWriter<byte>(128 + (2 * path.Length));
        var writer = new JuteWriter(body);
        MultiHeader.Request(OpCode.CheckStat).Write(writer);
        new CheckStatRequest(path, -1, new Stat(-1, -1, -1, -1, -1, -1, -1, session, -1, -1, -1)).Write(writer);
        MultiHeader.Request(OpCode.Delete).Write(writer);
        writer.WriteRaw(PathVersion(path, -1).Span);
        MultiHeader.End.Write(writer);
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> PathVersion(byte[] path, int version)
    {
        var body = new ArrayBufferWriter<byte>(8 + path.Length);
        new PathVersionRequest(path, version).Write(new JuteWriter(body));
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> SetData(byte[] path, ReadOnlySpan<byte> data, int version)
    {
        var body = new ArrayBufferWriter<byte>(12 + path.Length + data.Length);
        new SetDataRequest(path, data, dataIsNull: false, version).Write(new JuteWriter(body));
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> SetAcl(byte[] path, AclList acl, int version)
    {
        var body = new ArrayBufferWriter<byte>(64 + path.Length);
        new SetAclRequest(path, AclJuteConverter.ToVector(acl), version).Write(new JuteWriter(body));
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> History(byte[] path, bool recursive, long after, long upTo, int max)
    {
        var body = new ArrayBufferWriter<byte>(32 + path.Length);
        new HistoryRequest(path, recursive, after, upTo, max).Write(new JuteWriter(body));

        // A server of 0.10.0 needs this flag, which means that the client reads the gaps at the end of the reply.
        new JuteWriter(body).WriteBool(true);
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> Reconfig(string? joining, string? leaving, string? newMembers, long version)
    {
        var body = new ArrayBufferWriter<byte>(256);
        new ReconfigRequest(Encoding.UTF8.GetBytes(joining ?? string.Empty), Encoding.UTF8.GetBytes(leaving ?? string.Empty), Encoding.UTF8.GetBytes(newMembers ?? string.Empty), version)
            .Write(new JuteWriter(body));
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> Create(byte[] path, ReadOnlySpan<byte> data, CreateMode mode, AclList acl, TimeSpan? timeToLive)
    {
        var body = new ArrayBufferWriter<byte>(64 + path.Length + data.Length);
        WriteCreate(new JuteWriter(body), path, data, mode, acl, timeToLive);
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> Multi(
        IReadOnlyList<TreeOperation> operations, Chroot chroot, AclList? defaultAcl = null)
    {
        var body = new ArrayBufferWriter<byte>(256);
        var writer = new JuteWriter(body);
        foreach (var operation in operations)
        {
            switch (operation)
            {
                case TreeOperation.Create create:
                    MultiHeader.Request(TypeOf(create.Mode)).Write(writer);
                    var path = chroot.ToServer(create.Path, IsSequential(create.Mode));
                    var acl = create.Acl ?? defaultAcl ?? AclList.Derived;
                    WriteCreate(writer, path, create.Data.Span, create.Mode, acl, create.TimeToLive, create);
                    break;
                case TreeOperation.Delete delete:
                    MultiHeader.Request(OpCode.Delete).Write(writer);
                    new PathVersionRequest(chroot.ToServer(delete.Path), delete.Version).Write(writer);
                    break;
                case TreeOperation.SetData set:
                    MultiHeader.Request(OpCode.SetData).Write(writer);
                    new SetDataRequest(chroot.ToServer(set.Path), set.Data.Span, set.DataIsNull, set.Version)
                        .Write(writer);
                    break;
                case TreeOperation.Check check:
                    MultiHeader.Request(OpCode.Check).Write(writer);
                    new PathVersionRequest(chroot.ToServer(check.Path), check.Version).Write(writer);
                    break;
                default:
                    throw new ArgumentException($"{operation.GetType().Name} is not an operation of a multi", nameof(operations));
            }
        }

        MultiHeader.End.Write(writer);
        return body.WrittenMemory;
    }

    internal static ReadOnlyMemory<byte> Reads(IReadOnlyList<TreeRead> reads, Chroot chroot)
    {
        var body = new ArrayBufferWriter<byte>(256);
        var writer = new JuteWriter(body);
        foreach (var read in reads)
        {
            var (type, path) = read switch
            {
                TreeRead.Data data => (OpCode.GetData, data.Path),
                TreeRead.Children children => (OpCode.GetChildren, children.Path),
                _ => throw new ArgumentException($"{read.GetType().Name} is not supported among several reads", nameof(reads)),
            };
            MultiHeader.Request(type).Write(writer);
            new PathWatchRequest(chroot.ToServer(path), false).Write(writer);
        }

        MultiHeader.End.Write(writer);
        return body.WrittenMemory;
    }

    private static void WriteCreate(
        in JuteWriter writer,
        byte[] path,
        ReadOnlySpan<byte> data,
        CreateMode mode,
        AclList acl,
        TimeSpan? timeToLive,
        TreeOperation.Create? part = null)
    {
        var type = TypeOf(mode);
        if ((type == OpCode.CreateTtl) != timeToLive.HasValue)
        {
            throw new ArgumentException($"a node of mode {mode} {(timeToLive.HasValue ? "has no" : "needs a")} time to live", nameof(timeToLive));
        }

        var ttl = (long)(timeToLive?.TotalMilliseconds ?? 0);
        var flags = part is { IsCopy: true } ? RestoreRequests.FlagsOf(mode, acl) : (int)mode;
        new CreateRequest(path, data, part is { DataIsNull: true }, AclJuteConverter.ToVector(acl), flags, ttl)
            .Write(writer, type);
    }
}

/// <summary>Collects frames, each with its length prefix.</summary>
internal sealed class FrameWriter
{
    private readonly ArrayBufferWriter<byte> _frames = new(256);

    internal int Length => _frames.WrittenCount;

    /// <summary>Returns an empty writer: this one, unless it has grown large.</summary>
    internal FrameWriter Reuse()
    {
        _frames.ResetWrittenCount();
        return _frames.Capacity > 256 * 1024 ? new FrameWriter() : this;
    }

    /// <summary>Returns the size of a request's frame in bytes, with its length prefix.</summary>
    internal static int SizeOf(ReadOnlyMemory<byte> body) => 12 + body.Length;

    internal void Request(
        int xid, OpCode type, ReadOnlySpan<byte> body, bool isLinearizable = false, bool isRestore = false)
    {
        var writer = new JuteWriter(_frames);
        writer.WriteInt(8 + body.Length);
        new RequestHeader(xid, type, isLinearizable) { IsRestore = isRestore }.Write(writer);
        writer.WriteRaw(body);
    }

    /// <summary>Adds a frame without a header: the connect request.</summary>
    internal void Raw(ReadOnlySpan<byte> body)
    {
        var writer = new JuteWriter(_frames);
        writer.WriteInt(body.Length);
        writer.WriteRaw(body);
    }

    /// <summary>The collected frames.</summary>
    internal ReadOnlyMemory<byte> Written => _frames.WrittenMemory;

    /// <summary>Removes and returns the first frame.</summary>
    /// <returns>False if no frame is left.</returns>
    /// <exception cref="FormatException">The remaining bytes are not a complete frame.</exception>
    internal static bool TryRead(ref ReadOnlyMemory<byte> frames, out ReadOnlyMemory<byte> frame)
    {
        frame = default;
        if (frames.IsEmpty)
        {
            return false;
        }

        var length = frames.Length >= 4 ? BinaryPrimitives.ReadInt32BigEndian(frames.Span) : -1;
        if (length < 0 || length > frames.Length - 4)
        {
            throw new FormatException($"a frame of {length} bytes does not fit the {frames.Length} bytes received");
        }

        frame = frames.Slice(4, length);
        frames = frames[(4 + length)..];
        return true;
    }
}
