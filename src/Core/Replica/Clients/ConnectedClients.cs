using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sessions;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// The clients connected to this server: their pending requests, their watches, and the frames to send to them. It limits how much they may have pending.
/// </summary>
/// <remarks>
/// All frames that a step writes to one client become one effect. Frames are written where their order is decided: a watch event precedes every reply that shows its change. The buffers are shared by all
/// clients, and reused in the next step.
/// <para>The server stops reading from a connection with 1,000 pending requests, or with 4 MiB or two frames of them.
/// It closes the connection at 16 times that number, or at four times those bytes plus 16 MiB. At the limit of all
/// connections, it stops reading from clients that send more, until a quarter of the requests is answered.</para>
/// <para>The replies to the reads between two pending writes may take a quarter of clientMemory (16 to 128 MiB) or four
/// frames; beyond that the connection closes. A connection may watch 1,000,000 paths; a further read gets
/// Throttled.</para>
/// </remarks>
internal sealed class ConnectedClients : IWatchSink
{
    private const int MaxSpareBuffers = 256;
    private const int MaxSpareBytes = 8 * 1024 * 1024;

    /// <summary>The lower and upper bounds of <see cref="EventBytesLimit"/>.</summary>
    private const int MinEventBytes = 4 * 1024 * 1024;
    private const int MaxEventBytes = 64 * 1024 * 1024;

    /// <summary>A client with fewer bytes of events than this is never closed because of its share of <see cref="EventBytesLimit"/>.</summary>
    private const int MinEventBytesOfClient = 16 * 1024;
    public const int StateConnected = 3;
    private const long NoZxid = -1;

    private readonly ClientRequestLimits _limits;
    private readonly int _maxUndrainedBytes;
    private readonly bool _skipAcl;
    private readonly Dictionary<ConnectionId, ConnectedClient> _clients = [];
    private readonly Dictionary<long, ConnectedClient> _bySession = [];
    private readonly Deque<ConnectedClient> _connecting = new();
    private readonly Deque<ConnectedClient> _awaitingLeader = new();
    private readonly List<ConnectedClient> _awaitingChanges = [];
    private readonly List<ConnectedClient> _paused = [];
    private readonly List<ConnectedClient> _withOutput = [];
    private readonly List<ConnectedClient> _closing = [];
    private readonly HashSet<ConnectedClient> _flooded = [];
    private readonly List<ReplicaEffect.PauseReading> _pauses = [];
    private readonly List<ReplicaEffect.ClientIdentified> _identified = [];
    private readonly Stack<ByteBuffer> _spareBuffers = new();
    private readonly List<ByteBuffer> _sent = [];
    private Zxid _lastChecked;
    private long _eventBytes;
    private long _spareBytes;

    public ConnectedClients(ReplicaOptions options)
    {
        _limits = new ClientRequestLimits(options);
        _maxUndrainedBytes = options.MaxUntakenBytes;
        _skipAcl = options.SkipAcl;
        Watches = new WatchManager(this);
        ReplyLimit = new ReplyLimit(options);
    }

    /// <summary>Limits the size of replies.</summary>
    public ReplyLimit ReplyLimit { get; }

    /// <summary>The clients' watches. A client's watches are removed with its connection.</summary>
    public WatchManager Watches { get; }

    public FirstContender FirstContender { get; } = new();

    /// <summary>Samples of the clients' operations.</summary>
    public TrafficSamplers Traffic { get; } = new();

    /// <inheritdoc cref="SessionTracker.Revoked"/>
    public Dictionary<long, long> Revoked { get; } = [];

    /// <summary>Connections.</summary>
    public int Count => _clients.Count;

    /// <summary>The number of pending requests, and of frames that arrived before their session was open.</summary>
    public int Waiting { get; private set; }

    /// <summary>The size of these requests and frames in bytes.</summary>
    public long WaitingBytes { get; private set; }

    /// <summary>Connections that are not read because all clients together have too much pending.</summary>
    public int PausedCount => CanResume ? 0 : _paused.Count;

    /// <summary>Whether any client waits for a reply.</summary>
    public bool HasPendingRequests =>
        _clients.Values.Any(static c => c.IsHeld || c.Pipeline.Count > 0 || c.EarlyFrames.Count > 0);

