using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Decodes a transaction in place: <c>var reader = new TxnReader(payload); while (reader.MoveNext(out var operation)) …</c>. The last <see
/// cref="MoveNext"/> verifies that the transaction is complete and that nothing follows it.
/// </summary>
internal ref struct TxnReader
{
    /// <summary>The maximum number of paths in one closeSession.</summary>
    public const int MaxPaths = 16 * 1024 * 1024;

    private CompactReader _reader;
    private int _read;

    /// <summary>Decodes the header.</summary>
    /// <exception cref="FormatException">The payload is not a valid transaction.</exception>
    public TxnReader(ReadOnlySpan<byte> payload)
    {
        _reader = new CompactReader(payload);
        var format = _reader.Byte("transaction format");
        if (format is not (TxnWriter.Format or TxnWriter.CommitFormat or TxnWriter.ResultFormat))
        {
            throw new FormatException($"transaction format {format} is not known; this program reads formats {TxnWriter.Format} to {TxnWriter.ResultFormat}");
        }

        var type = (OpCode)(sbyte)_reader.Byte("transaction type");
        if (TxnWriter.IsInternalType(type) != (format == TxnWriter.CommitFormat))
        {
            throw new FormatException($"a transaction of type {(int)type} is not of format {format}");
        }

        var session = _reader.Fixed64("session id");
        var cxid = _reader.Signed32("cxid");
        var time = _reader.Signed("time");
        Header = new TxnHeader(session, cxid, time, type, format == TxnWriter.ResultFormat);
    }

    /// <summary>The session, request and time of the transaction.</summary>
    public TxnHeader Header { get; }

    /// <summary>Decodes the next operation.</summary>
    /// <returns>False after the last one.</returns>
    /// <exception cref="FormatException">The payload is corrupt.</exception>
    public bool MoveNext(out TxnOperation operation)
    {
        operation = default;
        var type = (OpCode)(sbyte)_reader.Byte("operation type");
        if (type == 0)
        {
            if (_read == 0 && Header.Type != OpCode.Multi)
            {
                throw new FormatException($"a transaction of type {Header.Type} has no operation");
            }

            _reader.ExpectEnd("the transaction");
            return false;
        }

        if (++_read > 1 && !TxnWriter.IsList(Header.Type))
        {
            throw new FormatException($"a transaction of type {Header.Type} has more than one operation");
        }

        if (Header.Type == OpCode.CommitFinish && (type == OpCode.CommitFinish) != (_read == 1))
        {
            throw new FormatException($"operation {_read} of a transaction of type {Header.Type} is {(int)type}");
        }

        operation.Type = type;
        switch (type)
        {
            case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl:
                operation = ReadCreate(type);
                break;
            case OpCode.Delete or OpCode.DeleteContainer:
                operation.Path = ReadPath();
                break;
            case OpCode.SetData or OpCode.Reconfig:
                operation.Path = ReadPath();
                operation.Data = _reader.NullableBytes("data", out var isNull);
                operation.DataIsNull = isNull;
                operation.Version = _reader.Signed32("version");
                break;
            case OpCode.SetAcl:
                operation.Path = ReadPath();
                operation.Acl = ReadAcl();
                operation.Version = _reader.Signed32("ACL version");
                break;
            case OpCode.Check:
                operation.Path = ReadPath();
                operation.Version = _reader.Signed32("version");
                break;
            case OpCode.CreateSession:
                operation.Timeout = _reader.Signed32("timeout");
                operation.ReplyCacheSize = Header.CachesReply ? ReadKeptResults() : 0;
                break;
            case OpCode.CloseSession:
                operation = ReadCloseSession();
                break;
            case OpCode.CommitRecord or OpCode.CommitForget or OpCode.CommitFinish when type == Header.Type:
                operation.Data = _reader.Bytes("atomic commit");
                break;
            case OpCode.StandbyChange when type == Header.Type:
                operation.Data = _reader.Bytes("standby record");
                break;
            case OpCode.CommitBarrier when type == Header.Type:
                break;
            case OpCode.Error:
                operation.Error = (ErrorCode)_reader.Signed32("error code");
                break;
            default:
                throw new FormatException($"operation type {(int)type} before offset {_reader.Position} is not known");
        }

        return true;
    }

    /// <summary>Decodes and discards the whole transaction.</summary>
    /// <exception cref="FormatException">The payload is corrupt.</exception>
    public static void Validate(ReadOnlySpan<byte> payload)
    {
        var reader = new TxnReader(payload);
        while (reader.MoveNext(out _))
        {
        }
    }

    private int ReadKeptResults()
    {
        var count = _reader.Unsigned32("number of answers kept");
        return count is >= 1 and <= CachedReplies.MaxCount ? (int)count : throw new FormatException($"a session cannot cache {count} replies; 1 to {CachedReplies.MaxCount} are allowed");
    }

    private ReadOnlySpan<byte> ReadPath()
    {
        var path = _reader.Bytes("path");
        if (path.IsEmpty || path[0] != (byte)'/')
        {
            throw new FormatException($"path before offset {_reader.Position} does not begin with a slash");
        }

        return path.Length == 1 || path[^1] != (byte)'/'
            ? path
            : throw new FormatException($"path before offset {_reader.Position} ends with a slash");
    }

    private ReadOnlySpan<byte> ReadAcl()
    {
        var acl = _reader.Bytes("ACL");
        AclList.CheckEncoded(acl);
        return acl;
    }

    private TxnOperation ReadCreate(OpCode type)
    {
        var operation = new TxnOperation { Type = type, Path = ReadPath(), Data = _reader.NullableBytes("data", out var isNull) };
        operation.DataIsNull = isNull;
        operation.Acl = ReadAcl();
        var kind = (NodeKind)_reader.Byte("node kind");
        if (kind > NodeKind.Ttl)
        {
            throw new FormatException($"node kind {(int)kind} before offset {_reader.Position} is not known");
        }

        operation.Kind = kind;
        operation.Lifetime = kind is NodeKind.Ephemeral or NodeKind.Ttl ? _reader.Fixed64("owner or time to live") : 0;
        operation.ParentCVersion = _reader.Signed32("parent cversion");
        return operation;
    }

    private TxnOperation ReadCloseSession()
    {
        var count = _reader.Count(smallest: 2, MaxPaths, "paths");
        var rest = _reader;
        for (var i = 0; i < count; i++)
        {
            ReadPath();
        }

        var paths = new PathList(count, rest.Raw(_reader.Position - rest.Position, "paths"));
        return new TxnOperation { Type = OpCode.CloseSession, Paths = paths };
    }
}

