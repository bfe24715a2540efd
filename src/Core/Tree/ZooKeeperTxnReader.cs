using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Decodes a transaction of ZooKeeper 3.4 to 3.9 in place (zookeeper.jute, module txn): a header, a record that depends on its type, and from 3.6 on a
/// hash of the tree. <c>var reader = new ZooKeeperTxnReader(bytes); while (reader.MoveNext(out var operation)) …</c>. All methods throw <see cref="JuteFormatException"/> for invalid bytes.
/// </summary>
internal ref struct ZooKeeperTxnReader
{
    private const int HashVersion = 2;
    private const int HashLength = sizeof(int) + sizeof(long);

    private JuteReader _reader;
    private int _left;

    /// <summary>Reads the header.</summary>
    public ZooKeeperTxnReader(ReadOnlySpan<byte> bytes)
    {
        _reader = new JuteReader(bytes);
        SessionId = _reader.ReadLong();
        Cxid = _reader.ReadInt();
        Zxid = _reader.ReadLong();
        Time = _reader.ReadLong();
        Type = (OpCode)_reader.ReadInt();
        _left = 1;
        if (Type == OpCode.Multi)
        {
            _left = _reader.ReadCount(smallestElement: 2 * sizeof(int));
            HasFailed = SkipIfFailed();
        }
    }

    /// <summary>The session that sent the request.</summary>
    public long SessionId { get; }

    /// <summary>The number of the request in its session.</summary>
    public int Cxid { get; }

    /// <summary>The zxid.</summary>
    public long Zxid { get; }

    /// <summary>The leader's wall clock in milliseconds since the Unix epoch.</summary>
    public long Time { get; }

    /// <summary>The type of the request.</summary>
    public OpCode Type { get; }

    /// <summary>Whether this is a multi that failed. It changes nothing and has no operations: all or some of them were written as errors.</summary>
    public bool HasFailed { get; }

    /// <summary>Reads the next operation.</summary>
    /// <returns>False after the last one.</returns>
    public bool MoveNext(out ZooKeeperTxnOperation operation)
    {
        operation = default;
        if (_left == 0)
        {
            return false;
        }

        _left--;
        if (Type != OpCode.Multi)
        {
            operation = Read(Type, ref _reader);
            return true;
        }

        var type = (OpCode)_reader.ReadInt();
        var part = new JuteReader(_reader.ReadBuffer());
        operation = Read(type, ref part);
        return true;
    }

    /// <summary>Reads the hash of the whole tree after this transaction. Call it after the last operation.</summary>
    /// <returns>Null if the transaction has none: ZooKeeper before 3.6, or <c>digest.enabled=false</c>.</returns>
    public ulong? ReadTreeHash() => _reader.Remaining == HashLength && _reader.ReadInt() == HashVersion ? (ulong)_reader.ReadLong() : null;

    private bool SkipIfFailed()
    {
        var parts = _reader;
        var hasFailed = false;
        for (var i = 0; i < _left; i++)
        {
            hasFailed |= (OpCode)parts.ReadInt() == OpCode.Error;
            parts.ReadBuffer();
        }

        if (hasFailed)
        {
            _reader = parts;
            _left = 0;
        }

        return hasFailed;
    }

    private static ZooKeeperTxnOperation Read(OpCode type, scoped ref JuteReader reader)
    {
        var operation = new ZooKeeperTxnOperation { Type = type };
        switch (type)
        {
            case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl:
                ReadCreate(ref operation, ref reader);
                break;
            case OpCode.Delete or OpCode.DeleteContainer:
                operation.Path = ReadPath(ref reader);
                break;
            case OpCode.SetData or OpCode.Reconfig:
                operation.Path = ReadPath(ref reader);
                operation.Data = reader.ReadBuffer(out var isNull);
                operation.DataIsNull = isNull;
                operation.Version = reader.ReadInt();
                break;
            case OpCode.SetAcl:
                operation.Path = ReadPath(ref reader);
                operation.Acl = AclVector.Read(ref reader);
                operation.Version = reader.ReadInt();
                break;
            case OpCode.Check:
                operation.Path = ReadPath(ref reader);
                operation.Version = reader.ReadInt();
                break;
            case OpCode.CreateSession:
                operation.Timeout = reader.ReadInt();
                break;
            case OpCode.CloseSession:
                // Since ZooKeeper 3.6 the record lists the session's ephemeral nodes. If it has no such list, either nothing or only the tree's hash follows.
                operation.Paths = reader.Remaining is 0 or HashLength ? default : StringVector.Read(ref reader);
                break;
            case OpCode.Error:
                operation.Error = (ErrorCode)reader.ReadInt();
                break;
            default:
                throw new JuteFormatException($"transaction type {(int)type} is unknown");
        }

        return operation;
    }

    private static void ReadCreate(ref ZooKeeperTxnOperation operation, scoped ref JuteReader reader)
    {
        operation.Path = ReadPath(ref reader);
        operation.Data = reader.ReadBuffer(out var isNull);
        operation.DataIsNull = isNull;
        operation.Acl = AclVector.Read(ref reader);
        if (operation.Type is OpCode.CreateTtl or OpCode.CreateContainer)
        {
            operation.ParentCVersion = reader.ReadInt();
            operation.TimeToLive = operation.Type == OpCode.CreateTtl ? reader.ReadLong() : 0;
            return;
        }

        operation.IsEphemeral = reader.ReadBool();

        // ZooKeeper before 3.4 and the first versions of 3.4 do not write the parent's cversion.
        operation.ParentCVersion = reader.Remaining >= sizeof(int) ? reader.ReadInt() : -1;
    }

    private static ReadOnlySpan<byte> ReadPath(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        return IsPath(path) ? path : throw new JuteFormatException($"'{System.Text.Encoding.UTF8.GetString(path)}' is not a valid path");
    }

    /// <summary>Whether a path is absolute and has no empty segment.</summary>
    internal static bool IsPath(ReadOnlySpan<byte> path) =>
        path.Length > 0 && path[0] == (byte)'/' && (path.Length == 1 || path[^1] != (byte)'/') && path.IndexOf("//"u8) < 0 && System.Text.Unicode.Utf8.IsValid(path);
}