    /// <summary>Monotonic ms at which <see cref="CloseTimedOut"/> is due, or null.</summary>
    public long? NextDeadline
    {
        get
        {
            var next = long.MaxValue;
            next = _connecting.Count > 0 ? _connecting[0].HandshakeDeadline : next;
            next = _awaitingLeader.Count > 0 ? Math.Min(next, _awaitingLeader[0].HandshakeDeadline) : next;
            next = _awaitingChanges.Count > 0 ? Math.Min(next, _awaitingChanges[0].HandshakeDeadline) : next;
            return next == long.MaxValue ? null : next;
        }
    }

    /// <summary>
    /// The limit for the total size of the watch events of one step. Above it, clients with more than an equal share of this limit are disconnected. Until
    /// the events are sent, they take up to three times their size in memory.
    /// </summary>
    private int EventBytesLimit => (int)Math.Clamp(ReplyLimit.Memory, MinEventBytes, MaxEventBytes);

    private bool CanResume => Waiting <= _limits.Requests / 4 * 3 && WaitingBytes <= _limits.Bytes / 4 * 3;

    public void Open(ConnectionId id, Credentials caller, long now, int replyCacheSize = 0, bool isNative = false)
    {
        var client = new ConnectedClient(id, caller, replyCacheSize) { HandshakeDeadline = now + _limits.HandshakeTimeout, IsNative = isNative };
        Invariant.That(_clients.TryAdd(id, client), $"connection {id} was opened twice");
        _connecting.Add(client);
    }

    public ConnectedClient? Find(ConnectionId id) => _clients.GetValueOrDefault(id);

    public ConnectedClient? FindSession(long sessionId) => _bySession.GetValueOrDefault(sessionId);

    /// <summary>The clients that have a session, by session id.</summary>
    public IEnumerable<ConnectedClient> OpenBySession() => _bySession.OrderBy(static s => s.Key).Select(static s => s.Value);

    /// <summary>Registers the client as its session's connection to this server.</summary>
    public void Bind(ConnectedClient client) => _bySession.Add(client.SessionId, client);

    /// <summary>Updates the description of a client that has opened its session or has authenticated.</summary>
    public void Identify(ConnectedClient client, Zxid applied)
    {
        var next = SessionClients.Of(client.SessionId, client.Name ?? ClientName.None, client.Credentials);
        if (client.Description?.Identities.SequenceEqual(next.Identities) == true)
        {
            return;
        }

        client.Description = next with { Opened = client.Description?.Opened ?? applied.Value, Since = applied.Value };
        if (client is { Name: not null, IsReadOnly: false })
        {
            _identified.Add(new(client.Description));
        }
    }

    /// <summary>See <see cref="ReplicaInput.RevokeSession"/>.</summary>
    public void Revoke(long session, SessionTable existing, long now)
    {
        Revoked.TryAdd(session, now);
        foreach (var ended in Revoked.Keys.Where(s => !existing.Contains(s)))
        {
            Revoked.Remove(ended);
        }

        if (FindSession(session) is { } client)
        {
            Close(client, "the administrator has ended the session", CloseCause.Routine);
        }
    }

    /// <summary>Adds a reply to the client's pending ones, which are sent in this order.</summary>
    public void Enqueue(ConnectedClient client, in PendingReply pending, int bytes)
    {
        client.Pipeline.Add(pending with { Bytes = bytes });
        Account(client, 1, bytes);
    }

    public PendingReply Dequeue(ConnectedClient client)
    {
        var pending = client.Pipeline.RemoveFirst();
        Account(client, -1, -pending.Bytes);
        return pending;
    }

    public void EnqueueEarly(ConnectedClient client, ReadOnlyMemory<byte> frame)
    {
        client.EarlyFrames.Add(frame);
        Account(client, 1, frame.Length);
    }

    public ReadOnlyMemory<byte> DequeueEarly(ConnectedClient client)
    {
        var frame = client.EarlyFrames.RemoveFirst();
        Account(client, -1, -frame.Length);
        return frame;
    }

    /// <summary>Whether the client must receive what was sent to it before it gets more replies.</summary>
    public bool IsOutputFull(ConnectedClient client) => client.AwaitsDrain || client.UndrainedBytes + (client.Output?.Length ?? 0) >= _maxUndrainedBytes;

    /// <summary>The client has received everything that was sent to it.</summary>
    public void OnOutputDrained(ConnectedClient client)
    {
        SetAwaitsDrain(client, false);
        client.UndrainedBytes = 0;
    }

