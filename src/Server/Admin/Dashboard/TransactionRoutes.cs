using System.Text.Json.Serialization;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Inspection;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Serves transactions over several participants, and the events that each of their parties has recorded.</summary>
internal sealed class TransactionRoutes(
    DashboardAuthentication dashboardAuthentication,
    ServerFanOut round,
    IServerQueries queries,
    IProgramTransactionFinder finder) : IAdminRoutes
{
    /// <summary>The maximum number of parties that each server lists, and of transactions that are shown.</summary>
    private const int MaxListed = 200;

    private const int MaxIdLength = 200;

    public void Map(IEndpointRouteBuilder routes)
    {
        routes.MapMethods(
            "/api/transactions", [HttpMethods.Get], dashboardAuthentication.AuthenticateAsClient(ListAsync));
        routes.MapMethods(
            "/api/transaction", [HttpMethods.Get], dashboardAuthentication.AuthenticateAsClient(ShowAsync));
    }

    private async Task ListAsync(HttpContext context, Credentials caller)
    {
        var id = NodeTarget.Query(context, "id") is [_, ..] named ? named : null;
        var programs = await BackgroundScheduler.Reports
            .CallAsync(() => finder.FindAsync(caller, id, context.RequestAborted)).Unwrap();
        var (answers, silent) = await round.QueryAllAsync(server => queries.ListTransactionsAsync(server, caller, MaxListed));
        var (roles, leaderless, isCut) = MergedTransactionSummaries.Of(answers.OfType<Contracts.Monitoring.ServerTransactions>().Select(a => (a.Hosted, (LoggedTransactions?)a.Logged)), MaxListed);
        if (id is not null)
        {
            roles = [.. roles.Where(p => p.Transaction == id)];
        }

        var rows = TransactionView.Of(roles, MaxListed).Concat(ProgramView.RowsOf(programs.Transactions))
            .OrderBy(t => t.IsFinished && t.Branches?.All(b => b.IsFinished) != false)
            .ThenByDescending(t => t.Since)
            .ToList();
        isCut |= programs.IsCut || rows.Count > MaxListed;
        var view = new TransactionsView([.. rows.Take(MaxListed)], [.. leaderless.Select(t => t.Tree)], isCut, silent)
        {
            Unread = programs.Unread is [] ? null : programs.Unread,
            HasHidden = programs.HasHidden ? true : null,
        };
        await DashboardJson.SendAsync(context, view, DashboardJson.Default.TransactionsView);
    }

    private async Task ShowAsync(HttpContext context, Credentials caller)
    {
        var id = context.Request.Query["id"].ToString();
        var (answers, silent) = id.Length <= MaxIdLength ? await round.QueryAllAsync(server => queries.ShowTransactionAsync(server, caller, id)) : ([], []);
        var lines = TimelineMerger.Merge(answers.SelectMany(a => a)).Select(l => new TimelineEventView(l.At, l.Server, l.Party, l.What));
        await DashboardJson.SendAsync(context, new TimelineView(id, [.. lines], silent), DashboardJson.Default.TimelineView);
    }
}

/// <summary>A party of a transaction.</summary>
/// <param name="Name">Its name.</param>
/// <param name="Server">The server that hosts the party.</param>
/// <param name="State">Its state in the protocol.</param>
/// <param name="Locked">The number of paths that it has locked.</param>
/// <param name="Locks">The first of its locked paths that the caller may see.</param>
internal sealed record TransactionRoleView(string Name, int Server, string State, int Locked, IReadOnlyList<string> Locks);

/// <summary>An event of a transaction.</summary>
/// <param name="At">The time in ms since the Unix epoch, by the clock of its server.</param>
/// <param name="Server">The server.</param>
/// <param name="Party">The party to which it belongs.</param>
/// <param name="What">A description of the event.</param>
internal sealed record TimelineEventView(long At, int Server, string Party, string What);

