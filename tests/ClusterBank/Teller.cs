using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans;
using Npgsql;
using Orleans.Transactions;

namespace GrainKeeper.ClusterBank;

/// <summary>Makes random transfers while the file <c>go</c> exists, and logs each before and after it runs.</summary>
internal sealed class Teller(
    IGrainFactory factory,
    ITransactionClient orleans,
    GrainTransactions grains,
    IGrainKeeperClient keeper,
    NpgsqlDataSource ledger) : BackgroundService
{
    private const int AccountsOfKind = 100;
    private const int BusyAccountsOfKind = 2;
    private readonly Lock _log = new();

    public static IAccount Find(IGrainFactory factory, string key) =>
        factory.GetGrain<IAccount>(key, (key[0] == 'n' ? typeof(NodeAccount) : typeof(RowAccount)).FullName);

    protected override Task ExecuteAsync(CancellationToken stoppingToken) => Task.WhenAll(
        from kind in new[] { "enlisted", "enlisted", "enlisted", "enlisted", "ordered", "plain", "control" }
        select RepeatAsync(kind, stoppingToken));

    /// <summary>Reads and then writes, and checks and then inserts. Only the account's grain protects that.</summary>
    private static async Task BookAsync(NpgsqlConnection connection, string account, int amount)
    {
        var day = DateTimeOffset.UtcNow.ToUnixTimeSeconds();
        var total = await RunAsync("select amount from totals where account = @account", 0) as long? ?? 0;
        if (await RunAsync("select 1 from days where account = @account and day = @n", day) is null)
        {
            await RunAsync("insert into days values (@account, @n)", day);
        }

        await RunAsync(
            "insert into totals values (@account, @n) on conflict (account) do update set amount = @n", total + amount);

        async Task<object?> RunAsync(string text, long n)
        {
            await using var command = new NpgsqlCommand(text, connection);
            command.Parameters.AddWithValue(nameof(account), account);
            command.Parameters.AddWithValue(nameof(n), n);
            return await command.ExecuteScalarAsync();
        }
    }

    private async Task RepeatAsync(string kind, CancellationToken stop)
    {
        var prefixes = kind switch { "enlisted" or "ordered" => "nr", "plain" => "n", _ => "c" };
        while (true)
        {
            await Task.Delay(Random.Shared.Next(200), stop);
            string[] keys = [.. new[] { Any(), Any() }.Distinct().Order(StringComparer.Ordinal)];
            if (keys is [var from, var to] && File.Exists("go"))
            {
                var (id, amount) = ($"{Random.Shared.NextInt64():x}", Random.Shared.Next(1, 1_000_000));
                Log($"{id} begun {kind} {from} {to} {amount}");
                try
                {
                    Log($"{id} {await TransferAsync(kind, id, from, to, amount)}");
                }
                catch (Exception e)
                {
                    var isAborted = kind is "enlisted" or "ordered" || e is OrleansTransactionAbortedException;
                    Log($"{id} {(isAborted ? "Aborted" : "InDoubt")} {e.GetType().Name}");
                }
            }
        }

        string Any() => Random.Shared.GetString(prefixes, 1)
            + Random.Shared.Next(kind == "ordered" ? BusyAccountsOfKind : AccountsOfKind);
    }

    private async Task<string> TransferAsync(string kind, string id, string from, string to, int amount)
    {
        await using var connection = await ledger.OpenConnectionAsync();
        if (kind is "plain" or "control")
        {
            await orleans.RunTransaction(TransactionOption.Create, MoveAsync);
            await (kind == "control" ? InsertAsync() : Task.CompletedTask);
            return "Committed";
        }

        await using var transaction = await keeper.Transactions.BeginAsync();
        await transaction.EnlistAsync(connection);
        await transaction.EnlistAsync(grains, MoveAsync);
        if (kind == "ordered")
        {
            await BookAsync(connection, from, -amount);
            await BookAsync(connection, to, amount);
        }

        await InsertAsync();
        transaction.Tree("root", TreeOperation.CreateText($"/receipts/{id}", string.Empty));
        return (await transaction.CommitAsync()).GetType().Name;

        async Task MoveAsync()
        {
            await Find(factory, from).Add(id, -amount);
            await Find(factory, to).Add(id, amount);
        }

        async Task InsertAsync()
        {
            // The program's own work.
            await Task.Delay(Random.Shared.Next(200));
            await using var insert = new NpgsqlCommand("insert into transfers values ($1)", connection);
            insert.Parameters.AddWithValue(id);
            await insert.ExecuteNonQueryAsync();
        }
    }

    private void Log(string line)
    {
        lock (_log)
        {
            File.AppendAllText($"{Environment.ProcessId}.transfers", line + "\n");
        }
    }
}