    /// <summary>Begins a frame to a client.</summary>
    /// <returns>The buffer to write the frame to. <see cref="EndFrame"/> must follow before another frame begins.</returns>
    public ByteBuffer BeginFrame(ConnectedClient client, out int start)
    {
        if (client.Output is null)
        {
            if (_spareBuffers.TryPop(out var spare))
            {
                _spareBytes -= spare.Capacity;
            }

            client.Output = spare ?? new ByteBuffer();
            client.IsOutputHeld = client.IsHeld;
            _withOutput.Add(client);
        }

        start = client.Output.BeginLength();
        return client.Output;
    }

    /// <summary>Ends a frame: writes its length in front of it.</summary>
    public static void EndFrame(ByteBuffer output, int start) => output.EndLength(start);

    /// <summary>Sends a reply that consists of its header.</summary>
    public void Send(ConnectedClient client, ReplyHeader header)
    {
        var output = BeginFrame(client, out var start);
        header.Write(new JuteWriter(output));
        EndFrame(output, start);
    }

    /// <summary>Closes a connection after the frames that were written to it.</summary>
    public void Close(ConnectedClient client, string reason, CloseCause cause = CloseCause.Refused)
    {
        if (client.Phase != ClientPhase.Closed)
        {
            Remove(client);
            (client.CloseReason, client.CloseCause) = (reason, cause);
            _closing.Add(client);
        }
    }

    /// <summary>The host has lost the connection: what was written to it is discarded.</summary>
    public void Drop(ConnectedClient client)
    {
        Remove(client);
        if (client.Output is { } output)
        {
            client.Output = null;
            _withOutput.Remove(client);
            Return(output);
        }
    }

    /// <summary>
    /// Closes the connections for which watch events of a transaction were dropped, before these clients get a reply that shows the transaction's changes.
    /// Events are dropped because deleting a large subtree can cause 14 MB of events for each recursive watch, and a server has neither the memory nor the
    /// time for hundreds of such watches. A disconnected client resumes its watches as after any lost connection.
    /// </summary>
    public void CloseFlooded()
    {
        foreach (var client in _flooded)
        {
            Close(client, "a transaction has too many watch events");
        }

        _flooded.Clear();
    }

    /// <summary>Whether <see cref="CloseFlooded"/> will close the client.</summary>
    public bool IsFlooded(ConnectedClient client) => _flooded.Contains(client);

    /// <summary>Closes all connections, in the order of their ids.</summary>
    public void CloseAll(string reason)
    {
        foreach (var client in SortedById())
        {
            Close(client, reason, CloseCause.Routine);
        }
    }

    /// <summary>Closes the connections with an open session, in the order of their ids. Their clients reconnect and get new passwords.</summary>
    public void CloseOpen(string reason)
    {
        foreach (var client in SortedById().Where(static c => c.Phase == ClientPhase.Open))
        {
            Close(client, reason, CloseCause.Routine);
        }
    }

    /// <summary>Lets a client that asks for a session wait for a leader, for a limited time.</summary>
    public void AwaitLeader(ConnectedClient client, long now)
    {
        client.Phase = ClientPhase.AwaitingLeader;
        client.HandshakeDeadline = now + _limits.LeaderWaitTimeout;
        _awaitingLeader.Add(client);
    }

    /// <summary>Removes and returns the clients that wait for a leader, in the order of their arrival.</summary>
    public IReadOnlyList<ConnectedClient> TakeAwaitingLeader()
    {
        var taken = new List<ConnectedClient>();
        while (_awaitingLeader.Count > 0)
        {
            if (_awaitingLeader.RemoveFirst() is { Phase: ClientPhase.AwaitingLeader } client)
            {
                taken.Add(client);
            }
        }

        return taken;
    }

    /// <summary>Lets a client that asks for a session wait until this server has applied what the client has seen, for a limited time.</summary>
    public void AwaitChanges(ConnectedClient client, long seen, long now)
    {
        client.Phase = ClientPhase.AwaitingChanges;
        client.LastZxidSeen = seen;
        client.HandshakeDeadline = now + _limits.CatchUpWaitTimeout;
        _awaitingChanges.Add(client);
    }

    /// <summary>
    /// Removes and returns the first client in <see cref="AwaitChanges"/> whose last seen zxid is now applied; null if there is no such client.
    /// </summary>
    public ConnectedClient? TakeAwaitingChanges(Zxid applied)
    {
        // A client waits only for transactions that are not applied yet. So one search per applied transaction is enough, however many clients arrive.
        if (applied == _lastChecked)
        {
            return null;
        }

        for (var i = 0; i < _awaitingChanges.Count; i++)
        {
            if (_awaitingChanges[i] is { Phase: ClientPhase.AwaitingChanges } client && client.LastZxidSeen <= applied.Value)
            {
                _awaitingChanges.RemoveAt(i);
                return client;
            }
        }

        _lastChecked = applied;
        return null;
    }

