using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Knows the databases that the workers of one client recover. A host prepares only in these. Thread-safe.
/// </summary>
/// <remarks>
/// Before it refuses a database, the host waits up to 5 s for its workers to reach theirs. The commit then aborts with
/// a message that names the database, and RunAsync does not repeat it. EnlistScopeAsync throws. Each worker keeps one
/// connection. After 10 s, the workers warn about a decided transaction whose database none of them has reached.
/// </remarks>
internal sealed class WorkerCoverage
{
    /// <summary>How long a decided transaction may wait. A worker that runs needs a few seconds.</summary>
    public static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(10);

    private const int MaxNames = 5;
    private static readonly TimeSpan AnswerWait = TimeSpan.FromSeconds(5);

    private readonly Lock _lock = new();

    // What each worker's database has reported; null before its first answer.
    private readonly Dictionary<IRecoverableDatabase, Identity?> _workers = [];
    private readonly List<Inquiry> _inquiries = [];
    private readonly HashSet<string> _reported = new(StringComparer.Ordinal);
    private HashSet<string> _covered = [];
    private Dictionary<(string Transaction, string Name, string Id), long> _waitingSince = [];

    /// <summary>Starts the host's workers unless they run. Null without a host: each prepare is admitted.</summary>
    public Action? StartWorkers { get; set; }

    /// <summary>The client's key among the services of its host, or null.</summary>
    public string? ClientKey { get; set; }

    /// <summary>The setting because of which the host runs no workers, or null.</summary>
    public string? DisabledBy { get; set; }

    /// <summary>Notes the database of a worker that will run.</summary>
    public void AddWorker(IRecoverableDatabase database)
    {
        lock (_lock)
        {
            _workers.TryAdd(database, null);
        }
    }

    /// <summary>Returns the workers' databases of a kind.</summary>
    /// <param name="id">An identity that they have reported; null for any.</param>
    public List<T> FindLast<T>(string? id)
        where T : ILastDatabase
    {
        // A program may commit before its host has started.
        (id is null ? StartWorkers : null)?.Invoke();
        lock (_lock)
        {
            return [.. _workers.Where(each => id is null || each.Value?.All.Contains(id) == true)
                .Select(each => each.Key).OfType<T>()];
        }
    }

    /// <summary>Ends as soon as a worker is known to recover the database of a resource.</summary>
    /// <exception cref="InvalidOperationException">
    /// All workers have since reported other databases, or some have not answered in time.
    /// </exception>
    public Task RequireAsync(ITransactionResource resource, CancellationToken token)
    {
        // The workers of grains run in their silos.
        if (StartWorkers is not { } start || resource is IOrderingResource)
        {
            return Task.CompletedTask;
        }

        lock (_lock)
        {
            if (_covered.Contains(resource.DatabaseId))
            {
                return Task.CompletedTask;
            }
        }

        return InquireAsync(resource, start, token);
    }

    /// <summary>Asks a worker's database for its identity, if that is unknown or a prepare waits for it.</summary>
    public async Task IdentifyAsync(IRecoverableDatabase database, CancellationToken token)
    {
        List<Inquiry> open;
        lock (_lock)
        {
            open = _inquiries.FindAll(each => !each.Answered.Contains(database));
            if (!_workers.TryGetValue(database, out var known) || (known is not null && open is []))
            {
                return;
            }
        }

        await ((database as IRenamableDatabase)?.RefreshAsync(open.Select(each => each.Id))).OrCompleted().OnPool();
        NoteIdentity(database, await database.ListAsync(string.Empty, token).OnPool());
        lock (_lock)
        {
            open.ForEach(each => each.Answered.Add(database));
            EndInquiries();
        }
    }

    /// <summary>Notes the identity that the database of a worker has just reported.</summary>
    public void NoteIdentity(IRecoverableDatabase database, PreparedTransactions answer)
    {
        lock (_lock)
        {
            var last = _workers.GetValueOrDefault(database);
            if (last?.Id == answer.DatabaseId && last.Server == answer.Server)
            {
                return;
            }

            // Pooled sessions may still have a former identity of the database in which this worker finishes.
            string[] former = last is { Server: { } server } && server == answer.Server ? last.All : [];
            _workers[database] = new(answer.DatabaseId, answer.Server, [.. former.Union([answer.DatabaseId])]);
            _covered = [.. _workers.Values.SelectMany(each => each?.All ?? [])];
            EndInquiries();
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
            var (now, known) = (time.GetTimestamp(), _workers.Values.Select(each => each?.Id).ToHashSet());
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

    private async Task InquireAsync(ITransactionResource resource, Action start, CancellationToken token)
    {
        // A program may commit before its host has started.
        start();
        if (DisabledBy is { } key)
        {
            throw new InvalidOperationException(
                $"this host runs no recovery worker for {resource.Name}, because {key} is false: remove that setting");
        }

        var inquiry = new Inquiry(resource.DatabaseId);
        lock (_lock)
        {
            _inquiries.Add(inquiry);
            EndInquiries();
        }

        await inquiry.Task.WaitAsync(AnswerWait, ProgramContext.Time, token).EndedOnPool();
        List<string> silent;
        lock (_lock)
        {
            _inquiries.Remove(inquiry);
            if (_covered.Contains(inquiry.Id))
            {
                return;
            }

            silent = [.. _workers.Keys.Except(inquiry.Answered).Take(MaxNames).Select(each => each.Name)];
        }

        token.ThrowIfCancellationRequested();
        throw new InvalidOperationException(
            $"this host runs no recovery worker for {resource.Name}, so a crash could leave half of a commit: pass "
            + (ClientKey is null
                ? "that database to AddGrainKeeperTransactions, or to RecoveryWorkers.Add while the host runs"
                : $"that database to AddGrainKeeperTransactions(\"{ClientKey}\", …), because a keyed client needs its "
                    + "own workers")
            + (silent is [] ? null : $". The workers for {string.Join(", ", silent)} have not answered within "
                + $"{AnswerWait.TotalSeconds:0} s: see the host's log"));
    }

    private void EndInquiries()
    {
        foreach (var inquiry in _inquiries.Where(i => _covered.Contains(i.Id) || i.Answered.Count == _workers.Count))
        {
            inquiry.TrySetResult();
        }
    }

    /// <summary>The last identity of a database, its server, and all identities that it has had there.</summary>
    private sealed record Identity(string Id, string? Server, string[] All);

    /// <summary>A prepare that waits for a worker's database to report an identity.</summary>
    private sealed class Inquiry(string id) : TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)
    {
        public string Id => id;

        /// <summary>The databases that were asked after the wait began, and have answered.</summary>
        public HashSet<IRecoverableDatabase> Answered { get; } = [];
    }
}

/// <summary>A database whose sessions keep the identity that it had when they began.</summary>
internal interface IRenamableDatabase : IRecoverableDatabase
{
    /// <summary>Makes the next request use a new session, if that may have one of some identities.</summary>
    Task RefreshAsync(IEnumerable<string> identities);
}
