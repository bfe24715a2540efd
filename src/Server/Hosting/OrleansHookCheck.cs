using System.Net;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Checks at the start that the application's version of Orleans has the internals which the server uses. A missing one
/// prevents the start if data could be lost, and otherwise causes a warning.
/// </summary>
internal sealed partial class OrleansHookCheck(
    SharedSilo silo, IServiceProvider services, ILogger<OrleansHookCheck> logger) : IHostedService
{
    public const string Remedy = "use Orleans 10.4, or upgrade GrainKeeper";

    public static void Run(IServiceProvider services, bool drainsGrains, ILogger logger)
    {
        if (drainsGrains)
        {
            _ = GrainDrainService.GetActivations(services);
        }

        try
        {
            // No connection has this address.
            PeerRegistry.CloseConnections(services, SiloAddress.New(IPAddress.None, 0, 0));
        }
        catch (Exception e) when (e is TypeLoadException or MissingMemberException or InvalidOperationException)
        {
            LogMissing(logger, "ConnectionManager.CloseAsync", "stalled connections between servers are not replaced");
        }

        if (Type.GetType("Orleans.Runtime.ActivityPropagationGrainCallFilter, Orleans.Core") is null)
        {
            LogMissing(logger, "ActivityPropagationGrainCallFilter", "traces may lack the calls between servers");
        }
    }

    [LoggerMessage(LogLevel.Warning, "This version of Orleans lacks {Member}, so {Consequence}: " + Remedy)]
    public static partial void LogMissing(ILogger logger, string member, string consequence);

    public Task StartAsync(CancellationToken cancellationToken)
    {
        Run(services, silo.HasProviders, logger);
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
}
