using System.Buffers;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Requests;

/// <summary>A request that the leader turns into a transaction.</summary>
/// <param name="SessionId">The client's session; 0 for a request of the servers themselves.</param>
/// <param name="Cxid">The request's number within the session. For createSession, it is <see cref="Renewal"/> or 0.</param>
/// <param name="Type">The operation.</param>
/// <param name="Who">The identities that ACLs are checked against.</param>
/// <param name="Body">
/// The request's record without its header. The memory must not change afterwards. For createSession, the body is the timeout in ms (int). If the
/// session caches replies, the maximum number of cached replies (int) follows.
/// </param>
/// <param name="CachesReply">Whether the reply is cached with the session. Set by the leader.</param>
internal readonly record struct WriteRequest(
    long SessionId, int Cxid, OpCode Type, Credentials Who, ReadOnlyMemory<byte> Body, bool CachesReply = false)
{
    /// <summary>The <see cref="Cxid"/> that marks a createSession as a renewal, which changes the timeout of an existing session.</summary>
    public const int Renewal = 1;

    /// <summary>Whether it is a <see cref="ConditionalCreate"/>.</summary>
    public bool IsConditional { get; init; }

    /// <summary>Whether the request creates a session.</summary>
    public bool BeginsSession => Type == OpCode.CreateSession && Cxid != Renewal;
}

/// <summary>The structure of write requests on the wire.</summary>
internal static class WriteRequestFormat
{
    /// <summary>Whether only the leader can carry out the operation.</summary>
    public static bool IsWrite(OpCode type) => type is OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl
        or OpCode.Delete or OpCode.SetData or OpCode.SetAcl or OpCode.Multi or OpCode.Reconfig || IsKeeperWrite(type);

    /// <summary>Whether an operation may be part of a multi.</summary>
    public static bool IsMultiPart(OpCode type) => IsTransactionPart(type) || IsKeeperWrite(type);

    /// <summary>
    /// Whether an operation may be part of an atomic commit. Participants store the requests themselves, so only operations that servers of earlier
    /// versions can read are allowed.
    /// </summary>
    public static bool IsTransactionPart(OpCode type) => type is OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl
        or OpCode.Delete or OpCode.SetData or OpCode.Check;

    /// <summary>
    /// Whether ClickHouse Keeper has added this operation to ZooKeeper's protocol. The leader gets it only within a multi, and turns it into creates and deletes. So neither the messages
    /// between servers nor the logs contain anything that earlier versions do not know.
    /// </summary>
    public static bool IsKeeperWrite(OpCode type) => type is >= OpCode.CheckNotExists and <= OpCode.TryRemove;

    /// <summary>Whether a body is the record of one operation, and nothing else.</summary>
    public static bool IsWellFormed(OpCode type, ReadOnlySpan<byte> body)
    {
        try
        {
            var reader = new JuteReader(body);
            Skip(type, ref reader);
            return reader.Remaining == 0;
        }
        catch (JuteFormatException)
        {
            return false;
        }
    }

    /// <summary>Creates the body of a multi with one operation.</summary>
    public static ReadOnlyMemory<byte> ToMulti(OpCode type, ReadOnlySpan<byte> body)
    {
        var output = new ArrayBufferWriter<byte>(body.Length + (2 * MultiHeader.Size));
        var writer = new JuteWriter(output);
        MultiHeader.Request(type).Write(writer);
        writer.WriteRaw(body);
        MultiHeader.End.Write(writer);
        return output.WrittenMemory;
    }

    /// <summary>Skips the record of one operation.</summary>
    public static void Skip(OpCode type, ref JuteReader reader)
    {
        switch (type)
        {
            case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl or OpCode.CreateIfNotExists:
                CreateRequest.Read(ref reader, type);
                break;
            case OpCode.Delete or OpCode.Check or OpCode.CheckNotExists or OpCode.TryRemove:
                PathVersionRequest.Read(ref reader);
                break;
            case OpCode.RemoveRecursive:
                PathLimitRequest.Read(ref reader);
                break;
            case OpCode.CheckStat:
                CheckStatRequest.Read(ref reader);
                break;
            case OpCode.SetData:
                SetDataRequest.Read(ref reader);
                break;
            case OpCode.SetAcl:
                SetAclRequest.Read(ref reader);
                break;
            case OpCode.Reconfig:
                ReconfigRequest.Read(ref reader);
                break;
            default:
                throw new JuteFormatException($"operation {(int)type} is not a write");
        }
    }
}
