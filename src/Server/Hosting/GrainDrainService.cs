using GrainKeeper.Grains.Clients;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Deactivates an application's grains before the server stops, because they may write their state to it when they
/// are deactivated. Uses at most a third of the host's shutdown timeout.
/// </summary>
internal sealed class GrainDrainService(SharedSilo silo, IOptions<HostOptions> host, IServiceProvider services)
    : IHostedLifecycleService
{
    // Orleans has no public list of a silo's activations.
    private const string Activations = "Orleans.Runtime.ActivationDirectory, Orleans.Runtime";

    /// <exception cref="NotSupportedException">This version of Orleans has no such list.</exception>
    public static IEnumerable<KeyValuePair<GrainId, IGrainContext>> GetActivations(IServiceProvider services) =>
        Type.GetType(Activations) is { } type
        && services.GetService(type) is IEnumerable<KeyValuePair<GrainId, IGrainContext>> activations
            ? activations
            : throw new NotSupportedException(
                "this version of Orleans lacks ActivationDirectory, so grains could not store their state before the "
                + $"server stops: {OrleansHookCheck.Remedy}");

    public Task StartingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public async Task StoppingAsync(CancellationToken cancellationToken)
    {
        if (!silo.HasProviders || cancellationToken.IsCancellationRequested)
        {
            return;
        }

        var grains = GetActivations(services).Select(a => a.Value)
            .Where(a => !a.GrainId.IsSystemTarget() && !ServerGrainFilter.IsServerGrain(a.GrainInstance?.GetType()))
            .ToList();
        var reason = new DeactivationReason(DeactivationReasonCode.ShuttingDown, "The silo is stopping.");
        grains.ForEach(grain => grain.Deactivate(reason, cancellationToken));
        var limit = host.Value.ShutdownTimeout;
        await Task.WhenAll(grains.Select(grain => grain.Deactivated))
            .WaitAsync(limit > TimeSpan.Zero ? limit / 3 : limit, cancellationToken)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;
}
