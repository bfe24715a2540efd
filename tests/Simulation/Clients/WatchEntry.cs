using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Simulation.Clients;

/// <summary>A client's watch.</summary>
/// <param name="Since">The zxid of the reply that set it: every change after it must be reported.</param>
/// <param name="OnAbsent">Whether the node did not exist then (ZooKeeper's exist watch).</param>
/// <param name="Rearmed">Whether it was set again after a reconnect, so that an event may combine several changes.</param>
internal readonly record struct WatchEntry(Zxid Since, bool OnAbsent, bool Rearmed);
