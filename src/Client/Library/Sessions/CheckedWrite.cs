using System.Buffers;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// A setData that requires the mzxid of an earlier read, as a multi. The version alone does not reveal that the node
/// was deleted and created again.
/// </summary>
internal static class CheckedWrite
{
    /// <summary>Returns the request. It fails with BadVersion if the node was written or replaced since.</summary>
    internal static PendingRequest<bool> Of(
        Chroot chroot, string path, ReadOnlySpan<byte> data, Stat read, bool isInternal)
    {
        var node = chroot.ToServer(path);
        var body = new ArrayBufferWriter<byte>(128 + (2 * node.Length) + data.Length);
        var writer = new JuteWriter(body);
        MultiHeader.Request(OpCode.CheckStat).Write(writer);
        new CheckStatRequest(node, -1, new Stat(-1, read.Mzxid, -1, -1, -1, -1, -1, -1, -1, -1, -1)).Write(writer);
        MultiHeader.Request(OpCode.SetData).Write(writer);
        writer.WriteRaw(RequestBodies.SetData(node, data, read.Version).Span);
        MultiHeader.End.Write(writer);
        return new(OpCode.Multi, body.WrittenMemory, path, ReplyBodies.Nothing)
        {
            IsInternal = isInternal, IsCheckedWrite = true, Paths = [path],
        };
    }

    /// <summary>Decodes the answer: the error of the operation that has failed, or Ok.</summary>
    internal static ErrorCode ReadError(ref JuteReader reader)
    {
        var error = ErrorCode.Ok;
        while (error == ErrorCode.Ok && MultiHeader.Read(ref reader) is { Type: OpCode.Error, Done: false })
        {
            error = (ErrorCode)reader.ReadInt();
        }

        return error;
    }
}
