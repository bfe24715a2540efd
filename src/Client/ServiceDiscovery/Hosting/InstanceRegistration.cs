using System.Text;
using GrainKeeper.Client.Recipes;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Client.Hosting;

/// <summary>Keeps a host in a <see cref="ServiceDirectory"/> while it is ready for requests.</summary>
internal sealed class InstanceRegistration(IServiceProvider services, string service, ServiceInstanceOptions options)
    : BackgroundService, IHostedLifecycleService
{
    private static readonly TimeSpan MaxStartPause = TimeSpan.FromSeconds(1);

    private readonly GrainKeeperClient _client = GrainKeeperClient.Of(services.GetClient());
    private readonly TaskCompletionSource<byte[]> _ready = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>All registrations of the host. They leave together, so that their waits do not add up.</summary>
    private readonly List<InstanceRegistration> _all = services.GetRequiredService<List<InstanceRegistration>>();

    private readonly HealthCheckService? _health = options.HealthChecks is null ? null
        : services.GetService<HealthCheckService>()
            ?? throw new InvalidOperationException($"service {service} follows health checks: call AddHealthChecks()");

    private Task? _leaving;

    public Task StartingAsync(CancellationToken cancellationToken)
    {
        lock (_all)
        {
            _all.Add(this);
        }

        return Task.CompletedTask;
    }

    // The web server knows its ports only now. Other services may still be starting.
    public async Task StartedAsync(CancellationToken cancellationToken)
    {
        var addresses = await new HostAddresses(services, _client, service).FindAsync(options, cancellationToken)
            .ConfigureAwait(false);
        services.GetRequiredService<IHostApplicationLifetime>().ApplicationStarted
            .Register(() => _ready.TrySetResult(Encoding.UTF8.GetBytes(string.Join('\n', addresses))));
    }

    // The web server refuses connections only after this.
    public Task StoppingAsync(CancellationToken cancellationToken)
    {
        lock (_all)
        {
            return Task.WhenAll(_all.ConvertAll(one => one._leaving ??= one.LeaveAsync(cancellationToken)));
        }
    }

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        var directory = new ServiceDirectory(_client, options.Path);
        try
        {
            var data = await _ready.Task.WaitAsync(stoppingToken).ConfigureAwait(false);
            while (true)
            {
                await WaitForHealthAsync(isHealthy: true, stoppingToken).ConfigureAwait(false);
                using var end = CancellationTokenSource.CreateLinkedTokenSource(stoppingToken);
                var id = $"{RecipeName.Of(Environment.MachineName)}-{Guid.NewGuid():N}";
                var registration = directory.RunAsync(service, new ServiceInstance(id, data), end.Token);
                await Task.WhenAny(registration, WaitForHealthAsync(isHealthy: false, end.Token)).ConfigureAwait(false);
                await end.CancelAsync().ConfigureAwait(false);
                await registration.ConfigureAwait(false);
                stoppingToken.ThrowIfCancellationRequested();
                _client.Session.Log.LogWarning("This instance of {Service} has left until it is healthy", service);
            }
        }
        catch (OperationCanceledException) when (stoppingToken.IsCancellationRequested)
        {
            // The host stops while the instance is not registered.
        }
    }

    private async Task LeaveAsync(CancellationToken token)
    {
        await StopAsync(token).ConfigureAwait(false);

        // The other services need a part of the host's time too.
        var limit = services.GetRequiredService<IOptions<HostOptions>>().Value.ShutdownTimeout;
        var time = limit >= TimeSpan.Zero && limit / 2 < options.DrainTime ? limit / 2 : options.DrainTime;
        await Task.Delay(_ready.Task.IsCompleted ? time : TimeSpan.Zero, token)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task WaitForHealthAsync(bool isHealthy, CancellationToken token)
    {
        // In an outage a check of the servers fails on all instances. They would all be removed when it ends.
        bool Counts() => isHealthy || _client.State == ClientState.Connected;

        // A deployment may stop the old instance as soon as this one is healthy, and that one drains only briefly.
        var pause = isHealthy && options.HealthCheckInterval > MaxStartPause ? MaxStartPause
            : options.HealthCheckInterval;
        while (!(Counts() && await IsHealthyAsync(token).ConfigureAwait(false) == isHealthy && Counts()))
        {
            await Task.Delay(_health is null ? Timeout.InfiniteTimeSpan : pause, token).ConfigureAwait(false);
        }
    }

    private async Task<bool> IsHealthyAsync(CancellationToken token)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(ServiceInstanceOptions.HealthCheckTimeout);
        try
        {
            return _health is null
                || await _health.CheckHealthAsync(options.HealthChecks, limit.Token).WaitAsync(limit.Token)
                    .ConfigureAwait(false) is { Status: not HealthStatus.Unhealthy };
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            _client.Session.Log.LogWarning(e, "The health checks of service {Service} have not completed", service);
            return false;
        }
    }
}
