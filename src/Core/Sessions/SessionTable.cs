using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Sessions;

/// <summary>
/// The sessions of the ensemble, according to the log: a part of the replicated state. It does not depend on a clock. Only the leader's <see cref="SessionTracker"/> decides that a session
/// has expired, and ends it by a transaction.
/// </summary>
internal sealed class SessionTable
{
    /// <summary>
    /// The timeout that marks a session whose nodes are being deleted by several transactions. A client must never
    /// continue such a session, because some of its locks are gone. Clients take this timeout to mean expiry.
    /// </summary>
    internal const int EndingTimeout = 0;

    private readonly Dictionary<long, int> _timeouts = [];
    private readonly HashSet<long> _imported = [];

    /// <summary>The number of sessions.</summary>
    public int Count => _timeouts.Count;

    /// <summary>Adds a session, or replaces its timeout. Applying a transaction twice changes nothing.</summary>
    /// <param name="sessionId">The session.</param>
    /// <param name="timeout">Its timeout in ms.</param>
    public void Set(long sessionId, int timeout) => _timeouts[sessionId] = timeout;

    /// <summary>Records that ZooKeeper has created a session. This remains so until the session ends.</summary>
    /// <param name="sessionId">The session, which exists.</param>
    public void MarkImported(long sessionId) => _imported.Add(sessionId);

    /// <summary>Whether the session exists, and ZooKeeper has created it.</summary>
    /// <param name="sessionId">The session.</param>
    public bool IsImported(long sessionId) => _imported.Contains(sessionId);

    /// <summary>Removes a session.</summary>
    /// <param name="sessionId">The session.</param>
    /// <returns>Whether it existed.</returns>
    public bool Remove(long sessionId)
    {
        _imported.Remove(sessionId);
        return _timeouts.Remove(sessionId);
    }

    /// <summary>Whether the session exists.</summary>
    /// <param name="sessionId">The session.</param>
    public bool Contains(long sessionId) => _timeouts.ContainsKey(sessionId);

    /// <summary>Whether the session exists, and has the <see cref="EndingTimeout"/>.</summary>
    internal bool IsEnding(long sessionId) => TryGetTimeout(sessionId, out var timeout) && timeout == EndingTimeout;

    /// <summary>The timeout of a session, in ms.</summary>
    /// <param name="sessionId">The session.</param>
    /// <param name="timeout">The timeout.</param>
    /// <returns>Whether the session exists.</returns>
    public bool TryGetTimeout(long sessionId, out int timeout) => _timeouts.TryGetValue(sessionId, out timeout);

    /// <summary>All sessions with their timeouts in ms, in no particular order.</summary>
    public KeyValuePair<long, int>[] ToArray()
    {
        var all = new KeyValuePair<long, int>[_timeouts.Count];
        var next = 0;
        foreach (var entry in _timeouts)
        {
            all[next++] = entry;
        }

        return all;
    }

    /// <summary>
    /// All sessions for a snapshot, in no particular order. Sessions that ZooKeeper has created are marked by listing them twice. Earlier versions read
    /// such a duplicate as one ordinary session.
    /// </summary>
    public KeyValuePair<long, int>[] ToCopy() => [.. ToArray(), .. _imported.Select(id => KeyValuePair.Create(id, _timeouts[id]))];

    /// <summary>All sessions with their timeouts in ms, by id.</summary>
    public KeyValuePair<long, int>[] ToSortedArray()
    {
        var all = ToArray();
        Array.Sort(all, static (a, b) => a.Key.CompareTo(b.Key));
        return all;
    }
}

/// <summary>
/// Generates the ids of the sessions that one server creates. An id has the server's id in the high byte, followed by a counter that begins with the
/// number of the server's start. Ids are unique across servers, and a server does not reuse them. Reuse would be unsafe because a password is derived
/// from the id: the client of an ended session could take over a new session with the same id. The generator also skips the ids of existing sessions,
/// which matters if a server has lost both its disk and its clock.
/// <para>
/// A server with id 0 or an id above 255 uses 0 as the high byte, which no other server does, followed by its id in two bytes. (ZooKeeper uses only the
/// lowest byte of a server's id, so its servers 1 and 257 can generate the same session id.) The counter of such a server is shorter: it allows 16
/// sessions for each millisecond between two starts instead of 65,536, and wraps around after two years.
/// </para>
/// </summary>
/// <param name="self">The server.</param>
/// <param name="first">The start of the counter, above all values of earlier starts. Only its low 56 bits are used.</param>
internal sealed class SessionIdGenerator(ServerId self, long first)
{
    private const int ShortIdBits = 56;
    private const int LongIdBits = 40;
    private const int DroppedBits = 12;

    private readonly long _server = self.IsShort ? (long)self.Value << ShortIdBits : (long)self.Value << LongIdBits;
    private readonly long _counterBits = (1L << (self.IsShort ? ShortIdBits : LongIdBits)) - 1;
    private long _last = self.IsShort ? first : first >> DroppedBits;

    /// <summary>Generates an id.</summary>
    /// <param name="living">The sessions that exist.</param>
    /// <param name="isSecond">In a pair of ensembles: whether this is the second one. Both may have a server with this id that was started at the same time, so one uses odd counters and the other one even ones.</param>
    public long Next(SessionTable living, bool? isSecond = null)
    {
        do
        {
            // The low bits are never all zero: 0x80 followed by zeros marks container nodes.
            _last = (_last + 1) & _counterBits;
        }
        while (_last == 0 || (isSecond is { } second && (_last % 2 == 0) != second) || living.Contains(Compose()));

        return Compose();
    }

    private long Compose() => _server | _last;
}
