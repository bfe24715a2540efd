using System.Collections.Frozen;
using GrainKeeper.Grains.Clients;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Metadata;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Exempts the calls of silos to the server's grains from an application's grain call filters. A filter that requires
/// a user or a tenant would otherwise prevent every election. Calls of Orleans clients still pass all filters.
/// </summary>
internal sealed class ApplicationCallFilters(IServiceProvider provider) : IDisposable
{
    private readonly List<object> _created = [];
    private readonly Lazy<FrozenSet<GrainType>> _serverGrains = new(() =>
        provider.GetRequiredService<IOptions<GrainTypeOptions>>().Value.Classes
            .Where(ServerGrainFilter.IsServerGrain)
            .Select(provider.GetRequiredService<GrainTypeResolver>().GetGrainType)
            .ToFrozenSet());

    /// <summary>Registers the lists that Orleans resolves. They include filters that are added later.</summary>
    public static void Add(IServiceCollection services)
    {
        services.AddSingleton<ApplicationCallFilters>();
        AddList<IIncomingGrainCallFilter>(services, (_, filter) => new Incoming(filter));
        AddList<IOutgoingGrainCallFilter>(services, (owner, filter) => new Outgoing(filter, owner._serverGrains));
    }

    public void Dispose()
    {
        foreach (var filter in _created.OfType<IDisposable>())
        {
            filter.Dispose();
        }
    }

    private static void AddList<T>(IServiceCollection services, Func<ApplicationCallFilters, T, T> wrap)
        where T : class
    {
        // UseGrainKeeperTransactions replaces a list too.
        var earlier = services.LastOrDefault(s => s.ServiceType == typeof(IEnumerable<T>));
        services.AddSingleton<IEnumerable<T>>(provider =>
        {
            var owner = provider.GetRequiredService<ApplicationCallFilters>();
            var filters = (IEnumerable<T>?)earlier?.Create(provider)
                ?? services.Where(s => s.ServiceType == typeof(T) && !s.IsKeyedService).Select(owner.Create).Cast<T>();
            return [.. filters.Select(f => f is ServerGrainFilter || IsTracing(f) ? f : wrap(owner, f))];
        });
    }

    private static bool IsTracing(object filter) =>
        filter.GetType().Name.StartsWith("ActivityPropagation", StringComparison.Ordinal);

    private object Create(ServiceDescriptor service)
    {
        var filter = service.Create(provider);
        if (service.ImplementationInstance is null)
        {
            _created.Add(filter);
        }

        return filter;
    }

    private sealed class Incoming(IIncomingGrainCallFilter filter) : IIncomingGrainCallFilter
    {
        public Task Invoke(IIncomingGrainCallContext context) =>
            ServerGrainFilter.IsServerGrain(context.TargetContext.GrainInstance?.GetType())
            && !(context.SourceId is { } sender && ServerGrainFilter.IsGatewayClient(sender))
                ? context.Invoke()
                : filter.Invoke(context);
    }

    private sealed class Outgoing(IOutgoingGrainCallFilter filter, Lazy<FrozenSet<GrainType>> serverGrains)
        : IOutgoingGrainCallFilter
    {
        public Task Invoke(IOutgoingGrainCallContext context) =>
            serverGrains.Value.Contains(context.TargetId.Type) ? context.Invoke() : filter.Invoke(context);
    }
}