    /// <summary>
    /// Closes the connections that have a session, in the order of their ids. Clients that are still creating a session wait for the next leader.
    /// </summary>
    /// <param name="reason">For the log.</param>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="staysOpen">Selects connections that are not closed.</param>
    public void CloseSessions(string reason, long now, Predicate<ConnectedClient> staysOpen)
    {
        foreach (var client in SortedById())
        {
            if (client.Phase == ClientPhase.Establishing)
            {
                AwaitLeader(client, now);
            }
            else if (client.Phase is ClientPhase.Open or ClientPhase.Draining && !staysOpen(client))
            {
                Close(client, reason, CloseCause.Routine);
            }
        }
    }

    /// <summary>Closes connections that have not asked for a session in time, and those that have waited too long for a leader or for changes.</summary>
    public void CloseTimedOut(long now)
    {
        while (_awaitingLeader.Count > 0 && (_awaitingLeader[0].Phase != ClientPhase.AwaitingLeader || _awaitingLeader[0].HandshakeDeadline <= now))
        {
            var client = _awaitingLeader.RemoveFirst();
            if (client.Phase == ClientPhase.AwaitingLeader)
            {
                Close(client, "this server has no leader; try another server", CloseCause.Unavailable);
            }
        }

        while (_awaitingChanges is [var first, ..] && (first.Phase != ClientPhase.AwaitingChanges || first.HandshakeDeadline <= now))
        {
            _awaitingChanges.RemoveAt(0);
            if (first.Phase == ClientPhase.AwaitingChanges)
            {
                Close(first, $"the client has seen 0x{first.LastZxidSeen:x}, and this server has not; it must try another server");
            }
        }

        while (_connecting.Count > 0 && (_connecting[0].Phase != ClientPhase.Connecting || _connecting[0].HandshakeDeadline <= now))
        {
            var client = _connecting.RemoveFirst();
            if (client.Phase == ClientPhase.Connecting)
            {
                var reason = $"no ConnectRequest arrived within {_limits.HandshakeTimeout} ms";
                Close(client, reason, CloseCause.Unavailable);
            }
        }
    }

    /// <summary>Asks the host to stop reading from a client if it has too much pending, or if all clients together have too much pending.</summary>
    public void PauseIfNeeded(ConnectedClient client)
    {
        if (client.Phase == ClientPhase.Closed)
        {
            return;
        }

        var waiting = client.Pipeline.Count + client.EarlyFrames.Count;
        if (waiting > _limits.RequestsBeforeClose || client.WaitingBytes > _limits.BytesBeforeClose)
        {
            Close(client, $"{waiting} requests of {client.WaitingBytes} bytes are pending, although the host was asked to pause the connection");
            return;
        }

        if (!client.IsPaused
            && (waiting >= _limits.RequestsPerConnection || client.WaitingBytes >= _limits.BytesPerConnection
                || Waiting >= _limits.Requests || WaitingBytes >= _limits.Bytes))
        {
            client.IsPaused = true;
            _paused.Add(client);
            _pauses.Add(new ReplicaEffect.PauseReading(client.Id, true));
        }
    }

    /// <summary>Asks the host to read from paused clients again, once enough requests are answered.</summary>
    public void ResumeIfPossible()
    {
        if (_paused.Count == 0 || !CanResume)
        {
            return;
        }

        var kept = 0;
        for (var i = 0; i < _paused.Count; i++)
        {
            var client = _paused[i];
            if (client.Phase == ClientPhase.Closed)
            {
                continue;
            }

            if (client.Pipeline.Count + client.EarlyFrames.Count > _limits.RequestsPerConnection / 2
                || client.WaitingBytes > _limits.BytesPerConnection / 2)
            {
                _paused[kept++] = client;
                continue;
            }

            client.IsPaused = false;
            _pauses.Add(new ReplicaEffect.PauseReading(client.Id, false));
        }

        _paused.RemoveRange(kept, _paused.Count - kept);
    }

    /// <summary>Begins a step: the host has carried out the effects of the previous one.</summary>
    public void Begin()
    {
        foreach (var output in _sent)
        {
            Return(output);
        }

        _sent.Clear();
    }

