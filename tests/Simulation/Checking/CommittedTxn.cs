using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Checking;

/// <summary>A transaction of the committed sequence.</summary>
/// <param name="Txn">The transaction.</param>
/// <param name="Time">The time at which the first server committed it.</param>
/// <param name="Epoch">The epoch of its zxid; if it was copied, the epoch in which this ensemble committed it.</param>
internal readonly record struct CommittedTxn(Txn Txn, long Time, Epoch Epoch);
