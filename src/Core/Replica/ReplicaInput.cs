using System.Net;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica;

/// <summary>An input of <see cref="ReplicaCore"/>.</summary>
internal abstract record ReplicaInput
{
    private ReplicaInput()
    {
    }

    /// <summary>An input of ZAB.</summary>
    /// <param name="Input">The input.</param>
    public sealed record Zab(ZabInput Input) : ReplicaInput;

    /// <summary>A client has connected. Its first frame must be a ConnectRequest.</summary>
    /// <param name="Connection">A number never used before in this process.</param>
    /// <param name="Address">The client's address, for <c>ip</c> ACLs; <see cref="IPAddress.None"/> for a client connected through a gateway.</param>
    /// <param name="Certificate">
    /// The subject of the client's verified certificate in RFC 2253's notation, for <c>x509</c> ACLs; null if the client has presented no certificate.
    /// </param>
    /// <param name="ReplyCacheSize">
    /// The number of replies to cache for a session that this client creates, so that the client can resend its writes. Such a client numbers its writes
    /// without gaps. At most <see cref="CachedReplies.MaxCount"/>. 0 disables the cache, as for all of ZooKeeper's own clients.
    /// </param>
    /// <param name="Credentials">The credentials that the host has determined; null when only address and certificate are known.</param>
    public sealed record ConnectionOpened(
        ConnectionId Connection,
        IPAddress Address,
        string? Certificate = null,
        int ReplyCacheSize = 0,
        Credentials? Credentials = null) : ReplicaInput
    {
        /// <summary>Its claim. Null if the host needs no <see cref="ReplicaEffect.ClientIdentified"/>.</summary>
        public ClientName? Name { get; init; }
    }

    /// <summary>The replica no longer follows a leader outside of this ensemble; see <see cref="ReplicaOptions.FollowsZooKeeper"/>.</summary>
    public sealed record StandbyEnded : ReplicaInput;

    /// <summary>Complete frames of one connection, without their length prefixes, in order. The replica owns the bytes from now on.</summary>
    /// <param name="Connection">The connection.</param>
    /// <param name="Frames">The frames.</param>
    public sealed record ClientFrames(ConnectionId Connection, IReadOnlyList<ReadOnlyMemory<byte>> Frames) : ReplicaInput;

    /// <summary>A client has received everything that was sent to it before <see cref="ReplicaEffect.NotifyWhenDrained"/>.</summary>
    /// <param name="Connection">The connection.</param>
    public sealed record OutputDrained(ConnectionId Connection) : ReplicaInput;

    /// <summary>The answer to <see cref="ReplicaEffect.ReadHistory"/>.</summary>
    /// <param name="Page">The changes found.</param>
    public sealed record HistoryRead(HistoryPageBuilder Page) : ReplicaInput;

    /// <summary>The host has evaluated a client's SASL token.</summary>
    /// <param name="Connection">The connection.</param>
    /// <param name="Answer">The answer to <see cref="ReplicaEffect.Authenticate"/>.</param>
    public sealed record Authenticated(ConnectionId Connection, SaslAnswer Answer) : ReplicaInput;

    /// <summary>A client's connection is lost. Its session remains until it expires or is attached again.</summary>
    /// <param name="Connection">The connection.</param>
    public sealed record ConnectionClosed(ConnectionId Connection) : ReplicaInput;

    /// <summary>A request of the host of atomic commit. The answer is a <see cref="ReplicaEffect.TransactionLogNotification"/>.</summary>
    /// <param name="Request">The request.</param>
    public sealed record TransactionLogCall(TransactionLogRequest Request) : ReplicaInput;

    /// <summary>
    /// For the root tree: the trees with unfinished atomic commit transactions that this server knows of. While this server leads, it refuses to delete such a
    /// tree (NotEmpty), unless the tree's node has data, which forces the deletion. The list is empty before the first such input.
    /// </summary>
    /// <param name="Names">The trees' names.</param>
    public sealed record TreesInUse(IReadOnlyCollection<string> Names) : ReplicaInput
    {
        /// <summary>Whether this server can run another tree. If not, it refuses to create one while it leads.</summary>
        public bool CanAddTree { get; init; } = true;

        /// <inheritdoc cref="DeletedTreeFloor.Bounds"/>
        internal IReadOnlyDictionary<Zxid, Epoch>? Epochs { get; init; }
    }

