namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Runs the server's stages from <see cref="ServiceLifecycleStage.Active"/> on, in order, within that one stage of an
/// application's silo. Startup tasks run in the same stage, and would otherwise wait for trees that start after them.
/// </summary>
internal sealed class ServerLifecycle(ISiloLifecycle silo) : ISiloLifecycle
{
    private readonly List<(int Stage, ILifecycleObserver Observer)> _observers = [];
    private int _started;

    public int HighestCompletedStage => silo.HighestCompletedStage;

    public int LowestStoppedStage => silo.LowestStoppedStage;

    /// <summary>Applies this order to the participants that a function registers.</summary>
    public static void Add(IServiceCollection services, Action addServer)
    {
        var type = typeof(ILifecycleParticipant<ISiloLifecycle>);
        var earlier = services.ToArray();
        addServer();
        var added = services.Except(earlier).Where(s => s.ServiceType == type).ToList();
        foreach (var service in added)
        {
            services.Remove(service);
            services.AddKeyedSingleton(type, typeof(ServerLifecycle), (provider, _) => service.Create(provider));
        }

        services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(provider =>
            new Participant(provider.GetKeyedServices<ILifecycleParticipant<ISiloLifecycle>>(typeof(ServerLifecycle))));
    }

    public IDisposable Subscribe(string observerName, int stage, ILifecycleObserver observer)
    {
        if (stage < ServiceLifecycleStage.Active)
        {
            return silo.Subscribe(observerName, stage, observer);
        }

        _observers.Add((stage, observer));
        return default(CancellationTokenRegistration);
    }

    private async Task StartAsync(CancellationToken cancellationToken)
    {
        foreach (var stage in _observers.GroupBy(o => o.Stage).OrderBy(s => s.Key))
        {
            _started = stage.Key;
            await Task.WhenAll(stage.Select(o => o.Observer.OnStart(cancellationToken)));
        }
    }

    private async Task StopAsync(CancellationToken cancellationToken)
    {
        var stops = new List<Task>();
        foreach (var stage in _observers.Where(o => o.Stage <= _started).GroupBy(o => o.Stage).OrderBy(s => -s.Key))
        {
            stops.Add(Task.WhenAll(stage.Select(async o => await o.Observer.OnStop(cancellationToken))));
            await Task.WhenAny(stops[^1]);
        }

        // A failure does not prevent the other stages from stopping.
        await Task.WhenAll(stops);
    }

    private sealed class Participant(IEnumerable<ILifecycleParticipant<ISiloLifecycle>> parts)
        : ILifecycleParticipant<ISiloLifecycle>
    {
        public void Participate(ISiloLifecycle lifecycle)
        {
            var server = new ServerLifecycle(lifecycle);
            foreach (var part in parts)
            {
                part.Participate(server);
            }

            lifecycle.Subscribe<ServerLifecycle>(ServiceLifecycleStage.Active, server.StartAsync, server.StopAsync);
        }
    }
}

/// <summary>Creates services from their registrations.</summary>
internal static class ServiceDescriptorExtensions
{
    public static object Create(this ServiceDescriptor service, IServiceProvider provider) =>
        service.ImplementationInstance
        ?? service.ImplementationFactory?.Invoke(provider)
        ?? ActivatorUtilities.CreateInstance(provider, service.ImplementationType!);
}
