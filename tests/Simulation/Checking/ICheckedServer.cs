using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Simulation.Checking;

/// <summary>A server as seen by the checkers.</summary>
internal interface ICheckedServer
{
    /// <summary>Its id.</summary>
    ServerId Id { get; }

    /// <summary>The number of its core, which changes with every start and reload.</summary>
    int Core { get; }

    /// <summary>Its durable data.</summary>
    DiskImage Image { get; }

    /// <summary>The configuration that its replica uses; null if that is always the first one.</summary>
    QuorumConfiguration? ReplicaQuorum => null;
}
