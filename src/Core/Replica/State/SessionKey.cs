using System.Buffers;
using System.Buffers.Binary;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.State;

/// <summary>
/// The key of a tree's session passwords, if anyone can guess the ensemble's secret. Otherwise a client could compute
/// the password of any session, and end its locks. The key is in a hidden node that no ACL entry opens.
/// </summary>
/// <remarks>
/// Sessions that are older than the node keep their passwords. So the node also has the highest id that each start of a
/// server had given to a session by then.
/// </remarks>
internal static class SessionKey
{
    public const int Length = 32;

    /// <summary>The ids of one start of a server differ only in these low bits, and they ascend.</summary>
    private const int CounterBits = 40;

    private static readonly AclList Closed = new([new AclEntry(Permissions.None, "world", "anyone")]);

    /// <summary>Returns the key of a session's password; empty if the session or the tree has none.</summary>
    public static ReadOnlySpan<byte> Find(DataTree tree, long session)
    {
        if (!tree.TryFind(SystemPaths.SessionKey, out var node) || node.Data.Length < Length)
        {
            return default;
        }

        for (var older = node.Data[Length..]; older.Length >= sizeof(long); older = older[sizeof(long)..])
        {
            var last = BinaryPrimitives.ReadInt64BigEndian(older);
            if (last >> CounterBits == session >> CounterBits && session <= last)
            {
                return default;
            }
        }

        return node.Data[..Length];
    }

    /// <summary>Returns the request that creates the node.</summary>
    /// <param name="key">Random bytes.</param>
    /// <param name="sessions">All sessions, also those that are only proposed.</param>
    public static WriteRequest Create(ReadOnlySpan<byte> key, IEnumerable<long> sessions)
    {
        var data = new ArrayBufferWriter<byte>();
        data.Write(key);
        foreach (var last in sessions.GroupBy(id => id >> CounterBits).Select(ids => ids.Max()).Order())
        {
            new JuteWriter(data).WriteLong(last);
        }

        var body = new ArrayBufferWriter<byte>();
        new CreateRequest(SystemPaths.SessionKey, data.WrittenSpan, false, AclJuteConverter.ToVector(Closed), 0)
            .Write(new JuteWriter(body), OpCode.Create);
        return new WriteRequest(0, 0, OpCode.Create, Credentials.Server, body.WrittenMemory);
    }
}
