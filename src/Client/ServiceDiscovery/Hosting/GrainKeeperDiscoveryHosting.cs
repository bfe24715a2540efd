using GrainKeeper.Client.Sessions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.ServiceDiscovery;

namespace GrainKeeper.Client.Hosting;

/// <summary>Registers and finds services for <c>Microsoft.Extensions.ServiceDiscovery</c>.</summary>
public static class GrainKeeperDiscoveryHosting
{
    /// <summary>
    /// Adds service discovery with a provider for the instances in GrainKeeper. Endpoints in the configuration have
    /// priority, and names without instances go to DNS. An <c>HttpClient</c> uses it after <c>AddServiceDiscovery</c>.
    /// </summary>
    /// <param name="services">The host's services, with a GrainKeeper client.</param>
    /// <param name="path">The node of the directory.</param>
    public static IServiceCollection AddGrainKeeperServiceDiscovery(
        this IServiceCollection services, string path = "/services")
    {
        var node = Chroot.Node(path);
        services.AddServiceDiscovery();

        // The pass-through provider answers every query that no earlier provider has answered.
        var passThrough = new ServiceCollection().AddPassThroughServiceEndpointProvider()
            .Last(s => s.ServiceType == typeof(IServiceEndpointProviderFactory)).ImplementationType;
        services.Insert(
            services.TakeWhile(s => s.ImplementationType != passThrough).Count(),
            ServiceDescriptor.Singleton<IServiceEndpointProviderFactory>(s => new InstanceEndpointProviderFactory(
                s.GetClient(), node, s.GetRequiredService<ILogger<InstanceEndpointProvider>>())));
        return services;
    }

    /// <summary>Registers this host as an instance of a service, from its start until it begins to stop.</summary>
    /// <param name="services">The host's services, with a GrainKeeper client.</param>
    /// <param name="service">The service's name: a host name without dots. Not case-sensitive.</param>
    /// <param name="addresses">
    /// The URLs at which other programs reach this host. Null for those of its web server; a wildcard is then replaced
    /// by the address from which this machine reaches GrainKeeper.
    /// </param>
    /// <param name="path">The node of the directory.</param>
    /// <exception cref="ArgumentException">The name or an address is invalid.</exception>
    public static IServiceCollection AddGrainKeeperServiceInstance(
        this IServiceCollection services, string service, IEnumerable<Uri>? addresses = null, string path = "/services")
    {
        var name = NameOf(service) ?? throw new ArgumentException(
            $"'{service}' is not a service name: use 1 to 63 letters, digits, '-' and '_'", nameof(service));
        var urls = addresses?.ToArray();
        if (urls?.Any(url => !url.IsAbsoluteUri || url.Host.Length == 0) == true)
        {
            throw new ArgumentException("an address needs the form http://host:port", nameof(addresses));
        }

        return services.AddSingleton<IHostedService>(s => new InstanceRegistration(s, path, name, urls));
    }

    /// <summary>Returns the node name of a service; null for names that belong to DNS.</summary>
    internal static string? NameOf(string service) =>
        service.ToLowerInvariant() is { Length: > 0 and < 64 } name and not "localhost"
        && name.All(c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_')
            ? name
            : null;
}
