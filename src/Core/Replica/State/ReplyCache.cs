using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.State;

/// <summary>
/// The sessions that can resend their writes, each with the replies to its last writes. It is part of the replicated state, so every server answers a resent write with the original reply. Replies are
/// added when their transaction is applied, and removed with the session.
/// </summary>
/// <remarks>
/// A reply takes about 50 bytes plus its body: none for a delete, 68 bytes for setData and setACL, and 72 plus the path
/// for create2. A client with more pending writes than the cache holds may get RequestTimeout.
/// </remarks>
internal sealed class ReplyCache
{
    private readonly Dictionary<long, SessionReplyCache> _sessions = [];

    /// <summary>The number of such sessions.</summary>
    public int Count => _sessions.Count;

    /// <summary>Whether the session caches replies.</summary>
    /// <param name="sessionId">The session.</param>
    public bool Contains(long sessionId) => _sessions.ContainsKey(sessionId);

    /// <summary>The maximum number of replies that the session caches; 0 when it caches none.</summary>
    /// <param name="sessionId">The session.</param>
    public int CapacityOf(long sessionId) => _sessions.TryGetValue(sessionId, out var results) ? results.Capacity : 0;

    /// <summary>The number of replies that are cached for the session now.</summary>
    /// <param name="sessionId">The session.</param>
    public int CountOf(long sessionId) => _sessions.TryGetValue(sessionId, out var results) ? results.Count : 0;

    /// <summary>The number of the session's last write, 0 before the first; null when its writes are not numbered.</summary>
    /// <param name="sessionId">The session.</param>
    public int? LastWriteOf(long sessionId) => _sessions.TryGetValue(sessionId, out var results) ? results.LastWrite : null;

    /// <summary>The reply to a write; null when it is not cached.</summary>
    /// <param name="sessionId">The session.</param>
    /// <param name="number">The write's number.</param>
    public CachedReply? Find(long sessionId, int number) => _sessions.TryGetValue(sessionId, out var results) ? results.Find(number) : null;

    /// <summary>The ids of all such sessions, sorted.</summary>
    public long[] ToSortedArray()
    {
        var all = new long[_sessions.Count];
        _sessions.Keys.CopyTo(all, 0);
        Array.Sort(all);
        return all;
    }

    /// <summary>Adds a session that is created.</summary>
    internal void Open(long sessionId, int max)
    {
        // A restored copy may already have the session and its first replies.
        if (max > 0 && !_sessions.ContainsKey(sessionId))
        {
            _sessions.Add(sessionId, new SessionReplyCache(max));
        }
    }

    /// <summary>Adds the reply to a write that is applied.</summary>
    internal void Keep(ref TxnReader write, Zxid zxid, ReplyBodyBuilder reply)
    {
        var (sessionId, number) = (write.Header.SessionId, write.Header.Cxid);

        // When the log is replayed over a fuzzy copy, a session that ends later may be missing.
        if (_sessions.TryGetValue(sessionId, out var results))
        {
            if (write.Header.Type == OpCode.Multi && IsReceipt(ref write))
            {
                results.DiscardBefore(number);
            }

            results.Add(number, new CachedReply(zxid, reply.Error, reply.Error == ErrorCode.Ok ? reply.Body.Written.ToArray() : default));
        }
    }

    internal void Remove(long sessionId) => _sessions.Remove(sessionId);

    internal SessionReplyCache? Find(long sessionId) => _sessions.GetValueOrDefault(sessionId);

    internal void Add(long sessionId, SessionReplyCache results) => _sessions[sessionId] = results;

    private static bool IsReceipt(ref TxnReader multi)
    {
        var checks = 0;
        for (; multi.MoveNext(out var operation); checks++)
        {
            if (operation.Type != OpCode.Check || !operation.Path.SequenceEqual(CachedReplies.ReceiptPath))
            {
                return false;
            }
        }

        return checks == 2;
    }
}

/// <summary>A cached reply to a write.</summary>
/// <param name="Zxid">The write's transaction.</param>
/// <param name="Error">The result.</param>
/// <param name="Body">The body of the reply, without its header; empty after an error.</param>
internal readonly record struct CachedReply(Zxid Zxid, ErrorCode Error, ReadOnlyMemory<byte> Body);

/// <summary>
/// The replies to the last writes of one session, by write number. Their number and size are limited. The client keeps its pending writes within the same limits,
/// so the replies to its pending writes are always cached.
/// </summary>
/// <param name="max">The maximum number of replies.</param>
internal sealed class SessionReplyCache(int max)
{
    private Deque<CachedReply> _results = new();
    private int _bytes;

    /// <summary>The maximum number of replies.</summary>
    public int Capacity => max;

    /// <summary>The number of the last write; 0 before the first.</summary>
    public int LastWrite { get; private set; }

    /// <summary>The number of cached replies.</summary>
    public int Count => _results.Count;

    /// <summary>The replies, the newest one last.</summary>
    public CachedReply this[int index] => _results[index];

    /// <summary>Adds the reply to the next write. A write with a number up to <see cref="LastWrite"/> is ignored. This occurs when the log is replayed over a copy that already has the reply.</summary>
    /// <param name="number">The write's number.</param>
    /// <param name="result">The reply.</param>
    public void Add(int number, in CachedReply result)
    {
        if (WriteSequenceNumber.IsUpTo(number, LastWrite))
        {
            return;
        }

        Invariant.That(number == WriteSequenceNumber.Next(LastWrite), $"write {number} of a session was carried out after write {LastWrite}");
        Append(number, result);
    }

    /// <summary>The reply to a write; null when it is not cached, or no longer.</summary>
    /// <param name="number">The write's number.</param>
    public CachedReply? Find(int number)
    {
        for (int i = _results.Count - 1, at = LastWrite; i >= 0; i--, at = at == 1 ? int.MaxValue : at - 1)
        {
            if (at == number)
            {
                return _results[i];
            }
        }

        return null;
    }

    /// <summary>Discards the replies before a write, unless a replayed log repeats that write.</summary>
    public void DiscardBefore(int number)
    {
        if (!WriteSequenceNumber.IsUpTo(number, LastWrite))
        {
            (_results, _bytes) = (new(), 0);
        }
    }

    /// <summary>Adds a reply from a copy. Replies must be added in order.</summary>
    internal void Append(int number, in CachedReply result)
    {
        LastWrite = number;
        _results.Add(result);
        _bytes += result.Body.Length;
        while (_results.Count > max || (_bytes > CachedReplies.MaxBytes && _results.Count > 1))
        {
            _bytes -= _results.RemoveFirst().Body.Length;
        }
    }
}