/// <summary>An operation of a <see cref="ZooKeeperTxnReader"/>. Spans refer to the input. <see cref="Type"/> determines which properties are set.</summary>
internal ref struct ZooKeeperTxnOperation
{
    /// <summary>The type.</summary>
    public OpCode Type { get; internal set; }

    /// <summary>The node.</summary>
    public ReadOnlySpan<byte> Path { get; internal set; }

    /// <summary>The data: create, setData, reconfig.</summary>
    public ReadOnlySpan<byte> Data { get; internal set; }

    /// <summary>Whether the data is null rather than empty.</summary>
    public bool DataIsNull { get; internal set; }

    /// <summary>The ACL: create, setACL. Null means <c>world:anyone</c> with all permissions.</summary>
    public AclVector Acl { get; internal set; }

    /// <summary>Whether the created node belongs to the session: create.</summary>
    public bool IsEphemeral { get; internal set; }

    /// <summary>The time to live in milliseconds: createTTL.</summary>
    public long TimeToLive { get; internal set; }

    /// <summary>For a create: the number of children ever created under the parent, including this node; −1 if the log does not contain it.</summary>
    public int ParentCVersion { get; internal set; }

    /// <summary>The resulting version, or for a check the expected one.</summary>
    public int Version { get; internal set; }

    /// <summary>The session's timeout in milliseconds: createSession.</summary>
    public int Timeout { get; internal set; }

    /// <summary>The nodes deleted with the session: closeSession.</summary>
    public StringVector Paths { get; internal set; }

    /// <summary>The error code: error.</summary>
    public ErrorCode Error { get; internal set; }
}
