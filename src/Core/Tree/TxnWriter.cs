using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Tree;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Encodes transactions. Call <see cref="Begin"/>, write one operation (or several if the type in the header is <see cref="OpCode.Multi"/>), and call
/// <see cref="End"/>. Operations contain resulting values, never differences, so that applying an operation twice gives the same state. Paths are
/// UTF-8, and the caller must have validated them (<see cref="PathValidator"/>).
/// </summary>
/// <param name="output">Receives the bytes.</param>
internal readonly struct TxnWriter(IBufferWriter<byte> output)
{
    /// <summary>The first byte of an ordinary transaction: the version of the format.</summary>
    internal const byte Format = 1;

    /// <summary>The first byte of transactions with operations of the servers themselves: those of atomic commit and of standby ensembles.</summary>
    internal const byte CommitFormat = 2;

    /// <summary>The first byte of transactions with a reply that is cached with the session, and of those that create such a session.</summary>
    internal const byte ResultFormat = 3;

    private readonly CompactWriter _writer = new(output);

    /// <summary>Starts a transaction.</summary>
    public void Begin(in TxnHeader header)
    {
        _writer.Byte(header.CachesReply ? ResultFormat : IsInternalType(header.Type) ? CommitFormat : Format);
        _writer.Byte((byte)(sbyte)header.Type);
        _writer.Fixed64(header.SessionId);
        _writer.Signed(header.Cxid);
        _writer.Signed(header.Time);
    }

    /// <summary>Creates a node.</summary>
    /// <param name="type">The client's request: Create, Create2, CreateContainer or CreateTtl.</param>
    /// <param name="path">The resulting path, including the sequence number.</param>
    /// <param name="data">The data.</param>
    /// <param name="dataIsNull">Whether the client sent null instead of bytes.</param>
    /// <param name="acl">The ACL.</param>
    /// <param name="kind">The lifetime of the node.</param>
    /// <param name="lifetime">The owning session of an ephemeral node, the time to live of a TTL node in milliseconds, or 0.</param>
    /// <param name="parentCVersion">The parent's internal cversion (number of creates) after the operation.</param>
    public void Create(
        OpCode type, ReadOnlySpan<byte> path, ReadOnlySpan<byte> data, bool dataIsNull, AclList acl, NodeKind kind, long lifetime, int parentCVersion)
    {
        Invariant.That(type is OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl);
        _writer.Byte((byte)(sbyte)type);
        _writer.Bytes(path);
        _writer.NullableBytes(data, dataIsNull);
        _writer.Bytes(acl.Encoded);
        _writer.Byte((byte)kind);
        if (kind is NodeKind.Ephemeral or NodeKind.Ttl)
        {
            _writer.Fixed64(lifetime);
        }

        _writer.Signed(parentCVersion);
    }

    /// <summary>Deletes a node. The parent's pzxid becomes the transaction's zxid.</summary>
    /// <param name="type">Delete or DeleteContainer.</param>
    /// <param name="path">The node.</param>
    public void Delete(OpCode type, ReadOnlySpan<byte> path)
    {
        Invariant.That(type is OpCode.Delete or OpCode.DeleteContainer);
        _writer.Byte((byte)(sbyte)type);
        _writer.Bytes(path);
    }

    /// <summary>Replaces the data of a node.</summary>
    /// <param name="type">SetData, or Reconfig for <c>/zookeeper/config</c>.</param>
    /// <param name="path">The node.</param>
    /// <param name="data">The new data.</param>
    /// <param name="dataIsNull">Whether the client sent null instead of bytes.</param>
    /// <param name="version">The resulting version.</param>
    public void SetData(OpCode type, ReadOnlySpan<byte> path, ReadOnlySpan<byte> data, bool dataIsNull, int version)
    {
        Invariant.That(type is OpCode.SetData or OpCode.Reconfig);
        _writer.Byte((byte)(sbyte)type);
        _writer.Bytes(path);
        _writer.NullableBytes(data, dataIsNull);
        _writer.Signed(version);
    }

    /// <summary>Replaces the ACL of a node.</summary>
    /// <param name="path">The node.</param>
    /// <param name="acl">The new ACL.</param>
    /// <param name="aversion">The resulting ACL version.</param>
    public void SetAcl(ReadOnlySpan<byte> path, AclList acl, int aversion)
    {
        _writer.Byte((byte)OpCode.SetAcl);
        _writer.Bytes(path);
        _writer.Bytes(acl.Encoded);
        _writer.Signed(aversion);
    }

    /// <summary>Records a successful version check. It changes nothing.</summary>
    /// <param name="path">The node.</param>
    /// <param name="version">The checked version, or −1 for any.</param>
    public void Check(ReadOnlySpan<byte> path, int version)
    {
        _writer.Byte((byte)OpCode.Check);
        _writer.Bytes(path);
        _writer.Signed(version);
    }

    /// <summary>Creates the session in the header.</summary>
    /// <param name="timeout">The session timeout in milliseconds.</param>
    /// <param name="keptResults">The number of replies that the session caches, if the header says that it caches any; otherwise 0.</param>
    public void CreateSession(int timeout, int keptResults = 0)
    {
        _writer.Byte(unchecked((byte)(sbyte)OpCode.CreateSession));
        _writer.Signed(timeout);
        if (keptResults > 0)
        {
            _writer.Unsigned((uint)keptResults);
        }
    }

    /// <summary>Closes the session in the header. Exactly <paramref name="paths"/> calls of <see cref="EphemeralPath"/> must follow.</summary>
    /// <param name="paths">The number of the session's ephemeral nodes, including those of outstanding creates. All of them are deleted.</param>
    public void CloseSession(int paths)
    {
        _writer.Byte(unchecked((byte)(sbyte)OpCode.CloseSession));
        _writer.Unsigned((uint)paths);
    }

    /// <summary>Adds a node that the closed session owned.</summary>
    public void EphemeralPath(ReadOnlySpan<byte> path) => _writer.Bytes(path);

    /// <summary>Records a failed request that has used a zxid, or an operation of a failed multi.</summary>
    public void Error(ErrorCode code)
    {
        _writer.Byte(unchecked((byte)(sbyte)OpCode.Error));
        _writer.Signed((int)code);
    }

    /// <summary>Adds a record of one role in an atomic commit.</summary>
    /// <param name="entry">The bytes that <see cref="AtomicCommit.TransactionRecordCodec"/> wrote.</param>
    public void CommitRecord(ReadOnlySpan<byte> entry)
    {
        _writer.Byte(unchecked((byte)(sbyte)OpCode.CommitRecord));
        _writer.Bytes(entry);
    }

    /// <summary>Removes all records of one role in an atomic commit.</summary>
    /// <param name="key">The bytes that <see cref="AtomicCommit.TransactionRecordCodec.EncodeKey"/> wrote.</param>
    public void CommitForget(ReadOnlySpan<byte> key)
    {
        _writer.Byte(unchecked((byte)(sbyte)OpCode.CommitForget));
        _writer.Bytes(key);
    }

    /// <summary>
    /// Ends the tree's part in an atomic commit. The operations that follow apply the prepared changes; if none follow, the changes are abandoned.
    /// This must be the first operation of its transaction.
    /// </summary>
    /// <param name="key">The bytes that <see cref="AtomicCommit.TransactionRecordCodec.EncodeKey"/> wrote.</param>
    public void CommitFinish(ReadOnlySpan<byte> key)
    {
        _writer.Byte(unchecked((byte)(sbyte)OpCode.CommitFinish));
        _writer.Bytes(key);
    }

    /// <summary>Changes nothing. Its commit proves that the leader that proposed it was still leading.</summary>
    public void CommitBarrier() => _writer.Byte(unchecked((byte)(sbyte)OpCode.CommitBarrier));

    /// <summary>Replaces the record that states which of two ensembles is active, and which is the standby.</summary>
    /// <param name="record">The bytes that <c>StandbyRecord</c> wrote.</param>
    public void StandbyChange(ReadOnlySpan<byte> record)
    {
        _writer.Byte(unchecked((byte)(sbyte)OpCode.StandbyChange));
        _writer.Bytes(record);
    }

    /// <summary>Completes the transaction.</summary>
    public void End() => _writer.Byte(0);

    internal static bool IsInternalType(OpCode type) => type is OpCode.CommitRecord or OpCode.CommitForget or OpCode.CommitFinish or OpCode.CommitBarrier or OpCode.StandbyChange;

    /// <summary>Whether a transaction of this type may contain several operations, or none.</summary>
    internal static bool IsList(OpCode type) => type is OpCode.Multi or OpCode.CommitFinish;
}
