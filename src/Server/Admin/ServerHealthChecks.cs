using GrainKeeper.Contracts;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace GrainKeeper.Silo.Admin;

/// <summary>Adds health checks for a server in your own host.</summary>
public static class ServerHealthChecks
{
    /// <summary>
    /// Adds a check that fails while the server in this host does not serve: while it loads its data, while there is no quorum, and when
    /// its data is damaged.
    /// </summary>
    /// <param name="health">The health checks.</param>
    /// <param name="name">The check's name.</param>
    /// <param name="tree">The tree that the server must serve.</param>
    /// <param name="failureStatus">The status to report on failure; null for unhealthy.</param>
    /// <param name="tags">The check's tags. Use it as a readiness check, not as a liveness check: it shows whether the host can serve, not
    /// whether a restart would help.</param>
    public static IHealthChecksBuilder AddGrainKeeperServer(
        this IHealthChecksBuilder health, string name = "grainkeeper-server", string tree = TreeName.Root, HealthStatus? failureStatus = null, IEnumerable<string>? tags = null) =>
        health.Add(new HealthCheckRegistration(name, services => new ServerHealthCheck(services.GetRequiredService<HealthProbe>(), tree), failureStatus, tags));
}

/// <summary>Healthy while the server serves a tree, like <c>readyz</c>.</summary>
internal sealed class ServerHealthCheck(HealthProbe probe, string tree) : IHealthCheck
{
    public async Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context, CancellationToken cancellationToken = default) => await CheckAsync() switch
    {
        { Health: ServerHealth.Ready } ready => HealthCheckResult.Healthy(ready.Reason),
        { } other => new HealthCheckResult(context.Registration.FailureStatus, $"{other.Name}: {other.Reason}"),
        null => new HealthCheckResult(context.Registration.FailureStatus, "this server does not have the tree"),
    };

    private Task<HealthReport?> CheckAsync() =>
        tree == TreeName.Root ? probe.CheckServerAsync() : probe.CheckAsync(tree);
}
