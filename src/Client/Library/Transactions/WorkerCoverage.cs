using System.Collections.Concurrent;
using GrainKeeper.Core.AtomicCommit.Programs;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Reports the databases of transactions for which the workers of one client are not responsible. Another process may
/// have a worker for them, so these are only warnings. Thread-safe.
/// </summary>
internal sealed class WorkerCoverage
{
    /// <summary>How long a decided transaction may wait. A worker that runs needs a few seconds.</summary>
    public static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(10);

    private const int MaxDatabases = 10_000;
    private const int MaxNames = 5;

    private readonly Lock _lock = new();

    // The id that each worker's database has reported last; null before its first answer.
    private readonly Dictionary<IRecoverableDatabase, string?> _workers = [];

    // The ids of the databases in which the client has prepared.
    private readonly ConcurrentDictionary<string, bool> _used = new(StringComparer.Ordinal);

    // Those of them that wait for further answers of the workers' databases, whose identity may just have changed.
    private readonly List<(ITransactionResource Used, ILogger Logger, HashSet<IRecoverableDatabase> Awaited)> _new = [];
    private readonly HashSet<string> _reported = new(StringComparer.Ordinal);
    private Dictionary<(string Transaction, string Name, string Id), long> _waitingSince = [];

    /// <summary>Notes the database of a worker that will run.</summary>
    public void AddWorker(IRecoverableDatabase database)
    {
        lock (_lock)
        {
            _workers.TryAdd(database, null);
        }
    }

    /// <summary>Warns once for each database in which the program prepares, and which no worker recovers.</summary>
    public void NotePreparing(ITransactionResource resource, ILogger? logger)
    {
        // The workers of grains run in their silos.
        if (logger is null || resource is IOrderingResource || _used.ContainsKey(resource.DatabaseId)
            || _used.Count >= MaxDatabases || !_used.TryAdd(resource.DatabaseId, true))
        {
            return;
        }

        lock (_lock)
        {
            _new.Add((resource, logger, [.. _workers.Keys]));
            WarnOfNewDatabases();
        }
    }

    /// <summary>Notes the id that the database of a worker has just reported.</summary>
    public void NoteIdentity(IRecoverableDatabase database, string id)
    {
        lock (_lock)
        {
            _workers[database] = id;
            _new.ForEach(each => each.Awaited.Remove(database));
            WarnOfNewDatabases();
        }
    }

    /// <summary>Warns once for each database that no worker knows, if decided transactions wait for it.</summary>
    /// <param name="all">All transactions that have a record.</param>
    /// <param name="time">The worker's clock.</param>
    /// <param name="logger">The worker's logger.</param>
    public void WarnOfWaiting(IEnumerable<EnlistedTransaction> all, TimeProvider time, ILogger logger)
    {
        lock (_lock)
        {
            var (now, known) = (time.GetTimestamp(), _workers.Values.ToHashSet());
            _waitingSince = all
                .Where(t => t.State is EnlistedTransactionState.Committed or EnlistedTransactionState.Aborted)
                .SelectMany(t => t.Unfinished.Where(d => !known.Contains(d.Id)).Select(d => (t.Id, d.Name, d.Id)))
                .Distinct().ToDictionary(key => key, key => _waitingSince.GetValueOrDefault(key, now));
            var overdue = _waitingSince.Where(each => time.GetElapsedTime(each.Value, now) >= MaxWait)
                .ToLookup(each => each.Key.Id, each => each.Key);
            _reported.RemoveWhere(each => !overdue.Contains(each));
            foreach (var waiting in overdue.Where(each => _reported.Add(each.Key)))
            {
                logger.LogWarning(
                    "Decided transactions wait for {Database}, and keep their locks: {Ids}. No worker of this host has "
                        + "reached a database with its identity {Identity}. It is down, no worker recovers it, or it "
                        + "has a new identity, as after pg_upgrade. 'gk tx show' prints the remedies",
                    waiting.First().Name,
                    string.Join(", ", waiting.Take(MaxNames).Select(each => each.Transaction)),
                    waiting.Key);
            }
        }
    }

    private void WarnOfNewDatabases()
    {
        _new.RemoveAll(each => _workers.ContainsValue(each.Used.DatabaseId));
        foreach (var (database, logger, _) in _new.Where(each => each.Awaited.Count == 0))
        {
            logger.LogWarning(
                "This host prepares transactions in {Database}, but runs no recovery worker for it. Unless another "
                    + "one does, rows stay locked after a crash: call AddGrainKeeperTransactions(o => o.Recover(…)) "
                    + "with that database",
                database.Name);
        }

        _new.RemoveAll(each => each.Awaited.Count == 0);
    }
}
