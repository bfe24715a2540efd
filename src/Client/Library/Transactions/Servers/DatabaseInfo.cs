using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>A database that takes part in transactions.</summary>
/// <param name="Participant">Its name in transactions, <c>postgres.NAME</c>.</param>
/// <param name="LogTree">The tree that keeps its records.</param>
/// <param name="Server">The server that manages it, because it leads that tree; null if no such server answers.</param>
/// <param name="Problem">Why it cannot take part at present, for example because it cannot be reached, or because its <c>max_prepared_transactions</c> is 0; null if it can.</param>
/// <param name="MaxPrepared">
/// The database's <c>max_prepared_transactions</c>, a limit that all its clients share; null until the server has connected to the database.
/// </param>
/// <param name="LookedAt">When the server last queried it successfully; null before that. The prepared transactions are as of this time.</param>
/// <param name="Prepared">This ensemble's transactions that are prepared in it and hold locks, oldest first.</param>
public sealed record DatabaseInfo(
    string Participant, string LogTree, int? Server, string? Problem, int? MaxPrepared, DateTimeOffset? LookedAt, IReadOnlyList<PreparedInDatabase> Prepared)
{
    /// <summary>How long the oldest transaction had been prepared when the database was last queried; null if none was.</summary>
    public TimeSpan? OldestAge => Prepared.Count > 0 ? TimeSpan.FromMilliseconds(Prepared.Max(p => p.Age)) : null;

    /// <summary>
    /// Merges the servers' reports into one per database, preferring the report of the server that manages the
    /// database. While the leadership of the database's log tree moves, two servers may both claim to manage it.
    /// </summary>
    internal static IReadOnlyList<DatabaseInfo> Of(IEnumerable<DatabaseSummary> summaries) =>
    [
        .. summaries.GroupBy(s => s.Participant, StringComparer.Ordinal).OrderBy(g => g.Key, StringComparer.Ordinal).Select(g => g.OrderByDescending(s => s.IsDriven).ThenBy(s => s.Problem is not null).ThenByDescending(s => s.LookedAt).First())
            .Select(s => new DatabaseInfo(
                s.Participant,
                s.LogTree,
                s.IsDriven ? s.Server : null,
                s.IsDriven ? s.Problem : $"no server manages it: tree {s.LogTree}, which keeps its records, has no leader that answers",
                s.MaxPrepared,
                s.LookedAt is { } looked ? DateTimeOffset.FromUnixTimeMilliseconds(looked) : null,
                s.Prepared)),
    ];
}
