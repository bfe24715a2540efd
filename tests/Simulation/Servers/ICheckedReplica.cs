using GrainKeeper.Simulation.Checking;

namespace GrainKeeper.Simulation.Servers;

/// <summary>A replica that exposes its state for a comparison with other replicas.</summary>
internal interface ICheckedReplica : IReplica
{
    /// <summary>Returns the facts of its state, in any order.</summary>
    IReadOnlyList<StateFact> Facts();
}
