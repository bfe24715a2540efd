using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Jute;

/// <summary>
/// The limits of requests with <see cref="RequestHeader.IsRestore"/>. A node can need a longer request than the one
/// that created it, because the server has appended a sequence number or replaced <c>auth</c> in its ACL.
/// </summary>
internal static class RestoreFrames
{
    /// <summary>The maximum length of such a request in bytes, unless jute.maxbuffer is higher.</summary>
    public const int MaxLength = 16 * 1024 * 1024;

    /// <summary>The bytes of a setData request besides its path and data.</summary>
    public const int FieldsOfSetData = RequestHeader.Size + (3 * sizeof(int));

    /// <summary>Whether a request has <see cref="RequestHeader.IsRestore"/>.</summary>
    /// <param name="start">Its first bytes, at least its header.</param>
    public static bool IsRestore(ReadOnlySpan<byte> start)
    {
        var reader = new JuteReader(start);
        return start.Length >= RequestHeader.Size && RequestHeader.Read(ref reader).IsRestore;
    }

    /// <summary>Whether a write may exceed jute.maxbuffer. It cannot create a larger node than other writes.</summary>
    /// <param name="type">The operation.</param>
    /// <param name="body">Its record.</param>
    /// <param name="maxFrame">The value of jute.maxbuffer.</param>
    public static bool IsPermitted(OpCode type, ReadOnlySpan<byte> body, int maxFrame)
    {
        if (body.Length > MaxLength - RequestHeader.Size)
        {
            return false;
        }

        try
        {
            var reader = new JuteReader(body);
            if (type == OpCode.Multi)
            {
                // Only the two operations that raise a sequence number. Their node does not remain.
                return MultiHeader.Read(ref reader) is { Done: false, Type: OpCode.Create }
                    && CreateRequest.Read(ref reader, OpCode.Create) is var create
                    && IsTemporary(create, ref reader)
                    && MultiHeader.Read(ref reader).Done;
            }

            var isOfNode = type is OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl or OpCode.SetAcl;
            var size = reader.ReadBuffer().Length + (type == OpCode.SetAcl ? 0 : reader.ReadBuffer().Length);
            return isOfNode && size <= maxFrame - FieldsOfSetData;
        }
        catch (JuteFormatException)
        {
            return false;
        }
    }

    /// <summary>Whether a request with its header is a restore that may exceed jute.maxbuffer.</summary>
    internal static bool IsPermitted(ReadOnlySpan<byte> frame, int maxFrame)
    {
        var reader = new JuteReader(frame);
        return IsRestore(frame)
            && IsPermitted(RequestHeader.Read(ref reader).Type, frame[RequestHeader.Size..], maxFrame);
    }

    /// <summary>Whether a create raises a sequence number, and the next operation of its multi deletes it.</summary>
    /// <param name="create">The create.</param>
    /// <param name="rest">The following operations. The method may read the first of them.</param>
    internal static bool IsTemporary(scoped CreateRequest create, scoped ref JuteReader rest) =>
        create is { Flags: RestoreFlags.RaiseSequence, Data.Length: sizeof(int) }
        && MultiHeader.Read(ref rest) is { Done: false, Type: OpCode.Delete }
        && PathVersionRequest.Read(ref rest).Path.SequenceEqual(create.Path);
}
