using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Postgres;
using GrainKeeper.Transactions.Tests.Hosting;
using Microsoft.Extensions.Logging.Abstractions;
using Npgsql;

namespace GrainKeeper.Transactions.Tests.Databases;

/// <summary>Tests a database while its synchronous standby is down. If a commit's wait for the standby is interrupted, PostgreSQL only reports a warning, and after a failover the commit is lost.</summary>
[Trait("Tier", "Full")]
public sealed class PostgresStandbyTests
{
    // The host forgets finished transactions within the duration of the test.
    private static readonly TransactionOptions Times = TransactionHostHarness.LongTimeouts with
    {
        CallTimeout = 200,
        Commit = TransactionHostHarness.LongTimeouts.Commit with { ResourcePatience = 2_000, Retention = 1_000 },
    };

    [Fact]
    public async Task Committed_transaction_survives_promotion_of_standby_without_its_commit()
    {
        await using var pair = await PostgresWithStandby.StartAsync();
        await using var rig = await PostgresTransactionHarness.OpenAsync(pair.Primary, o => o with { ConnectionString = pair.Connection }, Times);
        await rig.WaitUntilClaimedAsync();
        var attempts = 0;
        rig.At = (_, step) =>
        {
            if (step == PostgresStep.Commit && Interlocked.Increment(ref attempts) == 1)
            {
                pair.LoseStandby();
            }

            return Task.CompletedTask;
        };
        var id = await rig.Rig.AllotAsync();
        var answer = await rig.Rig.RunAsync(id, rig.Transfer(CommitProtocol.TwoPhase, 70));
        Assert.Equal(TransactionStatus.Committed, answer.Status);
        await pair.Primary.RunAsync($"SELECT pg_cancel_backend({await pair.WaitsAsync("COMMIT PREPARED")})");

        // Waits until the participant has repeated the commit, or has wrongly treated it as finished and forgotten it.
        await Eventually.Is(() => Volatile.Read(ref attempts) >= 3 || rig.Rig.LogOf("db").Entries.Count == 0, () => "nothing follows");
        await using var promoted = await pair.FailOverAsync();
        rig.Rig.Replace("db");
        await rig.WaitUntilClaimedAsync();
        var (balance, prepared) = (0, string.Empty);
        await Eventually.Is(
            async () =>
            {
                // Reads the prepared transactions before the balance: once a transaction is no longer prepared, its change of the balance is visible.
                prepared = await AskAsync<string>(promoted, "SELECT coalesce(string_agg(gid, ' '), '') FROM pg_prepared_xacts");
                balance = await AskAsync<int>(promoted, $"SELECT balance FROM account WHERE name = '{rig.Identity}'");
                return prepared.Length == 0;
            },
            () => $"still prepared: {prepared}");
        Assert.Equal((30, 170), (rig.Rig.Account("a").Balance, balance));
        await rig.Rig.WaitUntilIdleAsync();
    }

    [Fact]
    public async Task First_transaction_after_database_restart_or_failover_commits()
    {
        await using var pair = await PostgresWithStandby.StartAsync();
        await using var rig = await PostgresTransactionHarness.OpenAsync(pair.Primary, o => o with { ConnectionString = pair.Connection }, TransactionHostHarness.LongTimeouts);
        await rig.WaitUntilClaimedAsync();
        Assert.Equal(TransactionStatus.Committed, await TransferAsync(rig));
        await pair.RestartPrimaryAsync(async () => Assert.Equal(TransactionStatus.Aborted, await TransferAsync(rig)));
        Assert.Equal(TransactionStatus.Committed, await TransferAsync(rig));
        await rig.Rig.WaitUntilIdleAsync();

        await using var promoted = await pair.FailOverAsync();
        var first = await rig.Rig.RunAsync(await rig.Rig.AllotAsync(), rig.Transfer(CommitProtocol.TwoPhase, 10));
        Assert.True(first.Status == TransactionStatus.Committed, $"{first.Reason} {string.Join(' ', first.Votes)}");
        await rig.Rig.WaitUntilIdleAsync();
        Assert.Equal((70, 130), (rig.Rig.Account("a").Balance, await AskAsync<int>(promoted, $"SELECT balance FROM account WHERE name = '{rig.Identity}'")));
    }

    [Fact]
    public async Task First_connection_reaches_a_standby_that_was_restarted_since_the_last_search()
    {
        await using var pair = await PostgresWithStandby.StartAsync();
        await using var pool = PostgresDataSourceFactory.Open(
            new PostgresOptions { Name = "db", ConnectionString = pair.Connection }, NullLogger.Instance);
        pair.Primary.Store.Kill();
        await Assert.ThrowsAsync<DatabaseUnavailableException>(() => pool.OpenAsync(1_000, 0, default));
        await using var promoted = await pair.FailOverAsync();

        await using var connection = await pool.OpenAsync(1_000, 0, default);

        Assert.Equal(new NpgsqlConnectionStringBuilder(promoted.ConnectionString).Port, connection.Port);
    }

