using System.Runtime.InteropServices;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Sessions;

/// <summary>
/// The leader's view of all sessions: which server owns each one, and when it expires. Expiry times are rounded up to the next tick, so that
/// sessions expire in few batches. A touch only changes the session's expiry time. The session moves to another bucket when its old bucket is due.
/// </summary>
/// <param name="tick">The width of a bucket in ms.</param>
/// <remarks>
/// <para>
/// Every frame keeps a session alive, and so does each part of a large request, because the client's pings wait behind
/// it. Learners report active sessions at the shortest of three intervals: half a tick, a quarter of the smallest
/// timeout, and 1 s.
/// </para>
/// <para>
/// The leader's wait for a lost learner begins when it drops that learner, because a loss of messages may affect only
/// one direction. The sync timeout ends early if the learner reports that it leaves, or joins again.
/// </para>
/// <para>
/// During its first minute, a leader postpones all expiry for a tick after every hundredth reconnect, because thousands
/// of clients may still be waiting. After a hundred reconnects within one tick, it also adds a third of the time since
/// the election.
/// </para>
/// </remarks>
internal sealed class SessionTracker(int tick)
{
    private readonly Dictionary<long, Entry> _sessions = [];
    private readonly Dictionary<long, List<Entry>> _buckets = [];
    private readonly PriorityQueue<List<Entry>, long> _dueBuckets = new();
    private readonly Dictionary<ServerId, int> _owned = [];

    /// <summary>The number of sessions, including those that are being closed.</summary>
    public int Count => _sessions.Count;

    /// <summary>The ids of these sessions.</summary>
    internal IEnumerable<long> Ids => _sessions.Keys;

    /// <summary>The number of sessions of earlier leaders that their clients have attached again.</summary>
    internal int ReattachedCount { get; private set; }

    /// <summary>The monotonic time in ms at which <see cref="CollectExpired"/> is due, or null.</summary>
    public long? NextDeadline => _dueBuckets.TryPeek(out _, out var due) ? due : null;

    /// <summary>
    /// Returns the monotonic time in ms before which a session must not expire, or null for no restriction. The arguments are the session's owner (null if
    /// unknown), its timeout, and the current time.
    /// </summary>
    internal Func<ServerId?, int, long, long?>? FindEarliestExpiry { get; init; }

    /// <summary>
    /// The sessions that the administrator has ended. They get no requests and no new connections, so they expire.
    /// Their clients' activity still counts, because a server that answers a ping extends the client's lease.
    /// The value is the monotonic time in ms of the revocation.
    /// </summary>
    internal Dictionary<long, long> Revoked { get; set; } = [];

    /// <summary>Whether a server owns sessions.</summary>
    public bool IsAnyAt(ServerId server) => _owned.ContainsKey(server);

    /// <summary>Returns the server to which a session is attached; null if that is unknown.</summary>
    public ServerId? FindOwner(long sessionId) => _sessions.GetValueOrDefault(sessionId)?.Owner;

    /// <summary>Begins to track a session with its full timeout.</summary>
    /// <param name="sessionId">The session.</param>
    /// <param name="timeout">Its timeout in ms.</param>
    /// <param name="owner">The server to which its client is attached; null when unknown.</param>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="lastWrite">For a session that numbers its writes: the number of the last one in the log, 0 for none. Otherwise null.</param>
    public void Track(long sessionId, int timeout, ServerId? owner, long now, int? lastWrite = null)
    {
        if (_sessions.TryGetValue(sessionId, out var known))
        {
            SetOwner(known, owner ?? known.Owner);
            known.Expires = ExpiryOf(now, known.Timeout);
            return;
        }

        var entry = new Entry(sessionId, timeout) { Expires = ExpiryOf(now, timeout), LastWrite = lastWrite };
        entry.Touched = now;
        SetOwner(entry, owner);
        _sessions.Add(sessionId, entry);
        Enqueue(entry);
    }

