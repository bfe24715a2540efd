using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Hosting;

/// <summary>Lets an <see cref="HttpClient"/> call services in a transaction.</summary>
public static class TransactionHandlerHosting
{
    /// <summary>
    /// Makes the client's requests within <c>CallAsync</c> carry the transaction. Other requests stay unchanged. The
    /// handler is the outermost one, whenever it is added, so that retries and hedging yield one vote.
    /// </summary>
    public static IHttpClientBuilder AddGrainKeeperTransactionHandler(this IHttpClientBuilder builder) =>
        builder.ConfigureAdditionalHttpMessageHandlers((handlers, services) =>
        {
            if (!handlers.OfType<TransactionHandler>().Any())
            {
                handlers.Insert(0, new TransactionHandler(HttpBranches.ServiceOf(services)));
            }
        });
}
