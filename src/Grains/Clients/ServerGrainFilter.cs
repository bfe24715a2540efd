using Orleans.Core.Internal;

namespace GrainKeeper.Grains.Clients;

/// <summary>
/// Runs before each call to a server's own grain. Identifies the caller, and refuses Orleans' requests to deactivate
/// or move the grain, which would disconnect the clients of a tree. Calls to users' grains pass unchanged.
/// Orleans' management grain serves only admitted clients.
/// </summary>
internal sealed class ServerGrainFilter(CallerAuthenticator callers) : IIncomingGrainCallFilter
{
    /// <summary>Whether a grain class belongs to the server.</summary>
    public static bool IsServerGrain(Type? grainClass) => grainClass?.Assembly == typeof(ServerGrainFilter).Assembly;

    /// <summary>Whether a sender is a client of a gateway. A silo's own client has a key with a prefix.</summary>
    public static bool IsGatewayClient(GrainId sender) =>
        sender.IsClient() && !sender.Key.AsSpan().StartsWith("hosted-"u8);

    /// <inheritdoc/>
    public Task Invoke(IIncomingGrainCallContext context)
    {
        if (IsServerGrain(context.TargetContext.GrainInstance?.GetType()))
        {
            if (context.Request.GetInterfaceType() == typeof(IGrainManagementExtension))
            {
                throw new UnauthorizedAccessException(
                    $"grain {context.TargetId} belongs to a GrainKeeper server, and cannot be deactivated or moved");
            }

            callers.Receive(isFromSilo: context.SourceId is { } sender && !IsGatewayClient(sender));
        }
        else if (context.TargetContext.GrainInstance is IManagementGrain
            && context.SourceId is { } client && IsGatewayClient(client))
        {
            callers.Receive(isFromSilo: false);
            callers.Admit([]);
        }

        return context.Invoke();
    }
}
