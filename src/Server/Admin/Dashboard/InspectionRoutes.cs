using System.Globalization;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Inspection;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Serves the reports that <c>gk locks</c>, <c>top</c>, <c>du</c> and <c>sessions</c> print as JSON.</summary>
internal sealed class InspectionRoutes(DashboardAuthentication authentication, IEnsembleInspector inspector)
    : IAdminRoutes
{
    public void Map(IEndpointRouteBuilder routes)
    {
        Get("/api/locks", InspectionTopic.Locks);
        Get("/api/top", InspectionTopic.Traffic);
        Get("/api/du", InspectionTopic.Usage);
        Get("/api/clients", InspectionTopic.Sessions);
        Get("/api/session", InspectionTopic.Session);
        routes.MapMethods("/api/session/end", [HttpMethods.Post], authentication.RequireAdministrator(EndAsync));

        void Get(string route, InspectionTopic topic) => routes.MapMethods(
            route,
            [HttpMethods.Get],
            authentication.AuthenticateAsClient((context, caller) =>
                BackgroundScheduler.Reports.CallAsync(() => AskAsync(context, caller, topic)).Unwrap()));
    }

    private static string? Parameter(HttpContext context, string name) =>
        NodeTarget.Query(context, name) is [_, ..] text ? text : null;

    private static string TreeOf(HttpContext context) => Parameter(context, "tree") ?? HealthProbe.Root;

    private static Task SendAsync(HttpContext context, InspectionReport report)
    {
        var status = report.Failure?.Code switch
        {
            ErrorCode.BadArguments => StatusCodes.Status400BadRequest,
            ErrorCode.NoAuth => StatusCodes.Status403Forbidden,
            ErrorCode.NoNode or ErrorCode.SessionExpired => StatusCodes.Status404NotFound,
            _ => StatusCodes.Status503ServiceUnavailable,
        };
        return report.Failure is { Message: var text }
            ? AdminResponse.TextAsync(context, status, $"{char.ToUpperInvariant(text[0])}{text[1..]}.")
            : DashboardJson.SendAsync(context, report, InspectionJson.Default.Report);
    }

    private async Task AskAsync(HttpContext context, Credentials caller, InspectionTopic topic)
    {
        var by = Parameter(context, "by");
        var isKnown = Enum.TryParse<TrafficOrder>(by, ignoreCase: true, out var order)
            || by is null or "nodes" or "memory";
        var query = new InspectionQuery(
            topic,
            Parameter(context, "path") ?? "/",
            int.TryParse(Parameter(context, "most") ?? "20", CultureInfo.InvariantCulture, out var most) ? most : 0,
            order,
            ByNodes: by == "nodes",
            Parameter(context, "filter"),
            HexadecimalConverter.Parse(Parameter(context, "id")) is { } id ? [id] : null);
        await SendAsync(context, isKnown
            ? await inspector.AnswerAsync(TreeOf(context), caller, query)
            : InspectionReport.Failed(ErrorCode.BadArguments, "the parameter 'by' must name a column"));
    }

    private async Task EndAsync(HttpContext context, Credentials caller) =>
        await SendAsync(context, HexadecimalConverter.Parse(Parameter(context, "id")) is { } id
            ? await inspector.EndSessionAsync(TreeOf(context), caller, id)
            : InspectionReport.Failed(ErrorCode.BadArguments, "the parameter 'id' must be a session id"));
}
