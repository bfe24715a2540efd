using System.Globalization;
using System.Text;
using MySqlConnector;

namespace GrainKeeper.Client.Transactions;

/// <summary>Runs statements in MySQL and MariaDB.</summary>
internal static class XaCommands
{
    /// <summary>The xid is unknown: it has ended, never began, or is attached to another session.</summary>
    public const int UnknownXid = 1397;

    /// <summary>The session has a transaction that does not allow the statement.</summary>
    public const int WrongState = 1399;

    /// <summary>The session has a local transaction.</summary>
    public const int LocalTransaction = 1400;

    /// <summary>The transaction is read-only.</summary>
    public const int ReadOnlyTransaction = 1792;

    /// <summary>Returns whether an error means that the server has rolled back the XA transaction.</summary>
    public static bool IsRolledBack(MySqlException error) => error.Number is 1402 or 1613 or 1614;

    /// <summary>
    /// Returns the SQL literal of the user lock that a session holds while a branch is attached to it. Neither
    /// <c>XA RECOVER</c> nor the process list shows that session.
    /// </summary>
    public static string LockOf(string branch) => $"'grainkeeper/{branch}'";

    /// <summary>Returns a closed connection with the same database and credentials, which uses no pool.</summary>
    public static MySqlConnection Separate(MySqlConnection original) => original.CloneWith(
        new MySqlConnectionStringBuilder(original.ConnectionString)
        {
            Pooling = false, AutoEnlist = false, Database = original.Database,

            // A cancellation needs an answer of the server, so only these limits end the wait for a failed machine.
            DefaultCommandTimeout = 5, CancellationTimeout = 2,
        }.ConnectionString);

    /// <summary>Runs statements in one round trip. The first error ends them.</summary>
    public static Task RunAsync(MySqlConnection connection, string statements, CancellationToken token) =>
        RunAsync(connection, null, statements, token);

    /// <summary>Runs statements on a connection for which the driver may have a transaction object.</summary>
    public static async Task RunAsync(
        MySqlConnection connection, MySqlTransaction? local, string statements, CancellationToken token)
    {
        using var command = new MySqlCommand(statements, connection, local);
        await command.ExecuteNonQueryAsync(token).ConfigureAwait(false);
    }

    /// <summary>Runs a query, and returns all values as text, or null.</summary>
    public static async Task<List<string?[]>> QueryAsync(
        MySqlConnection connection, string query, CancellationToken token)
    {
        using var command = new MySqlCommand(query, connection);
        var reader = await command.ExecuteReaderAsync(token).ConfigureAwait(false);
        await using var end = reader.ConfigureAwait(false);
        var rows = new List<string?[]>();
        while (await reader.ReadAsync(token).ConfigureAwait(false))
        {
            rows.Add([.. Enumerable.Range(0, reader.FieldCount).Select(i => TextOf(reader.GetValue(i)))]);
        }

        return rows;
    }

    private static string? TextOf(object value) => value switch
    {
        DBNull => null,
        byte[] bytes => Encoding.UTF8.GetString(bytes),
        _ => Convert.ToString(value, CultureInfo.InvariantCulture),
    };
}