    /// <summary>
    /// For the root tree: the addresses of the servers, including this server and servers without a vote. They replace the address 0.0.0.0 in a
    /// reconfiguration request. Before the first such input, no address is known.
    /// </summary>
    /// <param name="Addresses">By server; not changed afterwards.</param>
    public sealed record ServerAddressesChanged(IReadOnlyDictionary<ServerId, IPAddress> Addresses) : ReplicaInput;

    /// <summary>The features of the other servers. Before the first such input, none lacks a feature.</summary>
    /// <param name="Features">The features.</param>
    public sealed record PeersChanged(PeerFeatures Features) : ReplicaInput;

    /// <summary>This leader needs a later epoch: see <see cref="EpochAlignment"/>.</summary>
    /// <param name="Lowest">The lowest epoch that is enough.</param>
    public sealed record AlignEpoch(Epoch Lowest) : ReplicaInput;

    /// <summary>An order of a <see cref="RecoveryProcedure"/> that changes no files.</summary>
    /// <param name="Step">What the replica must do.</param>
    /// <param name="Details">The leader and the epochs.</param>
    public sealed record RecoveryOrdered(RecoveryStep Step, ZabInput.RecoveryOrdered Details) : ReplicaInput;

    /// <summary>
    /// For a tree other than the root tree: the host has learned and stored a committed reconfiguration. It must be on
    /// disk first, because this replica must not return to an older list after a restart.
    /// </summary>
    /// <param name="Membership">The new list.</param>
    public sealed record ServerListChanged(Membership Membership) : ReplicaInput;

    /// <summary>The answer to <see cref="ReplicaEffect.DescribeLedTrees"/>.</summary>
    /// <param name="Asker">As in the request.</param>
    /// <param name="Number">As in the request.</param>
    /// <param name="Trees">The other trees that this server leads.</param>
    public sealed record LedTreesDescribed(ServerId Asker, long Number, IReadOnlyList<LedTree> Trees) : ReplicaInput;

    /// <summary>
    /// How much more data the servers can store before their memory or their disks are full. While this server leads, it refuses requests that need more,
    /// with SystemError, an error code that every client knows. The replica adjusts the capacity for later creations and deletions. There is no limit
    /// before the first such input.
    /// </summary>
    /// <param name="Capacity">Bytes.</param>
    public sealed record DataCapacityChanged(AvailableCapacity Capacity) : ReplicaInput;

    /// <summary>
    /// The memory that one reply to ClickHouse, or the watch events of one step, may take. The limit for a reply is always at least
    /// <see cref="ReplicaOptions.MinReplyBytes"/> and at most <see cref="ReplicaOptions.MaxReplyBytes"/>. Before the first such input it is the maximum.
    /// </summary>
    /// <param name="Bytes">Bytes.</param>
    public sealed record ReplyMemoryChanged(long Bytes) : ReplicaInput;

    /// <summary>
    /// Pause clients' writes for at most a second, if this server leads and they are not paused already. <see cref="ReplicaCore.GetPausedTree"/> returns the tree during the pause.
    /// </summary>
    /// <param name="Pause">The number of the pause, not 0.</param>
    public sealed record PauseWrites(long Pause) : ReplicaInput;

    /// <summary>End a pause of writes.</summary>
    /// <param name="Pause">The number of the pause. Another pause is not affected.</param>
    public sealed record ResumeWrites(long Pause) : ReplicaInput;

    /// <summary>Expire a session, if this server leads. An unknown session, or one that is ending, is ignored.</summary>
    /// <param name="Session">The session.</param>
    public sealed record ExpireSession(long Session) : ReplicaInput;

    /// <summary>
    /// Disconnect a session's client, and refuse the session whenever this server leads. It then expires by the usual
    /// rules, so its locks pass on safely even if only some servers get this input, or they restart and forget it.
    /// </summary>
    /// <param name="Session">The session; an unknown one is ignored.</param>
    /// <param name="NeedsLeader">Whether to ignore this input unless this server leads and serves clients.</param>
    public sealed record RevokeSession(long Session, bool NeedsLeader = false) : ReplicaInput;

    /// <summary>An input that concerns the pair of an active and a standby ensemble.</summary>
    public abstract record Pair : ReplicaInput;

    /// <summary>
    /// A request from the other ensemble of an active/standby pair. The replica answers with <see cref="ReplicaEffect.AnswerRemote"/>, but an answer is
    /// not guaranteed.
    /// </summary>
    /// <param name="Ticket">Identifies the answer.</param>
    /// <param name="Question">The question.</param>
    public sealed record RemoteAsked(long Ticket, ReadOnlyMemory<byte> Question) : Pair;

