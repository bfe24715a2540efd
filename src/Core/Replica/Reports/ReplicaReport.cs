using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Reports;

/// <summary>Lists from a replica at one moment, for administrators. The lists are truncated at the requested limit; the counts are complete.</summary>
internal sealed record ReplicaReport
{
    /// <summary>The ensemble's sessions with their timeouts in ms, by id.</summary>
    public IReadOnlyList<KeyValuePair<long, int>> Sessions { get; init; } = [];

    /// <summary>Sessions that own ephemeral nodes, and the nodes, by session.</summary>
    public IReadOnlyList<KeyValuePair<long, IReadOnlyList<string>>> Ephemerals { get; init; } = [];

    /// <summary>The number of sessions that own ephemeral nodes.</summary>
    public int SessionsWithEphemerals { get; init; }

    /// <summary>This server's sessions that have watches, and the watched paths, by session.</summary>
    public IReadOnlyList<KeyValuePair<long, IReadOnlyList<string>>> Watches { get; init; } = [];

    /// <summary>The number of connections of this server that have watches.</summary>
    public int Watchers { get; init; }

    /// <summary>The number of paths that are watched on this server.</summary>
    public int WatchedPaths { get; init; }

    /// <summary>The number of watched (connection, path) pairs on this server.</summary>
    public int TotalWatches { get; init; }

    /// <summary>Atomic commit transactions that the tree has prepared and not finished, by id.</summary>
    public IReadOnlyList<InDoubtTransaction> InDoubt { get; init; } = [];

    /// <summary>
    /// Atomic commit roles with unfinished work according to the tree's records, sorted by transaction and role. While the server has no leader, the list
    /// also considers the records in its log that are not known to be committed.
    /// </summary>
    public IReadOnlyList<UnfinishedTransaction> UnfinishedTransactions { get; init; } = [];

    /// <summary>The ensemble's trees besides the root tree, by name, as the root tree lists them; empty in other trees.</summary>
    public IReadOnlyList<ListedTree> Trees { get; init; } = [];

    /// <summary>The hashes of the tree after recent transactions, oldest first.</summary>
    public IReadOnlyList<ZxidDigest> Digests { get; init; } = [];

    /// <summary>Whether a list was truncated at the limit.</summary>
    public bool IsCut { get; init; }

    /// <summary>The additional report of a leader; null on other servers.</summary>
    public LeaderReport? Leader { get; init; }
}

/// <summary>What a leader knows about its ensemble and its proposals.</summary>
/// <param name="SyncedFollowers">Followers in broadcast.</param>
/// <param name="SyncedObservers">Observers in broadcast.</param>
/// <param name="Proposals">Transactions proposed in this leadership.</param>
/// <param name="LastProposalBytes">Size of the last one; −1 before the first.</param>
/// <param name="MinProposalBytes">Size of the smallest one; −1 before the first.</param>
/// <param name="MaxProposalBytes">Size of the largest one; −1 before the first.</param>
/// <param name="LeadingSince">Monotonic ms at which the leadership began.</param>
internal sealed record LeaderReport(
    int SyncedFollowers,
    int SyncedObservers,
    long Proposals,
    int LastProposalBytes,
    int MinProposalBytes,
    int MaxProposalBytes,
    long LeadingSince)
{
    /// <summary>The learners that have joined, by id.</summary>
    public IReadOnlyList<LearnerPosition> Learners { get; init; } = [];

    /// <summary>The number of times in this leadership that learners have asked whether a session is alive.</summary>
    public long SessionRevalidations { get; init; }

    /// <summary>Atomic commit transactions that the tree has prepared and not finished.</summary>
    public int PreparedTransactions { get; init; }

    /// <summary>Paths that atomic commit transactions have locked.</summary>
    public int LockedPaths { get; init; }

    /// <summary>Requests that wait for locked paths.</summary>
    public int LockWaiters { get; init; }

    /// <summary>Whether the loss of this leader would stop the tree even if all other servers ran, because they lack transactions that the witness no longer has.</summary>
    public bool IsIrreplaceable { get; init; }
}

/// <summary>The lists that a <see cref="ReplicaReport"/> includes. Counts are always included.</summary>
[Flags]
internal enum ReplicaReportParts
{
    /// <summary>Counts only.</summary>
    None = 0,

    /// <summary>Sessions.</summary>
    Sessions = 1,

    /// <summary>Ephemeral nodes by session.</summary>
    Ephemerals = 2,

    /// <summary>Watched paths by session.</summary>
    Watches = 4,

    /// <summary>Atomic commit transactions that the tree has prepared and not finished.</summary>
    InDoubt = 8,

    /// <summary>The ensemble's trees. For the root tree only.</summary>
    Trees = 16,

    /// <summary>Atomic commit roles with unfinished work.</summary>
    UnfinishedTransactions = 32,

    /// <summary>The hashes of the tree after recent transactions.</summary>
    Digests = 64,

    /// <summary>For the administrator: also ephemeral and watched paths that not everyone may list.</summary>
    ProtectedPaths = 128,
}
