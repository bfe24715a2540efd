using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Orleans;
using GrainKeeper.Samples.Bank;
using GrainKeeper.Silo.Hosting;
using Orleans.Configuration;

var builder = WebApplication.CreateBuilder(args);
builder.AddGrainKeeperServer();
builder.AddGrainKeeperClient();
builder.UseOrleans(silo => silo
    .AddGrainKeeperGrainStorageAsDefault()
    .AddParticipantGrain<AccountGrain>(allow: ["world:anyone"]));
builder.Services.Configure<GrainCollectionOptions>(builder.Configuration.GetSection("Collection"));

await using var bank = builder.Build();
bank.MapGet("/balance", async (IGrainFactory grains, string of) =>
    (await grains.GetGrain<IParticipantGrain<Account>>(of).ReadAsync()).Balance);
bank.MapPost("/pay", async (IGrainKeeperClient keeper, string? from, string to, uint amount) =>
{
    // Opposite transfers can lock each other, until the lock wait aborts one of them.
    var transaction = await keeper.Transactions.BeginAsync(new() { LockWait = TimeSpan.FromSeconds(1) });
    transaction.Grain(to, new Payment(amount));
    if (from is not null)
    {
        transaction.Grain(from, new Payment(-amount));
    }

    return await transaction.TryCommitAsync() switch
    {
        TransactionOutcome.Committed => "committed",
        TransactionOutcome.Aborted aborted => $"aborted: {aborted.Reason}",
        _ => $"in doubt: gk tx show {transaction.Id}",
    };
});
await bank.RunAsync();
