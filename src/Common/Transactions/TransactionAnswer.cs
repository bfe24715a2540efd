using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Common.Transactions;

/// <summary>A server's answer about a transaction.</summary>
/// <param name="Status">The status of the transaction or request.</param>
/// <param name="Transaction">The id; null if the answer concerns no transaction.</param>
/// <param name="Reason">An explanation for people; can be empty.</param>
/// <param name="Votes">With <see cref="TransactionStatus.Aborted"/>: the participants that voted No.</param>
/// <param name="Leader">With <see cref="TransactionStatus.NotLeader"/>: the leader of the coordinator tree. 0 means either an unknown leader or
/// server 0; <see cref="KnownLeader"/> distinguishes the two.</param>
/// <param name="AskWithin">With <see cref="TransactionStatus.Allotted"/>: the time in milliseconds from now during which a repeated submission returns the outcome; after that the servers may have forgotten it.</param>
[Immutable, Alias("gk.TransactionAnswer")]
internal sealed record TransactionAnswer(
    TransactionStatus Status,
    string? Transaction,
    string Reason,
    TransactionNo[] Votes,
    int Leader,
    int AskWithin = 0)
{
    /// <summary>The maximum number of <see cref="SpareIds"/>.</summary>
    public const int MaxSpareIds = 64;

    /// <summary>As <see cref="DefaultAcceptors"/>: they are full while one is down, so 2PC must be used.</summary>
    public const int NoAcceptors = -1;

    /// <summary>The time in ms from a request for <see cref="SpareIds"/> within which transactions get them.</summary>
    public const int SpareIdLifetime = 50;

    /// <summary>With <see cref="TransactionStatus.Allotted"/>: servers that can host acceptors of Paxos Commit, the best first.</summary>
    public int[] Sites { get; init; } = [];

    /// <summary>
    /// With <see cref="TransactionStatus.Allotted"/>: how many of the <see cref="Sites"/> a transaction uses unless its
    /// settings name a number.
    /// </summary>
    public int DefaultAcceptors { get; init; }

    /// <summary>With <see cref="TransactionStatus.Allotted"/>: the deadline for submitting the id, by the servers' clocks, in milliseconds since the Unix epoch.</summary>
    public long Until { get; init; }

    /// <summary>With <see cref="TransactionStatus.Allotted"/>: proves that a server issued the id and <see cref="Until"/>. Every submission contains it; any client that has it can submit in the owner's place.</summary>
    public byte[] Seal { get; init; } = [];

    /// <summary>
    /// With <see cref="TransactionStatus.Allotted"/>: further ids with the same deadline and sites, if the caller has
    /// requested any.
    /// </summary>
    public string[] SpareIds { get; init; } = [];

    /// <summary>The seal of each of the <see cref="SpareIds"/>.</summary>
    public byte[][] SpareSeals { get; init; } = [];

    /// <summary>For a query: all participants have applied the decision.</summary>
    public bool IsFinished { get; init; }

    /// <summary>For a query: a participant may not have applied it yet.</summary>
    public bool IsFinishing { get; init; }

    /// <summary>
    /// For a query, and a commit with <see cref="TransactionSubmission.Awaited"/>: the participants that may not have
    /// applied it. Such a commit also has <see cref="IsFinished"/>.
    /// </summary>
    public string[] Unfinished { get; init; } = [];

    /// <summary>Whether <see cref="Leader"/> means server 0.</summary>
    public bool IsLeaderZero { get; init; }

    /// <summary>The server that leads the coordinator tree; null if unknown.</summary>
    public int? KnownLeader => Leader > 0 || IsLeaderZero ? Leader : null;

    /// <summary>Creates an answer without votes.</summary>
    public static TransactionAnswer Of(TransactionStatus status, string? transaction = null, string reason = "", int leader = 0) => new(status, transaction, reason, [], leader);
}
