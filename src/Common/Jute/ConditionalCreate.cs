using System.Buffers;
using System.Text;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Jute;

/// <summary>
/// GrainKeeper extension: a create that fails with NotEmpty if the queue of a lock is occupied. It has no write number,
/// and that failure is not logged. It travels inside a sync.
/// </summary>
/// <remarks>
/// The sync has the path <c>create-if-free</c>. The record of a create follows, then the number of rivals at which it
/// fails (int), and a text (buffer). Rivals are the lock's earlier entries whose names contain that text.
/// The client never repeats it. After a lost connection it deletes the entry, if that exists, and tries again.
/// </remarks>
internal static class ConditionalCreate
{
    private static ReadOnlySpan<byte> SyncPath => "\0\0\0\u000ecreate-if-free"u8;

    /// <summary>Returns the body of the sync.</summary>
    /// <param name="create">The record of a create without a time to live.</param>
    /// <param name="limit">The number of rivals at which the create fails.</param>
    /// <param name="rivals">The text in their names; may be empty.</param>
    public static ReadOnlyMemory<byte> Encode(ReadOnlySpan<byte> create, int limit, string rivals)
    {
        var body = new ArrayBufferWriter<byte>(create.Length + 64);
        var writer = new JuteWriter(body);
        writer.WriteRaw(SyncPath);
        writer.WriteRaw(create);
        writer.WriteInt(limit);
        writer.WriteBuffer(Encoding.UTF8.GetBytes(rivals));
        return body.WrittenMemory;
    }

    /// <summary>Whether a reply of this length is that of a sync, from a server without this extension.</summary>
    /// <param name="length">The bytes after the reply's header.</param>
    public static bool IsIgnored(int length) => length == SyncPath.Length;

    /// <summary>If a request is such a sync, replaces it by its create, whose body ends with the condition.</summary>
    /// <exception cref="JuteFormatException">The record of the create is malformed.</exception>
    internal static bool TryUnwrap(ref OpCode type, ref ReadOnlyMemory<byte> body)
    {
        if (type != OpCode.Sync || body.Length == SyncPath.Length || !body.Span.StartsWith(SyncPath))
        {
            return false;
        }

        body = body[SyncPath.Length..];
        var reader = new JuteReader(body.Span);
        var mode = (CreateMode)CreateRequest.Read(ref reader, OpCode.Create2).Flags;
        type = mode == CreateMode.Container ? OpCode.CreateContainer : OpCode.Create2;
        return true;
    }

    /// <summary>Reverses <see cref="TryUnwrap"/>.</summary>
    internal static byte[] Wrap(ReadOnlySpan<byte> body) => [.. SyncPath, .. body];
}
