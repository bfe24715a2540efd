using System.Globalization;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Serves the messages between the servers: those of the last elections, and all messages while a page requests them.</summary>
internal sealed class ProtocolTraceRoutes(DashboardAuthentication dashboardAuthentication, ServerFanOut round, IServerQueries queries) : IAdminRoutes
{
    public void Map(IEndpointRouteBuilder routes)
    {
        routes.MapMethods("/api/elections", [HttpMethods.Get], dashboardAuthentication.Authenticate(ShowElectionsAsync));
        routes.MapMethods("/api/messages", [HttpMethods.Get], dashboardAuthentication.Authenticate(TraceAsync));
    }

    private async Task ShowElectionsAsync(HttpContext context, Credentials caller)
    {
        var tree = context.Request.Query["tree"].ToString() is { Length: > 0 } named ? named : HealthProbe.Root;
        var (answers, silent) = await round.QueryAllAsync(server => queries.ElectionsAsync(server, caller, tree));
        await SendAsync(context, answers.SelectMany(a => a), null, 0, silent);
    }

    private async Task TraceAsync(HttpContext context, Credentials caller)
    {
        // The number of the last known message of each server, for example 1:55,2:70.
        var known = new Dictionary<int, long>();
        foreach (var pair in context.Request.Query["after"].ToString().Split(',', StringSplitOptions.RemoveEmptyEntries))
        {
            if (pair.Split(':') is [var server, var last] && int.TryParse(server, CultureInfo.InvariantCulture, out var id) && long.TryParse(last, CultureInfo.InvariantCulture, out var number))
            {
                known[id] = number;
            }
        }

        var (answers, silent) = await round.QueryAllAsync(async server => (object)(server.Value, await queries.TraceAsync(server, caller, known.GetValueOrDefault(server.Value, -1))));
        var traces = answers.Cast<(int Server, TracedMessages Trace)>().ToArray();
        foreach (var (server, trace) in traces)
        {
            known[server] = trace.Last;
        }

        await SendAsync(context, traces.SelectMany(t => t.Trace.Events), string.Join(',', known.Select(k => string.Create(CultureInfo.InvariantCulture, $"{k.Key}:{k.Value}"))), traces.Sum(t => t.Trace.Missed), silent);
    }

    private static Task SendAsync(HttpContext context, IEnumerable<ProtocolEvent> events, string? next, long missed, IReadOnlyList<int> silent) =>
        DashboardJson.SendAsync(context, new TraceView([.. events.OrderBy(e => e.At)], next, missed, silent), DashboardJson.Default.TraceView);
}

/// <summary>Messages between the servers.</summary>
/// <param name="Events">The messages, sorted by time.</param>
/// <param name="Next">The parameter for the next request; null when there will be no more.</param>
/// <param name="Missed">The number of messages that were not recorded, in total since the servers started recording.</param>
/// <param name="Silent">The servers that did not respond. Messages that only they have seen are missing.</param>
internal sealed record TraceView(IReadOnlyList<ProtocolEvent> Events, string? Next, long Missed, IReadOnlyList<int> Silent);
