namespace GrainKeeper.Contracts.Servers;

/// <summary>The protocol phase of a server within its role. It serves clients only in <see cref="Broadcast"/>.</summary>
[GenerateSerializer, Alias("gk.ServerPhase")]
public enum ServerPhase
{
    /// <summary>No leader is known.</summary>
    Election = 0,

    /// <summary>The servers are agreeing on a new epoch.</summary>
    Discovery = 1,

    /// <summary>The leader is synchronizing the followers' histories.</summary>
    Synchronization = 2,

    /// <summary>The epoch is established.</summary>
    Broadcast = 3,
}
