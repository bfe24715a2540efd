using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>Time and size limits of ZAB. All times in milliseconds.</summary>
public sealed record ZabOptions
{
    /// <summary>The interval of the leader's heartbeats. Default 250.</summary>
    public int HeartbeatInterval { get; init; } = 250;

    /// <summary>Silence after which a synchronized peer is considered lost (ZooKeeper's syncLimit × tickTime). At least two heartbeats; default 2,000.</summary>
    public int SyncTimeout { get; init; } = 2_000;

    /// <summary>
    /// Whether a learner may abandon a silent leader before the sync timeout, after three times the longest normal silence. Default false; a server
    /// enables it unless its configuration sets the sync timeout.
    /// </summary>
    public bool LearnsSilence { get; init; }

    /// <summary>
    /// Deferred replication: the maximum time for which the leader delays small batches to learners without clients, while a quorum receives them
    /// immediately. 0 disables deferred replication. Default 0; a server uses 16.
    /// </summary>
    public int ThriftyDelay { get; init; }

    /// <summary>The maximum time without progress in discovery and synchronization (ZooKeeper's initLimit × tickTime). Default 10,000.</summary>
    public int InitTimeout { get; init; } = 10_000;

    /// <summary>
    /// The maximum time for which an elected leader waits for a quorum to join, and for which a learner waits for the elected server to lead. Joining needs
    /// only messages, no disk. The value is the sync timeout, but at least 1,000, because an election may end later on some servers. It never exceeds the init
    /// timeout.
    /// </summary>
    public int JoinTimeout => Math.Min(InitTimeout, Math.Max(SyncTimeout, 1_000));

    /// <summary>Recent transactions kept in memory for a DIFF without reading the log. Default 1,000.</summary>
    public int RecentTxns { get; init; } = 1_000;

    /// <summary>The maximum size of those transactions in bytes. Default 16 MiB.</summary>
    public long RecentBytes { get; init; } = 16 * 1024 * 1024;

    /// <summary>The maximum number of uncommitted proposals. The replica delays further requests. Default 20,000.</summary>
    public int MaxOutstanding { get; init; } = 20_000;

    /// <summary>
    /// The maximum total size of uncommitted proposals in bytes. A single proposal is admitted even if it exceeds this limit. Each proposal is held in memory
    /// several times: for the log, for every learner, and for the tree. Default 64 MiB.
    /// </summary>
    public long MaxOutstandingBytes { get; init; } = 64 * 1024 * 1024;

    /// <summary>
    /// The maximum size in bytes of the transactions in one message to a learner. Default 1 MiB. Servers use less than
    /// 16 MiB.
    /// </summary>
    public int MaxBatchBytes { get; init; } = 1024 * 1024;

    /// <summary>The maximum size of a DIFF in bytes. A learner that lacks more gets a snapshot. Default 64 MiB.</summary>
    public long MaxDiffBytes { get; init; } = 64 * 1024 * 1024;

    /// <summary>The number of snapshot chunks sent to a learner without a receipt. For a distant learner it grows up to 64. Default 4.</summary>
    public int SnapshotWindow { get; init; } = 4;

    /// <summary>The last counter of an epoch. After that transaction the leader steps down, and a new epoch begins. Default 0xffffffff.</summary>
    public uint LastCounter { get; init; } = Zxid.LastCounter;

    /// <summary>Whether this server is a witness: it votes and keeps the end of the log, but no tree, so it never leads. Default false.</summary>
    public bool IsWitness { get; init; }

    /// <summary>
    /// The identity that this server gives to a history if it has to create one. A server uses a new random value at
    /// each load. A replica refuses to start with the default, <see cref="HistoryId.None"/>.
    /// </summary>
    public HistoryId NewHistoryId { get; init; }

    /// <summary>Whether empty servers found a history only at the operator's order. Default false.</summary>
    public bool ExplicitFounding { get; init; }

    /// <summary>Whether an operator can authorize an order, by a secret or as the administrator.</summary>
    internal bool TakesOrders { get; init; } = true;

    /// <summary>Whether the state is hashed and compared with other servers (digest.enabled). Default true.</summary>
    public bool Digest { get; init; } = true;

    /// <summary>
    /// Whether the server list comes from another tree's log (<see cref="ZabInput.ConfigurationAdopted"/>). Leader and
    /// learner must then have the same list, because their own log does not show which one is newer.
    /// </summary>
    internal bool AdoptsConfigurations { get; init; }

    /// <summary>The range of each option. In addition, the timeouts are at least two heartbeats.</summary>
    internal static OptionRanges<ZabOptions> Ranges { get; } = new(
        (nameof(HeartbeatInterval), o => o.HeartbeatInterval, 10, 60_000),
        (nameof(SyncTimeout), o => o.SyncTimeout, 20, 3_600_000),
        (nameof(InitTimeout), o => o.InitTimeout, 20, 3_600_000),
        (nameof(ThriftyDelay), o => o.ThriftyDelay, 0, 1_000),
        (nameof(RecentTxns), o => o.RecentTxns, 1, 1_000_000),
        (nameof(RecentBytes), o => o.RecentBytes, 1, 1L << 30),
        (nameof(MaxOutstanding), o => o.MaxOutstanding, 1, 10_000_000),
        (nameof(MaxOutstandingBytes), o => o.MaxOutstandingBytes, 1, 1L << 40),
        (nameof(MaxBatchBytes), o => o.MaxBatchBytes, 1, 1 << 30),
        (nameof(MaxDiffBytes), o => o.MaxDiffBytes, 0, 1L << 40),
        (nameof(SnapshotWindow), o => o.SnapshotWindow, 1, 1_000),
        (nameof(LastCounter), o => o.LastCounter, 1, uint.MaxValue));

    /// <summary>Checks the range of every option.</summary>
    /// <exception cref="ArgumentOutOfRangeException">A value is out of range. The message contains the option, the value and the range.</exception>
    public void Validate()
    {
        Ranges.Check(this);
        OptionRanges<ZabOptions>.Check(nameof(SyncTimeout), SyncTimeout, 2L * HeartbeatInterval, 3_600_000);
        OptionRanges<ZabOptions>.Check(nameof(InitTimeout), InitTimeout, 2L * HeartbeatInterval, 3_600_000);
    }
}
