using System.Buffers;

namespace GrainKeeper.Common.Jute;

/// <summary>
/// GrainKeeper extension: a setData or setACL with <see cref="RequestHeader.IsRestore"/> that only raises the version.
/// The new version (int) follows ZooKeeper's record, of which only the path counts. Its transaction is an ordinary one
/// with the present data or ACL, so all servers can apply it.
/// </summary>
/// <remarks>
/// Versions are compared as unsigned. The answer is BadVersion if the node has reached that version, or if its data is
/// just being changed.
/// </remarks>
internal static class RaiseVersionRequest
{
    /// <summary>An expected version that an earlier leader refuses. A node needs 2.8 billion writes for it.</summary>
    private const int UnreachedVersion = -0x56657273;

    /// <summary>Returns the body, which is the same for both operations.</summary>
    public static ReadOnlyMemory<byte> Encode(ReadOnlySpan<byte> path, int version)
    {
        var body = new ArrayBufferWriter<byte>(path.Length + (4 * sizeof(int)));
        var writer = new JuteWriter(body);
        writer.WriteBuffer(path);
        writer.WriteInt(0);
        writer.WriteInt(UnreachedVersion);
        writer.WriteInt(version);
        return body.WrittenMemory;
    }
}
