using System.Net;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A web service without a database, and a client that sends it requests in transactions.</summary>
internal sealed class LoopbackService(WebApplication app) : IAsyncDisposable
{
    public GrainKeeperClient Keeper => app.Services.GetRequiredService<GrainKeeperClient>();

    public HttpClient Http => field ??= app.Services.GetRequiredService<IHttpClientFactory>().CreateClient("own");

    /// <summary>Starts a service.</summary>
    /// <param name="servers">The connect string.</param>
    /// <param name="map">Adds the endpoints.</param>
    /// <param name="below">Creates a handler below that of transactions.</param>
    public static async Task<LoopbackService> StartAsync(
        string servers, Action<WebApplication> map, Func<DelegatingHandler>? below = null)
    {
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(o => o.Listen(IPAddress.Loopback, 0));
        builder.AddGrainKeeperClient(configure: s => (s.Servers, s.ConnectAtStart) = (servers, true));
        WebApplication app = null!;
        builder.Services.AddRouting().AddHttpClient("own", http => http.BaseAddress = new(app.Urls.Single()))
            .ConfigurePrimaryHttpMessageHandler(CreateHandler).AddGrainKeeperTransactionHandler();
        map(app = builder.Build());
        await app.StartAsync();

        // The branches must finish by themselves, so the host prepares without a worker.
        var service = new LoopbackService(app);
        service.Keeper.Workers.StartWorkers = null;
        return service;

        HttpMessageHandler CreateHandler()
        {
            var (outer, sockets) = (below?.Invoke(), new SocketsHttpHandler { UseProxy = false });
            outer?.InnerHandler = sockets;
            return outer ?? (HttpMessageHandler)sockets;
        }
    }

    /// <summary>Sends a request, and throws unless it succeeds.</summary>
    public async Task PostAsync(string path) => (await Http.PostAsync(path, null)).EnsureSuccessStatusCode().Dispose();

    public ValueTask DisposeAsync() => app.DisposeAsync();
}