/// <summary>The paths listed by a closeSession, enumerable in place: <c>foreach (var path in list)</c>.</summary>
internal readonly ref struct PathList
{
    private readonly ReadOnlySpan<byte> _encoded;

    internal PathList(int count, ReadOnlySpan<byte> encoded)
    {
        Count = count;
        _encoded = encoded;
    }

    /// <summary>The number of paths.</summary>
    public int Count { get; }

    /// <summary>Returns an enumerator.</summary>
    public Enumerator GetEnumerator() => new(Count, _encoded);

    /// <summary>Enumerates the paths.</summary>
    public ref struct Enumerator
    {
        private CompactReader _reader;
        private int _left;

        internal Enumerator(int count, ReadOnlySpan<byte> encoded)
        {
            _left = count;
            _reader = new CompactReader(encoded);
        }

        /// <summary>The current path, in UTF-8.</summary>
        public ReadOnlySpan<byte> Current { get; private set; }

        /// <summary>Advances to the next path.</summary>
        public bool MoveNext()
        {
            if (_left == 0)
            {
                return false;
            }

            _left--;
            Current = _reader.Bytes("path");
            return true;
        }
    }
}

/// <summary>The session, request and time of a transaction.</summary>
/// <param name="SessionId">The session that sent the request; 0 for the server itself.</param>
/// <param name="Cxid">The number of the request within its session.</param>
/// <param name="Time">The leader's wall clock, in milliseconds since the Unix epoch. It becomes the ctime and mtime of changed nodes.</param>
/// <param name="Type">The type of the request; <see cref="OpCode.Multi"/> if several operations follow.</param>
/// <param name="CachesReply">
/// Whether every server caches the reply with the session, so that the client can resend the request under the same number. For createSession:
/// whether the session caches replies.
/// </param>
internal readonly record struct TxnHeader(long SessionId, int Cxid, long Time, OpCode Type, bool CachesReply = false)
{
    /// <summary>
    /// The <see cref="Cxid"/> that marks a createSession or closeSession as copied from ZooKeeper, while this ensemble follows ZooKeeper in a
    /// migration. Such a session also accepts the password that ZooKeeper gave it. Its closeSession deletes all its ephemeral nodes, including those
    /// that the transaction does not list. Earlier GrainKeeper versions ignore the mark.
    /// </summary>
    internal const int ImportedCxid = int.MinValue;

    /// <summary>Whether ZooKeeper has created or closed the session.</summary>
    internal bool IsImported => Cxid == ImportedCxid;
}

/// <summary>One decoded operation of a transaction. Spans reference the payload. <see cref="Type"/> determines which properties are set.</summary>
internal ref struct TxnOperation
{
    /// <summary>The type of the operation.</summary>
    public OpCode Type { get; internal set; }

    /// <summary>The node: create, delete, setData, setACL, check, reconfig, deleteContainer.</summary>
    public ReadOnlySpan<byte> Path { get; internal set; }

    /// <summary>
    /// The node's data for create, setData and reconfig. The encoded entry for commitRecord, the encoded key for commitForget and commitFinish, and
    /// the encoded record for standbyChange.
    /// </summary>
    public ReadOnlySpan<byte> Data { get; internal set; }

    /// <summary>Whether the data is null rather than empty.</summary>
    public bool DataIsNull { get; internal set; }

    /// <summary>The encoded ACL: create, setACL. See <see cref="AclList.Decode"/>.</summary>
    public ReadOnlySpan<byte> Acl { get; internal set; }

    /// <summary>The lifetime of a created node.</summary>
    public NodeKind Kind { get; internal set; }

    /// <summary>The owning session of a created ephemeral node, or the milliseconds to live of a created TTL node; 0 otherwise.</summary>
    public long Lifetime { get; internal set; }

    /// <summary>The resulting internal cversion of the parent: create.</summary>
    public int ParentCVersion { get; internal set; }

    /// <summary>The resulting version: setData, reconfig, setACL; the checked version: check.</summary>
    public int Version { get; internal set; }

    /// <summary>The session timeout in milliseconds: createSession.</summary>
    public int Timeout { get; internal set; }

    /// <summary>The number of replies that the session caches, or 0: createSession.</summary>
    public int ReplyCacheSize { get; internal set; }

    /// <summary>The error code: error.</summary>
    public ErrorCode Error { get; internal set; }

    /// <summary>The nodes to delete: closeSession.</summary>
    public PathList Paths { get; internal set; }
}
