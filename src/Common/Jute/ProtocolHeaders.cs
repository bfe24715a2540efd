using System.Buffers.Binary;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Jute;

/// <summary>The header of every request except the connect request.</summary>
/// <param name="Xid">The client's number for the request. Negative numbers are reserved (<see cref="ReservedXid"/>).</param>
/// <param name="Type">The requested operation.</param>
/// <param name="IsLinearizable">
/// GrainKeeper extension: whether a read is linearizable. After such a request has arrived, a quorum must confirm that the leader still leads. The
/// server answers only when it has also applied everything that was committed until then. On the wire this flag is a bit of the type that no
/// ZooKeeper operation uses.
/// </param>
internal readonly record struct RequestHeader(int Xid, OpCode Type, bool IsLinearizable = false)
{
    /// <summary>The size on the wire in bytes.</summary>
    public const int Size = 8;

    private const int LinearizableBit = 1 << 24;
    private const int RestoreBit = 1 << 25;

    /// <summary>
    /// GrainKeeper extension: whether a write restores a copy. It may be longer than jute.maxbuffer, and
    /// exceed the quotas that its client may change. On the wire this flag is another unused bit of the type.
    /// </summary>
    public bool IsRestore { get; init; }

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteInt(Xid);
        writer.WriteInt((int)Type | (IsLinearizable ? LinearizableBit : IsRestore ? RestoreBit : 0));
    }

    /// <summary>Reads a record.</summary>
    /// <exception cref="JuteFormatException">The input is too short.</exception>
    public static RequestHeader Read(scoped ref JuteReader reader)
    {
        var xid = reader.ReadInt();
        var type = reader.ReadInt();
        return (type & -LinearizableBit) switch
        {
            LinearizableBit => new RequestHeader(xid, (OpCode)(type - LinearizableBit), true),
            RestoreBit => new RequestHeader(xid, (OpCode)(type - RestoreBit)) { IsRestore = true },
            _ => new RequestHeader(xid, (OpCode)type),
        };
    }
}

/// <summary>The header of every reply except the connect response.</summary>
/// <param name="Xid">The number of the request; −1 for a watch event.</param>
/// <param name="Zxid">The last transaction that the server has processed.</param>
/// <param name="Error">The result. A body follows only if it is <see cref="ErrorCode.Ok"/>.</param>
internal readonly record struct ReplyHeader(int Xid, long Zxid, ErrorCode Error)
{
    /// <summary>The size on the wire in bytes.</summary>
    public const int Size = 16;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        var bytes = writer.GetSpan(Size);
        BinaryPrimitives.WriteInt32BigEndian(bytes, Xid);
        BinaryPrimitives.WriteInt64BigEndian(bytes[4..], Zxid);
        BinaryPrimitives.WriteInt32BigEndian(bytes[12..], (int)Error);
        writer.Advance(Size);
    }

    /// <summary>Reads a record.</summary>
    /// <exception cref="JuteFormatException">The input is too short.</exception>
    public static ReplyHeader Read(scoped ref JuteReader reader) => new(reader.ReadInt(), reader.ReadLong(), (ErrorCode)reader.ReadInt());
}

/// <summary>Precedes each operation and each result of a multi, and ends the list.</summary>
/// <param name="Type">The operation. It is −1 at the end of the list, and for an error result, which is followed by the error code (int).</param>
/// <param name="Done">Whether this is the end.</param>
/// <param name="Error">The result of the operation; −1 in requests and at the end.</param>
internal readonly record struct MultiHeader(OpCode Type, bool Done, ErrorCode Error)
{
    /// <summary>The size on the wire in bytes.</summary>
    public const int Size = 9;

    /// <summary>The end of the list.</summary>
    public static MultiHeader End => new(OpCode.Error, true, ErrorCode.SystemError);

    /// <summary>The header of an operation in a request.</summary>
    public static MultiHeader Request(OpCode type) => new(type, false, ErrorCode.SystemError);

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteInt((int)Type);
        writer.WriteBool(Done);
        writer.WriteInt((int)Error);
    }

    /// <summary>Reads a record.</summary>
    /// <exception cref="JuteFormatException">The input is too short.</exception>
    public static MultiHeader Read(scoped ref JuteReader reader) => new((OpCode)reader.ReadInt(), reader.ReadBool(), (ErrorCode)reader.ReadInt());
}

/// <summary>Request numbers with a special meaning.</summary>
internal static class ReservedXid
{
    /// <summary>A watch event, in replies.</summary>
    public const int Notification = -1;

    /// <summary>A ping.</summary>
    public const int Ping = -2;

    /// <summary>An authentication.</summary>
    public const int Auth = -4;

    /// <summary>The watches of a reconnecting client.</summary>
    public const int SetWatches = -8;

    /// <summary>GrainKeeper extension, in replies: the server closes the connection, and the reason follows as text. Only clients that have sent a <see cref="HandshakeRequest"/> receive it.</summary>
    public const int Closing = -100;
}
