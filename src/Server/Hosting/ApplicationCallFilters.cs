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
        where T : class => services.AddSingleton<IEnumerable<T>>(provider =>
    {
        var owner = provider.GetRequiredService<ApplicationCallFilters>();
        var filters = new List<T>();
        foreach (var service in services.Where(s => s.ServiceType == typeof(T) && !s.IsKeyedService))
        {
            var filter = (T)service.Create(provider);
            if (service.ImplementationInstance is null)
            {
                owner._created.Add(filter);
            }

            var isTracing = filter.GetType().Name.StartsWith("ActivityPropagation", StringComparison.Ordinal);
            filters.Add(filter is ServerGrainFilter || isTracing ? filter : wrap(owner, filter));
        }

        return filters;
    });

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
