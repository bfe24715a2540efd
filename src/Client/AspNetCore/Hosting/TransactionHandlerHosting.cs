using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Http;

namespace GrainKeeper.Client.Hosting;

/// <summary>Lets an <see cref="HttpClient"/> call services in a transaction.</summary>
/// <remarks>
/// A joined endpoint without a statement needs no round trip to PostgreSQL. Each save after the first adds one, and so
/// does closing a branch that keeps its session. In an open branch, every few calls without a statement share one.
/// Interceptors and the program's own SQL add one for each reset of the session, and for each early run of its deferred
/// triggers.
/// </remarks>
public static class TransactionHandlerHosting
{
    /// <summary>
    /// Makes the client's requests in a <see cref="TransactionWork"/> carry its transaction. Others stay
    /// unchanged. The handler is the outermost one, whenever it is added, so retries and hedging yield one vote.
    /// </summary>
    public static IHttpClientBuilder AddGrainKeeperTransactionHandler(this IHttpClientBuilder builder)
    {
        // Without a client, nothing would apply the attribute of a minimal API, and its calls would commit alone.
        ArgumentNullException.ThrowIfNull(builder);
        BranchStartupFilter.RegisterChecks(builder.Services);
        builder.Services.PostConfigure<HttpClientFactoryOptions>(builder.Name, options =>
            options.HttpMessageHandlerBuilderActions.Add(built => built.AdditionalHandlers.Add(new PauseHandler())));
        return builder.ConfigureAdditionalHttpMessageHandlers((handlers, services) =>
        {
            if (!handlers.OfType<TransactionHandler>().Any())
            {
                handlers.Insert(0, new TransactionHandler(HttpBranches.ServiceOf(services)));
            }
        });
    }
}
