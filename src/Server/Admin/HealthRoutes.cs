using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Hosting;

namespace GrainKeeper.Silo.Admin;

/// <summary>Serves health probes: <c>/livez</c> reports whether the process is alive, and <c>/readyz</c> whether the server serves.</summary>
/// <remarks>
/// Both probes answer GET, HEAD and OPTIONS, which is the default of HAProxy, with the same status.
/// </remarks>
internal sealed class HealthRoutes(HealthProbe probe, IServiceProvider services) : IAdminRoutes
{
    private const string Roles = "leader, follower, observer or participant";

    public void Map(IEndpointRouteBuilder routes)
    {
        routes.MapMethods("/livez", AdminResponse.ProbeMethods, LiveAsync);
        routes.MapMethods("/readyz", AdminResponse.ProbeMethods, ReadyAsync);
    }

    private async Task LiveAsync(HttpContext context) => await (await probe.DetectHangAsync() is { } reason
        ? AdminResponse.TextAsync(context, StatusCodes.Status503ServiceUnavailable, "hangs: " + reason)
        : AdminResponse.TextAsync(context, StatusCodes.Status200OK, "alive"));

    private async Task ReadyAsync(HttpContext context)
    {
        var role = context.Request.Query["role"].ToString();
        var tree = context.Request.Query["tree"].ToString();
        if (role is not ("" or "leader" or "follower" or "observer" or "participant"))
        {
            await AdminResponse.TextAsync(context, StatusCodes.Status400BadRequest, $"role must be {Roles}");
            return;
        }

        var report = await (tree.Length == 0 ? probe.CheckServerAsync() : probe.CheckAsync(tree));
        if (report is null)
        {
            await AdminResponse.TextAsync(context, StatusCodes.Status404NotFound, "this server does not have the tree");
            return;
        }

        // A standby server counts as ready although it serves no clients. Otherwise a rolling restart of the standby ensemble would be impossible.
        var good = (report.Health == ServerHealth.Ready && Has(report.Role, role)) || (report.Health == ServerHealth.Standby && role.Length == 0);
        var text = $"{report.Name}: {report.Reason}" + (report.Health == ServerHealth.Ready && !good ? $", and its role is not {role}" : string.Empty)
            + string.Concat(LocalProblems.Find(services).Select(problem => $"\nwarning: {problem}"));
        await AdminResponse.TextAsync(context, good ? StatusCodes.Status200OK : StatusCodes.Status503ServiceUnavailable, text);
    }

    private static bool Has(ReplicaRole role, string wanted) => wanted switch
    {
        "leader" => role == ReplicaRole.Leading,
        "follower" => role == ReplicaRole.Following,
        "observer" => role == ReplicaRole.Observing,
        "participant" => role is ReplicaRole.Leading or ReplicaRole.Following,
        _ => true,
    };
}
