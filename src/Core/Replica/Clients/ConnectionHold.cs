using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Decides which connections stay open while this server changes its leader, and which of their pending writes the
/// next leader's history contains. In every doubtful case it closes the connection.
/// </summary>
/// <remarks>
/// <para>
/// A held client receives nothing, because any frame would make it trust its session for longer. Its frames wait, its
/// watches stay registered, and its replies and events collect in its output.
/// </para>
/// <para>
/// The old leader's outcomes are lost, so transactions are matched with pending writes by session and cxid. This needs
/// a log that shows which connection has the session: each attach is logged as a renewal.
/// </para>
/// <para>
/// <see cref="ClientRequestProcessor"/> ends the hold after a sync at the next leader. By then each pending write is
/// applied, or can no longer take effect and is submitted again.
/// </para>
/// These connections close at once: read-only ones, those whose first sync after a reconnect is pending, those of an
/// unlisted server, and all when the ensemble becomes a standby. DIFF and TRUNC keep held connections.
/// </remarks>
internal sealed class ConnectionHold(ConnectedClients connections)
{
    /// <summary>The ms after which a hold ends, unless an election progresses. It is then checked again.</summary>
    public const int MaxTime = 2_000;

    /// <summary>The maximum number of holds that a step ends, so that heartbeats are answered in between.</summary>
    public const int BatchSize = 256;

    private const int BatchPause = 10;
    private const int SyncCheckInterval = 500;

    private readonly PriorityQueue<ConnectedClient, (long Until, ConnectionId Id)> _ends = new();
    private readonly HashSet<int> _xids = [];
    private Queue<ConnectedClient> _withoutSync = new();
    private long _nextBatch = long.MinValue;

    /// <summary>Monotonic ms at which <see cref="Tick"/> is due, or null.</summary>
    public long? NextDeadline => _withoutSync.Count > 0 ? _nextBatch
        : _ends.TryPeek(out _, out var end) ? Math.Max(end.Until, _nextBatch)
        : null;

    /// <summary>The held clients, by connection id.</summary>
    public List<ConnectedClient> Clients =>
        [.. _ends.UnorderedItems.Where(e => IsCurrent(e.Element, e.Priority.Until)).Select(e => e.Element)
            .Distinct().OrderBy(static c => c.Id)];

    /// <summary>Holds a client whose leader is lost. A hold in progress continues, and is not extended.</summary>
    /// <returns>False if the connection must be closed.</returns>
    public bool TryBegin(ConnectedClient client, long now)
    {
        if (client.IsHeld)
        {
            return true;
        }

        // The sync at the end of a hold counts as activity. It must not keep the session of a dead client alive.
        var isSilent = now - client.LastActive > 2L * client.Timeout / 3;
        if (client.IsReadOnly || client.IsSuperseded || client.AwaitsEarlierWrites || isSilent || !CanMatch(client))
        {
            return false;
        }

        // A leader waits for two thirds of the timeout after this server has stopped serving. If the hold fails, the
        // client needs the rest of that time to reach another server. A slow sync leaves it at least a sixth.
        client.HoldLimit = now + (client.Timeout / 4);
        Continue(client, now);
        return true;
    }

    /// <summary>Handles a transaction for which the present leader has reported no client of this server.</summary>
    /// <returns>The held client whose first pending write it is, or null.</returns>
    public ConnectedClient? Match(in TxnHeader header)
    {
        if (connections.FindSession(header.SessionId) is not { } client)
        {
            return null;
        }

        if (!client.IsHeld)
        {
            // Writes of the session's earlier connections are expected until the client's first sync is complete.
            client.IsSuperseded |= header.Type == OpCode.CreateSession || !client.AwaitsEarlierWrites;
            return null;
        }

        var at = FindFirstWrite(client);
        if (at < 0 || !IsResultOf(header, client.Pipeline[at]))
        {
            // The session has moved or ends, or the leader has refused an earlier write without a transaction. That
            // write must not be submitted again, because it would take effect after this one.
            connections.Close(client, "its session has changed during an election", CloseCause.Unavailable);
            return null;
        }

        for (var i = 0; i < at; i++)
        {
            // The leader has handled these syncs before the write.
            ref var pending = ref client.Pipeline[i];
            if (pending.Kind == PendingReplyKind.Leader)
            {
                pending = pending with { Kind = PendingReplyKind.OutcomeKnown };
            }
        }

        return client;
    }

