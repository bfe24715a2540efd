using GrainKeeper.Common;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.Replica;

/// <summary>An effect of <see cref="ReplicaCore"/>, which its host must carry out. The same list also has the effects of ZAB (<see cref="Core.Zab.ZabEffect"/>).</summary>
internal abstract record ReplicaEffect : Effect
{
    private ReplicaEffect()
    {
    }

    /// <summary>Frames for a client, in order, each with its 4-byte length prefix.</summary>
    /// <param name="Connection">The connection.</param>
    /// <param name="Bytes">The frames. They are valid until the next step.</param>
    public sealed record SendToClient(ConnectionId Connection, ReadOnlyMemory<byte> Bytes) : ReplicaEffect;

    /// <summary>Close a client's connection after what was sent to it before.</summary>
    /// <param name="Connection">The connection.</param>
    /// <param name="Reason">For the log.</param>
    public sealed record CloseConnection(ConnectionId Connection, string Reason) : ReplicaEffect
    {
        /// <summary>The kind of the reason, which decides whether it is logged.</summary>
        public CloseCause Cause { get; init; }
    }

    /// <summary>
    /// The next part of a snapshot. Write it, then answer with <see cref="ReplicaInput.ContinueSnapshot"/>. After the final part, answer only when the
    /// snapshot is durable or has failed, because the answer allows the next snapshot to begin.
    /// </summary>
    /// <param name="Zxid">The zxid after which the log must be replayed.</param>
    /// <param name="Data">The bytes. They are valid until the answer.</param>
    /// <param name="Last">Whether this is the final part: then make the snapshot durable, and purge older snapshots and logs that are no longer needed.</param>
    public sealed record SnapshotChunk(Zxid Zxid, ReadOnlyMemory<byte> Data, bool Last) : ReplicaEffect
    {
        /// <summary>Whether the host should wait before it answers, so that the snapshot leaves most of the processor and the disk to clients.</summary>
        public bool MayPause { get; init; }
    }

    /// <summary>
    /// The present trees of the ensemble besides the root tree: all children of <c>/zookeeper/trees</c>. Only the root tree's replica reports them: in its first step, after each transaction that creates or deletes such a child,
    /// and after a restored snapshot.
    /// </summary>
    /// <param name="Trees">All of them, by name.</param>
    public sealed record TreesListed(IReadOnlyList<ListedTree> Trees) : ReplicaEffect
    {
        /// <summary>Whether committed transactions alone have led to it from the last list, and no copy.</summary>
        internal bool IsChange { get; init; }
    }

    /// <summary>
    /// Reports that a newer reconfiguration is committed. The host must use the new membership for the election, the connections and the addresses, and
    /// store it for the next start. Only the root tree's replica emits this effect. It also emits the effect in its first step if the disk had a newer
    /// configuration than the host.
    /// </summary>
    /// <param name="Membership">The membership in force.</param>
    public sealed record Reconfigured(Membership Membership) : ReplicaEffect;

    /// <summary>This leader has refused a reconfiguration. The client gets only an error code.</summary>
    /// <param name="Reason">The obstacle and its remedy, for the log.</param>
    public sealed record ReconfigurationRefused(string Reason) : ReplicaEffect;

    /// <summary>
    /// In the root tree: call <see cref="ReplicaCore.DescribeLeadership"/> on this server's other trees, and answer
    /// with <see cref="ReplicaInput.LedTreesDescribed"/>.
    /// </summary>
    /// <param name="Asker">The leader of the root tree.</param>
    /// <param name="Number">The number of its survey.</param>
    public sealed record DescribeLedTrees(ServerId Asker, long Number) : ReplicaEffect;

    /// <summary>ZooKeeper's hash of the tree after a transaction; only with <see cref="ReplicaOptions.FollowsZooKeeper"/>.</summary>
    /// <param name="Zxid">The transaction.</param>
    /// <param name="Hash">The hash.</param>
    public sealed record TreeHashed(Zxid Zxid, ulong Hash) : ReplicaEffect;

    /// <summary>A change for the audit log; only with <see cref="ReplicaOptions.Audit"/>.</summary>
    /// <param name="Entry">The change.</param>
    public sealed record Audited(AuditEntry Entry) : ReplicaEffect;

    /// <summary>Write entries that the audit log may lack. The host adds the identities of their sessions.</summary>
    /// <param name="Entries">The changes.</param>
    public sealed record AuditRepeated(IReadOnlyList<AuditEntry> Entries) : ReplicaEffect;

    /// <summary>A client of this server has opened its session, or has proven another identity.</summary>
    /// <param name="Client">The client.</param>
    public sealed record ClientIdentified(SessionClient Client) : ReplicaEffect;

    /// <summary>A subtree exceeds a soft limit of its quota. Only the leader reports it: after the change, and at most once a minute for each limit.</summary>
    /// <param name="Path">The root of the subtree.</param>
    /// <param name="IsBytes">Whether the limit is for bytes of data; else for nodes.</param>
    /// <param name="Used">The bytes or nodes in use.</param>
    /// <param name="Limit">The limit.</param>
    public sealed record SoftQuotaExceeded(string Path, bool IsBytes, long Used, long Limit) : ReplicaEffect;

    /// <summary>A read was refused because of a limit.</summary>
    /// <param name="Session">The client's session.</param>
    /// <param name="Reason">The exceeded limit.</param>
    public sealed record ReadRefused(long Session, string Reason) : ReplicaEffect;

    /// <summary>An event for the host of atomic commit, if there is one.</summary>
    /// <param name="Event">The event.</param>
    public sealed record TransactionLogNotification(TransactionLogEvent Event) : ReplicaEffect;

