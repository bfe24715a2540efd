using System.Net;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Options;
using Orleans.Configuration;

namespace GrainKeeper.Silo.Transport;

/// <summary>Replaces the connections of Kestrel and Orleans by <see cref="DirectConnection"/>.</summary>
internal static class TransportExtensions
{
    /// <summary>Replaces the connections of the ports that Kestrel opens.</summary>
    /// <param name="services">The services of Kestrel's host.</param>
    /// <param name="serves">Returns the handler for the clients of a port, if it does not need Kestrel's middleware; else null.</param>
    /// <param name="hostOf">See <see cref="DirectListenerFactory.HostOf"/>.</param>
    public static IServiceCollection AddDirectEndpoint(
        this IServiceCollection services,
        Func<IServiceProvider, EndPoint, ConnectionDelegate?> serves,
        Func<IPEndPoint, string?>? hostOf = null)
    {
        services.RemoveAll<IConnectionListenerFactory>();
        return services.AddSingleton<IConnectionListenerFactory>(
            s => Factory(s, static _ => true, hostOf, route: null, endpoint => serves(s, endpoint)));
    }

    /// <summary>
    /// Replaces the connections of the silo port and the gateway port, and those to other silos. If the host has replaced Orleans'
    /// transport by another one, that one remains.
    /// </summary>
    public static ISiloBuilder UseDirectConnections(
        this ISiloBuilder silo,
        Func<IPEndPoint, string?>? hostOf = null,
        Func<IServiceProvider, ConnectionRouter>? route = null)
    {
        foreach (var orleans in silo.Services.Where(IsOrleansTransport).ToArray())
        {
            silo.Services.Remove(orleans);
            silo.Services.AddKeyedSingleton(orleans.ServiceType, orleans.ServiceKey, (s, _) => Factory(
                s, s.GetRequiredService<IOptions<EndpointOptions>>().Value.IsGateway, hostOf, route?.Invoke(s)));
        }

        return silo;
    }

    private static bool IsOrleansTransport(ServiceDescriptor service) =>
        service.IsKeyedService && (service.ServiceType == typeof(IConnectionListenerFactory) || service.ServiceType == typeof(IConnectionFactory))
        && service.KeyedImplementationFactory?.Method.DeclaringType?.Assembly == typeof(SiloLifecycleSubject).Assembly;

    private static bool IsGateway(this EndpointOptions endpoints, EndPoint endpoint) => endpoint is IPEndPoint ip && ip.Port == (endpoints.GatewayListeningEndpoint?.Port ?? endpoints.GatewayPort);

    private static DirectListenerFactory Factory(
        IServiceProvider services,
        Func<EndPoint, bool> isForClients,
        Func<IPEndPoint, string?>? hostOf,
        ConnectionRouter? route,
        Func<EndPoint, ConnectionDelegate?>? serves = null)
    {
        var logger = services.GetRequiredService<ILogger<DirectListenerFactory>>();
        return new(keepAlive: true, SocketPoller.IsSupported, logger, isForClients, serves)
        {
            HostOf = hostOf,
            Route = route,
        };
    }
}
