using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text;
using GrainKeeper.Client.Recipes;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Client.Hosting;

/// <summary>Registers services that run on only one instance of a program.</summary>
public static class LeaderServiceHosting
{
    /// <summary>
    /// Starts a new <typeparamref name="TService"/>, in a new scope, whenever this instance becomes the leader, and
    /// stops it when the leadership is lost. The scope provides a <see cref="ServiceLeadership"/>. If the service
    /// returns, the instance remains the leader. Its exceptions reach the host, unless they only report an outage.
    /// </summary>
    /// <typeparam name="TService">The service, usually a <see cref="BackgroundService"/>.</typeparam>
    /// <param name="services">The host's services, with a GrainKeeper client.</param>
    /// <param name="name">Any text. All instances with this name elect one leader, at <c>/leaders/NAME</c>.</param>
    public static IServiceCollection AddLeaderService<
        [DynamicallyAccessedMembers(DynamicallyAccessedMemberTypes.PublicConstructors)] TService>(
        this IServiceCollection services, string name)
        where TService : class, IHostedService
    {
        services.TryAddScoped<TService>();
        return services.AddLeaderWork($"/leaders/{RecipeName.Of(name)}", async (provider, leadership, end) =>
        {
            var scope = provider.CreateAsyncScope();
            await using var scopeEnd = scope.ConfigureAwait(false);
            var service = scope.ServiceProvider.With(new ServiceLeadership(leadership)).GetRequiredService<TService>();
            await RunAsync(service, untilCancelled: true, end).ConfigureAwait(false);
        });
    }

    /// <summary>Runs work whenever this instance leads. A clean stop awaits the drain, then cancels it.</summary>
    internal static IServiceCollection AddLeaderWork(
        this IServiceCollection services, string path, Func<IServiceProvider, Holding, CancellationToken, Task> lead,
        Func<IServiceProvider, CancellationToken, Task>? drain = null)
    {
        if (services.Any(s => s.ServiceType == typeof(Candidate) && Equals(s.ServiceKey, path)))
        {
            throw new InvalidOperationException($"two services use {path}, and only one would run: rename one of them");
        }

        services.AddScopeValue<ServiceLeadership>();
        services.AddKeyedSingleton(path, (provider, _) => new Candidate(
            new LeaderElection(provider.GetClient(), path),
            (leadership, end) => lead(provider, leadership, end),
            token => drain?.Invoke(provider, token) ?? Task.CompletedTask));
        return services.AddSingleton<IHostedService>(provider => provider.GetRequiredKeyedService<Candidate>(path));
    }

    /// <summary>Starts a service, and stops it when its work has ended or the token is cancelled.</summary>
    internal static async Task RunAsync(IHostedService service, bool untilCancelled, CancellationToken end)
    {
        var lifecycle = service as IHostedLifecycleService;
        await (lifecycle?.StartingAsync(end) ?? service.StartAsync(end)).ConfigureAwait(false);

        // The stop begins on its own thread, because a busy thread pool could delay it until another instance leads.
        var stop = new Lazy<Task>(() => Task.Factory.StartNew(
            StopAsync, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default).Unwrap());
        try
        {
            if (lifecycle is not null)
            {
                end.ThrowIfCancellationRequested();
                await lifecycle.StartAsync(end).ConfigureAwait(false);
                end.ThrowIfCancellationRequested();
                await lifecycle.StartedAsync(end).ConfigureAwait(false);
            }

            // Only now may the stop begin: it would miss what a step of the start begins after it.
            using var loss = end.Register(() => _ = stop.Value);
            var work = (service as BackgroundService)?.ExecuteTask ?? Task.CompletedTask;
            await work.WaitAsync(end).ConfigureAwait(false);

            // Work that returns because of the stop has not completed.
            await Task.Delay(untilCancelled ? Timeout.Infinite : 0, end).ConfigureAwait(false);
        }
        finally
        {
            // The leadership is released only after the work has ended. The host limits its own wait.
            await stop.Value.ConfigureAwait(false);
        }

        async Task StopAsync()
        {
            try
            {
                await (lifecycle?.StoppingAsync(CancellationToken.None) ?? Task.CompletedTask).ConfigureAwait(false);
            }
            finally
            {
                await service.StopAsync(CancellationToken.None).ConfigureAwait(false);
                await (lifecycle?.StoppedAsync(CancellationToken.None) ?? Task.CompletedTask).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Returns the host's client.</summary>
    internal static IGrainKeeperClient GetClient(this IServiceProvider provider) =>
        provider.GetService<IGrainKeeperClient>()
        ?? throw new InvalidOperationException("this host has no GrainKeeper client: call AddGrainKeeperClient()");

    /// <summary>Registers a service that <see cref="With{T}"/> sets for one scope.</summary>
    internal static void AddScopeValue<T>(this IServiceCollection services)
        where T : class
    {
        services.TryAddScoped(_ => new StrongBox<T>());
        services.TryAddScoped(scope => scope.GetRequiredService<StrongBox<T>>().Value
            ?? throw new InvalidOperationException($"only a leader's or scheduled service has a {typeof(T).Name}"));
    }

    internal static IServiceProvider With<T>(this IServiceProvider scope, T value)
    {
        scope.GetRequiredService<StrongBox<T>>().Value = value;
        return scope;
    }

    private sealed class Candidate(
        LeaderElection election, Func<Holding, CancellationToken, Task> lead, Func<CancellationToken, Task> drain)
        : BackgroundService
    {
        public override async Task StopAsync(CancellationToken cancellationToken)
        {
            if (ExecuteTask is { IsCompleted: false })
            {
                await drain(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }

            await base.StopAsync(cancellationToken).ConfigureAwait(false);
        }

        protected override Task ExecuteAsync(CancellationToken stoppingToken) => election.RunAsync(
            Encoding.UTF8.GetBytes($"{Environment.MachineName}-{Environment.ProcessId}"), lead, stoppingToken);
    }
}

/// <summary>The leadership under which a service runs. The host releases it.</summary>
/// <param name="Holding">Provides the fencing token, and can be required by transactions.</param>
public sealed record ServiceLeadership(Holding Holding);