    /// <summary>Appends the effects of this step: frames, a refused read, then pauses, then closed connections.</summary>
    public void Flush(List<Effect> effects)
    {
        var held = 0;
        for (var i = 0; i < _withOutput.Count; i++)
        {
            var client = _withOutput[i];
            var output = client.Output!;
            if (client is { IsOutputHeld: true, IsHeld: true })
            {
                if (KeepsHeldOutput(client))
                {
                    _withOutput[held++] = client;
                    continue;
                }

                output.Clear();
            }

            var mustDrain = !client.AwaitsDrain && IsOutputFull(client);
            client.UndrainedBytes += output.Length;
            client.Output = null;
            if (output.Length > 0)
            {
                effects.Add(new ReplicaEffect.SendToClient(client.Id, output.WrittenMemory));
            }

            if (mustDrain)
            {
                SetAwaitsDrain(client, true);
                effects.Add(new ReplicaEffect.NotifyWhenDrained(client.Id));
            }

            _sent.Add(output);
        }

        ReplyLimit.Flush(effects);
        if (_identified.Count > 0)
        {
            effects.AddRange(_identified);
            _identified.Clear();
        }

        effects.AddRange(_pauses);
        foreach (var client in _closing)
        {
            var close = new ReplicaEffect.CloseConnection(client.Id, client.CloseReason!) { Cause = client.CloseCause };
            effects.Add(close);
        }

        _eventBytes = 0;
        _withOutput.RemoveRange(held, _withOutput.Count - held);
        _pauses.Clear();
        _closing.Clear();
    }

    bool IWatchSink.MayRead(long watcher, AclList acl) =>
        Visibility.IsPublic(acl)
        || new Visibility(Find(new ConnectionId(watcher))?.Credentials ?? Credentials.None, _skipAcl).MayRead(acl);

    void IWatchSink.Deliver(long watcher, WatchEventType type, ReadOnlySpan<byte> path, WatchEventPosition at)
    {
        if (Find(new ConnectionId(watcher)) is not { } client)
        {
            return;
        }

        // Drop the event if this step has produced too many events. The missed events that setWatches sends (ordinal End) are never dropped: the size of
        // the request limits their number, and after the reply the client would not notice a missing event.
        if (at.Ordinal != WatchEventPosition.End && _eventBytes > EventBytesLimit && client.Output?.Length > Math.Max(EventBytesLimit / _withOutput.Count, MinEventBytesOfClient))
        {
            _flooded.Add(client);
            Watches.Mute(watcher);
            return;
        }

        var output = BeginFrame(client, out var start);
        var writer = new JuteWriter(output);
        var sendsZxid = client.SendsEventPositions || (!client.IsNative && at.Ordinal != WatchEventPosition.End);
        new ReplyHeader(ReservedXid.Notification, sendsZxid ? at.Zxid.Value : NoZxid, ErrorCode.Ok).Write(writer);
        new WatcherEvent((int)type, StateConnected, path).Write(writer);

        // Only the .NET client caches replies. ZooKeeper's clients get no further bytes.
        if (type == WatchEventType.NodeDeleted && client.ReplyCacheSize > 0
            && FirstContender.OwnedBy(client.SessionId) is not 0 and var first)
        {
            writer.WriteInt(client.SendsEventPositions ? at.Ordinal : 0);
            writer.WriteLong(first);
        }
        else if (client.SendsEventPositions)
        {
            writer.WriteInt(at.Ordinal);
        }

        EndFrame(output, start);
        _eventBytes += output.Length - start;
        if (Traffic.Events.Selects(output.Length - start))
        {
            Traffic.Events.Add(client.Description!, path, output.Length - start);
        }
    }

    /// <summary>Closes a held client whose output exceeds its share of <see cref="EventBytesLimit"/>.</summary>
    /// <returns>False if the connection is closed. Its held output must be discarded then.</returns>
    private bool KeepsHeldOutput(ConnectedClient client)
    {
        var limit = Math.Max(EventBytesLimit / _withOutput.Count, MinEventBytesOfClient);
        if (client.Output!.Length > limit)
        {
            Close(client, $"its replies and events during an election exceed {limit} bytes", CloseCause.Unavailable);
        }

        return client.Phase != ClientPhase.Closed;
    }

