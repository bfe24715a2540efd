using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Common.Transactions;

/// <summary>The state of a database that takes part in transactions, as reported by a server.</summary>
/// <param name="Participant">Its name in transactions.</param>
/// <param name="Problem">Why it cannot take part at present; null if it can, or if this server does not drive it.</param>
/// <param name="Prepared">This ensemble's transactions that were prepared in it at the last successful query, oldest first.</param>
[Immutable, Alias("gk.DatabaseSummary")]
internal sealed record DatabaseSummary(string Participant, string? Problem, PreparedInDatabase[] Prepared)
{
    /// <summary>
    /// The tree whose log stores the database's transaction records. The leader of that tree drives the database: it prepares and finishes transactions in it.
    /// </summary>
    public string LogTree { get; init; } = string.Empty;

    /// <summary>Whether the reporting server drives it.</summary>
    public bool IsDriven { get; init; }

    /// <summary>The reporting server.</summary>
    public int Server { get; init; }

    /// <summary>Its <c>max_prepared_transactions</c>, a limit shared by all users of two-phase commit in that database server; null until the first successful query.</summary>
    public int? MaxPrepared { get; init; }

    /// <summary>The time of the last successful query by the server's clock, in milliseconds since the Unix epoch; null until there is one.</summary>
    public long? LookedAt { get; init; }
}
