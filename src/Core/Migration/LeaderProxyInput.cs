using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Migration;

/// <summary>An input of <see cref="ZooKeeperLeaderProxy"/>.</summary>
internal abstract record LeaderProxyInput
{
    private LeaderProxyInput()
    {
    }

    /// <summary>The replica has no leader. Reported after the replica starts, and whenever it loses this proxy as its leader.</summary>
    public sealed record ReplicaLooking : LeaderProxyInput;

    /// <summary>
    /// The replica has lost its history. After <see cref="End"/>, the replica can get the history from this ensemble's leader. Before <see cref="End"/> this
    /// input has no effect, so the host must repeat it.
    /// </summary>
    public sealed record ReplicaLost : LeaderProxyInput;

    /// <summary>The replica has sent a message to its leader.</summary>
    /// <param name="Envelope">The message.</param>
    public sealed record ReplicaMessage(ZabEnvelope Envelope) : LeaderProxyInput;

    /// <summary>The replica has applied a transaction.</summary>
    /// <param name="Zxid">The transaction.</param>
    /// <param name="Hash">The hash of the tree after the transaction, computed with ZooKeeper's algorithm.</param>
    public sealed record TreeHashed(Zxid Zxid, ulong Hash) : LeaderProxyInput;

    /// <summary>The answer to <see cref="LeaderProxyEffect.Connect"/>: a connection to ZooKeeper's leader is open.</summary>
    public sealed record Connected : LeaderProxyInput;

    /// <summary>Bytes have arrived from ZooKeeper's leader.</summary>
    /// <param name="Bytes">The bytes, which are copied.</param>
    public sealed record Received(ReadOnlyMemory<byte> Bytes) : LeaderProxyInput;

    /// <summary>The connection has ended, or could not be opened.</summary>
    /// <param name="Reason">The reason.</param>
    public sealed record Disconnected(string Reason) : LeaderProxyInput;

    /// <summary>Join ZooKeeper's ensemble as a follower, or as an observer again.</summary>
    /// <param name="Votes">Whether to acknowledge transactions.</param>
    public sealed record RoleChanged(bool Votes) : LeaderProxyInput;

    /// <summary>Continue without ZooKeeper. The proxy emits <see cref="LeaderProxyEffect.Ended"/> when the replica may take part in elections. This input can be repeated after a restart.</summary>
    /// <param name="EpochOffset">
    /// The epoch to which <see cref="LeaderProxyOptions.SourceEpoch"/> is raised. Later epochs are raised by the same amount. The value exceeds all epochs of
    /// ZooKeeper, and all epochs in the data that this ensemble's servers had before.
    /// </param>
    public sealed record End(int EpochOffset) : LeaderProxyInput;

    /// <summary><see cref="ZooKeeperLeaderProxy.NextDeadline"/> has passed.</summary>
    public sealed record Tick : LeaderProxyInput;
}

/// <summary>An effect of <see cref="ZooKeeperLeaderProxy"/>. Messages to the replica are <see cref="ZabEffect.Send"/>.</summary>
internal abstract record LeaderProxyEffect : Effect
{
    private LeaderProxyEffect()
    {
    }

    /// <summary>
    /// Find ZooKeeper's leader and connect to its quorum port. Answer with <see cref="LeaderProxyInput.Connected"/>, or, if that fails, with <see cref="LeaderProxyInput.Disconnected"/> after a pause.
    /// </summary>
    public sealed record Connect : LeaderProxyEffect;

    /// <summary>Send bytes to ZooKeeper's leader.</summary>
    /// <param name="Bytes">The bytes.</param>
    public sealed record Send(ReadOnlyMemory<byte> Bytes) : LeaderProxyEffect;

    /// <summary>Close the connection, or stop connecting. No answer is expected.</summary>
    /// <param name="Reason">The reason, for the log.</param>
    public sealed record Disconnect(string Reason) : LeaderProxyEffect;

    /// <summary>Report this proxy to the replica as its leader.</summary>
    public sealed record Elect : LeaderProxyEffect;

    /// <summary>The replica has received a complete copy.</summary>
    /// <param name="Nodes">The number of nodes.</param>
    /// <param name="Sessions">The number of sessions.</param>
    /// <param name="LargestBytes">The size in bytes of the largest node: its data and its path.</param>
    /// <param name="LargestPath">The path of that node.</param>
    public sealed record Copied(int Nodes, int Sessions, int LargestBytes, string LargestPath) : LeaderProxyEffect;

