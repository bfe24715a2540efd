using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Events;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>A client connected to this server.</summary>
internal sealed class ConnectedClient(ConnectionId id, Credentials caller, int keptResults = 0)
{
    public ConnectionId Id { get; } = id;

    /// <summary>The number of replies that its session caches, for writes that are sent again; 0 when the client never resends writes.</summary>
    public int ReplyCacheSize { get; } = keptResults;

    /// <summary>The identities that the client has proven so far.</summary>
    public Credentials Credentials { get; set; } = caller;

    /// <summary>The last <see cref="Credentials"/> that satisfied the required schemes; null when none did, or no scheme is required.</summary>
    public Credentials? AuthenticatedAs { get; set; }

    /// <inheritdoc cref="ReplicaInput.ConnectionOpened.Name"/>
    public ClientName? Name { get; set; }

    /// <summary>Its name and identities for reports; null until its session is open.</summary>
    public SessionClient? Description { get; set; }

    public ClientPhase Phase { get; set; }

    public long SessionId { get; set; }

    /// <summary>The session's timeout in ms.</summary>
    public int Timeout { get; set; }

    /// <summary>The readOnly flag of the ConnectRequest; null when the client is too old to have one.</summary>
    public bool? RequestedReadOnly { get; set; }

    /// <summary>Whether the session is read-only. This server serves it without a leader.</summary>
    public bool IsReadOnly { get; set; }

    /// <summary>
    /// Whether the client is connected through a gateway, as .NET clients are. Such a client expects every watch event that has a zxid to be followed by
    /// the event's ordinal.
    /// </summary>
    public bool IsNative { get; init; }

    /// <summary>Whether its events include their positions, because it has asked to resume watches from a position.</summary>
    public bool SendsEventPositions { get; set; }

    /// <summary>Whether the client is ClickHouse, which is recognized because it has read a node of <see cref="ClickHouseFeatures"/>. Its multiReads have a different result format, and may set watches.</summary>
    public bool UsesKeeperDialect { get; set; }

    /// <summary>Whether it has a read-only session on a standby server, and <see cref="ClickHouseFilter"/> checks its reads.</summary>
    public bool MayBeClickHouse { get; set; }

    /// <summary>Whether its last request waits for the host: for the log, or for the evaluation of a SASL token. Later frames wait in <see cref="EarlyFrames"/>.</summary>
    public bool AwaitsHost { get; set; }

    /// <summary>Whether the first of its <see cref="EarlyFrames"/> waits until many children are sorted.</summary>
    public bool AwaitsSorting { get; set; }

    /// <summary>Whether its requests wait behind a sync, for the writes of its session's earlier connections.</summary>
    public bool AwaitsEarlierWrites { get; set; }

    /// <summary>Whether the log shows that another connection has used the session since this one opened it.</summary>
    public bool IsSuperseded { get; set; }

    /// <summary>Monotonic ms at which the client was last known to be alive.</summary>
    public long LastActive { get; set; }

    /// <summary>The latest value of <see cref="HeldUntil"/> while this server has no leader.</summary>
    public long HoldLimit { get; set; }

    /// <summary>Monotonic ms at which its <see cref="ConnectionHold"/> times out; null if it is not held.</summary>
    public long? HeldUntil { get; set; }

    public bool IsHeld => HeldUntil is not null;

    /// <summary>Whether <see cref="Output"/> was begun during a hold, and may be sent only after that hold.</summary>
    public bool IsOutputHeld { get; set; }

    /// <summary>The read of the log for a pending request to resume watches; null until that read is requested.</summary>
    public PendingLogRead? PendingLogRead { get; set; }

    /// <summary>The search of the log for a pending history request; null until that search is requested.</summary>
    public PendingHistoryRead? PendingHistoryRead { get; set; }

    /// <summary>Pending requests, in order.</summary>
    public Deque<PendingReply> Pipeline { get; } = new();

    /// <summary>
    /// Frames that cannot be processed yet: the session is not open, an earlier request waits for the host, or the client has not read its replies.
    /// </summary>
    public Deque<ReadOnlyMemory<byte>> EarlyFrames { get; } = new();

    /// <summary>The bytes of its pending requests and waiting frames.</summary>
    public long WaitingBytes { get; set; }

