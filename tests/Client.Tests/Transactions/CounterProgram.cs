using System.Globalization;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>
/// A program that increments a row in PostgreSQL and one in MariaDB under a lock, by a read and then a write. Each
/// commit also inserts a row into <c>increments</c>. It pauses at random steps, where a test kills or suspends it.
/// </summary>
internal static class CounterProgram
{
    private static readonly string[] _steps = ["read", "read", "read", .. ShopProgram.Steps[1..]];

    public static ChildProcess Start(bool requires, int seed, TestSilo server, ShopDatabases shop) =>
        ChildProcess.Start(
            "dotnet",
            [
                typeof(CounterProgram).Assembly.Location, nameof(CounterProgram), $"{requires}", $"{seed}",
                $"localhost:{server.GatewayPort}", shop.Orders.ConnectionString, shop.MySql.TextOf("stock"),
            ]);

    public static async Task RunAsync(string[] args)
    {
        var (requires, random) = (bool.Parse(args[0]), new Random(int.Parse(args[1], CultureInfo.InvariantCulture)));
        var options = new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse(args[2]),
            ClusterId = TestSilo.Cluster,

            // The session must expire before the workers have finished a decided commit.
            SessionTimeout = TimeSpan.FromSeconds(1),
        };
        while (true)
        {
            var wanted = _steps.ElementAtOrDefault(random.Next(3 * _steps.Length));
            try
            {
                await using var client = await GrainKeeperClient.ConnectAsync(options);
                await using var held = await new DistributedLock(client, $"/counter-{requires}").AcquireAsync();
                System.Console.WriteLine(await IncrementAsync(client, held, requires, args[3], args[4], step =>
                {
                    if (step == wanted)
                    {
                        System.Console.WriteLine($"at {step}: {held.Path}");
                        _ = System.Console.ReadLine() ?? throw new EndOfStreamException();
                    }
                }));
            }
            catch (Exception e) when (e is not EndOfStreamException)
            {
                System.Console.WriteLine($"failed: {e.Message}");
            }
        }
    }

    /// <summary>Increments the rows. Programs with and without <c>Require</c> have different rows.</summary>
    public static async Task<TransactionOutcome> IncrementAsync(
        GrainKeeperClient client, Holding held, bool requires, string orders, string stock, Action<string> pause)
    {
        await using var postgres = new NpgsqlConnection(orders);
        await using var mysql = new MySqlConnection(stock);
        await Task.WhenAll(postgres.OpenAsync(), mysql.OpenAsync());
        await using var transaction = await client.Transactions.BeginAsync();
        var first = new ShopProgram.PausingResource(
            await NpgsqlResource.BeginAsync(postgres, await postgres.BeginTransactionAsync(), default), 1, null, pause);
        var second = new MySqlResource(mysql, new(stock), await XaDatabase.ReadAsync(mysql, default));
        var branch = await (requires ? transaction.Require(held) : transaction).Enlist(first)
            .EnlistNamedAsync(new ShopProgram.PausingResource(second, 2, first, pause), default);
        await second.BeginAsync(branch, null, default);

        var row = $"WHERE guarded = {requires}";
        await using var query = new NpgsqlCommand($"SELECT n FROM counters {row}", postgres);
        var one = await query.ExecuteScalarAsync();
        var other = (await XaCommands.QueryAsync(mysql, query.CommandText, default))[0][0];
        pause("read");
        await ShopDatabases.RunAsync(
            postgres, $"UPDATE counters SET n = {one} + 1 {row}; INSERT INTO increments VALUES ({requires})");
        await XaCommands.RunAsync(mysql, $"UPDATE counters SET n = {other} + 1 {row}", default);
        pause("worked");
        return await transaction.TryCommitAsync();
    }
}
