using System.Runtime.CompilerServices;
using GrainKeeper.Client.Sessions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.ServiceDiscovery;

namespace GrainKeeper.Client.Hosting;

/// <summary>Registers and finds services for <c>Microsoft.Extensions.ServiceDiscovery</c>.</summary>
/// <remarks>
/// Without addresses, a host omits a loopback URL if it has another URL with the same scheme. It logs a warning if it
/// registers a loopback URL although the servers are on other machines, or if it listens on several ports with one
/// scheme. Callers get the instances in a random order, and avoid ports that speak only HTTP/2 without TLS. They log
/// and ignore nodes without a URL, such as those of Curator's service discovery.
/// </remarks>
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
                GrainKeeperClient.Of(s.GetClient()), node, s.GetRequiredService<ILogger<InstanceEndpointProvider>>())));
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
        => services.AddGrainKeeperServiceInstance(service, o => (o.Addresses, o.Path) = (addresses?.ToArray(), path));

    /// <summary>Registers this host as an instance of a service, while it is ready for requests.</summary>
    /// <param name="services">The host's services, with a GrainKeeper client.</param>
    /// <param name="service">The service's name: a host name without dots. Not case-sensitive.</param>
    /// <param name="configure">Sets the options.</param>
    /// <exception cref="ArgumentException">The name or an option is invalid.</exception>
    [OverloadResolutionPriority(-1)]
    public static IServiceCollection AddGrainKeeperServiceInstance(
        this IServiceCollection services, string service, Action<ServiceInstanceOptions> configure)
    {
        var name = NameOf(service) ?? throw new ArgumentException(
            $"'{Clip(service)}' is not a service name: use 1 to 63 letters, digits, '-' and '_'", nameof(service));
        var options = new ServiceInstanceOptions();
        configure(options);
        options.Validate();
        services.TryAddSingleton(_ => new List<InstanceRegistration>());
        return services.AddSingleton<IHostedService>(s => new InstanceRegistration(s, name, options));
    }

    /// <summary>Returns the node name of a service; null for names that belong to DNS.</summary>
    internal static string? NameOf(string service) =>
        service.ToLowerInvariant() is { Length: > 0 and < 64 } name and not "localhost"
        && name.All(c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_')
            ? name
            : null;

    /// <summary>Shortens an invalid name for a message.</summary>
    internal static string Clip(string name) => name.Length > 64 ? name[..64] + "…" : name;
}

/// <summary>How and when a host is registered as an instance of a service.</summary>
public sealed class ServiceInstanceOptions
{
    internal static readonly TimeSpan HealthCheckTimeout = TimeSpan.FromSeconds(30);

    /// <summary>The node of the directory. Default <c>/services</c>.</summary>
    public string Path { get; set; } = "/services";

    /// <summary>The URLs at which other programs reach this host. Default null: those of its web server.</summary>
    public IReadOnlyList<Uri>? Addresses { get; set; }

    /// <summary>The ports that receive only the calls that name them, as in <c>http://_admin.orders</c>.</summary>
    public IDictionary<string, int> NamedPorts { get; } = new Dictionary<string, int>(StringComparer.OrdinalIgnoreCase);

    /// <summary>
    /// Selects health checks of the host. The instance is not registered while one of them is unhealthy, or takes over
    /// 30 s. Default null: none.
    /// </summary>
    public Func<HealthCheckRegistration, bool>? HealthChecks { get; set; }

    /// <summary>The time between health checks, at most 1 s while they fail. 10 ms to 1 h; default 5 s.</summary>
    public TimeSpan HealthCheckInterval { get; set; } = TimeSpan.FromSeconds(5);

    /// <summary>
    /// How long a stopping host keeps serving after it has deregistered, so that its callers can learn of that. At most
    /// half of <see cref="HostOptions.ShutdownTimeout"/> is used. 0 to 1 h; default 2 s.
    /// </summary>
    public TimeSpan DrainTime { get; set; } = TimeSpan.FromSeconds(2);

    internal void Validate()
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(HealthCheckInterval, TimeSpan.FromMilliseconds(10));
        ArgumentOutOfRangeException.ThrowIfGreaterThan(HealthCheckInterval, TimeSpan.FromHours(1));
        ArgumentOutOfRangeException.ThrowIfLessThan(DrainTime, TimeSpan.Zero);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(DrainTime, TimeSpan.FromHours(1));
        if (Addresses?.Any(url => !url.IsAbsoluteUri || url.Host.Length == 0) == true)
        {
            throw new ArgumentException("the addresses of an instance need the form http://host:port");
        }

        if (NamedPorts.Keys.FirstOrDefault(name => GrainKeeperDiscoveryHosting.NameOf(name) is null) is { } invalid)
        {
            throw new ArgumentException($"'{GrainKeeperDiscoveryHosting.Clip(invalid)}' is not a port's name: "
                + "use 1 to 63 letters, digits, '-' and '_'");
        }
    }
}