    /// <summary>The answer to <see cref="ReplicaEffect.AskRemote"/>.</summary>
    /// <param name="Ticket">The ticket of the question.</param>
    /// <param name="Answer">The answer; empty if the server cannot be reached.</param>
    public sealed record RemoteAnswered(long Ticket, ReadOnlyMemory<byte> Answer) : Pair;

    /// <summary>
    /// The connection of a <see cref="ReplicaEffect.AskRemote"/> has received a part of its answer, or of an answer
    /// before it. These bytes are not verified yet, so they do not count as contact.
    /// </summary>
    /// <param name="Ticket">The ticket of the question.</param>
    internal sealed record RemoteReceiving(long Ticket) : Pair;

    /// <summary>The answer to <see cref="ReplicaEffect.AwaitTransactions"/>.</summary>
    /// <param name="Ticket">The ticket.</param>
    /// <param name="Result">Whether the server's other trees have the records.</param>
    public sealed record TransactionsReached(long Ticket, DependencyResult Result) : Pair;

    /// <summary>The transactions of <see cref="ReplicaEffect.SaveAlone"/> are durable in a file, or could not be saved.</summary>
    /// <param name="Ticket">The ticket.</param>
    /// <param name="Problem">Why they could not be saved, or null.</param>
    public sealed record AloneSaved(long Ticket, string? Problem = null) : Pair;

    /// <summary>For all trees but the root tree: the state of the pair, as the root tree's replica on this server has reported it.</summary>
    /// <param name="State">The state.</param>
    public sealed record RootStandbyChanged(RootStandbyState State) : Pair;

    /// <summary>A command about the pair of ensembles. The answer is a <see cref="ReplicaEffect.StandbyCommandCompleted"/>.</summary>
    /// <param name="Ticket">Identifies the answer.</param>
    /// <param name="Command">The command.</param>
    public sealed record StandbyCommanded(long Ticket, StandbyCommand Command) : Pair;

    /// <summary>Delete empty containers and expired TTL nodes now, if this server leads, not only at the end of the interval.</summary>
    public sealed record CollectNodes : ReplicaInput;

    /// <summary>Begin a snapshot, unless one is in progress, and complete it without pauses. The answer is a <see cref="ReplicaEffect.SnapshotChunk"/>.</summary>
    public sealed record BeginSnapshot : ReplicaInput;

    /// <summary>
    /// The host has written the previous <see cref="ReplicaEffect.SnapshotChunk"/>, so the replica may produce the next chunk. After the final chunk, this
    /// input means that the snapshot is durable or has failed.
    /// </summary>
    public sealed record ContinueSnapshot : ReplicaInput
    {
        /// <summary>Whether storage has abandoned the snapshot, for example because the log was truncated.</summary>
        public bool IsAbandoned { get; init; }
    }

    /// <summary>
    /// Accept no further clients or requests, because a <see cref="ShutDown"/> follows. Accepted requests are answered;
    /// see <see cref="ReplicaCore.HasPendingRequests"/>.
    /// </summary>
    public sealed record DrainClients : ReplicaInput;

    /// <summary>Prepare for a shutdown: close all connections and leave the present role.</summary>
    public sealed record ShutDown : ReplicaInput;

    /// <summary><see cref="ReplicaCore.NextDeadline"/> has passed.</summary>
    public sealed record Tick : ReplicaInput;
}

/// <summary>The number of a client's connection to one server. The host assigns each number only once within a process.</summary>
/// <param name="Value">The number.</param>
internal readonly record struct ConnectionId(long Value) : IComparable<ConnectionId>
{
    /// <inheritdoc/>
    public int CompareTo(ConnectionId other) => Value.CompareTo(other.Value);

    /// <summary>Order by number.</summary>
    public static bool operator <(ConnectionId left, ConnectionId right) => left.Value < right.Value;

    /// <summary>Order by number.</summary>
    public static bool operator >(ConnectionId left, ConnectionId right) => left.Value > right.Value;

    /// <summary>Order by number.</summary>
    public static bool operator <=(ConnectionId left, ConnectionId right) => left.Value <= right.Value;

    /// <summary>Order by number.</summary>
    public static bool operator >=(ConnectionId left, ConnectionId right) => left.Value >= right.Value;

    /// <inheritdoc/>
    public override string ToString() => Value.ToString(System.Globalization.CultureInfo.InvariantCulture);
}
