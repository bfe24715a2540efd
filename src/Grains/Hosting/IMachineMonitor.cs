using GrainKeeper.Contracts.Monitoring;

namespace GrainKeeper.Grains.Hosting;

/// <summary>Monitors the machine of this server. Thread-safe.</summary>
internal interface IMachineMonitor
{
    /// <summary>The problems and their remedies, one per line; null if the machine has none.</summary>
    string? Problem { get; }

    /// <summary>The same problems as values.</summary>
    Problem[] Problems { get; }
}
