namespace GrainKeeper.Contracts.Transactions;

/// <summary>The state of a transaction's party on a server. A party is the coordinator, a participant, an acceptor or a Paxos Commit leader.</summary>
/// <param name="Transaction">The transaction.</param>
/// <param name="Server">The server.</param>
/// <param name="Party">The party: <c>coordinator</c>, a participant's name, <c>acceptor 1</c>, <c>leader 1</c>.</param>
/// <param name="Protocol">The commit protocol: 1 for 2PC, 2 for 3PC, 3 for Paxos Commit; 0 if unknown.</param>
/// <param name="State">Its protocol state.</param>
/// <param name="InDoubt">Whether it is a participant that has voted Yes and does not know the decision.</param>
/// <param name="Finished">Whether it has no pending work and is only remembered.</param>
/// <param name="Since">When it started on this server, in milliseconds since the Unix epoch.</param>
/// <param name="Participants">The participants, as far as this server knows them.</param>
[Immutable, Alias("gk.TransactionSummary")]
public sealed record TransactionSummary(
    string Transaction,
    int Server,
    string Party,
    int Protocol,
    string State,
    bool InDoubt,
    bool Finished,
    long Since,
    string[] Participants)
{
    /// <summary>The <see cref="State"/> of a participant that fails to carry out the decision.</summary>
    internal const string Failing = "Failing";

    /// <summary>The tree with the party's records in its log; empty for the server's acceptor.</summary>
    public string Host { get; init; } = string.Empty;

    /// <summary>The party's decision, or the one that it has learned: 1 commit, 2 abort; 0 if it knows none.</summary>
    public int Decision { get; init; }

    /// <summary>Whether an administrator made the decision.</summary>
    public bool ByHand { get; init; }

    /// <summary>
    /// The data that the party has locked. For a tree, these are the first locked paths, and only the administrator receives them. For any other
    /// participant, the entry is the participant itself. Empty if the log was not read.
    /// </summary>
    public string[] Locks { get; init; } = [];

    /// <summary>The total number of locks.</summary>
    public int LockCount { get; init; }

    /// <summary>The time since it started, in milliseconds, by the reporting server's clock; null if the log was not read.</summary>
    public long? Age { get; init; }

    /// <summary>Whether <see cref="Age"/> is only a lower bound, because the party is older than the log's first transaction.</summary>
    public bool IsOlder { get; init; }

    /// <summary>
    /// Whether this summary comes only from the log of a server that knows no leader of the tree. In that case no server is driving the party, other
    /// servers may have a later state, and the end of the log may be uncommitted.
    /// </summary>
    public bool IsFromLog { get; init; }
}
