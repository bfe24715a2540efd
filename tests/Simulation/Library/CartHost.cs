using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Hosting.Internal;

namespace GrainKeeper.Simulation.Library;

/// <summary>One service in one process, with the services and the middleware that the library adds to a host.</summary>
internal sealed class CartHost
{
    private readonly IServiceScopeFactory _scopes;
    private readonly RequestDelegate _pipeline;

    public CartHost(ICartProcess process, string service)
    {
        var services = new ServiceCollection().AddScoped(_ => new CartContext())
            .AddSingleton<IGrainKeeperClient>(process.Client)
            .AddSingleton<IHostEnvironment>(new HostingEnvironment { ApplicationName = service });
        new BranchStartupFilter().Register(services);
        var app = new ApplicationBuilder(services.BuildServiceProvider());
        Action<IApplicationBuilder> route = last => last.Run(http => http.GetEndpoint()!.RequestDelegate!(http));
        app.ApplicationServices.GetServices<IStartupFilter>().Reverse()
            .Aggregate(route, (next, filter) => filter.Configure(next))(app);
        (_scopes, _pipeline) = (app.ApplicationServices.GetRequiredService<IServiceScopeFactory>(), app.Build());
    }

    /// <summary>Returns an endpoint, which has <c>JoinTransaction</c> unless the options are null.</summary>
    public static Endpoint Map(RequestDelegate handler, BranchOptions? options)
    {
        var route = new Route { RequestDelegate = handler };
        _ = options is null ? null : route.JoinTransaction<CartContext>(options);
        return route.Build();
    }

    /// <summary>Runs a request to its end.</summary>
    /// <param name="endpoint">Its endpoint.</param>
    /// <param name="headers">Its headers.</param>
    /// <param name="respond">Receives the response.</param>
    /// <param name="aborted">Cancelled when the client has disconnected.</param>
    public async Task ServeAsync(
        Endpoint endpoint,
        IEnumerable<(string Name, string Value)> headers,
        Action<MemoryExchange> respond,
        CancellationToken aborted)
    {
        var http = new DefaultHttpContext { ServiceScopeFactory = _scopes };
        foreach (var (name, value) in headers)
        {
            http.Request.Headers[name] = value;
        }

        http.SetEndpoint(endpoint);
        await using var exchange = new MemoryExchange(aborted);
        await exchange.ServeAsync(http, _pipeline, () => respond(exchange));
    }

    private sealed class Route : EndpointBuilder, IEndpointConventionBuilder
    {
        public void Add(Action<EndpointBuilder> convention) => convention(this);

        public override Endpoint Build() => new(RequestDelegate, new(Metadata), "cart");
    }
}
