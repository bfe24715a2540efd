using GrainKeeper.Common.Standby;

namespace GrainKeeper.Core.Replica;

/// <summary>What a replica offers its clients.</summary>
/// <param name="Mode">The kind of service.</param>
/// <param name="Refusal">With <see cref="ServiceMode.Refusing"/>: the reason and the remedy.</param>
internal readonly record struct ServiceState(ServiceMode Mode, string? Refusal = null)
{
    /// <summary>The refusal of a server that stops.</summary>
    public const string ShuttingDown = "this server is shutting down; try another server";

    /// <summary>The state of a server that has released its tree.</summary>
    public static ServiceState Copying => Refuse("this server receives another copy of the tree; try another server");

    /// <summary>Computes the state from everything on which it depends.</summary>
    /// <param name="role">The role of the ensemble.</param>
    /// <param name="hasLeader">Whether requests reach a leader that may serve clients.</param>
    /// <param name="isWitness">Whether this server is a witness.</param>
    /// <param name="isShuttingDown">Whether this server is shutting down.</param>
    /// <param name="hasDiverged">Whether this server's data differs from that of a quorum.</param>
    public static ServiceState Of(
        PairRole role, bool hasLeader, bool isWitness, bool isShuttingDown, bool hasDiverged) =>
        isShuttingDown ? Refuse(ShuttingDown)
        : hasDiverged ? Refuse("this server's data differs from that of the majority; try another server")
        : isWitness ? Refuse("this server is a witness, which serves no clients; connect to another server")
        : role == PairRole.Detached ? Refuse("this ensemble is a detached standby; connect to the active ensemble")
        : role is PairRole.Standby or PairRole.Migrating ? new(ServiceMode.ReadOnlyCopy)
        : new(hasLeader ? ServiceMode.Serving : ServiceMode.Waiting);

    private static ServiceState Refuse(string reason) => new(ServiceMode.Refusing, reason);
}

/// <summary>The kinds of <see cref="ServiceState"/>.</summary>
internal enum ServiceMode
{
    /// <summary>New clients wait for a leader, or for the permission of the standby.</summary>
    Waiting,

    /// <summary>The replica serves all clients.</summary>
    Serving,

    /// <summary>The replica copies another ensemble. It serves read-only clients, and refuses others at once.</summary>
    ReadOnlyCopy,

    /// <summary>The replica refuses all clients.</summary>
    Refusing,
}
