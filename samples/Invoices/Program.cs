using Dapper;
using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;

await using var client = await GrainKeeperClient.ConnectAsync("localhost:21801");
await using var db = new Microsoft.Data.Sqlite.SqliteConnection("Data Source=invoices.db");
await db.ExecuteAsync("create table if not exists invoices (number int)");
await db.CreateLockTableAsync();

var invoice = await client.RunAsync(["/locks/invoices"], db, async (transaction, token) =>
{
    var number = await db.ExecuteScalarAsync<int>("select count(*) + 1 from invoices", null, transaction);
    await db.ExecuteAsync("insert into invoices values (@number)", new { number }, transaction);
    return number;
});                                         // no two processes commit the same number
Console.WriteLine($"invoice {invoice}");    // prints invoice 1
