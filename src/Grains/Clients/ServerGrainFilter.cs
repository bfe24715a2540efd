using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Grains.Hosting;
using Orleans.Core.Internal;
using Orleans.Serialization.Invocation;

namespace GrainKeeper.Grains.Clients;

/// <summary>
/// Runs before each call to a server's own grain. Identifies the caller, and refuses Orleans' requests to deactivate
/// or move the grain, which would disconnect the clients of a tree. Orleans' management grain serves only admitted
/// clients. In no grain does a client's call carry the identities or a guessable signature of a server.
/// </summary>
internal sealed class ServerGrainFilter(CallerAuthenticator callers, GrainKeeperServerOptions options)
    : IIncomingGrainCallFilter
{
    /// <summary>Whether a grain class belongs to the server.</summary>
    public static bool IsServerGrain(Type? grainClass) => grainClass?.Assembly == typeof(ServerGrainFilter).Assembly;

    /// <summary>Whether a sender is a client of a gateway. A silo's own client has a key with a prefix.</summary>
    public static bool IsGatewayClient(GrainId sender) =>
        sender.IsClient() && !sender.Key.AsSpan().StartsWith("hosted-"u8);

    /// <inheritdoc/>
    public Task Invoke(IIncomingGrainCallContext context)
    {
        var isFromClient = context.SourceId is { } source && IsGatewayClient(source);
        if (isFromClient && options.Replica.IsSecretGuessable && IsSigned(context.Request))
        {
            throw new UnauthorizedAccessException($"only servers may call {context.MethodName}");
        }

        if (IsServerGrain(context.TargetContext.GrainInstance?.GetType()))
        {
            if (context.Request.GetInterfaceType() == typeof(IGrainManagementExtension))
            {
                throw new UnauthorizedAccessException(
                    $"grain {context.TargetId} belongs to a GrainKeeper server, and cannot be deactivated or moved");
            }

            callers.Receive(isFromSilo: context.SourceId is not null && !isFromClient);
        }
        else if (isFromClient && context.TargetContext.GrainInstance is IManagementGrain)
        {
            callers.Receive(isFromSilo: false);
            callers.Admit([]);
        }
        else if (isFromClient)
        {
            // Orleans would pass them on with the grain's own calls, which come from a silo.
            CallerAuthenticator.DropForwarded();
        }

        return context.Invoke();
    }

    private static bool IsSigned(IInvokable request) => request.GetArgumentCount() > 0 && request.GetArgument(0)
        is DelegatedCredentials or PeerBatch or CommitBatch or ParticipantCall or ParticipantClaim;
}
