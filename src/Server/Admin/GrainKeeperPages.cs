using System.Net;
using Microsoft.AspNetCore.Authorization;

namespace GrainKeeper.Silo.Admin;

/// <summary>Serves the administration pages of a server in its host's own web site.</summary>
public static class GrainKeeperPages
{
    /// <summary>
    /// Maps the paths of an installed server's administration port (docs/use/monitoring.md): the dashboard, <c>livez</c> and
    /// <c>readyz</c>, <c>metrics</c>, and ZooKeeper's <c>commands</c>. They accept only requests from this machine until you configure
    /// access with <c>app.MapGrainKeeper().RequireAuthorization("operators")</c> or <c>AllowAnonymous()</c>. Only the administrator may
    /// change something.
    /// </summary>
    /// <param name="endpoints">The route builder of the site.</param>
    /// <param name="path">The path prefix of the pages.</param>
    /// <returns>A builder that adds conventions to all of these endpoints.</returns>
    /// <exception cref="InvalidOperationException">The host has no server.</exception>
    public static IEndpointConventionBuilder MapGrainKeeper(this IEndpointRouteBuilder endpoints, string path = "/keeper")
    {
        var visitors = endpoints.ServiceProvider.GetService<PageAccessFilter>()
            ?? throw new InvalidOperationException("this host has no GrainKeeper server: call builder.AddGrainKeeperServer() before it is built");
        var group = endpoints.MapGroup(path);
        foreach (var part in endpoints.ServiceProvider.GetServices<IAdminRoutes>())
        {
            part.Map(group);
        }

        ((IEndpointConventionBuilder)group).Add(endpoint =>
        {
            var answer = endpoint.RequestDelegate!;
            endpoint.RequestDelegate = context => visitors.InvokeAsync(context, answer);
        });
        return group;
    }
}

/// <summary>
/// Controls access to a server's pages in another web site. As on the administration port, only this machine has access until the program
/// configures more: access for users that the site authorizes (<c>RequireAuthorization</c>), or for all (<c>AllowAnonymous</c>). Changes
/// require the administrator's token in any case.
/// </summary>
internal sealed class PageAccessFilter(AdminAuthorization gate)
{
    private static readonly string[] _proxies = ["Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-IP", "Via"];

    public Task InvokeAsync(HttpContext context, RequestDelegate next)
    {
        context.Response.Headers.XContentTypeOptions = "nosniff";
        context.Response.Headers["Cross-Origin-Resource-Policy"] = "same-origin";
        var metadata = context.GetEndpoint()?.Metadata;
        if (metadata?.GetMetadata<IAllowAnonymous>() is null)
        {
            if (metadata?.GetMetadata<IAuthorizeData>() is not null || metadata?.GetMetadata<AuthorizationPolicy>() is not null)
            {
                context.Features.Set(HostAuthorizedFeature.Instance);
            }
            else if (!IsOfThisMachine(context))
            {
                return AdminResponse.TextAsync(
                    context, StatusCodes.Status403Forbidden, "These pages accept only requests from this machine to localhost, until the program configures access with app.MapGrainKeeper(…).RequireAuthorization() or AllowAnonymous().");
            }
        }

        return next(context);
    }

    // Whether the request comes from this machine. A proxy on this machine forwards requests of other machines, so requests with proxy
    // headers are excluded.
    private bool IsOfThisMachine(HttpContext context) =>
        context.Connection.RemoteIpAddress is { } address && IPAddress.IsLoopback(address) && gate.IsAllowedHost(context.Request.Host) && !Array.Exists(_proxies, context.Request.Headers.ContainsKey);
}

/// <summary>
/// Marks requests that the host's own site has authorized. Pages of other origins cannot send such requests with the user's credentials.
/// </summary>
internal sealed class HostAuthorizedFeature
{
    public static readonly HostAuthorizedFeature Instance = new();
}