    /// <summary>
    /// Search the log for the history of a node, and answer with <see cref="ReplicaInput.HistoryRead"/>. The search stops at the end of the log, when the
    /// page is full, or after a limited part of the log.
    /// </summary>
    /// <param name="Query">The query.</param>
    public sealed record ReadHistory(HistoryQuery Query) : ReplicaEffect;

    /// <summary>Answer <see cref="ReplicaInput.OutputDrained"/> when the client has received everything sent to it so far. Its further requests wait until then.</summary>
    /// <param name="Connection">The connection.</param>
    public sealed record NotifyWhenDrained(ConnectionId Connection) : ReplicaEffect;

    /// <summary>Evaluate a client's SASL token and answer <see cref="ReplicaInput.Authenticated"/>. Its further requests wait until then. Only with <see cref="ReplicaOptions.Sasl"/>.</summary>
    /// <param name="Connection">The connection.</param>
    /// <param name="Token">The token.</param>
    public sealed record Authenticate(ConnectionId Connection, ReadOnlyMemory<byte> Token) : ReplicaEffect;

    /// <summary>
    /// Send a request to the replica of the same tree in the other ensemble of an active/standby pair, and answer with
    /// <see cref="ReplicaInput.RemoteAnswered"/>. The request may get lost.
    /// </summary>
    /// <param name="Ticket">Identifies the answer.</param>
    /// <param name="Server">The index of the other ensemble's server in the <c>StandbyRecord</c>.</param>
    /// <param name="Question">The encoded request.</param>
    public sealed record AskRemote(long Ticket, int Server, ReadOnlyMemory<byte> Question) : ReplicaEffect
    {
        /// <summary>The receiver, if the record does not list it yet. The index is then ignored.</summary>
        public StandbyServer? Unlisted { get; init; }

        /// <summary>Whether the answer may be large, and needs <see cref="ReplicaInput.RemoteReceiving"/>.</summary>
        internal bool MayBeLarge { get; init; }

        /// <summary>Returns the receiver; null if the record has changed, and has no server with the index.</summary>
        public StandbyServer? FindReceiver(StandbyRecord record) =>
            Unlisted ?? ((uint)Server < record.Remote.Servers.Count ? record.Remote.Servers[Server] : null);
    }

    /// <summary>Send the response to a request from the other ensemble of an active/standby pair.</summary>
    /// <param name="Ticket">The ticket of <see cref="ReplicaInput.RemoteAsked"/>.</param>
    /// <param name="Answer">The answer.</param>
    public sealed record AnswerRemote(long Ticket, ReadOnlyMemory<byte> Answer) : ReplicaEffect;

    /// <summary>
    /// Write transactions of this server's log to a human-readable file, because the other ensemble has replaced this ensemble and
    /// lacks these transactions. Answer <see cref="ReplicaInput.AloneSaved"/> when the file is durable.
    /// </summary>
    /// <param name="Ticket">Identifies the answer.</param>
    /// <param name="After">The start of the range to save, exclusive.</param>
    /// <param name="UpTo">The end of the range to save, inclusive.</param>
    public sealed record SaveAlone(long Ticket, Zxid After, Zxid UpTo) : ReplicaEffect;

    /// <summary>
    /// Retain the log after a given transaction even if snapshots cover that part, because the other ensemble will read it. Each such effect replaces the
    /// previous one. A new core starts without a request to retain the log.
    /// </summary>
    /// <param name="After">The transaction; null to keep nothing.</param>
    public sealed record KeepLog(Zxid? After) : ReplicaEffect;

    /// <summary>
    /// Answer with <see cref="ReplicaInput.TransactionsReached"/> when this server's other trees have the given atomic commit records
    /// (<see cref="ReplicaCore.Has"/>). A standby uses this effect to delay a copied transaction that depends on these records.
    /// </summary>
    /// <param name="Ticket">Identifies the answer.</param>
    /// <param name="Dependencies">The records.</param>
    /// <param name="ReceivedAt">Monotonic ms at which the waiting transaction was received.</param>
    public sealed record AwaitTransactions(long Ticket, IReadOnlyList<TransactionDependency> Dependencies, long ReceivedAt) : ReplicaEffect;

    /// <summary>A command of an administrator is complete.</summary>
    /// <param name="Ticket">The ticket of the command.</param>
    /// <param name="Problem">Why it was not carried out; null if it was.</param>
    public sealed record StandbyCommandCompleted(long Ticket, string? Problem) : ReplicaEffect;

    /// <summary>
    /// The state of the active/standby pair has changed on this server. The root tree's replica reports it for the other trees: pass it to them as
    /// <see cref="ReplicaInput.RootStandbyChanged"/>.
    /// </summary>
    /// <param name="State">The state.</param>
    public sealed record StandbyChanged(RootStandbyState State) : ReplicaEffect;

    /// <summary>This tree of a standby may have a transaction whose records another tree lacks.</summary>
    /// <param name="At">Monotonic ms up to which the other trees must catch up.</param>
    internal sealed record TreeOvertook(long At) : ReplicaEffect;

    /// <summary>A standby's replica has learned whether the state that it has received is a full copy.</summary>
    /// <param name="MayBeNewer">False if its leader, whose data it has, is not newer than the other trees.</param>
    internal sealed record CopyJudged(bool MayBeNewer) : ReplicaEffect;

    /// <summary>Stop reading from a client's connection, or continue. Frames that arrive after a stop are accepted up to a limit; beyond it the connection is closed.</summary>
    /// <param name="Connection">The connection.</param>
    /// <param name="Paused">Whether to stop.</param>
    public sealed record PauseReading(ConnectionId Connection, bool Paused) : ReplicaEffect;
}