    /// <summary>Whether the host was asked to stop reading from it.</summary>
    public bool IsPaused { get; set; }

    /// <summary>The frames to send at the end of this step, or null.</summary>
    public ByteBuffer? Output { get; set; }

    /// <summary>Bytes sent in earlier steps that the client has not received yet, as far as the host has reported.</summary>
    public long UndrainedBytes { get; set; }

    /// <summary>Whether the host was asked to report when the client has received the <see cref="UndrainedBytes"/>. Until then the client's frames wait in <see cref="EarlyFrames"/>.</summary>
    public bool AwaitsDrain { get; set; }

    /// <summary>Why it is closed at the end of this step, or null.</summary>
    public string? CloseReason { get; set; }

    public CloseCause CloseCause { get; set; }

    /// <summary>Monotonic ms by which the ConnectRequest must have arrived, or a leader must be found.</summary>
    public long HandshakeDeadline { get; set; }

    /// <summary>The last zxid that it has seen on another server, while it is <see cref="ClientPhase.AwaitingChanges"/>.</summary>
    public long LastZxidSeen { get; set; }

    /// <summary>The ConnectRequest. It is kept until the session is open, because another leader may have to handle it.</summary>
    public ReadOnlyMemory<byte> ConnectRequest { get; set; }
}

/// <summary>The phase of a client's connection.</summary>
internal enum ClientPhase
{
    /// <summary>It has not sent its ConnectRequest yet.</summary>
    Connecting,

    /// <summary>It has asked for a session, and this server has no leader; frames wait.</summary>
    AwaitingLeader,

    /// <summary>It has asked for a session, and has seen changes that this server has not applied yet; frames wait.</summary>
    AwaitingChanges,

    /// <summary>Its session is being created or re-attached; frames wait.</summary>
    Establishing,

    /// <summary>It is served.</summary>
    Open,

    /// <summary>Further frames are ignored. It closes after its last reply.</summary>
    Draining,

    /// <summary>It is closed.</summary>
    Closed,
}

/// <summary>What a pending reply waits for.</summary>
internal enum PendingReplyKind
{
    /// <summary>The leader: a write, a sync or a closeSession.</summary>
    Leader,

    /// <summary>The replies before it, then the log: for resumed watches, or for a node's history. It is the last pending reply of its client.</summary>
    Log,

    /// <summary>The host, which evaluates a SASL token. It is the last pending reply of its client.</summary>
    Authentication,

    /// <summary>Only the replies before it: the leader has reported the outcome of a request without a transaction of its own.</summary>
    OutcomeKnown,

    /// <summary>Only the replies before it. The read is executed then.</summary>
    Read,

    /// <summary>The replies before it, and a confirmation of the leader. The read is executed then.</summary>
    LinearizableRead,

    /// <summary>Only the replies before it.</summary>
    Ready,

    /// <summary>Only the replies before it. The connection closes after it.</summary>
    ReadyThenClose,
}

/// <summary>A request with a reply that must wait.</summary>
/// <param name="Kind">What it waits for.</param>
/// <param name="Xid">The request's number.</param>
/// <param name="Type">The operation.</param>
/// <param name="Error">The result, for <see cref="PendingReplyKind.Ready"/> and <see cref="PendingReplyKind.OutcomeKnown"/>.</param>
/// <param name="Body">The body of the request, if it is still needed; for <see cref="PendingReplyKind.Ready"/> the body of the reply.</param>
/// <param name="Bytes">The bytes that count for the limits.</param>
/// <param name="Ticket">The ticket of a <see cref="PendingReplyKind.LinearizableRead"/> in <see cref="LinearizableReads"/>.</param>
/// <param name="HasKeeperWrites">Whether <see cref="ClickHouseReplies"/> derives the reply to a write from <paramref name="Body"/>.</param>
internal readonly record struct PendingReply(
    PendingReplyKind Kind, int Xid, OpCode Type, ErrorCode Error = ErrorCode.Ok, ReadOnlyMemory<byte> Body = default,
    int Bytes = 0, long Ticket = 0, bool HasKeeperWrites = false)
{
    /// <summary>For a request to the leader: the client's identities when it sent the request.</summary>
    public Credentials? Who { get; init; }

    /// <summary>Whether the request is a <see cref="ConditionalCreate"/>.</summary>
    public bool IsConditional { get; init; }
}
