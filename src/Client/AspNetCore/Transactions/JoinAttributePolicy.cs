using System.Runtime.CompilerServices;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Mvc.Abstractions;
using Microsoft.AspNetCore.Routing;
using Microsoft.AspNetCore.Routing.Matching;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Applies <see cref="JoinTransactionAttribute{TContext}"/> to the handlers of minimal APIs, which run no filters of
/// MVC. In a request that has or begins a transaction, it replaces the endpoint by one that joins.
/// </summary>
internal sealed class JoinAttributePolicy : MatcherPolicy, IEndpointSelectorPolicy
{
    // Other components cache their data by endpoint, so each has only one replacement.
    private readonly ConditionalWeakTable<Endpoint, Endpoint> _joining = [];

    public override int Order => int.MaxValue;

    public bool AppliesToEndpoints(IReadOnlyList<Endpoint> endpoints) => endpoints.Any(e => AttributesOf(e).Any());

    public Task ApplyAsync(HttpContext httpContext, CandidateSet candidates)
    {
        var hasTransaction = httpContext.Request.Headers.ContainsKey(TransactionHeaders.Token);
        for (var i = 0; i < candidates.Count; i++)
        {
            if (candidates.IsValidCandidate(i) && (hasTransaction || EndpointBranch.Begins(candidates[i].Endpoint)))
            {
                candidates.ReplaceEndpoint(i, _joining.GetValue(candidates[i].Endpoint, Wrap), candidates[i].Values);
            }
        }

        return Task.CompletedTask;
    }

    private static IEnumerable<IJoinMetadata> AttributesOf(Endpoint endpoint) =>
        endpoint.Metadata.GetMetadata<ActionDescriptor>() is null
            ? endpoint.Metadata.GetOrderedMetadata<IJoinMetadata>().Where(join => join is Attribute)
            : [];

    private static Endpoint Wrap(Endpoint endpoint) =>
        endpoint is RouteEndpoint { RequestDelegate: { } inner } route && AttributesOf(route).Any()
            ? new RouteEndpoint(
                AttributesOf(route).Aggregate(inner, JoiningEndpoints.Wrap),
                route.RoutePattern,
                route.Order,
                route.Metadata,
                route.DisplayName)
            : endpoint;
}
