using System.Globalization;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Serves the ensemble's sessions, with their ephemeral nodes and watches.</summary>
internal sealed class SessionRoutes(DashboardAuthentication dashboardAuthentication, ITreeViewer trees, ServerFanOut round, IServerQueries queries) : IAdminRoutes
{
    private const int MaxSessions = 100;
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(3);

    public void Map(IEndpointRouteBuilder routes) => routes.MapMethods("/api/sessions", [HttpMethods.Get], dashboardAuthentication.AuthenticateAsClient(ListAsync));

    private async Task ListAsync(HttpContext context, Credentials caller)
    {
        var tree = context.Request.Query["tree"].ToString() is { Length: > 0 } named ? named : HealthProbe.Root;
        var from = context.Request.Query["from"].ToString();
        var first = long.MinValue;
        if (from.Length > 0 && !long.TryParse(from.StartsWith("0x", StringComparison.OrdinalIgnoreCase) ? from.AsSpan(2) : from, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out first))
        {
            await AdminResponse.TextAsync(context, StatusCodes.Status400BadRequest, "from: give the id of a session, in hexadecimal.");
            return;
        }

        var page = await trees.ListSessionsAsync(tree, caller, first, MaxSessions + 1, context.RequestAborted).WaitAsync(_timeout);
        if (page is null)
        {
            await AdminResponse.TextAsync(context, StatusCodes.Status503ServiceUnavailable, "This server does not have the tree, or cannot read it now.");
            return;
        }

        var shown = page.Sessions.Take(MaxSessions).ToArray();
        var ids = shown.Select(s => s.Id).ToArray();
        var (answers, silent) = await round.QueryAllAsync(server => queries.FindSessionsAsync(server, caller, tree, ids));
        var clients = answers.SelectMany(a => a).DistinctBy(c => c.Session).ToDictionary(c => c.Session);
        await DashboardJson.SendAsync(
            context,
            new SessionsView(page.Total, [.. shown.Select(s => SessionView.Of(s, clients.GetValueOrDefault(s.Id)))], page.Sessions.Count > MaxSessions ? SessionView.Name(page.Sessions[^1].Id) : null, silent),
            DashboardJson.Default.SessionsView);
    }
}

/// <summary>A session as the dashboard shows it.</summary>
/// <param name="Id">Its id in hexadecimal.</param>
/// <param name="Timeout">Its timeout in ms.</param>
/// <param name="Server">The server to which its client is connected; null if no server reported the client.</param>
/// <param name="Address">The client's address; null when it is not known.</param>
/// <param name="Waiting">The number of its pending requests.</param>
/// <param name="Ephemerals">The number of its ephemeral nodes.</param>
/// <param name="Nodes">The first of these nodes.</param>
/// <param name="Watches">The number of paths that it watches.</param>
/// <param name="Watched">The first of these paths.</param>
internal sealed record SessionView(
    string Id,
    int Timeout,
    int? Server,
    string? Address,
    int? Waiting,
    int Ephemerals,
    IReadOnlyList<string> Nodes,
    int? Watches,
    IReadOnlyList<string> Watched)
{
    public static SessionView Of(SessionReport session, ConnectedSession? client) => new(
        Name(session.Id),
        session.Timeout,
        client?.Server,
        client?.Address is { Length: > 0 } address ? address : null,
        client?.Waiting,
        session.Ephemerals,
        session.Paths,
        client?.Watches,
        client?.Paths ?? []);

    public static string Name(long id) => string.Create(CultureInfo.InvariantCulture, $"0x{id:x}");
}

/// <summary>A page of the ensemble's sessions.</summary>
/// <param name="Total">The total number of sessions.</param>
/// <param name="Sessions">The sessions of the page, by id.</param>
/// <param name="Next">The first id of the next page; null for the last page.</param>
/// <param name="Silent">The servers that did not respond. It is unknown which sessions are connected to them.</param>
internal sealed record SessionsView(int Total, IReadOnlyList<SessionView> Sessions, string? Next, IReadOnlyList<int> Silent);
