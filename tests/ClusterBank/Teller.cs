using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans;
using Npgsql;
using Orleans.Transactions;
using static GrainKeeper.ClusterBank.Journal;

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

    public static IAccount Find(IGrainFactory factory, string key) =>
        factory.GetGrain<IAccount>(key, (key[0] == 'n' ? typeof(NodeAccount) : typeof(RowAccount)).FullName);

    protected override Task ExecuteAsync(CancellationToken stoppingToken) => Task.WhenAll(
        from kind in new[] { "enlisted", "enlisted", "enlisted", "enlisted", "ordered", "reader", "plain", "control" }
        select RepeatAsync(kind, stoppingToken));

    /// <summary>Takes the account's next ticket, and notes how many plain readers have come before.</summary>
    private static async Task DecideAsync(NpgsqlConnection connection, string id, string account, bool isExclusive)
    {
        await using var command = new NpgsqlCommand(
            "insert into decisions select $1, $2, $3, count(*) filter (where exclusive), "
                + "count(*) filter (where not exclusive) from decisions where account = $2",
            connection);
        command.Parameters.AddWithValue(id);
        command.Parameters.AddWithValue(account);
        command.Parameters.AddWithValue(isExclusive);
        await command.ExecuteNonQueryAsync();
    }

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
        var prefixes = kind switch { "enlisted" or "ordered" or "reader" => "nr", "plain" => "n", _ => "c" };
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
                    var isAborted = kind is not ("plain" or "control") || e is OrleansTransactionAbortedException;
                    Log($"{id} {(isAborted ? "Aborted" : "InDoubt")} {e.GetType().Name}");
                }
            }
        }

        string Any() => Random.Shared.GetString(prefixes, 1)
            + Random.Shared.Next(kind is "ordered" or "reader" ? BusyAccountsOfKind : AccountsOfKind);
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
        await transaction.EnlistAsync(grains, kind == "reader" ? ReadAsync : MoveAsync);
        if (kind == "ordered")
        {
            await BookAsync(connection, from, -amount);
            await BookAsync(connection, to, amount);
            await DecideAsync(connection, id, from, isExclusive: true);
            await DecideAsync(connection, id, to, isExclusive: true);
        }

        await InsertAsync();
        transaction.Tree("root", TreeOperation.CreateText($"/receipts/{id}", string.Empty));
        return (await transaction.TryCommitAsync()).GetType().Name;

        async Task MoveAsync()
        {
            await Find(factory, from).Add(id, -amount);
            await Find(factory, to).Add(id, amount);
        }

        async Task ReadAsync()
        {
            foreach (var account in new[] { from, to })
            {
                // The bank of the last release lacks the exclusive method.
                var isExclusive = Random.Shared.Next(3) == 0 && File.Exists("deployed");
                var grain = Find(factory, account);
                await (isExclusive ? grain.ReadBalanceExclusively() : (Task)grain.Read());
                await DecideAsync(connection, id, account, isExclusive);
            }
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
}
