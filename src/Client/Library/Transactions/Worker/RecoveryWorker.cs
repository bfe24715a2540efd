using System.Collections.Concurrent;
using System.Runtime.ExceptionServices;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Finishes transactions over a program's own connections after the program has died. It never decides an outcome, but
/// follows the record (see <see cref="WorkerDecision"/>), so any number of instances can run at once. Each database has
/// its own loop, so an unavailable database does not delay the others.
/// </summary>
/// <param name="client">A session in the tree with the records.</param>
/// <param name="time">The clock.</param>
/// <param name="logger">Logs finished transactions and errors.</param>
internal sealed class RecoveryWorker(IGrainKeeperClient client, TimeProvider time, ILogger logger)
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1.5);

    // A transaction of another tree or application that is prepared for longer than this was probably forgotten, and is logged.
    private static readonly TimeSpan ForgottenAge = TimeSpan.FromMinutes(5);
    private const int MaxNames = 5;
    private const int DeleteBatchSize = 100;
    private const int DeliveryBatchSize = 100;

    private readonly RecordStore _store = new(client);

    // The transactions that all databases have finished, and when this worker learned this. Their records are read
    // again only if a database lists them, or after their usual lifetime, because under load there are thousands.
    private readonly ConcurrentDictionary<string, (EnlistedTransaction Transaction, long Since)> _finished = new(StringComparer.Ordinal);
    private readonly TimeProvider _time = BootTimeProvider.For(time);

    // Problems that last until an operator has solved them are logged once.
    private readonly ConcurrentDictionary<(string Transaction, string Database), bool> _reported = new();

    // The identity that each database reported last, and when it first and last reported that identity.
    private readonly ConcurrentDictionary<IRecoverableDatabase, (string Id, string? Server, long Since, long Until)> _servers = new();

    // For each database, the prepared transactions of other trees that have already been logged.
    private readonly ConcurrentDictionary<IRecoverableDatabase, HashSet<string>> _forgotten = new();
    private readonly ConcurrentDictionary<IRecoverableDatabase, PreparedFinisher> _finishers = [];
    private readonly ConcurrentDictionary<IRecoverableDatabase, MarkerWorker> _markers = [];
    private readonly StalledDelegations _stalled = new(BootTimeProvider.For(time), logger);

    /// <summary>Receives the identities of the databases.</summary>
    public WorkerCoverage Coverage { get; init; } = client.Unwrap()?.Workers ?? new();

    /// <summary>Finishes transactions in a database until the token is cancelled, and then disposes of the database.</summary>
    public async Task RunAsync(IRecoverableDatabase database, CancellationToken cancellationToken)
    {
        await using var end = database.OnPool();
        try
        {
            HashSet<string> ended = [];
            string? problem = null;
            bool? prepares = null;
            while (!cancellationToken.IsCancellationRequested)
            {
                try
                {
                    await Coverage.IdentifyAsync(database, cancellationToken).OnPool();
                    prepares = LogWay(database, prepares);
                    await RecoverAsync(database, ended, cancellationToken).OnPool();
                    if (problem is not null)
                    {
                        logger.LogInformation("Recovery of transactions in {Database} has resumed", database.Name);
                        problem = null;
                    }
                }
                catch (Exception e) when (e is not OutOfMemoryException && !cancellationToken.IsCancellationRequested)
                {
                    if (problem != e.Message)
                    {
                        problem = e.Message;
                        logger.LogWarning("Transactions of programs that have died cannot be finished in {Database} at present, and may hold locks there. Retrying: {Reason}", database.Name, e.Message);
                    }
                }

                await Task.Delay(Interval * (0.75 + (ProgramContext.Random.NextDouble() / 2)), time, cancellationToken)
                    .EndedOnPool();
            }
        }
        finally
        {
            _servers.TryRemove(database, out _);
            _forgotten.TryRemove(database, out _);
            _finishers.TryRemove(database, out _);
            _markers.TryRemove(database, out _);
            ClientTelemetry.RecordUnfinished(this, null);
        }
    }

    /// <summary>Runs one recovery round: finishes all transactions that can be finished now.</summary>
    /// <param name="database">The database.</param>
    /// <param name="known">
    /// The transactions that had ended and had a record at the previous call; initially empty. The method changes only the records of these transactions,
    /// because running programs delete their records themselves. It replaces the contents with the transactions that have ended now, even if it fails later.
    /// </param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    public async Task RecoverAsync(IRecoverableDatabase database, HashSet<string> known, CancellationToken cancellationToken)
    {
        var finisher = _finishers.GetOrAdd(database, _ => new PreparedFinisher(_store, database, logger));
        var round = new WorkerRound<EnlistedTransaction>(finisher.Listed, t => new(t.Id, t.State, t.Record, t.Epoch));
        List<EnlistedTransaction> all = [];
        EnlistedTransactionIds ids = default;
        var (prepared, isUnique) = (new PreparedTransactions(string.Empty, []), false);
        while (round.State != RoundRead.Done)
        {
            switch (round.State)
            {
                case RoundRead.ListingRecords:
                    all = await ListRecordsAsync(cancellationToken).OnPool();
                    if (await _store.ReadIdsAsync(cancellationToken).OnPool() is not { } own)
                    {
                        known.Clear();
                        return;
                    }

                    ids = own;
                    round.Step(new RoundAnswer.Records<EnlistedTransaction>(all));
                    break;
                case RoundRead.ReadingLineage:
                    round.Step(new RoundAnswer.LineageRead(await _store.ReadLineageAsync(cancellationToken).OnPool()));
                    break;
                case RoundRead.ListingDatabase:
                    (prepared, isUnique) = await ListDatabaseAsync(database, round, ids, cancellationToken).OnPool();
                    Coverage.WarnOfWaiting(all, _time, logger);
                    break;
                default:
                    await ReadRecordsAsync(round, cancellationToken).OnPool();
                    break;
            }
        }

        var remaining = await finisher.FinishAsync(prepared, round.Find, ids, cancellationToken).OnPool();
        var changed = round.FindUpdatable(remaining, known, database is InquiringDatabase).FindAll(IsCertain);
        known.Clear();
        known.UnionWith(round.Ended);
        try
        {
            await (database is InquiringDatabase
                ? DeliverAsync(database, changed, cancellationToken)
                : UpdateAsync(database, prepared.DatabaseId, changed, cancellationToken)).OnPool();
        }
        finally
        {
            await DeleteOutdatedAsync(round.FindFinished(remaining).Where(IsCertain), all, cancellationToken).OnPool();
            if (database is ILastDatabase last)
            {
                var markers = _markers.GetOrAdd(database, _ => new MarkerWorker(client, last, logger));
                await markers.RunAsync(all, ids, cancellationToken).OnPool();
            }
        }

        // The list of a copy proves nothing about a commit.
        bool IsCertain(EnlistedTransaction t) => isUnique || t.State == EnlistedTransactionState.Aborted;
    }

    /// <summary>Logs how a database commits with other participants, if that has changed. Returns the way.</summary>
    private bool? LogWay(IRecoverableDatabase database, bool? logged)
    {
        var prepares = database is ILastDatabase last ? last.Prepares : database is InquiringDatabase ? null : true;
        if (prepares == true && logged != true)
        {
            logger.LogInformation("{Database} commits with other participants by prepared transactions", database.Name);
        }
        else if (prepares == false && logged != false)
        {
            logger.LogInformation(
                "{Database} has no prepared transactions{Cause}, so its local commit decides for grains and services. "
                    + "It cannot commit in a called service or a TransactionScope, nor with nodes or locks",
                database.Name,
                database is SqliteDatabase ? string.Empty : " (max_prepared_transactions is 0)");
        }

        return prepares;
    }

    /// <summary>Lists the records, and clears the barriers of those that have finished since the last list.</summary>
    private async Task<List<EnlistedTransaction>> ListRecordsAsync(CancellationToken cancellationToken)
    {
        var all = await _store.ListWithUnusedAsync(
                ReadConsistency.Sequential, id => _finished.GetValueOrDefault(id).Transaction, cancellationToken)
            .ToListAsync(cancellationToken).OnPool();
        await RecordSupply.DeleteLeftAsync(_store, all, cancellationToken).OnPool();
        all.RemoveAll(t => t.Record.IsUnused);
        ClientTelemetry.RecordUnfinished(this, all);
        Forget(all);
        _stalled.Warn(all);
        foreach (var transaction in all.Where(t => t.IsFinished))
        {
            if (!_finished.ContainsKey(transaction.Id)
                && await TryClearBarriersAsync(transaction, cancellationToken).OnPool())
            {
                _finished.TryAdd(transaction.Id, (transaction, _time.GetTimestamp()));
            }
        }

        foreach (var transaction in all.Where(t => t.State == EnlistedTransactionState.Unknown && _reported.TryAdd((t.Id, string.Empty), true)))
        {
            logger.LogError(
                "Transaction {Id} cannot be finished: this program may not read {Path}, or a later version has written it. Grant its identities all permissions on this node (gk setAcl), or run a worker of that version",
                transaction.Id,
                RecordStore.PathOf(transaction.Id));
        }

        return all;
    }

    /// <summary>Answers <see cref="RoundRead.ListingDatabase"/>. Returns the transactions of this tree.</summary>
    private async Task<(PreparedTransactions Own, bool IsUnique)> ListDatabaseAsync(
        IRecoverableDatabase database,
        WorkerRound<EnlistedTransaction> round,
        EnlistedTransactionIds ids,
        CancellationToken token)
    {
        var began = _time.GetTimestamp();
        var prepared = await database.ListAsync(string.Empty, token).OnPool();
        Coverage.NoteIdentity(database, prepared);
        var branches = prepared.Branches.Where(b => PreparedFinisher.IsWellFormed(b.Name))
            .ToLookup(b => PreparedFinisher.IdOf(b.Name) is var id && (ids.Contains(id) || round.Ended.Contains(id)));
        round.Step(new RoundAnswer.Prepared(
            prepared.Branches.Select(b => b.Name), branches[true].Select(b => PreparedFinisher.IdOf(b.Name))));
        if (round.HasLineageChanged)
        {
            _finished.Clear();
        }

        ReportForgotten(database, branches[false]);
        return (prepared with { Branches = [.. branches[true]] }, IsUnique(database, prepared, began));
    }

    private async Task<bool> TryClearBarriersAsync(EnlistedTransaction transaction, CancellationToken token) =>
        transaction.Record.Barriers is not { } barriers
        || !(await Task.WhenAll(barriers.Select(b => CommitBarrier.TryClearAsync(client, b, token)))
            .OnPool()).Contains(false);

    /// <summary>Deletes the records of finished transactions that no program needs any longer.</summary>
    private async Task DeleteOutdatedAsync(IEnumerable<EnlistedTransaction> finished, List<EnlistedTransaction> all, CancellationToken cancellationToken)
    {
        // Compare only timestamps of one leader, because this machine's clock or an earlier leader's may be wrong.
        var epochs = all.GroupBy(t => t.ChangedIn, t => t.Changed)
            .Select(g => (Number: g.Key, First: g.Min(), Last: g.Max())).ToList();
        var latest = all.Select(t => t.Changed).DefaultIfEmpty().Max();
        var ages = finished.Select(t => (Transaction: t, Age: new RecordAge(
            _finished.TryGetValue(t.Id, out var known) ? _time.GetElapsedTime(known.Since) : TimeSpan.Zero,
            epochs.Where(e => e.Number >= t.ChangedIn)
                .Max(e => e.Last - (e.Number == t.ChangedIn ? t.Changed : e.First)),
            latest - t.Changed))).ToList();
        var outdated = ages.Where(a => RecordLifetime.HasEnded(a.Transaction.Record, a.Transaction.State, a.Age))
            .Select(a => a.Transaction);
        foreach (var some in outdated.Chunk(DeleteBatchSize))
        {
            await Task.WhenAll(some.Select(t => _store.DeleteAsync(t.Id, t.Version, cancellationToken))).OnPool();
            foreach (var transaction in some)
            {
                // If the record was changed and so was not deleted, the next round reads it again.
                _finished.TryRemove(transaction.Id, out _);
            }
        }

        // A record with unlisted databases stays for weeks, in which grains may put it in doubt again.
        foreach (var (transaction, _) in ages.Where(a => a.Age.ByWorker > RecordLifetime.OfOutcome))
        {
            _finished.TryRemove(transaction.Id, out _);
        }
    }

    /// <summary>Forgets transactions whose records were deleted.</summary>
    private void Forget(IEnumerable<EnlistedTransaction> all)
    {
        if (_finished.IsEmpty && _reported.IsEmpty)
        {
            return;
        }

        var existing = all.Select(t => t.Id).ToHashSet(StringComparer.Ordinal);
        foreach (var id in _finished.Keys.Where(id => !existing.Contains(id)))
        {
            _finished.TryRemove(id, out _);
        }

        foreach (var key in _reported.Keys.Where(k => k.Transaction.Length > 0 && !existing.Contains(k.Transaction)))
        {
            _reported.TryRemove(key, out _);
        }
    }

    /// <summary>Returns whether no other server has reported the same database id during the same time. After a failover, two data sources of one database may report different servers for a moment.</summary>
    private bool IsUnique(IRecoverableDatabase database, PreparedTransactions prepared, long began)
    {
        var now = _time.GetTimestamp();
        var own = _servers.AddOrUpdate(
            database,
            _ => (prepared.DatabaseId, prepared.Server, now, began),
            (_, last) => last.Id == prepared.DatabaseId && last.Server == prepared.Server ? last with { Until = began } : (prepared.DatabaseId, prepared.Server, now, began));
        if (_servers.FirstOrDefault(o => o.Key != database && o.Value.Id == own.Id && o.Value.Server != own.Server && o.Value.Until > own.Since && own.Until > o.Value.Since).Key is not { } copy)
        {
            return true;
        }

        if (_reported.TryAdd((string.Empty, own.Id), true))
        {
            logger.LogError(
                "{Database} is a physical copy of {Other}, and has its identity: committed transactions in them remain recorded. Run ALTER DATABASE … SET grainkeeper.database = 'another name' in one of them, and restart the programs that use it",
                database.Name,
                copy.Name);
        }

        return false;
    }

    /// <summary>Logs, once each, transactions of other trees that were prepared long ago. Another application may still finish them, but no worker will if their tree was restored or deleted.</summary>
    private void ReportForgotten(IRecoverableDatabase database, IEnumerable<(string Name, TimeSpan Age)> branches)
    {
        var forgotten = branches.Where(b => b.Age > ForgottenAge).Select(b => b.Name).ToHashSet(StringComparer.Ordinal);
        var reported = _forgotten.GetValueOrDefault(database);
        _forgotten[database] = forgotten;
        if (forgotten.Where(b => reported?.Contains(b) != true).ToList() is { Count: > 0 } added)
        {
            logger.LogWarning(
                "{Count} transactions of another tree or application have been prepared in {Database} for more than {Minutes} minutes, and hold locks there: {Names}. This worker cannot finish them. If their tree was restored or deleted, end them manually",
                added.Count,
                database.Name,
                ForgottenAge.TotalMinutes,
                string.Join(", ", added.Take(MaxNames)));
        }
    }

    /// <summary>Answers <see cref="RoundRead.ReadingRecords"/>.</summary>
    private async Task ReadRecordsAsync(WorkerRound<EnlistedTransaction> round, CancellationToken token)
    {
        var read = await _store.ReadAsync(round.Unread, ReadConsistency.Linearizable, token).OnPool();
        foreach (var id in read.Keys)
        {
            _finished.TryRemove(id, out _);
        }

        round.Step(new RoundAnswer.Records<EnlistedTransaction>(read.Values));
    }

    /// <summary>
    /// Finishes transactions in an <see cref="InquiringDatabase"/>. Its branches fail independently, so one transaction
    /// does not stop the others.
    /// </summary>
    private async Task DeliverAsync(
        IRecoverableDatabase database, List<EnlistedTransaction> all, CancellationToken token)
    {
        List<Task> batches = [];
        foreach (var some in all.Chunk(DeliveryBatchSize))
        {
            batches.Add(Task.WhenAll(some.Select(t => UpdateAsync(database, database.Name, t, token))));
            await batches[^1].EndedOnPool();
        }

        await Task.WhenAll(batches).OnPool();
    }

    /// <summary>Updates the records of transactions that are no longer prepared in the database.</summary>
    private async Task UpdateAsync(IRecoverableDatabase database, string databaseId, IEnumerable<EnlistedTransaction> transactions, CancellationToken cancellationToken)
    {
        ExceptionDispatchInfo? problem = null;
        var canVerify = true;
        foreach (var transaction in transactions.OrderBy(t => t.State == EnlistedTransactionState.Committed))
        {
            if (!canVerify && transaction.State == EnlistedTransactionState.Committed)
            {
                break;
            }

            try
            {
                await UpdateAsync(database, databaseId, transaction, cancellationToken).OnPool();
            }
            catch (Exception e) when (e is not OutOfMemoryException && !cancellationToken.IsCancellationRequested)
            {
                // While the database's standby is down, each further check would wait for its full timeout.
                canVerify &= e is GrainKeeperException;
                problem ??= ExceptionDispatchInfo.Capture(e);
            }
        }

        problem?.Throw();
    }

    /// <summary>
    /// Marks the database as finished in the record. Deletes the record if nothing needs it after its last database.
    /// </summary>
    private async Task UpdateAsync(IRecoverableDatabase database, string databaseId, EnlistedTransaction transaction, CancellationToken cancellationToken)
    {
        var isCommitted = transaction.State == EnlistedTransactionState.Committed;
        if (transaction.Unfinished.FirstOrDefault(d => d.Id == databaseId) is not { } own || _reported.ContainsKey((transaction.Id, databaseId)))
        {
            return;
        }

        if (isCommitted && await database.VerifyAsync(own.Xids, cancellationToken).OnPool() is { } contradiction)
        {
            _reported[(transaction.Id, databaseId)] = true;
            logger.LogError(
                "Transaction {Id} of {Program} is committed, but not in {Database}: {Reason}. It was finished manually, or the database was restored, is a copy, or failed over to a standby without it. Compare the data of {Databases}, and repair them. When the others have finished, delete {Path}",
                transaction.Id,
                transaction.Record.Program,
                database.Name,
                contradiction,
                string.Join(", ", transaction.Record.Databases.Select(d => d.Name)),
                RecordStore.PathOf(transaction.Id));
            return;
        }

        if (!isCommitted && database is InquiringDatabase inquiring)
        {
            await Task.WhenAll(own.Xids.Select(xid => inquiring.Abort(xid, cancellationToken))).OnPool();
        }

        var isInquiring = database is InquiringDatabase;
        if (RecordLifetime.AfterFinishing(transaction.Record, transaction.State, own, isInquiring) is not { } record)
        {
            await _store.DeleteAsync(transaction.Id, transaction.Version, cancellationToken).OnPool();
            await TryClearBarriersAsync(transaction, cancellationToken).OnPool();
            return;
        }

        try
        {
            await _store.WriteAsync(transaction.Id, record, transaction.Version, cancellationToken).OnPool();
        }
        catch (Exception e) when (e is NoNodeException or BadVersionException)
        {
            // Another worker has updated the record for another database, or the program has deleted the record.
            return;
        }
    }
}
