using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sessions;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>Processes requests of the leader itself, such as the end of an expired session. Called within a step of the replica only.</summary>
internal interface IInternalRequestProcessor
{
    /// <summary>Whether a request would be proposed at once.</summary>
    bool HasCapacity { get; }

    /// <summary>Submits a request. It waits if it cannot be proposed at once. Its outcome is not reported.</summary>
    void Submit(in WriteRequest request);
}

/// <summary>Deletes expired nodes: empty containers, and TTL nodes that were not changed in time.</summary>
/// <param name="options">The interval and the limits.</param>
/// <param name="state">The nodes.</param>
/// <param name="requests">Processes the deletions.</param>
/// <param name="now">Monotonic ms.</param>
internal sealed class ExpiredNodeCollector(ReplicaOptions options, ReplicaState state, IInternalRequestProcessor requests, long now)
{
    private const int MaxPerStep = 256;
    private const int Unlimited = 1_000_000;

    /// <summary>Milliseconds between the steps of one search.</summary>
    private const int Pause = 5;

    private readonly List<byte[]> _collectable = [];
    private readonly ByteBuffer _body = new();
    private readonly Queue<byte[]> _released = [];
    private long _nextSearch = now + options.ContainerCheckInterval;
    private long _releasedAt = long.MaxValue;
    private int _collected;
    private int _found;
    private bool _hasMoreToCheck;

    /// <summary>Monotonic ms at which <see cref="Tick"/> is due.</summary>
    public long NextDeadline => Math.Min(_nextSearch, _releasedAt);

    /// <summary>Deletes an unused placeholder in the next step. A search would free the reserve too late.</summary>
    public void DeleteSoon(ReadOnlySpan<byte> path, long now)
    {
        if (!path.IsEmpty && _released.Count < MaxPerStep)
        {
            _released.Enqueue(path.ToArray());
            _releasedAt = Math.Min(_releasedAt, now);
        }
    }

    /// <summary>Does the work that is due.</summary>
    public void Tick(Now now)
    {
        while (_released.Count > 0 && requests.HasCapacity)
        {
            Delete(_released.Dequeue());
        }

        _releasedAt = _released.Count > 0 ? now.Monotonic + Pause : long.MaxValue;
        if (now.Monotonic >= _nextSearch)
        {
            Collect(now);
        }
    }

    /// <summary>Searches for expired nodes and deletes the first of them. The others follow in further steps.</summary>
    public void Collect(Now now)
    {
        if (_collected == _collectable.Count)
        {
            _collectable.Clear();
            _collected = 0;
            _hasMoreToCheck = state.Tree.FindCollectable(now.Wall, Math.Min(MaxPerStep, options.ContainerMaxPerCheck - _found), _collectable);

            // With a limit, a program that uses new names of locks any faster would fill the servers' memory.
            _found += options.ContainerMaxPerCheck < Unlimited ? _collectable.Count : 0;
        }

        while (_collected < _collectable.Count && requests.HasCapacity)
        {
            Delete(_collectable[_collected++]);
        }

        if (_collected < _collectable.Count || (_hasMoreToCheck && _found < options.ContainerMaxPerCheck))
        {
            _nextSearch = now.Monotonic + Pause;
            return;
        }

        _found = 0;
        _nextSearch = now.Monotonic + options.ContainerCheckInterval;
    }

    /// <summary>Deletes a node, and the ancestors that exist only for locks. Those with other children stay.</summary>
    private void Delete(ReadOnlySpan<byte> path)
    {
        do
        {
            _body.Clear();
            new JuteWriter(_body).WriteBuffer(path);
            requests.Submit(new(0, 0, OpCode.DeleteContainer, Credentials.Server, _body.Written.ToArray()));
            path = path[..path.LastIndexOf((byte)'/')];
        }
        while (!path.IsEmpty && state.Tree.TryFind(path, out var node)
            && Placeholder.IsUnwritten(node.StoredKind, node.StoredLifetime, node.Stat));
    }
}

/// <summary>Expires the sessions whose clients have not been active within the session timeout.</summary>
/// <param name="sessions">The sessions.</param>
/// <param name="forgiveness">Milliseconds for which no session expires after the host ran late.</param>
/// <param name="requests">Processes the ends of sessions.</param>
/// <param name="since">Monotonic ms at which this leadership began.</param>
internal sealed class SessionExpiry(SessionTracker sessions, int forgiveness, IInternalRequestProcessor requests, long since)
{
    /// <summary>Expiry is postponed each time that this number of clients has reconnected after an election.</summary>
    private const int ReconnectBatch = 100;

    /// <summary>The time after an election in ms, after which reconnecting clients no longer postpone expiry.</summary>
    private const int MaxReconnectTime = 60_000;

    private readonly List<long> _expired = [];
    private long _notBefore;
    private int _batches;
    private long? _lastBatchAt;

    /// <summary>Monotonic ms at which <see cref="Tick"/> is due.</summary>
    public long NextDeadline => sessions.NextDeadline is { } expiry ? Math.Max(expiry, _notBefore) : long.MaxValue;

    /// <summary>Expires no session for a while: the host ran late, and messages of active clients may wait in its queue.</summary>
    public void Postpone(long now) => _notBefore = Math.Max(_notBefore, now + forgiveness);

    /// <summary>
    /// Call it after a session was attached. While many clients reconnect after an election, other clients may still be waiting to be accepted.
    /// Expiring their sessions would release their locks, and cause even more load when they all create new sessions.
    /// </summary>
    public void OnAttached(long now)
    {
        if (sessions.ReattachedCount / ReconnectBatch > _batches && now - since < MaxReconnectTime)
        {
            // A client that an overloaded server has ignored tries the next server after up to a third of its session timeout. A session that is about to
            // expire has a timeout of at most the time since the election. So if clients reconnect quickly, allow a third of that time for their retries.
            var retryTime = now - _lastBatchAt < forgiveness ? (now - since) / 3 : 0;
            (_batches, _lastBatchAt) = (_batches + 1, now);
            Postpone(Math.Max(now, Math.Min(now + retryTime, since + MaxReconnectTime - forgiveness)));
        }
    }

    /// <summary>Ends the sessions that have expired.</summary>
    public void Tick(long now)
    {
        if (now < _notBefore)
        {
            return;
        }

        sessions.CollectExpired(now, _expired);
        foreach (var session in _expired)
        {
            End(session);
        }

        _expired.Clear();
    }

    /// <summary>Ends a session even if its client is active.</summary>
    public void End(long session)
    {
        // From now on the session's requests fail, although the closeSession request may have to wait.
        if (sessions.SetClosing(session))
        {
            requests.Submit(new WriteRequest(session, 0, OpCode.CloseSession, Credentials.Server, default));
        }
    }
}
