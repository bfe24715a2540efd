using GrainKeeper.Common;

namespace GrainKeeper.Contracts.Servers;

/// <summary>Thrown by a call to a grain pinned to a server that is not in the cluster: it has not started yet, or the id does not exist.</summary>
/// <param name="message">The server and the remedy.</param>
[GenerateSerializer]
[Alias("GrainKeeper.ServerUnavailable")]
internal sealed class ServerUnavailableException(string message) : Exception(message), IFailure
{
    bool IFailure.IsNotApplied => true;

    bool IFailure.IsTransient => true;
}
