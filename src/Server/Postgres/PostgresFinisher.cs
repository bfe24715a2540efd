using System.Collections.Concurrent;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Transactions.Postgres;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Silo.Postgres;

/// <summary>
/// Executes decisions in a database. A decision counts as executed when no failover can undo it: when the synchronous standby has confirmed
/// COMMIT PREPARED, or a later commit on the same server. If the wait for the standby ends in any other way (a lost connection, a cancelled
/// statement), the decision remains open and is executed again.
/// </summary>
/// <remarks>
/// COMMIT PREPARED is not cancelled while it waits for the standby, because the wait hides the commit from readers.
/// After the timeout only the participant stops waiting, for at most 32 such sessions. A missing global id counts as
/// committed, because the log proves that it was prepared. pg_xact_status then shows whether the transaction was
/// finished manually in another way, or lost by a failover. A loss is not detected if the new primary has reused the
/// xid.
/// <para>The setting synchronous_commit has no effect: prepared transactions are always flushed, and wait for
/// synchronous_standby_names.</para>
/// </remarks>
internal sealed class PostgresFinisher(PostgresOptions options, PrimaryConnectionPool connections, CommitOptions limits, Func<PostgresStep, TransactionId, Task> at, ILogger logger)
{
    // The global ids of transactions whose commit or rollback was attempted, but is not known to be durable: a failover could undo it.
    private readonly ConcurrentDictionary<string, bool> _uncertain = new(StringComparer.Ordinal);
    private int _waiting;

    /// <summary>Starts a leadership. Decisions that an earlier one left open are read from the log again.</summary>
    public void Begin() => _uncertain.Clear();

    /// <summary>Executes a decision. Returns when it is durable, and throws when that is uncertain.</summary>
    public async Task FinishAsync(PreparedTransactionId mark, bool commit, CancellationToken token)
    {
        try
        {
            // The operation continues when the token is cancelled, because cancelling it would interrupt the commit's wait for its standby.
            await TryAsync(mark, commit, token).WaitAsync(token);
            _uncertain.TryRemove(mark.Gid, out _);
        }
        catch (Exception e) when (e is not PostgresException reported || PostgresErrors.IsConnectionLost(reported))
        {
            _uncertain.TryAdd(mark.Gid, true);
            throw;
        }
    }

    private async Task TryAsync(PreparedTransactionId mark, bool commit, CancellationToken token)
    {
        await at(commit ? PostgresStep.Commit : PostgresStep.Rollback, mark.Id);

        // A commit has no statement timeout, because it must wait for the synchronous standby, however long that takes.
        await using var connection = await connections.OpenAsync(limits.LockWait, commit ? 0 : limits.LockWait + limits.ResourcePatience, token);
        if (commit && !_uncertain.IsEmpty)
        {
            // Checks first that the standby responds. While it is unavailable, each further commit would leave another session waiting.
            await RequireDurableAsync(connection, token);
        }

        if (!commit)
        {
            // The connection that was preparing the transaction may be closed here while its session still runs in the database. Taking the lock
            // terminates that session.
            await PostgresCommands.LockExclusiveAsync(connection, PostgresCommands.KeyOf(mark.Gid), token);
        }

        try
        {
            if (!await EndAsync(connection, mark, commit, token))
            {
                await RequireDurableAsync(connection, token);
            }
        }
        finally
        {
            if (!commit)
            {
                await PostgresCommands.ReleaseAsync(connection, mayBeOpen: false);
            }
        }
    }

    /// <returns>Whether the result is known to be durable.</returns>
    private async Task<bool> EndAsync(NpgsqlConnection connection, PreparedTransactionId mark, bool commit, CancellationToken token)
    {
        var patient = Interlocked.Increment(ref _waiting) <= PostgresDataSourceFactory.Finishing + PostgresDataSourceFactory.Waiting && commit;
        try
        {
            // A commit is invisible to readers until its wait for the standby ends. The wait is not interrupted, because readers could then see data
            // that a failover undoes. Only if too many sessions are waiting already may the wait be interrupted; the commit is then confirmed later.
            var statement = $"{(commit ? "COMMIT" : "ROLLBACK")} PREPARED '{mark.Gid}'";
            var kept = await PreparedTransactionCommands.FinishAsync(
                connection, mark.Gid, [statement], patient ? CancellationToken.None : token);
            await at(commit ? PostgresStep.Committed : PostgresStep.RolledBack, mark.Id);
            return kept;
        }
        catch (PostgresException e) when (PostgresErrors.IsMissing(e))
        {
            await CheckGoneAsync(connection, mark, commit, token);

            // It is unknown which session has finished the transaction, and whether the result is durable. The exception is the rollback of a
            // transaction that never voted Yes and had no earlier rollback attempt: it was never prepared, so there is nothing to make durable.
            return !commit && mark.Xid is null && !_uncertain.ContainsKey(mark.Gid);
        }
        catch (PostgresException e) when (PostgresErrors.IsBusy(e))
        {
            throw new DatabaseUnavailableException($"{options}: another session is finishing {mark.Gid} and waits: {PostgresErrors.NotReplicated}", e);
        }
        finally
        {
            Interlocked.Decrement(ref _waiting);
        }
    }

    private async Task RequireDurableAsync(NpgsqlConnection connection, CancellationToken token)
    {
        if (!await PostgresCommands.IsDurableAsync(connection, limits.ResourcePatience / 2, token))
        {
            throw new DatabaseUnavailableException($"{options}: {PostgresErrors.NotReplicated}");
        }
    }

    private async Task CheckGoneAsync(NpgsqlConnection connection, PreparedTransactionId mark, bool commit, CancellationToken token)
    {
        if (mark.Xid is null)
        {
            return;
        }

        var status = await PreparedTransactionCommands.ReadStatusAsync(connection, mark.Xid, token);
        if (status == "in progress")
        {
            throw new DatabaseUnavailableException($"{options}: {mark.Gid} is being finished by another session");
        }

        // A missing status means that the transaction is too old. The log states that it was prepared, so it has been finished.
        if (commit ? status is "aborted" or "lost" : status == "committed")
        {
            GrainKeeperMetrics.TransactionContradicted();
            logger.LogError(
                "The decision of transaction {Id} is {Decision}, but its part in {Database} is {Status} ({Gid}): it was finished manually, or the database was restored or failed over to a standby without it. " +
                "The participants are permanently inconsistent, and only an administrator can resolve this: compare their data (docs/use/transactions-in-doubt.md)",
                mark.Id,
                commit ? Decision.Commit : Decision.Abort,
                options,
                status,
                mark.Gid);
        }
    }
}
