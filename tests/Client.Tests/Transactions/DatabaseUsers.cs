using System.Data.Common;
using System.Transactions;
using Dapper;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using Microsoft.EntityFrameworkCore;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A way in which a program writes to a database with GrainKeeper.</summary>
public enum DatabaseUse
{
    Guard,
    GuardedContext,
    Run,
    RunWithContext,
    Enlist,
    Branch,
    Scope,
}

/// <summary>Inserts a row into the table <c>taken</c> in each <see cref="DatabaseUse"/>.</summary>
internal static class DatabaseUsers
{
    private static int _lastRow;

    /// <summary>The uses that MySQL permits.</summary>
    public static DatabaseUse[] WithoutScopes { get; } = Enum.GetValues<DatabaseUse>()[..^1];

    /// <summary>Returns the row's id.</summary>
    public static async Task<int> InsertAsync(
        this GrainKeeperClient client, DatabaseUse use, DbDataSource source, int attempts = 2)
    {
        var row = Interlocked.Increment(ref _lastRow);
        var insert = $"INSERT INTO taken VALUES ({row})";
        var guard = new GuardOptions { MaxAttempts = attempts };
        var run = new EnlistedWorkOptions { MaxAttempts = attempts };
        await using var connection = source.CreateConnection();
        await using var context = ContextOf(connection);
        await (use switch
        {
            DatabaseUse.Guard => client.RunAsync(
                ["/taken"], connection, (local, _) => connection.ExecuteAsync(insert, transaction: local), guard),
            DatabaseUse.GuardedContext => client.RunAsync(
                ["/taken"], context, end => context.Database.ExecuteSqlRawAsync(insert, end), guard),
            DatabaseUse.Run => client.Transactions.RunAsync(connection, (_, _) => connection.ExecuteAsync(insert), run),
            DatabaseUse.RunWithContext => client.Transactions.RunAsync(
                context, (_, end) => context.Database.ExecuteSqlRawAsync(insert, end), run),
            DatabaseUse.Scope => InScopeAsync(),
            _ => InTransactionAsync(),
        });
        return row;

        async Task InTransactionAsync()
        {
            await using var transaction = await client.Transactions.BeginAsync();
            if (use == DatabaseUse.Branch)
            {
                await transaction.CallServiceAsync<int>(async token =>
                {
                    var branch = await client.Transactions.JoinAsync(
                        token, source, (_, own, _) => own.ExecuteAsync(insert));
                    return (branch.Result, branch.Vote);
                });
            }
            else
            {
                await (connection is MySqlConnection mySql
                    ? transaction.EnlistAsync(mySql)
                    : transaction.EnlistAsync((NpgsqlConnection)connection));
                await connection.ExecuteAsync(insert);
            }

            await transaction.CommitOrThrowAsync();
            await client.Branches.Idle;
        }

        async Task InScopeAsync()
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([(NpgsqlConnection)connection]);
            await connection.ExecuteAsync(insert);
            scope.Complete();
        }
    }

    /// <summary>Returns the exception of each use, or null.</summary>
    public static async Task<Dictionary<DatabaseUse, Exception?>> FailAsync(
        this GrainKeeperClient client, DbDataSource source)
    {
        var errors = new Dictionary<DatabaseUse, Exception?>();
        foreach (var use in source is NpgsqlDataSource ? Enum.GetValues<DatabaseUse>() : WithoutScopes)
        {
            errors[use] = await Record.ExceptionAsync(() => client.InsertAsync(use, source));
        }

        return errors;
    }

    private static DbContext ContextOf(DbConnection connection) => new((connection is MySqlConnection
        ? new DbContextOptionsBuilder().UseMySql(connection, new MariaDbServerVersion("10.11.0"))
        : new DbContextOptionsBuilder().UseNpgsql(connection)).UseLockGuard().Options);
}
