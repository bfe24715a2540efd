using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Samples.Accounts;
using Microsoft.EntityFrameworkCore;

if (args is not [var file])
{
    await Console.Error.WriteLineAsync("usage: DATABASE_FILE");
    return 2;
}

var servers = Environment.GetEnvironmentVariable("GK_SERVER") ?? "127.0.0.1:21801,127.0.0.1:21811,127.0.0.1:21821";
await using var client = await GrainKeeperClient.ConnectAsync(
    new GrainKeeperClientOptions { Servers = ConnectString.Parse(servers), RenewSession = true });
await using var db = new Ledger(new DbContextOptionsBuilder().UseSqlite($"Data Source={file}").UseLockGuard().Options);
await using (await client.GetLock("/locks/schema").AcquireAsync())
{
    await db.Database.EnsureCreatedAsync();
    await db.CreateLockTableAsync();
}

var moved = 0;
for (var i = 0; i < 200; i++)
{
    var pair = Ledger.Ids.Shuffle().Take(2).ToList();

    // The work may run again, so only its result leaves it.
    moved += await client.RunAsync(pair.Select(id => $"/locks/accounts/{id}"), db, async token =>
    {
        var payer = await db.Accounts.SingleAsync(account => account.Id == pair[0], token);
        var payee = await db.Accounts.SingleAsync(account => account.Id == pair[1], token);
        var amount = payer.Balance / 2;
        payer.Balance -= amount;
        payee.Balance += amount;
        return amount;
    });
}

var total = await db.Accounts.SumAsync(account => account.Balance);
Console.WriteLine($"Moved {moved}. The total is {total}.");
return total == Ledger.Ids.Length * Ledger.OpeningBalance ? 0 : 1;