    /// <summary>Changes the timeout of an active session. The new timeout begins now.</summary>
    /// <param name="sessionId">The session; unknown and closing ones are ignored.</param>
    /// <param name="timeout">The timeout in ms.</param>
    /// <param name="now">Monotonic ms.</param>
    public void Renew(long sessionId, int timeout, long now)
    {
        if (_sessions.TryGetValue(sessionId, out var entry) && !entry.Closing)
        {
            entry.Timeout = timeout;
            entry.Expires = ExpiryOf(now, timeout);
            Enqueue(entry);
        }
    }

    /// <summary>Records that the session's client is active.</summary>
    /// <param name="sessionId">The session; unknown and closing ones are ignored.</param>
    /// <param name="now">Monotonic ms.</param>
    public void Touch(long sessionId, long now)
    {
        if (_sessions.TryGetValue(sessionId, out var entry) && !entry.Closing)
        {
            Extend(entry, now);
        }
    }

    /// <summary>Checks whether a server may act for a session. A session without an owner is assigned to the first server that asks.</summary>
    /// <param name="sessionId">The session.</param>
    /// <param name="server">The server that asks.</param>
    public SessionValidity Check(long sessionId, ServerId server) => Check(sessionId, server, out _);

    /// <summary>
    /// Like <see cref="Check(long, ServerId)"/>, and returns the last write of a session that numbers its writes; null for any other session.
    /// </summary>
    /// <param name="sessionId">The session.</param>
    /// <param name="server">The server that asks.</param>
    /// <param name="lastWrite">The number of the last write proposed, 0 for none.</param>
    public SessionValidity Check(long sessionId, ServerId server, out int? lastWrite)
    {
        if (!_sessions.TryGetValue(sessionId, out var entry) || entry.Closing || IsRevoked(sessionId))
        {
            lastWrite = null;
            return SessionValidity.Expired;
        }

        lastWrite = entry.LastWrite;
        SetOwner(entry, entry.Owner ?? server);
        return entry.Owner == server ? SessionValidity.Valid : SessionValidity.Moved;
    }

    /// <summary>Records that a write is proposed, for a session that numbers its writes.</summary>
    /// <param name="sessionId">The session. It is ignored if it has ended.</param>
    /// <param name="number">The write's number.</param>
    public void NoteWrite(long sessionId, int number)
    {
        if (_sessions.TryGetValue(sessionId, out var entry))
        {
            entry.LastWrite = number;
        }
    }

    /// <summary>Assigns a session to the server at which its client has presented the password.</summary>
    /// <param name="sessionId">The session.</param>
    /// <param name="server">The server.</param>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="timeout">The session's timeout in ms.</param>
    /// <returns>False when the session is unknown or being closed.</returns>
    public bool TryAttach(long sessionId, ServerId server, long now, out int timeout)
    {
        if (!_sessions.TryGetValue(sessionId, out var entry) || entry.Closing || IsRevoked(sessionId))
        {
            timeout = 0;
            return false;
        }

        ReattachedCount += entry.Owner is null ? 1 : 0;
        SetOwner(entry, server);
        Extend(entry, now);
        timeout = entry.Timeout;
        return true;
    }

    /// <summary>
    /// Advances the expiry of a revoked session whose client asks to attach it, and so has left its connection. One
    /// timeout after the disconnection, Curator opens a new session by itself, in which it must not find its old nodes.
    /// A client that numbers its writes is not Curator. Any other one may still be a .NET client with a lease.
    /// </summary>
    internal void HastenRevoked(long sessionId, long now)
    {
        if (Revoked.TryGetValue(sessionId, out var revoked)
            && _sessions.GetValueOrDefault(sessionId) is { Closing: false, LastWrite: null, PostponedTo: 0 } entry)
        {
            // A lease lasts two thirds of the timeout, and the report of the last ping may still be on its way.
            var leaseEnd = Math.Max(entry.Touched + (7L * entry.Timeout / 10), now + (entry.Timeout / 4));
            var due = Math.Max(revoked + (3L * entry.Timeout / 4), leaseEnd);
            entry.Expires = Math.Min(entry.Expires, due);
            if (entry.Expires < entry.Bucket)
            {
                Enqueue(entry);
            }
        }
    }