    /// <summary>Begins to submit the syncs of all held clients to a new leader.</summary>
    public void OnLeader(LeaderLink leader, long now)
    {
        _withoutSync = new(Clients);
        SubmitSyncs(leader, now);
    }

    /// <summary>Submits further syncs, and closes the connections that have been held for too long.</summary>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="expectsLeader">Whether this server has chosen a leader, or is connected to a quorum.</param>
    /// <param name="leader">The leader, if this server serves again.</param>
    public void Tick(long now, bool expectsLeader, LeaderLink? leader)
    {
        SubmitSyncs(leader, now);
        for (var closed = 0; _ends.TryPeek(out var client, out var end) && end.Until <= now;)
        {
            _ends.Dequeue();
            if (!IsCurrent(client, end.Until))
            {
                continue;
            }

            if (leader is not null && client.HoldLimit + (client.Timeout / 4) is var limit && now < limit)
            {
                // Thousands of syncs take time, but far less than as many reconnects.
                client.HeldUntil = Math.Min(now + SyncCheckInterval, limit);
                _ends.Enqueue(client, (client.HeldUntil.Value, client.Id));
            }
            else if (expectsLeader && now < client.HoldLimit)
            {
                // Elections are slow when the servers are overloaded, and reconnects would add to that load.
                Continue(client, now);
            }
            else
            {
                connections.Close(client, "this server has lost its leader", CloseCause.Routine);
                if (++closed == BatchSize)
                {
                    _nextBatch = now + BatchPause;
                    return;
                }
            }
        }
    }

    /// <summary>Closes all held connections.</summary>
    public void CloseAll(string reason)
    {
        if (_ends.Count > 0)
        {
            Clients.ForEach(client => connections.Close(client, reason, CloseCause.Routine));
            _ends.Clear();
        }
    }

    private void SubmitSyncs(LeaderLink? leader, long now)
    {
        if (leader is null)
        {
            _withoutSync.Clear();
            return;
        }

        for (var i = 0; i < BatchSize && _withoutSync.TryDequeue(out var client); i++)
        {
            if (client.Phase != ClientPhase.Closed)
            {
                // Unlike an attach, a sync cannot take back a session that has moved to another server.
                leader.Submit(client, new WriteRequest(client.SessionId, 0, OpCode.Sync, client.Credentials, default));
            }
        }

        _nextBatch = _withoutSync.Count > 0 ? now + BatchPause : now;
    }

    private void Continue(ConnectedClient client, long now)
    {
        client.HeldUntil = Math.Min(now + MaxTime, client.HoldLimit);
        _ends.Enqueue(client, (client.HeldUntil.Value, client.Id));
    }

    private static bool IsCurrent(ConnectedClient client, long until) =>
        client.HeldUntil == until && client.Phase != ClientPhase.Closed;

    private static bool IsPendingWrite(in PendingReply pending) =>
        pending.Kind == PendingReplyKind.Leader && pending.Type != OpCode.Sync;

    private static bool IsResultOf(in TxnHeader header, in PendingReply write) =>
        header.Cxid == write.Xid && header.Type != OpCode.CreateSession
        && (header.Type == OpCode.CloseSession) == (write.Type == OpCode.CloseSession);

    private static int FindFirstWrite(ConnectedClient client)
    {
        for (var i = 0; i < client.Pipeline.Count; i++)
        {
            if (IsPendingWrite(client.Pipeline[i]))
            {
                return i;
            }
        }

        return -1;
    }

    /// <summary>Whether its cxid identifies each pending write. The leader's own transactions have cxid 0.</summary>
    private bool CanMatch(ConnectedClient client)
    {
        _xids.Clear();
        for (var i = 0; i < client.Pipeline.Count; i++)
        {
            ref var pending = ref client.Pipeline[i];
            if (IsPendingWrite(pending)
                && (pending.Xid == 0 || (WriteRequestFormat.IsWrite(pending.Type) && !_xids.Add(pending.Xid))))
            {
                return false;
            }
        }

        return true;
    }
}
