using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;

namespace GrainKeeper.Client.Transactions;

/// <summary>Lets endpoints join the transactions of their callers, without a change to their code.</summary>
public static class JoiningEndpoints
{
    /// <summary>Gives an endpoint or a group the effect of <see cref="JoinTransactionAttribute{TContext}"/>.</summary>
    /// <typeparam name="TContext">A scoped context, whose options have <c>UseGrainKeeperTransactions</c>.</typeparam>
    /// <param name="endpoints">The endpoints.</param>
    /// <param name="options">The options; null for the defaults. An attribute for the same context wins.</param>
    /// <exception cref="ArgumentException">An option is out of range.</exception>
    public static IEndpointConventionBuilder JoinTransaction<TContext>(
        this IEndpointConventionBuilder endpoints, BranchOptions? options = null)
        where TContext : class
    {
        ArgumentNullException.ThrowIfNull(endpoints);
        var join = new Convention(typeof(TContext), options ?? new());
        join.Options.ToSettings();
        endpoints.Add(endpoint =>
        {
            endpoint.Metadata.Add(join);
            endpoint.RequestDelegate = endpoint.RequestDelegate is { } inner ? Wrap(inner, join) : null;
        });
        return endpoints;
    }

    /// <inheritdoc cref="JoinTransaction{TContext}(IEndpointConventionBuilder, BranchOptions)"/>
    public static RouteGroupBuilder JoinTransaction<TContext>(
        this RouteGroupBuilder endpoints, BranchOptions? options = null)
        where TContext : class =>
        (RouteGroupBuilder)JoinTransaction<TContext>((IEndpointConventionBuilder)endpoints, options);

    /// <inheritdoc cref="JoinTransaction{TContext}(IEndpointConventionBuilder, BranchOptions)"/>
    public static RouteHandlerBuilder JoinTransaction<TContext>(
        this RouteHandlerBuilder endpoints, BranchOptions? options = null)
        where TContext : class =>
        (RouteHandlerBuilder)JoinTransaction<TContext>((IEndpointConventionBuilder)endpoints, options);

    internal static RequestDelegate Wrap(RequestDelegate inner, IJoinMetadata join) =>
        http => EndpointBranch.IsNeeded(http, join) ? EndpointBranch.RunAsync(http, join, inner) : inner(http);

    private sealed record Convention(Type ContextType, BranchOptions Options) : IJoinMetadata;
}

/// <summary>States that an endpoint joins transactions.</summary>
internal interface IJoinMetadata
{
    /// <summary>The service type of its context.</summary>
    Type ContextType { get; }

    BranchOptions Options { get; }
}
