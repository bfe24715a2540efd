using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Hosting;

/// <summary>
/// Checks the joining endpoints when a web host starts, and ends the exceptions of refusals before they reach its
/// server. The server of <c>WebApplicationFactory</c> would discard the response, and Kestrel would omit the reason.
/// </summary>
internal sealed class BranchStartupFilter : IStartupFilter
{
    public Action<IApplicationBuilder> Configure(Action<IApplicationBuilder> next) => app =>
    {
        app.Use(inner => http => RunAsync(http, inner));
        next(app);
        var endpoints = app.ApplicationServices.GetService<EndpointDataSource>()?.Endpoints ?? [];
        InjectedContexts.Check(
            app.ApplicationServices, endpoints.SelectMany(e => e.Metadata.GetOrderedMetadata<IJoinMetadata>()));
    };

    /// <summary>Found by its name: see <see cref="WebHostServices"/>.</summary>
    internal static void Register(IServiceCollection services)
    {
        services.TryAddEnumerable(ServiceDescriptor.Singleton<IStartupFilter, BranchStartupFilter>());
        services.TryAddEnumerable(ServiceDescriptor.Singleton<MatcherPolicy, JoinAttributePolicy>());
    }

    private static async Task RunAsync(HttpContext http, RequestDelegate inner)
    {
        var late = http.Request.Headers.ContainsKey(TransactionHeaders.Token) ? new LateResponse() : null;
        if (late is not null)
        {
            http.Features.Set(late);
        }

        try
        {
            await inner(http).ConfigureAwait(false);
            await (late?.SendAsync(http.Response) ?? Task.CompletedTask).ConfigureAwait(false);
        }
        catch (BadHttpRequestException e) when (BranchRefusals.IsRefusal(e)
            && (!http.Response.HasStarted || http.Response.Headers.ContainsKey(TransactionHeaders.Failure)))
        {
            http.RequestServices.GetService<ILogger<BranchStartupFilter>>()?.LogWarning(
                e.InnerException, "{Endpoint} has not joined its caller's transaction", http.GetEndpoint());
            if (!http.Response.HasStarted)
            {
                http.Response.Clear();
                await BranchRefusals.AnswerAsync(http, new(JoinFailure.Temporary)).ConfigureAwait(false);
            }
        }
    }
}
