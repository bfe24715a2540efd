using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Servers;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Serves the state of the ensemble for the dashboard's first page, and the permissions of the present user.</summary>
internal sealed class EnsembleRoutes(EnsembleMonitor monitor, DashboardAuthentication dashboardAuthentication) : IAdminRoutes
{
    public void Map(IEndpointRouteBuilder routes)
    {
        routes.MapMethods("/api/ensemble", [HttpMethods.Get], async context => await DashboardJson.SendAsync(context, await monitor.GetAsync(), DashboardJson.Default.EnsembleView));
        routes.MapMethods(
            "/api/who", [HttpMethods.Get], dashboardAuthentication.Authenticate(WhoAsync, isSignIn: true));
    }

    private Task WhoAsync(HttpContext context, Credentials caller) =>
        dashboardAuthentication.RefusalOfPassword(caller) is { } refusal
            ? AdminResponse.TextAsync(context, StatusCodes.Status401Unauthorized, refusal)
            : DashboardJson.SendAsync(context, new ViewerView(caller.IsSuper), DashboardJson.Default.ViewerView);
}

/// <summary>The state of the ensemble from the view of one of its servers.</summary>
/// <param name="At">The time in ms since the Unix epoch, by that server's clock.</param>
/// <param name="Self">The id of that server.</param>
/// <param name="Started">The start time of its process. A page detects a restart when this value changes.</param>
/// <param name="Ensemble">The ensemble's name.</param>
/// <param name="Version">The version of that server.</param>
/// <param name="Condition">The severity of the worst finding.</param>
/// <param name="Summary">A summary of the ensemble in one sentence.</param>
/// <param name="Findings">The problems, the most severe first.</param>
/// <param name="Servers">All servers, by id.</param>
internal sealed record EnsembleView(
    long At,
    int Self,
    long Started,
    string Ensemble,
    string Version,
    HealthLevel Condition,
    string Summary,
    IReadOnlyList<Finding> Findings,
    IReadOnlyList<ServerView> Servers);

/// <summary>A server as the dashboard shows it. Zxids are strings, because JavaScript numbers do not have 64 bits.</summary>
internal sealed record ServerView(
    int Id,
    bool Votes,
    string Host,
    int? ClientPort,
    string State,
    bool Serves,
    long? AwayFor,
    long Age,
    int? Leader,
    int? Epoch,
    int? AcceptedEpoch,
    string? Zxid,
    string? Committed,
    long? Lag,
    long? Nodes,
    long? Sessions,
    long? Connections,
    long? Outstanding,
    long? Watches,
    string? Damage,
    string? Version,
    long? DataSize,
    long? DataCapacity)
{
    public static ServerView Of(ObservedServer server, ServerEntry entry, int? clientPort, ServerStatus? leader)
    {
        var status = server.Status;
        return new ServerView(
            server.Id.Value,
            entry.Role != MemberRole.Observer,
            entry.Host,
            entry.ClientPort ?? clientPort,
            server.Name,
            server.Serves,
            server.DisconnectedFor,
            server.Age,
            status?.Leader,
            status?.CurrentEpoch,
            status?.AcceptedEpoch,
            status is null ? null : new Zxid(status.LastZxid).ToString(),
            status is null ? null : new Zxid(status.LastCommitted).ToString(),
            EnsembleDiagnostics.LagOf(server.Current, leader),
            status is { IsWitness: false } ? status.Nodes : null,
            status?.Sessions,
            status?.Connections,
            status?.Outstanding,
            status?.Watches,
            status?.Damage,
            status?.Version,
            status?.DataSize,
            status?.DataCapacity);
    }
}

/// <summary>The permissions of the dashboard's user.</summary>
/// <param name="IsAdministrator">Whether the user is the administrator, and so bypasses all ACLs and may change something.</param>
internal sealed record ViewerView(bool IsAdministrator);
