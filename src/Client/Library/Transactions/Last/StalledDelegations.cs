using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>Warns once of each delegation that no program and no worker settles in time. Thread-safe.</summary>
/// <param name="time">The workers' clock.</param>
/// <param name="logger">Their logger.</param>
internal sealed class StalledDelegations(TimeProvider time, ILogger logger)
{
    private readonly Lock _lock = new();

    // When a worker first saw each marker awaited; null after its warning.
    private Dictionary<string, long?> _since = [];

    /// <param name="all">All transactions that have a record.</param>
    public void Warn(IEnumerable<EnlistedTransaction> all)
    {
        lock (_lock)
        {
            var (now, before) = (time.GetTimestamp(), _since);
            _since = [];
            foreach (var (id, _, record, _, _) in all.Where(t => t.State == EnlistedTransactionState.Deciding))
            {
                var key = record.MarkerOf(id);
                if (_since.TryAdd(key, before.GetValueOrDefault(key, now)) && _since[key] is { } since
                    && time.GetElapsedTime(since, now) >= WorkerCoverage.MaxWait)
                {
                    _since[key] = null;
                    logger.LogWarning(
                        "Transaction {Id} waits for the local commit of {Database}, and keeps its locks. That database "
                            + "is down, its program is suspended, or no worker recovers it at this address. "
                            + "'gk tx show' prints the remedies",
                        key,
                        record.DecidedBy!.Address);
                }
            }
        }
    }
}
