using GrainKeeper.Client.Errors;
using MySqlConnector;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Opens GrainKeeper's own connections. Of several hosts, MySqlConnector takes the first that answers, although it may
/// be a replica, and a host that never answers uses up the time for all.
/// </summary>
internal static class PrimaryConnection
{
    /// <summary>Opens a connection like <see cref="XaCommands.Separate"/>, to the first writable host.</summary>
    /// <remarks>The only host of a connection string is not checked.</remarks>
    public static async Task<MySqlConnection> OpenAsync(MySqlConnection original, CancellationToken token)
    {
        using var all = XaCommands.Separate(original);
        var settings = new MySqlConnectionStringBuilder(all.ConnectionString);
        var hosts = settings.ConnectionProtocol == MySqlConnectionProtocol.Sockets
            ? settings.Server.Split(',', StringSplitOptions.TrimEntries)
            : [settings.Server];
        Exception? problem = null;
        foreach (var host in hosts)
        {
            settings.Server = host;
            var connection = all.CloneWith(settings.ConnectionString);
            try
            {
                await connection.OpenAsync(token).ConfigureAwait(false);
                await (hosts.Length > 1 ? RequireWritableAsync(connection, token) : Task.CompletedTask)
                    .ConfigureAwait(false);
                return connection;
            }
            catch (Exception e)
            {
                await connection.DisposeAsync().ConfigureAwait(false);
                token.ThrowIfCancellationRequested();

                // A refused login outlasts the outage of other hosts.
                problem = problem is null || DatabaseOutages.IsOutage(problem) ? e : problem;
            }
        }

        return await Task.FromException<MySqlConnection>(problem!).ConfigureAwait(false);
    }

    /// <summary>Throws a transient exception if the server of a connection is read-only.</summary>
    public static async Task RequireWritableAsync(MySqlConnection connection, CancellationToken token)
    {
        var rows = await XaCommands.QueryAsync(connection, "SELECT @@read_only", token).ConfigureAwait(false);
        RequireWritable(rows[0][0]);
    }

    /// <summary>Checks <c>@@read_only</c>, because MySQL would commit a prepared branch even on a replica.</summary>
    public static void RequireWritable(string? readOnly)
    {
        if (readOnly is not ("0" or "OFF"))
        {
            throw DatabaseOutages.Create("the server is read-only, as replicas are: connect to the primary");
        }
    }
}