    /// <summary>
    /// ZooKeeper's ensemble has ended: it has committed a server list with only the servers of this ensemble. All servers must stop following, including those that have not received this commit.
    /// </summary>
    /// <param name="Zxid">The last transaction that ZooKeeper has committed.</param>
    public sealed record SwitchCommitted(Zxid Zxid) : LeaderProxyEffect;

    /// <summary>The replica takes part in this ensemble's elections from now on.</summary>
    public sealed record Ended : LeaderProxyEffect;

    /// <summary>Reports a problem that prevents or delays the copy.</summary>
    /// <param name="Text">The description of the problem.</param>
    /// <param name="IsLasting">Whether a new full copy is needed, which may fail for the same reason. The host must pause before it starts that copy.</param>
    public sealed record Problem(string Text, bool IsLasting) : LeaderProxyEffect;
}

/// <summary>The options of a <see cref="ZooKeeperLeaderProxy"/>. All times in milliseconds.</summary>
internal sealed record LeaderProxyOptions
{
    /// <summary>This server.</summary>
    public required ServerId Self { get; init; }

    /// <summary>The id under which this server joins ZooKeeper's ensemble: 1 to 254, and not used by a ZooKeeper server.</summary>
    public required int SourceId { get; init; }

    /// <summary>The ids under which the servers of this ensemble join ZooKeeper's ensemble.</summary>
    public required IReadOnlySet<int> NewServers { get; init; }

    /// <summary>The interval of heartbeats to the replica. Default 250.</summary>
    public int HeartbeatInterval { get; init; } = 250;

    /// <summary>The proxy disconnects if it receives nothing from ZooKeeper's leader for this long. The leader sends a ping every half tick. Default 15,000.</summary>
    public int SourceTimeout { get; init; } = 15_000;

    /// <summary>The maximum number of bytes that were sent to the replica and are not on its disk. Default 64 MiB.</summary>
    public long MaxBytesInTransit { get; init; } = 64L * 1024 * 1024;

    /// <summary>The maximum total size of the transactions that ZooKeeper executes while it sends its snapshot. The proxy holds them in memory. Default 1 GiB.</summary>
    public long MaxTailBytes { get; init; } = 1024L * 1024 * 1024;

    /// <summary>The largest transaction that the storage accepts, in bytes. Default 32 MiB.</summary>
    public int MaxTxnBytes { get; init; } = 32 * 1024 * 1024;

    /// <summary>ZooKeeper's epoch when the migration began. The proxy refuses leaders of earlier epochs.</summary>
    public int SourceEpoch { get; init; }

    /// <summary>The proxy refuses leaders of this epoch and of later ones.</summary>
    public int MaxEpoch { get; init; } = int.MaxValue / 2;
}

/// <summary>The phase of a migration on one server.</summary>
internal enum LeaderProxyPhase
{
    /// <summary>No connection, or not yet synchronized.</summary>
    Connecting,

    /// <summary>Receives the whole state.</summary>
    Copying,

    /// <summary>Receives each transaction as an observer.</summary>
    Following,

    /// <summary>Acknowledges each transaction as a follower.</summary>
    Joined,

    /// <summary>The ensemble continues without ZooKeeper.</summary>
    Ended,
}

/// <summary>The progress of a <see cref="ZooKeeperLeaderProxy"/>.</summary>
/// <param name="Phase">The phase.</param>
/// <param name="SourceZxid">The last transaction that ZooKeeper's leader has reported.</param>
/// <param name="CopiedNodes">While the state is copied: the number of nodes received.</param>
/// <param name="Differences">How often the tree differed from ZooKeeper's.</param>
/// <param name="VerifiedZxid">The last transaction after which both trees had the same hash.</param>
/// <param name="VerifiedHash">That hash.</param>
internal sealed record LeaderProxyStatus(LeaderProxyPhase Phase, Zxid SourceZxid, int CopiedNodes, int Differences, Zxid VerifiedZxid, ulong VerifiedHash)
{
    /// <summary>
    /// The monotonic time in ms of the last ping from ZooKeeper's leader; 0 if there was none. It outlasts the
    /// connection, because a server reconnects just before the switch, which is timed by the pings.
    /// </summary>
    public long LastPing { get; init; }

    /// <summary>The time between the last two pings on one connection in ms; 0 if unknown.</summary>
    public long PingInterval { get; init; }
}