    private List<ConnectedClient> SortedById()
    {
        var all = new List<ConnectedClient>(_clients.Values);
        all.Sort(static (a, b) => a.Id.CompareTo(b.Id));
        return all;
    }

    private void Remove(ConnectedClient client)
    {
        client.Phase = ClientPhase.Closed;
        _clients.Remove(client.Id);
        if (_bySession.TryGetValue(client.SessionId, out var bound) && bound == client)
        {
            _bySession.Remove(client.SessionId);
        }

        Account(client, -(client.Pipeline.Count + client.EarlyFrames.Count), -client.WaitingBytes);
        client.Pipeline.Clear();
        client.EarlyFrames.Clear();
        Watches.RemoveWatcher(client.Id.Value);
    }

    /// <summary>While a client does not read its replies, its requests do not count towards the limit for all clients. Such a client may never continue, and must not block the others.</summary>
    private void SetAwaitsDrain(ConnectedClient client, bool awaits)
    {
        if (client.AwaitsDrain != awaits)
        {
            var (requests, bytes) = (client.Pipeline.Count + client.EarlyFrames.Count, client.WaitingBytes);
            Account(client, -requests, -bytes);
            client.AwaitsDrain = awaits;
            Account(client, requests, bytes);
        }
    }

    private void Account(ConnectedClient client, int requests, long bytes)
    {
        if (!client.AwaitsDrain)
        {
            Waiting += requests;
            WaitingBytes += bytes;
        }

        client.WaitingBytes += bytes;
    }

    private void Return(ByteBuffer output)
    {
        // A large array is kept too. The runtime would return its pages, and fault them in again for the next reply.
        output.TruncateTo(0);
        if (_spareBuffers.Count < MaxSpareBuffers && _spareBytes + output.Capacity <= MaxSpareBytes)
        {
            _spareBytes += output.Capacity;
            _spareBuffers.Push(output);
        }
    }
}

/// <summary>Limits on what clients may have pending, derived from the options.</summary>
internal sealed class ClientRequestLimits(ReplicaOptions options)
{
    private const int MaxRequestsPerConnection = 1_000;

    /// <summary>Requests of all connections.</summary>
    public int Requests { get; } = options.MaxOutstandingRequests;

    /// <summary>Bytes of all connections' requests. It limits the memory when frames are large.</summary>
    public long Bytes { get; } = Math.Max(options.MaxOutstandingBytes, options.MaxFrame * 4L);

    /// <summary>Requests of one connection, beyond which it is paused.</summary>
    public int RequestsPerConnection { get; } = Math.Min(MaxRequestsPerConnection, options.MaxOutstandingRequests);

    /// <summary>Bytes of one connection's requests, beyond which it is paused.</summary>
    public long BytesPerConnection { get; } = Math.Max(4L * 1024 * 1024, options.MaxFrame * 2L);

    /// <summary>
    /// The number of requests of one connection that may wait in the host's queue. The replica may receive the content of a full queue twice before a
    /// pause takes effect, so twice this number must not exceed <see cref="RequestsBeforeClose"/>.
    /// </summary>
    public int QueuedRequestsPerConnection => RequestsPerConnection * 4;

    /// <summary>Bytes of one connection's requests that may wait in the host's queue.</summary>
    public long QueuedBytesPerConnection => BytesPerConnection;

    /// <summary>The number of pending requests above which a connection is closed. The limit allows for the requests that the host has read before it was asked to pause.</summary>
    public int RequestsBeforeClose => RequestsPerConnection * 16;

    /// <summary>Bytes of one connection's requests, beyond which it is closed.</summary>
    public long BytesBeforeClose => (BytesPerConnection * 4) + LocalRequestClassifier.MaxMultiRead;

    /// <summary>Milliseconds in which a client must send its ConnectRequest.</summary>
    public int HandshakeTimeout { get; } = Math.Max(10_000, options.TickTime * 5);

    /// <summary>
    /// Milliseconds for which a client that asks for a session waits while there is no leader. An election takes a fraction of this time. The wait is
    /// shorter than the client's own timeout for one server (a third of 4 s with three servers), so that the client has time left if the next server in
    /// its list hangs.
    /// </summary>
    public int LeaderWaitTimeout { get; } = 1_000;

    /// <summary>
    /// Milliseconds for which a client that asks for a session waits until this server has applied what the client has seen. Usually these changes are already in transit. If this server lags further
    /// behind, another server is the better choice.
    /// </summary>
    public int CatchUpWaitTimeout { get; } = 100;
}
