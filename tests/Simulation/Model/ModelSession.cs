using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Simulation.Model;

/// <summary>A session according to the committed sequence.</summary>
/// <param name="Timeout">The timeout in milliseconds.</param>
/// <param name="Opened">The transaction that opened it.</param>
/// <param name="Closed">The transaction that closed it.</param>
internal sealed record ModelSession(int Timeout, Zxid Opened, Zxid? Closed);
