using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using Microsoft.Data.Sqlite;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>Tests a connection that the program keeps open, with a database in memory.</summary>
public sealed class GuardedConnectionTests : RecipeTest
{
    private static readonly TestDatabase Database = new("sqlite", "Data Source=:memory:");

    [Fact]
    public async Task New_holding_of_a_lock_replaces_the_lost_one_that_was_not_released()
    {
        var client = await ConnectAsync();
        await using var connection = await OpenAsync();
        await using var lost = await client.GetLock("/l").AcquireAsync(connection);
        await client.DeleteAsync(lost.Path);
        await Eventually.Is(() => lost.Lost.IsCancellationRequested, "the loss");

        await client.RunAsync(["/l"], connection, (t, _) => connection.ExecuteAsync("CREATE TABLE a (n int)", null, t));

        Assert.Equal(0, await connection.ExecuteScalarAsync<int>("SELECT COUNT(*) FROM a"));
    }

    [Fact]
    public async Task Last_attempt_does_not_advise_opening_a_connection_that_is_still_open()
    {
        var (client, busy) = (await ConnectAsync(), new SqliteException("database is locked", 5));
        await using var connection = await OpenAsync();

        var error = await Assert.ThrowsAsync<GrainKeeperException>(() => client.RunAsync(
            ["/l"], connection, (_, _) => Task.FromException(busy), new GuardOptions { MaxAttempts = 1 }));

        Assert.EndsWith("1 of 1 (database is locked): try again later", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Idle_timeout_needs_a_claim_of_PostgreSQL()
    {
        await using var held = await (await ConnectAsync()).GetLock("/l").AcquireAsync();
        await using var connection = await Database.OpenAsync();
        await Assert.ThrowsAsync<InvalidOperationException>(() => held.ClaimAsync(connection));
        Assert.Throws<InvalidOperationException>(() => held.SetIdleTransactionTimeout(TimeSpan.FromSeconds(1)));

        await connection.CreateLockTableAsync();
        await held.ClaimAsync(connection);

        Assert.Throws<NotSupportedException>(() => held.SetIdleTransactionTimeout(TimeSpan.FromSeconds(1)));
    }

    [Fact]
    public async Task Cancelled_call_begins_no_transaction()
    {
        await using var connection = await OpenAsync();
        var calls = new DatabaseCalls(new CancellationToken(canceled: true));

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => calls.BeginAsync(connection).AsTask());
    }

    private static async Task<DbConnection> OpenAsync()
    {
        var connection = await Database.OpenAsync();
        await connection.CreateLockTableAsync();
        return connection;
    }
}
