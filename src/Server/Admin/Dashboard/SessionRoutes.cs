using System.Globalization;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Inspection;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Serves the ensemble's sessions, with their ephemeral nodes and watches.</summary>
internal sealed class SessionRoutes(DashboardAuthentication dashboardAuthentication, IEnsembleInspector inspector)
    : IAdminRoutes
{
    private const int MaxSessions = 100;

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

        var page = await inspector.PageSessionsAsync(tree, caller, first, MaxSessions);
        if (page is null)
        {
            await AdminResponse.TextAsync(context, StatusCodes.Status503ServiceUnavailable, "This server does not have the tree, or cannot read it now.");
            return;
        }

        var next = page.Next is { } id ? SessionView.Name(id) : null;
        await DashboardJson.SendAsync(
            context,
            new SessionsView(page.Total, [.. page.Sessions.Select(SessionView.Of)], next, page.Silent),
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
    public static SessionView Of(SessionDetails session) => new(
        Name(session.Id),
        session.Timeout,
        session.Server,
        session.Server is null ? null : session.Client?.Address,
        session.Waiting,
        session.Ephemerals,
        session.Nodes ?? [],
        session.Watches,
        session.Watched ?? []);

    public static string Name(long id) => string.Create(CultureInfo.InvariantCulture, $"0x{id:x}");
}

/// <summary>A page of the ensemble's sessions.</summary>
/// <param name="Total">The total number of sessions.</param>
/// <param name="Sessions">The sessions of the page, by id.</param>
/// <param name="Next">The first id of the next page; null for the last page.</param>
/// <param name="Silent">The servers that did not respond. It is unknown which sessions are connected to them.</param>
internal sealed record SessionsView(int Total, IReadOnlyList<SessionView> Sessions, string? Next, IReadOnlyList<int> Silent);
