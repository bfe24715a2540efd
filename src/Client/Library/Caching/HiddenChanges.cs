using System.Buffers;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Caching;

/// <summary>
/// Asks whether a node in a subtree has become readable or unreadable, or an unreadable one was created or deleted. No
/// event reports these changes. The question is an optional end of <see cref="OpCode.ResumeWatches"/>.
/// </summary>
internal static class HiddenChanges
{
    /// <summary>Returns a request without watches, about the changes after a zxid.</summary>
    internal static ReadOnlyMemory<byte> Request(byte[] top, long after)
    {
        var body = new ArrayBufferWriter<byte>();
        var writer = new JuteWriter(body);
        writer.WriteLong(-1);
        writer.WriteInt(WatchEventPosition.End);
        writer.WriteInt(1);
        writer.WriteInt(0);
        writer.WriteInt(0);
        writer.WriteLong(-1);
        writer.WriteBuffer(top);
        writer.WriteLong(after);
        return body.WrittenMemory;
    }

    /// <summary>Reads the answer. A server of 0.10.0 ignores the question, and so rules out nothing.</summary>
    internal static bool AreRuledOut(ref JuteReader reader)
    {
        var (_, _, _, events) = (reader.ReadInt(), reader.ReadLong(), reader.ReadInt(), reader.ReadInt());
        return events == 0 && reader.Remaining > 0 && !reader.ReadBool();
    }
}
