using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Silo.Postgres;

/// <summary>
/// Claims a database for a leadership, and then periodically compares the database's prepared transactions with the log. If the log has a decision
/// for a transaction, the resolver executes it. Every transaction is logged before it is prepared, so if the log lacks a transaction of an earlier
/// leadership, either the tree or the database has lost writes. Other participants may have committed such a transaction, so only an administrator
/// can decide it. All other transactions are left unchanged, and reported when they become old.
/// </summary>
/// <remarks>
/// After a loss outside a pair, only a transaction claims the database, so an idle drill leaves it alone.
/// </remarks>
internal sealed class PostgresResolver(PostgresParticipant database, PostgresFence fence, PostgresLeadership leadership, ILogger logger)
{
    private const int MaxListed = 10_000;

    // A restore into a serving ensemble records no loss, but skips more epochs than this.
    private const int EpochsOfRestore = 100;

    // The maximum pause in ms between two attempts. It is shorter than the time for which a transaction waits for a lock, so a transaction that
    // starts when the database becomes available waits for the claim and is not refused.
    private const int MaxPause = 1_000;
    private readonly HashSet<string> _returned = new(StringComparer.Ordinal);
    private long _nextWarning;
    private bool _defersClaim;

    /// <summary>Runs until the leadership has ended.</summary>
    public async Task RunAsync()
    {
        var pause = 100;
        string? reported = null;
        while (!leadership.Ended.IsCancellationRequested)
        {
            string? problem;
            try
            {
                problem = await CheckPreparedAsync();
            }
            catch (Exception e)
            {
                problem = PostgresErrors.Describe(e);
            }

            if (leadership.Ended.IsCancellationRequested)
            {
                return;
            }

            leadership.Problem = problem;
            if (problem != reported && (reported = problem) is not null)
            {
                logger.LogWarning("{Database} does not take part in transactions at present: {Problem}", database.Options, problem);
            }

            pause = problem is null ? 100 : Math.Min(pause * 2, MaxPause);
            var delay = Task.Delay(problem is null ? database.Options.ResolveInterval : pause, leadership.Ended);
            await Task.WhenAny(delay, _defersClaim && problem is null ? leadership.Needed : delay);
        }
    }

    /// <returns>The reason why the database cannot participate, or null.</returns>
    private async Task<string?> CheckPreparedAsync()
    {
        var found = new List<PostgresPreparedTransaction>();
        if (await CheckPreparedAsync(found) is { } problem)
        {
            return problem;
        }

        var parts = await leadership.Host.Participants.GetStatesAsync(database.Options.Participant, leadership.Epoch, [.. found.Select(p => p.Mark.Id)]);
        if (parts is null)
        {
            return "this server is no longer the leader of the tree with its records";
        }

        var left = new List<PostgresPreparedTransaction>();
        foreach (var (prepared, role) in found.Zip(parts))
        {
            // Ignores a role that has aborted without preparing this transaction. Such a role was created after the log had lost the original role,
            // and the original role may have committed.
            var part = role is { Finished: true, Decision: Decision.Abort } && (role.Undo.IsEmpty || PreparedTransactionId.Decode(role.Undo).Gid != prepared.Mark.Gid) ? null : role;
            if (!await ResolveAsync(prepared, part))
            {
                left.Add(prepared with { State = part?.State ?? (IsLost(prepared) ? "no longer in the log" : "not in the log") });
            }
        }

        leadership.Prepared = left;
        leadership.LastCheckedAt = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        Warn(left);
        return null;
    }

    private async Task<string?> CheckPreparedAsync(List<PostgresPreparedTransaction> found)
    {
        // The timeout is needed because a failed machine does not close its connections.
        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(leadership.Ended);
        timeout.CancelAfter(database.StatementTimeout * 2);
        await using var connection = await database.OpenAsync(timeout.Token);
        leadership.MaxPrepared = await PostgresCommands.QueryScalarAsync<int>(connection, "SELECT current_setting('max_prepared_transactions')::int", timeout.Token);
        _defersClaim = await MayBelongToOriginalAsync(connection, timeout.Token);
        if (!_defersClaim && (!leadership.Claimed.IsCompleted
            || await fence.EpochAsync(connection, timeout.Token) != leadership.Epoch))
        {
            if (await fence.ClaimAsync(connection, leadership.Epoch, timeout.Token) is { } problem)
            {
                leadership.Unclaim(problem);
                return problem;
            }

            leadership.SetClaimed();
        }

        // The former key has the older transactions.
        foreach (var key in Enumerable.Reverse(fence.Keys))
        {
            await ListAsync(connection, key, found, timeout.Token);
        }

        return null;
    }

    /// <summary>
    /// A restore may be a drill beside its original, whose transactions a claim would abort. So the claim waits for the
    /// first transaction that needs it. A promoted standby must exclude the other ensemble at once.
    /// </summary>
    private async Task<bool> MayBelongToOriginalAsync(NpgsqlConnection connection, CancellationToken token) =>
        !leadership.Needed.IsCompleted && !leadership.Claimed.IsCompleted
        && leadership.Host.Incarnation?.Lineage is { Id: 0 } lineage
        && !await PostgresFence.IsMissingAsync(connection, token)
        && await fence.EpochAsync(connection, token) is { } claimed
        && (lineage.MayHaveLost(claimed) || leadership.Epoch - claimed >= EpochsOfRestore);

