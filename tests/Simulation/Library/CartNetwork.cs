using System.Net;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// The handlers below the library's, and the network, for one request of a call. They hedge and repeat it. Its copies
/// and their responses are late or lost, or reach another instance.
/// </summary>
internal sealed class CartNetwork(Carts carts, EventLoop loop, SimRandom random, CartCall call) : HttpMessageHandler
{
    private const long Millisecond = EventLoop.Millisecond;

    private Cart Cart => call.Cart;

    protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken token)
    {
        (string, string)[] headers = [.. request.Headers.NonValidated.Select(each => (each.Key, $"{each.Value}"))];
        return await ExchangeAsync(headers) ?? (random.Chance(0.5) ? await ExchangeAsync(headers) : null)
            ?? throw new HttpRequestException(HttpRequestError.ResponseEnded, "the response is lost");
    }

    /// <summary>Returns the first response to a request and its hedge; null if none arrives in time.</summary>
    private async Task<HttpResponseMessage?> ExchangeAsync((string, string)[] headers)
    {
        var first = new TaskCompletionSource<HttpResponseMessage?>();
        var isHedged = random.Chance(0.1);
        var limit = Cart.IsMild && call.Service == CartServices.Stock ? 4_000 : 600;
        loop.After(limit * Millisecond, () => first.TrySetResult(null));
        for (var copies = isHedged ? 2 : 1; copies > 0; copies--)
        {
            var instance = Cart.Meets(random, 0.04) ? call.Instance + 1 : call.Instance;
            var aborted = new CancellationTokenSource();
            var isLost = !(isHedged && Cart.IsMild) && random.Chance(0.1);
            Carry(() =>
            {
                var service = carts.Instance(instance);
                service.Run(() => carts.Services.ServeAsync(service, call, headers, Respond, aborted.Token));
                if (!Cart.Meets(random, 0.3))
                {
                    service.Run(CancelAsync);
                }

                async Task CancelAsync()
                {
                    await first.Task;
                    Carry(() => service.Run(() => ProgramContext.CancelAsync(aborted)));
                }
            });

            void Respond(MemoryExchange exchange)
            {
                var sent = isLost ? null : Describe(exchange);
                Carry(() => first.TrySetResult(sent));
            }
        }

        var response = await first.Task;

        // In a mild cart, no copy arrives after the next request.
        await ProgramContext.DelayAsync(Cart.IsMild ? 15 : 0, default);
        return response;
    }

    private HttpResponseMessage Describe(MemoryExchange exchange)
    {
        var isCut = random.Chance(0.05) || exchange is { HasStarted: true, Failure: not null };
        var response = new HttpResponseMessage((HttpStatusCode)exchange.StatusCode)
        {
            Content = isCut ? new CutContent() : new ByteArrayContent(exchange.ToArray()),
        };
        foreach (var (name, values) in exchange.Headers)
        {
            response.Headers.TryAddWithoutValidation(name, values.ToArray());
        }

        return response;
    }

    private void Carry(Action arrive)
    {
        if (!Cart.Meets(random, 0.01))
        {
            loop.After(random.Between(0, (Cart.Meets(random, 0.04) ? 1_500 : 3) * Millisecond), arrive);
        }
    }

    private sealed class CutContent : HttpContent
    {
        protected override Task SerializeToStreamAsync(Stream stream, TransportContext? context) =>
            throw new IOException("the body of the response is cut off");

        protected override bool TryComputeLength(out long length)
        {
            length = 0;
            return false;
        }
    }
}
