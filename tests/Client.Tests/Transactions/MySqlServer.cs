using System.Globalization;
using GrainKeeper.Client.Transactions;
using MySqlConnector;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>
/// A MariaDB or MySQL server with two databases. Each has the table <c>taken</c>, and a user without global rights.
/// </summary>
internal sealed class MySqlServer : IAsyncDisposable
{
    private MySqlServer(ExternalStoreProcess process)
    {
        Process = process;
        Root = new MySqlDataSource(TextOf("mysql", "root") + ";Pooling=false");
        (Stock, Depot) = (new MySqlDataSource(TextOf("stock")), new MySqlDataSource(TextOf("depot")));
    }

    public ExternalStoreProcess Process { get; }

    public MySqlDataSource Root { get; }

    public MySqlDataSource Stock { get; }

    public MySqlDataSource Depot { get; }

    /// <summary>Starts a server with its databases and their user.</summary>
    public static async Task<MySqlServer> StartAsync(params string[] options)
    {
        var server = new MySqlServer(await ExternalStoreProcess.StartMySqlAsync(options));
        await server.RunAsync("CREATE USER 'shop'@'localhost'");
        foreach (var name in new[] { "stock", "depot" })
        {
            await server.RunAsync(
                $"CREATE DATABASE {name}; CREATE TABLE {name}.taken (id int PRIMARY KEY); "
                + $"GRANT ALL ON {name}.* TO 'shop'@'localhost'");
        }

        if (!await server.IsMariaDbAsync())
        {
            await server.RunAsync("GRANT XA_RECOVER_ADMIN ON *.* TO 'shop'@'localhost'");
        }

        return server;
    }

    /// <summary>Starts a read-only replica of this server, which must have a binary log.</summary>
    public async Task<MySqlServer> StartReplicaAsync()
    {
        var replica = new MySqlServer(await ExternalStoreProcess.StartMySqlAsync("--server-id=2", "--read-only"));
        var (source, key) = await IsMariaDbAsync() ? ("MASTER", "MASTER") : ("REPLICATION SOURCE", "SOURCE");
        await replica.RunAsync(
            $"CHANGE {source} TO {key}_HOST = '127.0.0.1', {key}_PORT = {Process.Port}, {key}_USER = 'root'; "
            + "START REPLICA");
        return replica;
    }

    public async Task<bool> IsMariaDbAsync() => await CountAsync("SELECT VERSION() LIKE '%MariaDB%'") == 1;

    public string TextOf(string database, string user = "shop") =>
        $"Server=127.0.0.1;Port={Process.Port};User ID={user};Database={database};SSL Mode=None";

    public async Task RunAsync(string statements)
    {
        await using var connection = await Root.OpenConnectionAsync();
        await XaCommands.RunAsync(connection, statements, default);
    }

    public async Task<long> CountAsync(string query) =>
        long.Parse((await QueryAsync(query))[0][0]!, CultureInfo.InvariantCulture);

    public async Task<long> CountPreparedAsync(string prefix = "") =>
        (await QueryAsync("XA RECOVER")).Count(r => r[3]!.StartsWith(prefix, StringComparison.Ordinal));

    /// <summary>Returns whether the stock has a committed row.</summary>
    public async Task<bool> IsTakenAsync(int order) =>
        await CountAsync($"SELECT count(*) FROM stock.taken WHERE id = {order}") > 0;

    /// <summary>Counts the prepared branches, and the rows that transactions have inserted but not committed.</summary>
    public async Task<long> CountUnfinishedAsync(string database)
    {
        var count = $"SELECT count(*) FROM {database}.taken";
        var committed = await CountAsync(count);
        var all = await CountAsync($"SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; {count}");
        return all - committed + await CountPreparedAsync();
    }

    public async ValueTask DisposeAsync()
    {
        await Root.DisposeAsync();
        await Stock.DisposeAsync();
        await Depot.DisposeAsync();
        Process.Dispose();
    }

    public async Task<List<string?[]>> QueryAsync(string query)
    {
        await using var connection = await Root.OpenConnectionAsync();
        var statements = query.Split("; ");
        foreach (var statement in statements[..^1])
        {
            await XaCommands.RunAsync(connection, statement, default);
        }

        return await XaCommands.QueryAsync(connection, statements[^1], default);
    }
}