/// <summary>The timeline of a transaction.</summary>
/// <param name="Id">Its id.</param>
/// <param name="Lines">All messages, forced writes, votes and decisions. A message is always listed after it was sent, regardless of clock
/// differences.</param>
/// <param name="Silent">The servers that did not respond. Events that only they have recorded are missing.</param>
internal sealed record TimelineView(string Id, IReadOnlyList<TimelineEventView> Lines, IReadOnlyList<int> Silent);

/// <summary>A transaction as the dashboard lists it.</summary>
/// <param name="Id">Its id.</param>
/// <param name="Protocol">The commit protocol; null while no server that responds knows it.</param>
/// <param name="State">See <see cref="TransactionState"/>.</param>
/// <param name="Condition">Whether the transaction needs attention.</param>
/// <param name="Since">The start time of its first party in ms since the Unix epoch.</param>
/// <param name="Participants">The known participants.</param>
/// <param name="Parties">The parties on all servers that responded.</param>
internal sealed record TransactionView(
    string Id, string? Protocol, string State, HealthLevel Condition, long Since, IReadOnlyList<string> Participants, IReadOnlyList<TransactionRoleView> Parties)
{
    /// <summary>Whether it began before <see cref="Since"/>, which is then the time of a restart.</summary>
    public bool IsOlder { get; init; }

    /// <summary>The record of a transaction that a program coordinates; null if the servers coordinate it.</summary>
    public ProgramView? Program { get; init; }

    /// <summary>The parts of the services that the program has called, oldest first; null without any.</summary>
    public IReadOnlyList<TransactionView>? Branches { get; init; }

    /// <summary>Whether all its own parties have finished.</summary>
    [JsonIgnore]
    public bool IsFinished { get; init; }

    public static IReadOnlyList<TransactionView> Of(IEnumerable<TransactionSummary> roles, int max) =>
    [
        .. roles.GroupBy(p => p.Transaction, StringComparer.Ordinal)
            .OrderBy(g => g.All(p => p.Finished))
            .ThenByDescending(g => g.Min(p => p.Since))
            .Take(max)
            .Select(g => Of(g.Key, [.. g])),
    ];

    private static TransactionView Of(string id, TransactionSummary[] roles)
    {
        var state = TransactionState.Of(roles);
        var condition = state switch
        {
            TransactionState.Contradictory => HealthLevel.Down,
            TransactionState.InDoubt => HealthLevel.Weakened,
            _ => TransactionState.IsFinished(roles) ? HealthLevel.Well : HealthLevel.Passing,
        };
        return new TransactionView(
            id,
            roles.Max(p => p.Protocol) switch { 1 => "2PC", 2 => "3PC", 3 => "Paxos Commit", _ => null },
            state,
            condition,
            roles.Min(p => p.Since),
            roles.MaxBy(p => p.Participants.Length)!.Participants,
            [.. roles.OrderBy(p => p.Party != "coordinator").ThenBy(p => p.Party, StringComparer.Ordinal)
                .Select(p => new TransactionRoleView(p.Party, p.Server, p.State, p.LockCount, p.Locks))])
        {
            IsOlder = roles.MinBy(p => p.Since)!.IsOlder,
            IsFinished = TransactionState.IsFinished(roles),
        };
    }
}

/// <summary>The transactions that the servers know.</summary>
/// <param name="Transactions">The transactions. Unfinished ones are first, then the newest ones.</param>
/// <param name="Leaderless">Trees without a leader. Their parties make no progress, and there may be more parties than shown.</param>
/// <param name="IsCut">Whether there are more transactions.</param>
/// <param name="Silent">The servers that did not respond.</param>
internal sealed record TransactionsView(
    IReadOnlyList<TransactionView> Transactions,
    IReadOnlyList<string> Leaderless,
    bool IsCut,
    IReadOnlyList<int> Silent)
{
    /// <summary>The trees in which this server cannot read programs' transactions now; null without any.</summary>
    public IReadOnlyList<string>? Unread { get; init; }

    /// <summary>True if ACLs hide programs' transactions from the caller; otherwise null.</summary>
    public bool? HasHidden { get; init; }
}
