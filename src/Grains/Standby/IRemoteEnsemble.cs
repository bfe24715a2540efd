using GrainKeeper.Core.Standby;

namespace GrainKeeper.Grains.Standby;

/// <summary>Connections to the other ensemble of a pair. The host provides them. Thread-safe.</summary>
internal interface IRemoteEnsemble
{
    /// <summary>The secret for <see cref="StandbyQuestion.Claim"/>. Empty if strangers could guess it.</summary>
    ReadOnlyMemory<byte> Secret => default;

    /// <summary>Sends a signed request to a server of the other ensemble.</summary>
    /// <param name="ensemble">The other ensemble.</param>
    /// <param name="server">The server.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="question">The signed request.</param>
    /// <returns>The signed response.</returns>
    /// <exception cref="IOException">The server cannot be reached, or does not answer; the message states the reason.</exception>
    Task<ReadOnlyMemory<byte>> AskAsync(StandbyEnsemble ensemble, StandbyServer server, string tree, ReadOnlyMemory<byte> question);

    /// <summary>Sends a signed request whose response may be large, and take long.</summary>
    /// <param name="ensemble">The other ensemble.</param>
    /// <param name="server">The server.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="question">The signed request.</param>
    /// <param name="receiving">Called while this response or one before it arrives in parts; must not block.</param>
    /// <returns>The signed response.</returns>
    /// <exception cref="IOException">The server cannot be reached, or has stopped sending.</exception>
    Task<ReadOnlyMemory<byte>> FetchAsync(
        StandbyEnsemble ensemble, StandbyServer server, string tree, ReadOnlyMemory<byte> question, Action receiving) =>
        AskAsync(ensemble, server, tree, question);
}