    /// <summary>Marks a session as closing, because its end is requested. From now on it accepts no requests and does not expire.</summary>
    /// <param name="sessionId">The session.</param>
    /// <returns>False when it is unknown or was closing already.</returns>
    public bool SetClosing(long sessionId)
    {
        if (!_sessions.TryGetValue(sessionId, out var entry) || entry.Closing)
        {
            return false;
        }

        entry.Closing = true;
        return true;
    }

    /// <summary>Removes a session after its end is committed.</summary>
    /// <param name="sessionId">The session.</param>
    public void Remove(long sessionId)
    {
        if (_sessions.Remove(sessionId, out var entry))
        {
            // The entry stays in its bucket. CollectExpired discards closing entries when the bucket is due.
            entry.Closing = true;
            SetOwner(entry, null);
        }
    }

    /// <summary>Returns the sessions that have expired, by id, and removes their expiry times: the caller must close them.</summary>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="expired">Receives the ids.</param>
    public void CollectExpired(long now, List<long> expired)
    {
        var first = expired.Count;
        while (_dueBuckets.TryPeek(out var bucket, out var due) && due <= now)
        {
            _dueBuckets.Dequeue();
            _buckets.Remove(due);
            foreach (var entry in bucket)
            {
                if (entry.Closing || entry.Bucket != due)
                {
                    continue;
                }

                // Postpone the expiry at most once between two touches. Otherwise a server that is cut off repeatedly would keep a dead client's session
                // alive.
                if (entry.Expires <= now && entry.Expires != entry.PostponedTo && FindEarliestExpiry?.Invoke(entry.Owner, entry.Timeout, now) is { } earliest && earliest > now)
                {
                    entry.PostponedTo = entry.Expires = ExpiryOf(earliest, 0);
                }

                if (entry.Expires > now)
                {
                    Enqueue(entry);
                }
                else
                {
                    entry.Bucket = null;
                    expired.Add(entry.SessionId);
                }
            }
        }

        expired.Sort(first, expired.Count - first, null);
    }

    private bool IsRevoked(long sessionId) => Revoked.Count > 0 && Revoked.ContainsKey(sessionId);

    private void SetOwner(Entry entry, ServerId? owner)
    {
        if (entry.Owner == owner)
        {
            return;
        }

        if (entry.Owner is { } before && --CollectionsMarshal.GetValueRefOrAddDefault(_owned, before, out _) == 0)
        {
            _owned.Remove(before);
        }

        entry.Owner = owner;
        if (owner is { } after)
        {
            CollectionsMarshal.GetValueRefOrAddDefault(_owned, after, out _)++;
        }
    }

    private void Extend(Entry entry, long now) => (entry.Expires, entry.PostponedTo, entry.Touched) =
        (Math.Max(entry.Expires, ExpiryOf(now, entry.Timeout)), 0, now);

    private long ExpiryOf(long now, int timeout) => ((now + timeout) / tick + 1) * tick;

    private void Enqueue(Entry entry)
    {
        if (!_buckets.TryGetValue(entry.Expires, out var bucket))
        {
            _buckets.Add(entry.Expires, bucket = []);
            _dueBuckets.Enqueue(bucket, entry.Expires);
        }

        bucket.Add(entry);
        entry.Bucket = entry.Expires;
    }

    private sealed class Entry(long sessionId, int timeout)
    {
        public long SessionId { get; } = sessionId;

        public int Timeout { get; set; } = timeout;

        public ServerId? Owner { get; set; }

        public long Expires { get; set; }

        public long Touched { get; set; }

        public long PostponedTo { get; set; }

        /// <summary>
        /// The expiry time of the bucket in which the session is checked next. After a change to a shorter timeout, the session is also in a later bucket,
        /// where it is ignored.
        /// </summary>
        public long? Bucket { get; set; }

        public bool Closing { get; set; }

        public int? LastWrite { get; set; }
    }
}

/// <summary>The leader's answer to a request of a session.</summary>
internal enum SessionValidity
{
    /// <summary>The session is active and belongs to the server that asks.</summary>
    Valid,

    /// <summary>The session is unknown, or is being closed.</summary>
    Expired,

    /// <summary>The session's client is attached to another server now.</summary>
    Moved,
}
