using GrainKeeper.Common.Quorum;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Model;

/// <summary>A change that watches must report.</summary>
/// <param name="Zxid">The transaction of the change.</param>
/// <param name="Type">The event.</param>
internal readonly record struct NodeChange(Zxid Zxid, WatchEventType Type);