    private static async Task ListAsync(
        NpgsqlConnection connection, string key, List<PostgresPreparedTransaction> found, CancellationToken token)
    {
        await using var command = new NpgsqlCommand(
            "SELECT gid, (extract(epoch FROM prepared) * 1000)::bigint, greatest(0, extract(epoch FROM clock_timestamp() - prepared) * 1000)::bigint FROM pg_prepared_xacts " +
            "WHERE database = current_database() AND (starts_with(gid, $1) OR starts_with(gid, $2)) " +
            "ORDER BY prepared LIMIT $3",
            connection);

        // Transactions of other histories are reported too, because a recreated ensemble replaces their owner.
        command.Parameters.Add(new NpgsqlParameter { Value = PreparedTransactionId.PrefixOf(key) });
        command.Parameters.Add(new NpgsqlParameter { Value = PreparedTransactionId.StartOfHistories(key) });
        command.Parameters.Add(new NpgsqlParameter { Value = MaxListed });
        await using var reader = await command.ExecuteReaderAsync(token);
        while (await reader.ReadAsync(token))
        {
            if (PreparedTransactionId.Parse(reader.GetString(0)) is { } mark)
            {
                found.Add(new PostgresPreparedTransaction(mark, reader.GetInt64(1), reader.GetInt64(2), string.Empty));
            }
        }
    }

    /// <summary>Whether a transaction without a role is reported as lost from the log.</summary>
    private bool IsLost(PostgresPreparedTransaction prepared) => prepared.Mark.Epoch < leadership.Epoch && prepared.Age >= database.Options.OrphanAge;

    /// <returns>Whether it is no longer prepared.</returns>
    private async Task<bool> ResolveAsync(PostgresPreparedTransaction prepared, ParticipantTransactionState? part)
    {
        var mark = prepared.Mark;
        switch (part)
        {
            case { Finished: true, Decision: Decision.Abort } when _defersClaim:
                // A rollback waits for the claim, which the next check makes.
                _ = leadership.Claim();
                return false;
            case { Finished: true, Decision: Decision.Abort }:
                await database.RollbackAsync(mark);
                return true;
            case { Finished: true, Decision: Decision.Commit, Redo.IsEmpty: false } when PreparedTransactionId.Decode(part.Redo).Gid == mark.Gid:
                await database.FinishAsync(mark, commit: true);
                return true;
            case null when IsLost(prepared):
                if (_returned.Add(mark.Gid))
                {
                    logger.LogError(
                        "{Database}: {Gid} was prepared {Age} s ago, and is no longer in the log. It was finished, and has reappeared with a standby or a backup that lacked the last writes, or its tree was " +
                        "restored, promoted or recreated. It holds its locks until an administrator finishes it with the decision of the other participants of {Id}: COMMIT PREPARED or ROLLBACK PREPARED (docs/use/transactions-servers.md#watch)",
                        database.Options,
                        mark.Gid,
                        prepared.Age / 1000,
                        mark.Id);
                }

                return false;
            default:
                // The participant's state machine is still responsible for this transaction.
                return false;
        }
    }

    private void Warn(List<PostgresPreparedTransaction> left)
    {
        var now = Environment.TickCount64;
        if (left.Count == 0 || left[0].Age < database.Options.WarnAge || now < _nextWarning)
        {
            return;
        }

        _nextWarning = now + database.Options.WarnAge;
        logger.LogWarning(
            "{Database}: {Count} transactions stay prepared and hold their locks, the oldest, {Gid} ({State}), for {Age} s. Check it and its coordinator with gk tx",
            database.Options,
            left.Count(p => p.Age >= database.Options.WarnAge),
            left[0].Mark.Gid,
            left[0].State,
            left[0].Age / 1000);
    }
}

/// <summary>
/// One leadership of the tree that stores a database's records, with the state of its claim on the database and the results of its last check.
/// </summary>
internal sealed class PostgresLeadership : IDisposable
{
    private readonly CancellationTokenSource _ended = new();
    private readonly TaskCompletionSource _needed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private TaskCompletionSource _claimed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public PostgresLeadership(long epoch, TransactionHost host) => (Epoch, Host, Ended) = (epoch, host, _ended.Token);

    public long Epoch { get; }

    public TransactionHost Host { get; }

    /// <summary>Cancelled when the leadership ends.</summary>
    public CancellationToken Ended { get; }

    /// <summary>The reason why the database is not claimed, or the error of the last check; null without a problem.</summary>
    public string? Problem { get; set; } = "is not claimed yet";

    /// <summary>The prepared transactions of the last check.</summary>
    public IReadOnlyList<PostgresPreparedTransaction> Prepared { get; set; } = [];

    /// <summary>The database's <c>max_prepared_transactions</c>, known after the first connection.</summary>
    public int? MaxPrepared { get; set; }

    /// <summary>The time of the last successful check in ms since the Unix epoch.</summary>
    public long? LastCheckedAt { get; set; }

    /// <summary>Completes when transactions of earlier leaderships can no longer be prepared.</summary>
    public Task Claimed => Volatile.Read(ref _claimed).Task;

    /// <summary>Completes with the first call of <see cref="Claim"/>.</summary>
    public Task Needed => _needed.Task;

    /// <summary>Requests the claim, and returns <see cref="Claimed"/>.</summary>
    public Task Claim()
    {
        _needed.TrySetResult();
        return Claimed;
    }

    public void SetClaimed()
    {
        Problem = null;
        _claimed.TrySetResult();
    }

    /// <summary>Records that the database no longer contains the claim.</summary>
    public void Unclaim(string problem)
    {
        Problem = problem;
        if (Claimed.IsCompleted)
        {
            Volatile.Write(ref _claimed, new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
        }
    }

    /// <summary>Ends the leadership.</summary>
    public void Dispose()
    {
        // Npgsql cancels a statement over a new connection, synchronously. A silent database must not block the caller's thread.
        _ended.CancelAsync().ContinueWith(_ => _ended.Dispose(), TaskScheduler.Default).Ignore();
    }
}
