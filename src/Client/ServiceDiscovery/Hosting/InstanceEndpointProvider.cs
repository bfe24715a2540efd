using System.Diagnostics.CodeAnalysis;
using GrainKeeper.Client.Sessions;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.ServiceDiscovery;

namespace GrainKeeper.Client.Hosting;

/// <summary>Selects the addresses of a service that answer one query.</summary>
internal sealed class InstanceEndpointProvider(Func<ServiceWatch> service, ServiceEndpointQuery query)
    : IServiceEndpointProvider
{
    public async ValueTask PopulateAsync(IServiceEndpointBuilder endpoints, CancellationToken cancellationToken)
    {
        if (endpoints.Endpoints.Count > 0)
        {
            return;
        }

        var (addresses, change) = await service().ReadAsync(cancellationToken).ConfigureAwait(false);
        endpoints.AddChangeToken(change);
        var urls = addresses.FindAll(a => string.Equals(a.Name, query.EndpointName, StringComparison.OrdinalIgnoreCase))
            .ConvertAll(a => a.Url);

        // Of a query such as https+http://orders, the first scheme that has instances applies.
        var scheme = query.IncludedSchemes.FirstOrDefault(s => urls.Exists(url => url.Scheme == s));
        var allowsAll = !query.ToString()!.Contains("://", StringComparison.Ordinal);

        // Each new or idle caller begins its rotation at the same place of the list.
        foreach (var url in urls.Where(url => allowsAll || url.Scheme == scheme).Shuffle())
        {
            if (ServiceEndpoint.TryParse(url.AbsoluteUri, out var endpoint))
            {
                endpoint.Features.Set<IServiceEndpointProvider>(this);
                endpoints.Endpoints.Add(endpoint);
            }
        }
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    public override string ToString() => "GrainKeeper";
}

/// <summary>Creates providers for service names. Names with dots are left to others.</summary>
/// <remarks>
/// The factory owns the watches, because the resolver disposes of a provider after 10 to 20 idle seconds. A gateway
/// still waits for its change token then, and a later call may need the last known instances.
/// </remarks>
internal sealed class InstanceEndpointProviderFactory(GrainKeeperClient client, string path, ILogger logger)
    : IServiceEndpointProviderFactory, IDisposable
{
    /// <summary>Names may come from outside. Beyond this number, the least recently resolved one is dropped.</summary>
    private const int MaxServices = 10_000;

    private readonly OrderedDictionary<string, ServiceWatch> _watches = new(StringComparer.Ordinal);

    public bool TryCreateProvider(
        ServiceEndpointQuery query, [NotNullWhen(true)] out IServiceEndpointProvider? provider)
    {
        provider = GrainKeeperDiscoveryHosting.NameOf(query.ServiceName) is { } name
            ? new InstanceEndpointProvider(() => WatchOf(name), query)
            : null;
        return provider is not null;
    }

    public void Dispose()
    {
        lock (_watches)
        {
            foreach (var watch in _watches.Values)
            {
                _ = watch.DisposeAsync().AsTask();
            }
        }
    }

    private ServiceWatch WatchOf(string name)
    {
        lock (_watches)
        {
            if (!_watches.Remove(name, out var watch) && _watches.Count == MaxServices)
            {
                _ = Task.Run(_watches.GetAt(0).Value.EvictAsync);
                _watches.RemoveAt(0);
            }

            return _watches[name] = watch ?? new ServiceWatch(client, Chroot.Child(path, name), logger);
        }
    }
}
