using System.Globalization;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>Hosts a <see cref="WorkerDecision"/> for each transaction that is prepared in one database.</summary>
/// <param name="store">The records.</param>
/// <param name="database">The database.</param>
/// <param name="logger">Logs finished transactions and errors.</param>
internal sealed class PreparedFinisher(RecordStore store, IRecoverableDatabase database, ILogger logger)
{
    public ListedLineage Listed { get; } = new();

    /// <summary>Whether a name has the form <c>ID/NUMBER</c>. Any database role can prepare under any name.</summary>
    /// <remarks>Npgsql's number is the process id of the connection, which can be negative behind PgBouncer.</remarks>
    public static bool IsWellFormed(string name) =>
        name.Split('/') is [{ Length: 36 } id, var number] && Guid.TryParseExact(id, "D", out _)
        && int.TryParse(number, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out _);

    /// <summary>Returns the id of the record in such a name.</summary>
    public static string IdOf(string name) => name[..name.IndexOf('/', StringComparison.Ordinal)];

    /// <summary>Commits or rolls back the prepared transactions.</summary>
    /// <param name="prepared">The database's list.</param>
    /// <param name="find">See <see cref="WorkerRound{T}.Find"/>.</param>
    /// <param name="ids">The ids of this tree.</param>
    /// <param name="token">Cancels the attempt.</param>
    /// <returns>The transactions that may still be prepared.</returns>
    public async Task<HashSet<string>> FinishAsync(
        PreparedTransactions prepared,
        Func<string, EnlistedTransaction?> find,
        EnlistedTransactionIds ids,
        CancellationToken token)
    {
        var remaining = new HashSet<string>(StringComparer.Ordinal);
        foreach (var (name, age) in prepared.Branches.OrderBy(b => IsCommitted(IdOf(b.Name))))
        {
            var id = IdOf(name);
            var record = find(id);
            var earliest = record is null ? ids.FindZxid(id) : null;
            var found = new FoundTransaction(name, prepared.DatabaseId, age, record?.State, record?.Record, earliest);
            try
            {
                if (!await CarryOutAsync(await DecideAsync(found, token).OnPool(), found, record, token).OnPool())
                {
                    remaining.Add(id);
                }
            }
            catch (Exception e) when (e is not OutOfMemoryException && !token.IsCancellationRequested)
            {
                remaining.Add(id);
                logger.LogWarning(
                    "Transaction {Id} could not be {Finished} in {Database}, and holds locks there. Retrying: {Reason}",
                    id,
                    IsCommitted(id) ? "committed" : "rolled back",
                    database.Name,
                    e.Message);
            }
        }

        return remaining;

        bool IsCommitted(string id) => find(id)?.State == EnlistedTransactionState.Committed;
    }

    private async Task<WorkerState> DecideAsync(FoundTransaction found, CancellationToken token)
    {
        var decision = new WorkerDecision(found, Listed);
        while (await AnswerAsync(decision.State, found, token).OnPool() is { } answer)
        {
            decision.Step(answer);
        }

        return decision.State;
    }

    /// <returns>Null for a verdict.</returns>
    private async Task<WorkerInput?> AnswerAsync(WorkerState state, FoundTransaction found, CancellationToken token) =>
        state switch
        {
            WorkerState.ListingAgain => new WorkerInput.Listed(
                (await database.ListAsync(found.Name, token).OnPool()).Branches.Any(b => b.Name == found.Name)),
            WorkerState.AskingDatabase =>
                new WorkerInput.DatabaseAnswered(await database.MayHaveReappearedAsync(found.Name, token).OnPool()),
            WorkerState.AskingHistory =>
                new WorkerInput.HistoryAnswered(await store.IsRolledBackAsync(found.Earliest!.Value, token).OnPool()),
            WorkerState.ReadingLineage => new WorkerInput.LineageRead(await store.ReadLineageAsync(token).OnPool()),
            _ => null,
        };

    /// <returns>Whether the transaction is no longer prepared.</returns>
    private async Task<bool> CarryOutAsync(
        WorkerState verdict, FoundTransaction found, EnlistedTransaction? record, CancellationToken token)
    {
        switch (verdict)
        {
            case WorkerState.Commit:
                await database.CommitAsync(found.Name, token).OnPool();
                Log(found, "committed");
                return true;
            case WorkerState.RollBack:
                await database.RollbackAsync(found.Name, token).OnPool();
                Log(found, "rolled back");
                return true;
            case WorkerState.Report:
                await ReportAsync(IdOf(found.Name), record, new(database.Name, found.DatabaseId), token).OnPool();
                return false;
            default:
                return verdict == WorkerState.Gone;
        }
    }

    private void Log(FoundTransaction found, string what)
    {
        if (found.Record is not { } record)
        {
            logger.LogWarning(
                "Transaction {Id} was rolled back in {Database}, because it has no record. If a TransactionScope has "
                    + "used this database without naming it, its other databases may have committed: compare their "
                    + "data",
                IdOf(found.Name),
                database.Name);
            return;
        }

        logger.LogInformation(
            "Transaction {Id} of {Program} on {Host} was {Finished} in {Database}, because the program did not "
                + "finish it",
            IdOf(found.Name),
            record.Program,
            record.Host,
            what,
            database.Name);
    }

    private async Task ReportAsync(
        string id, EnlistedTransaction? record, EnlistedDatabase locked, CancellationToken token)
    {
        if (await store.MarkInDoubtAsync(id, record, locked, token).OnPool())
        {
            logger.LogError(
                "Transaction {Id} stays prepared in {Database}, because a promotion or restore, of the ensemble or of "
                    + "this database, may have lost its decision. Commit it with 'gk tx resolve' if another database "
                    + "or a grain has its changes. Otherwise abort it",
                id,
                locked.Name);
        }
    }
}
