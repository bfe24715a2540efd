using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Client.Hosting;

/// <summary>
/// Replaces each <see cref="IDistributedCache"/> of a host by a <see cref="SeparateCache"/>, unless it has further
/// interfaces.
/// </summary>
internal static class SeparateCaches
{
    // A host reports its builder before it creates its services. Only then are the later registrations known.
    private static readonly EventRule _rule = new(_ => true, Observe);

    public static void Register(IServiceCollection services)
    {
        LibraryEvents.Hosting.Attach(_rule);
        Wrap(services);
    }

    private static void Observe(string name, object? data) => (data as IHostBuilder)?.ConfigureServices(all =>
    {
        if (all.Any(each => each.ServiceType == typeof(RequestEnd)))
        {
            Wrap(all);
        }
    });

    private static void Wrap(IServiceCollection services)
    {
        for (var i = 0; i < services.Count; i++)
        {
            if (services[i] is var own and not Wrapped && own.ServiceType == typeof(IDistributedCache))
            {
                services[i] = new Wrapped(own);
            }
        }
    }

    private static object Create(ServiceDescriptor own, IServiceProvider services, object? key)
    {
        // A cache may create its table when it is created.
        using var separately = TransactionWork.Separately();
        var (instance, type) = own.IsKeyedService
            ? (own.KeyedImplementationInstance, own.KeyedImplementationType)
            : (own.ImplementationInstance, own.ImplementationType);
        var cache = instance ?? (type is not null ? ActivatorUtilities.CreateInstance(services, type)
            : own.IsKeyedService ? own.KeyedImplementationFactory!(services, key)
            : own.ImplementationFactory!(services));
        return cache switch
        {
            // A wrapper would hide its further interfaces. A work refuses its statements outside of Separately.
            _ when cache.GetType().GetInterfaces().Except(typeof(SeparateBufferCache).GetInterfaces()).Any() => cache,
            IBufferDistributedCache buffered => new SeparateBufferCache(buffered, isOwned: instance is null),

            // HybridCache recognizes a cache in memory by its type.
            IDistributedCache plain and not MemoryDistributedCache => new SeparateCache(plain, instance is null),
            _ => cache,
        };
    }

    private sealed class Wrapped(ServiceDescriptor own)
        : ServiceDescriptor(own.ServiceType, own.ServiceKey, (all, key) => Create(own, all, key), own.Lifetime);
}
