using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Authentication;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Client.Hosting;

/// <summary>Wraps the services of a web host that its works must know, whenever the program registers them.</summary>
internal static class WrappedServices
{
    // A host reports its builder before it creates its services. Only then are the later registrations known.
    private static readonly EventRule _rule = new(_ => true, Observe);

    /// <summary>Returns what replaces a service.</summary>
    /// <param name="create">Creates the program's own.</param>
    /// <param name="isOwned">Whether the host would dispose of that.</param>
    private delegate object Wrapper(Func<object> create, bool isOwned);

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
        Wrap(services, typeof(IDistributedCache), SeparateCache.Wrap);
        Wrap(services, typeof(IAuthenticationService), (create, _) => ObservedAuthentication.Wrap(create()));
    }

    private static void Wrap(IServiceCollection services, Type type, Wrapper wrap)
    {
        for (var i = 0; i < services.Count; i++)
        {
            if (services[i] is var own and not Wrapped && own.ServiceType == type)
            {
                services[i] = new Wrapped(own, wrap);
            }
        }
    }

    private static object Create(ServiceDescriptor own, Wrapper wrap, IServiceProvider services, object? key)
    {
        var (instance, type) = own.IsKeyedService
            ? (own.KeyedImplementationInstance, own.KeyedImplementationType)
            : (own.ImplementationInstance, own.ImplementationType);
        return wrap(CreateOwn, isOwned: instance is null);

        object CreateOwn() => instance ?? (type is not null ? ActivatorUtilities.CreateInstance(services, type)
            : own.IsKeyedService ? own.KeyedImplementationFactory!(services, key)
            : own.ImplementationFactory!(services));
    }

    private sealed class Wrapped(ServiceDescriptor own, Wrapper wrap)
        : ServiceDescriptor(own.ServiceType, own.ServiceKey, (all, key) => Create(own, wrap, all, key), own.Lifetime);
}