    [Fact]
    public async Task Vote_completion_and_claim_require_replication_to_synchronous_standby()
    {
        await using var pair = await PostgresWithStandby.StartAsync();
        await using var rig = await PostgresTransactionHarness.OpenAsync(pair.Primary, options: Times with { Commit = Times.Commit with { LockWait = 1_000 } });
        await rig.WaitUntilClaimedAsync();
        var leadership = rig.Database.Leadership!;
        var committed = await PrepareAsync(rig, 1, 5);
        Assert.Equal(TransactionVote.Yes, committed.Vote);
        await pair.Primary.OpenAccountAsync(rig.Identity + "-2");
        pair.LoseStandby();

        // A user cancels PREPARE TRANSACTION while it waits for the standby. PostgreSQL reports success, but the participant must vote No.
        var preparing = PrepareAsync(rig, 2, 7, "-2");
        await pair.Primary.RunAsync($"SELECT pg_cancel_backend({await pair.WaitsAsync("PREPARE TRANSACTION")})");
        var refused = await preparing;
        Assert.Equal((VoteKind.No, PostgresErrors.NotReplicated), (refused.Vote.Kind, refused.Vote.Reason));

        // The participant's own timeout must not interrupt the commit's wait for the standby, because readers do not see the commit while it waits.
        var commit = PreparedTransactionId.Decode(committed.Redo);
        await Assert.ThrowsAsync<DatabaseUnavailableException>(() => rig.Database.FinishAsync(commit, commit: true));
        var waiting = await pair.WaitsAsync("COMMIT PREPARED");
        Assert.Equal(100, await pair.Primary.BalanceAsync(rig.Identity));

        // An administrator terminates the waiting session. The new balance becomes visible, but a failover would undo it, so the commit still counts as unfinished.
        await pair.Primary.RunAsync($"SELECT pg_terminate_backend({waiting})");
        await Eventually.Is(async () => await pair.Primary.BalanceAsync(rig.Identity) == 105, () => "it is not committed");
        var away = await Assert.ThrowsAsync<DatabaseUnavailableException>(() => rig.Database.FinishAsync(commit, commit: true));
        Assert.Contains("synchronous standby", away.Message, StringComparison.Ordinal);

        // A new leader's claim of the database does not complete either until the standby returns.
        rig.Rig.Replace("db");
        await Eventually.Is(() => rig.Database.Leadership?.Problem == PostgresErrors.NotReplicated, () => rig.Database.Leadership?.Problem ?? "it is claimed");
        Assert.False(rig.Database.Leadership!.Claimed.IsCompleted);
        Assert.NotSame(leadership, rig.Database.Leadership);

        await pair.ReturnStandbyAsync();
        await rig.WaitUntilClaimedAsync();
        await DoneAsync(() => rig.Database.FinishAsync(commit, commit: true));
        await DoneAsync(() => rig.Database.RollbackAsync(PreparedTransactionId.Decode(rig.Database.CreatePreparedTransactionId(IdOf(2), leadership.Epoch))));
        Assert.Equal((105, string.Empty), (await pair.Primary.BalanceAsync(rig.Identity), await pair.Primary.PreparedAsync(rig.Database.Prefix)));
    }

    private static async Task<TransactionStatus> TransferAsync(PostgresTransactionHarness rig) =>
        (await rig.Rig.RunAsync(await rig.Rig.AllotAsync(), rig.Transfer(CommitProtocol.TwoPhase, 10))).Status;

    private static TransactionId IdOf(int number) => new("elsewhere", 1, number);

    private static Task<TransactionInput.ResourcePrepared> PrepareAsync(PostgresTransactionHarness rig, int number, int amount, string account = "") => rig.Database.PrepareAsync(
        IdOf(number), rig.Database.CreatePreparedTransactionId(IdOf(number), rig.Database.Leadership!.Epoch), PostgresServer.Add(rig.Identity + account, amount), Times.Commit.LockWait);

    // Repeats the call as its host does.
    private static async Task DoneAsync(Func<Task> finish)
    {
        var problem = string.Empty;
        await Eventually.Is(
            async () =>
            {
                try
                {
                    await finish();
                    return true;
                }
                catch (DatabaseUnavailableException e)
                {
                    problem = e.Message;
                    return false;
                }
            },
            () => problem);
    }

    private static async Task<T> AskAsync<T>(NpgsqlDataSource source, string text)
    {
        await using var command = source.CreateCommand(text);
        return (T)(await command.ExecuteScalarAsync())!;
    }
}
