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

var accounts = await db.Accounts.ToListAsync();
var moved = 0;
for (var i = 0; i < 200; i++)
{
    var pair = accounts.Shuffle().Take(2).ToList();
    var (payer, payee) = (pair[0], pair[1]);

    // Each attempt reloads the accounts under the locks. The work may run again, so only its result leaves it.
    moved += await client.RunAsync(pair.Select(account => $"/locks/accounts/{account.Id}"), db, _ =>
    {
        var amount = payer.Balance / 2;
        payer.Balance -= amount;
        payee.Balance += amount;
        return Task.FromResult(amount);
    }, new GuardOptions { ReloadEntities = true });
}

var total = await db.Accounts.SumAsync(account => account.Balance);
Console.WriteLine($"Moved {moved}. The total is {total}.");
return total == Ledger.Ids.Length * Ledger.OpeningBalance ? 0 : 1;
