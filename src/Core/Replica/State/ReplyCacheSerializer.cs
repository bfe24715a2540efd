using System.Buffers;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Replica.State;

/// <summary>
/// Writes and reads the slices of a state that contain cached replies. If no session caches replies, no slices are written, so earlier versions can read
/// such a state. These slices follow the slices of the tree, so that the copied replies are at least as recent as every part of the copied tree. Otherwise
/// a replay would have to compute a reply again from a fuzzy tree, and the result could differ from the original reply.
/// </summary>
/// <param name="table">The cache. It is read session by session.</param>
internal sealed class ReplyCacheSerializer(ReplyCache table)
{
    /// <summary>The first byte of a slice.</summary>
    public const byte Section = (byte)'R';

    private const byte Format = 1;
    private const int BytesOfSession = 16;
    private const int BytesOfResult = 12;
    private long[] _sessions = [];
    private int _next;

    /// <summary>Whether all sessions are written.</summary>
    public bool IsDone => _sessions.Length == _next;

    /// <summary>Begins to write the sessions that exist now. Call it after the whole tree is copied.</summary>
    public void Begin() => _sessions = table.ToSortedArray();

    /// <summary>Writes the next slice. A session is never split.</summary>
    public void WriteNext(IBufferWriter<byte> output, int targetBytes)
    {
        var writer = new CompactWriter(output);
        writer.Byte(Section);
        writer.Byte(Format);
        for (var size = 0; !IsDone && size < targetBytes;)
        {
            var id = _sessions[_next++];
            size += BytesOfSession;
            if (table.Find(id) is { } results)
            {
                size += Write(writer, id, results);
            }
        }

        writer.Unsigned(0);
    }

    /// <summary>Reads a slice.</summary>
    /// <exception cref="FormatException">The bytes are not a valid slice.</exception>
    public static void Read(ReadOnlySpan<byte> slice, ReplyCache into)
    {
        var reader = new CompactReader(slice);
        reader.Byte("section");
        var format = reader.Byte("format");
        if (format != Format)
        {
            throw new FormatException($"a slice of cached replies has format {format}; this program reads format {Format}");
        }

        while (reader.Unsigned32("size of the reply cache") is not 0 and var max)
        {
            if (max > CachedReplies.MaxCount)
            {
                throw new FormatException($"a session cannot cache {max} replies; 1 to {CachedReplies.MaxCount} are possible");
            }

            var id = reader.Fixed64("session id");
            into.Add(id, Read(ref reader, (int)max));
        }

        reader.ExpectEnd("a slice of cached replies");
    }

    private static int Write(in CompactWriter writer, long id, SessionReplyCache results)
    {
        var bytes = 0;
        writer.Unsigned((uint)results.Capacity);
        writer.Fixed64(id);
        writer.Unsigned((uint)results.LastWrite);
        writer.Unsigned((uint)results.Count);
        for (var i = 0; i < results.Count; i++)
        {
            var result = results[i];
            writer.Fixed64(result.Zxid.Value);
            writer.Signed((int)result.Error);
            writer.Bytes(result.Body.Span);
            bytes += BytesOfResult + result.Body.Length;
        }

        return bytes;
    }

    private static SessionReplyCache Read(ref CompactReader reader, int max)
    {
        var last = reader.Unsigned32("last write");
        var count = reader.Count(smallest: 10, max, "cached replies");
        if (last > int.MaxValue || (last == 0) != (count == 0))
        {
            throw new FormatException($"{last} is not the number of a last write with {count} cached replies");
        }

        var results = new SessionReplyCache(max);
        for (var i = 0; i < count; i++)
        {
            var zxid = new Zxid(reader.Fixed64("zxid"));
            var error = (ErrorCode)reader.Signed32("error code");
            results.Append((int)last, new CachedReply(zxid, error, reader.Bytes("reply").ToArray()));
        }

        return results;
    }
}
