namespace GrainKeeper.Simulation.Servers;

/// <content>Connections that stay open while the leader changes.</content>
internal partial class SimServer
{
    /// <inheritdoc/>
    protected override bool HoldsConnections => _world.Profile is { Bare: false, HoldsConnections: true };
}
