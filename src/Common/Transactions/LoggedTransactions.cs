using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Common.Transactions;

/// <summary>The transactions in a server's own copies of the trees' logs.</summary>
/// <param name="Parties">Parties with pending work: those in doubt, those that hold locks, and coordinators that have not delivered their decision to all participants.</param>
/// <param name="Trees">The state of the server's copy of each tree.</param>
/// <param name="IsCut">Whether the list was truncated at the limit.</param>
[Immutable, Alias("gk.LoggedTransactions")]
internal sealed record LoggedTransactions(TransactionSummary[] Parties, TreeStanding[] Trees, bool IsCut);

/// <summary>
/// Merges the transaction roles (parties) that the servers host with the roles that are found in their logs. A tree's leader has the most recent
/// state of a role; the logs add its locks and its age. If a tree has no leader, the logs are the only source.
/// </summary>
/// <param name="Parties">The parties, once for each server that hosts them.</param>
/// <param name="Leaderless">Trees for which no answering server knows a leader, each with the state of the server that has the longest log.</param>
/// <param name="IsCut">Whether a server truncated its list at the limit.</param>
internal sealed record MergedTransactionSummaries(IReadOnlyList<TransactionSummary> Parties, IReadOnlyList<TreeStanding> Leaderless, bool IsCut)
{
    /// <summary>The maximum number of parties that a server lists.</summary>
    private const int MaxListed = 10_000;

    /// <summary>Whether the ensemble is a standby.</summary>
    public bool IsStandby { get; init; }

    /// <summary>Whether it has all unfinished parties, which servers list first.</summary>
    public bool HasAllUnfinished { get; init; }

    internal static MergedTransactionSummaries Of(IEnumerable<(TransactionSummary[] Hosted, LoggedTransactions? Logged)> answers, int limit)
    {
        var all = answers.ToList();
        var logs = all.Select(a => a.Logged).OfType<LoggedTransactions>().ToList();
        var standings = logs.SelectMany(l => l.Trees).ToList();
        var answering = standings.Select(s => s.Server).ToHashSet();
        var led = standings.Where(s => s.KnownLeader is { } leader && answering.Contains(leader)).Select(s => s.Tree).ToHashSet(StringComparer.Ordinal);
        var sources = standings.Where(s => !led.Contains(s.Tree))
            .GroupBy(s => s.Tree, StringComparer.Ordinal)
            .ToDictionary(g => g.Key, g => g.OrderBy(s => s.IsLoading).ThenByDescending(s => s.LastLogged).ThenBy(s => s.Server).First(), StringComparer.Ordinal);
        var logged = logs.SelectMany(l => l.Parties).ToLookup(p => (p.Transaction, p.Party, p.Host));
        var roles = all.SelectMany(a => a.Hosted.Take(limit)).Select(p => WithLocks(p, logged[(p.Transaction, p.Party, p.Host)])).ToList();
        var hosted = roles.Select(p => (p.Transaction, p.Party, p.Host)).ToHashSet();
        roles.AddRange(logged.Where(g => !hosted.Contains(g.Key)).SelectMany(g => g).Where(p => sources.TryGetValue(p.Host, out var source) && source.Server == p.Server));
        var copied = standings.Where(s => s.IsStandby).Select(s => s.Tree).ToHashSet(StringComparer.Ordinal);
        var leaderless = sources.Values.Where(s => s.KnownLeader is null && !copied.Contains(s.Tree));
        return new MergedTransactionSummaries(
            roles,
            [.. leaderless.OrderBy(s => s.Tree, StringComparer.Ordinal)],
            logs.Exists(l => l.IsCut) || all.Exists(a => a.Hosted.Length > limit || a.Hosted.Length == MaxListed))
        {
            IsStandby = copied.Count > 0,
            HasAllUnfinished = !logs.Exists(l => l.IsCut)
                && all.TrueForAll(a => a.Hosted.Skip(Math.Min(limit, MaxListed - 1)).All(p => p.Finished)),
        };
    }

    private static TransactionSummary WithLocks(TransactionSummary role, IEnumerable<TransactionSummary> logged) =>
        role.Finished || logged.MinBy(l => l.Server == role.Server ? 0 : 1) is not { } log
            ? role
            : role with { Since = Math.Min(role.Since, log.Since), Locks = log.Locks, LockCount = log.LockCount, Age = log.Age, IsOlder = log.IsOlder };
}
