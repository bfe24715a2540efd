using Npgsql;

namespace GrainKeeper.Transactions.Tests.Databases;

/// <summary>
/// The cases that all code must pass that finishes prepared transactions. <c>Client.Tests</c> compiles this file too.
/// </summary>
public abstract class FinishingCases
{
    /// <summary>The connection string of a superuser.</summary>
    protected abstract string Administrator { get; }

    [Theory]
    [Trait("Tier", "Full")]
    [InlineData("", "", true, true)]
    [InlineData("", "", false, true)]
    [InlineData("SET LOCAL ROLE", "", true, true)]
    [InlineData("SET LOCAL ROLE", "", false, true)]
    [InlineData("SET ROLE", "", true, true)]
    [InlineData("SET ROLE", "", false, true)]
    [InlineData("", "COMMIT", true, true)]
    [InlineData("", "ROLLBACK", false, true)]
    [InlineData("", "ROLLBACK", true, false)]
    [InlineData("SET LOCAL ROLE", "COMMIT", true, true)]
    [InlineData("SET LOCAL ROLE", "ROLLBACK", true, false)]
    public async Task Transaction_ends_as_decided_or_the_contradiction_is_reported(
        string roleChange, string earlier, bool commits, bool agrees)
    {
        var name = $"case{Guid.NewGuid():N}";
        var (gid, tenant) = ($"gk:{name}:1:root:1:1", $"\"{name}'s Tenant\"");
        await using var administrator = new NpgsqlConnection(Administrator + ";Pooling=false");
        await administrator.OpenAsync();
        await RunAsync(
            administrator,
            $"CREATE ROLE {tenant}; CREATE ROLE {name} LOGIN NOINHERIT IN ROLE {tenant}; "
            + $"CREATE TABLE {name} (n int); GRANT ALL ON {name} TO PUBLIC");
        var text = $"{Administrator};Username={name};Pooling=false";
        await using var connection = new NpgsqlConnection(text);
        await connection.OpenAsync();
        var work = $"INSERT INTO {name} VALUES (1)" + (roleChange.Length > 0 ? $"; {roleChange} {tenant}" : "");
        var finish = await PrepareAsync(connection, gid, work);
        if (earlier.Length > 0)
        {
            await RunAsync(administrator, $"{earlier} PREPARED '{gid}'");
        }

        Assert.Equal(agrees, await finish(commits));

        Assert.Equal(commits && agrees ? 1L : 0L, await RunAsync(administrator, $"SELECT count(*) FROM {name}"));
        Assert.Null(await RunAsync(administrator, $"SELECT gid FROM pg_prepared_xacts WHERE gid = '{gid}'"));
        Assert.Equal(roleChange != "SET ROLE", await RunAsync(connection, "SELECT current_user = session_user"));
    }

    protected static async Task<object?> RunAsync(NpgsqlConnection connection, string statements)
    {
        await using var command = new NpgsqlCommand(statements, connection);
        return await command.ExecuteScalarAsync();
    }

    /// <summary>Prepares a transaction as another process would, and returns its number.</summary>
    protected static async Task<string> PrepareDirectlyAsync(NpgsqlConnection connection, string gid, string work) =>
        (string)(await RunAsync(
            connection, $"BEGIN; SELECT pg_current_xact_id()::text; {work}; PREPARE TRANSACTION '{gid}'"))!;

    /// <summary>Runs statements, and prepares their transaction.</summary>
    /// <returns>A function that commits (true) or rolls back, and returns false for a contradiction.</returns>
    protected abstract Task<Func<bool, Task<bool>>> PrepareAsync(NpgsqlConnection connection, string gid, string work);
}
