using System.Net;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.Extensions.DependencyInjection;
using Polly.CircuitBreaker;
using Polly.RateLimiting;
using Polly.Timeout;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A handler that replaces a failed response by its own exception hides neither outage nor pause.</summary>
public sealed class ResilienceHandlerTests(GrainKeeperTestServer server) : IClassFixture<GrainKeeperTestServer>
{
    [Theory]
    [InlineData(typeof(TimeoutRejectedException), true)]
    [InlineData(typeof(BrokenCircuitException), true)]
    [InlineData(typeof(IsolatedCircuitException), true)]
    [InlineData(typeof(RateLimiterRejectedException), true)]
    [InlineData(typeof(InvalidDataException), false)]
    public async Task Rejection_is_temporary_and_has_the_pause_of_the_hidden_response(Type thrown, bool isTemporary)
    {
        await using var client = await GrainKeeperClient.ConnectAsync(server.ConnectString);
        await using var services = new ServiceCollection().AddHttpClient("busy").AddGrainKeeperTransactionHandler()
            .AddHttpMessageHandler(() => new Replacing(thrown)).ConfigurePrimaryHttpMessageHandler(() => new Busy())
            .Services.BuildServiceProvider();
        var http = services.GetRequiredService<IHttpClientFactory>().CreateClient("busy");
        await using var transaction = await client.Transactions.BeginAsync();

        var error = await Assert.ThrowsAsync(
            thrown, () => transaction.CallAsync(() => http.PostAsync("http://localhost/", null)));

        Assert.Equal((isTemporary, isTemporary ? 120 : 0), (error.IsTransient, RetryAfter.Of(error).TotalSeconds));
    }

    private sealed class Replacing(Type thrown) : DelegatingHandler
    {
        protected override async Task<HttpResponseMessage> SendAsync(
            HttpRequestMessage request, CancellationToken cancellationToken)
        {
            (await base.SendAsync(request, cancellationToken)).Dispose();
            throw (Exception)Activator.CreateInstance(thrown)!;
        }
    }

    private sealed class Busy : HttpMessageHandler
    {
        protected override Task<HttpResponseMessage> SendAsync(
            HttpRequestMessage request, CancellationToken cancellationToken) => Task.FromResult(
                new HttpResponseMessage(HttpStatusCode.ServiceUnavailable)
                {
                    Headers = { RetryAfter = new(TimeSpan.FromSeconds(120)) },
                });
    }
}
