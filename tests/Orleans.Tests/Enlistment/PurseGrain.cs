using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Npgsql;
using Orleans.Concurrency;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>An ordinary transactional grain. It starts with 0, and may be overdrawn by 1,000.</summary>
public interface IPurse : IGrainWithStringKey
{
    [Transaction(TransactionOption.CreateOrJoin)]
    Task<int> Add(int amount);

    [Transaction(TransactionOption.CreateOrJoin)]
    Task<int> Read();

    [Transaction(TransactionOption.Join)]
    Task<Coins> ReadCoins();

    [Transaction(TransactionOption.Join)]
    Task ReadAndLeave();

    [Transaction(TransactionOption.Join)]
    [UseExclusiveLock]
    Task<int> ReadExclusively();

    [Transaction(TransactionOption.Join)]
    Task<int> AskToReadExclusively(IPurse other);

    /// <summary>Starts to add 1, to read, and to add 2, and only then awaits the results.</summary>
    [Transaction(TransactionOption.Join)]
    Task<int[]> AddTwice();

    [Transaction(TransactionOption.Create)]
    Task AddSeparately(int amount);

    [Transaction(TransactionOption.Join)]
    Task AskToAddSeparately(IPurse other);

    [Transaction(TransactionOption.CreateOrJoin)]
    Task<int> ReadAndAddSeparately(IPurse other);

    /// <summary>Throws <see cref="KeyNotFoundException"/> without another purse.</summary>
    [Transaction(TransactionOption.Supported)]
    Task Forward(IPurse? other, int amount);

    [Transaction(TransactionOption.CreateOrJoin)]
    [OneWay]
    Task AddWithoutReply(int amount);

    /// <summary>Reads, and then calls another purse.</summary>
    [Transaction(TransactionOption.CreateOrJoin)]
    [ReadOnly]
    Task<int> ReadBoth(IPurse other);

    [Transaction(TransactionOption.Suppress)]
    Task AskToAdd(IPurse other, int amount);

    [Transaction(TransactionOption.CreateOrJoin)]
    Task<bool> TryAfterCommit();

    /// <summary>Adds to its own state and that of the payee, in a work that does not name the grains.</summary>
    Task Donate(IPurse payee, bool fails);

    /// <summary>Reads its own state in a work, and then asks another purse to add 1 to it.</summary>
    Task Collect(IPurse payer);

    /// <summary>Begins and commits a transaction in the grain.</summary>
    Task Pay(IPurse payee, int amount);

    Task LeaveAndPay(IPurse payee, int amount);

    /// <summary>Adds 1 to its own state, and then reads and increases the row of the table <c>total</c>.</summary>
    Task Deposit();

    /// <summary>Returns the id of the activation.</summary>
    [ReadOnly]
    Task<string> Activate();

    Task Leave();
}

public interface INotary : IGrainWithGuidKey
{
    [Transaction(TransactionOption.Join)]
    Task Sign();

    /// <summary>Adds 1 and 2 to its two states, and returns their sum.</summary>
    [Transaction(TransactionOption.CreateOrJoin)]
    Task<int> Count();
}

[GenerateSerializer]
public sealed class Coins
{
    [Id(0)]
    public int Value { get; set; }
}

[Reentrant]
public sealed class PurseGrain([TransactionalState(PurseGrain.State)] ITransactionalState<Coins> coins) : Grain, IPurse
{
    public const string State = "coins, ü";

    public Task<int> Add(int amount) => coins.PerformUpdate(
        c => (c.Value += amount) >= -1_000 ? c.Value : throw new OverflowException("the credit is used up"));

    public Task<int> Read() => coins.PerformRead(c => c.Value);

    public Task<Coins> ReadCoins() => coins.PerformRead(c => c);

    public Task ReadAndLeave() => Task.WhenAll(Read(), Leave());

    public Task<int> ReadExclusively() => Read();

    public Task<bool> TryAfterCommit() => Task.FromResult(TransactionWork.TryAfterCommit(_ => Task.CompletedTask));

    public Task<int> AskToReadExclusively(IPurse other) => other.ReadExclusively();

    public Task<int[]> AddTwice() => Task.WhenAll(Add(1), Read(), Add(2));

    public Task AddSeparately(int amount) => Add(amount);

    public Task AskToAddSeparately(IPurse other) => other.AddSeparately(1);

    public async Task<int> ReadAndAddSeparately(IPurse other)
    {
        await other.AddSeparately(1);
        return await Read();
    }

    public Task Forward(IPurse? other, int amount) => other?.Add(amount) ?? throw new KeyNotFoundException("no purse");

    public Task AddWithoutReply(int amount) => Add(amount);

    public async Task<int> ReadBoth(IPurse other) => await Read() + await other.Read();

    public Task AskToAdd(IPurse other, int amount) => other.Add(amount);

    public async Task Donate(IPurse payee, bool fails)
    {
        var (keeper, scheduler) = (ServiceProvider.GetRequiredService<IGrainKeeperClient>(), TaskScheduler.Current);
        await using var connection = ServiceProvider.GetRequiredService<NpgsqlDataSource>().CreateConnection();
        await keeper.Transactions.RunAsync(connection, async (_, _) =>
        {
            await this.AsReference<IPurse>().Add(-1);
            await payee.Add(1);
            Assert.Same(scheduler, TaskScheduler.Current);
            await (fails ? throw new IOException("declined") : Task.CompletedTask);
        });
    }

    public async Task Collect(IPurse payer)
    {
        var (keeper, self) = (ServiceProvider.GetRequiredService<IGrainKeeperClient>(), this.AsReference<IPurse>());
        await using var connection = ServiceProvider.GetRequiredService<NpgsqlDataSource>().CreateConnection();
        await keeper.Transactions.RunAsync(connection, async (_, _) =>
        {
            await self.Read();
            await payer.AskToAdd(self, 1);
        });
    }

    public async Task Pay(IPurse payee, int amount)
    {
        var (keeper, scheduler) = (ServiceProvider.GetRequiredService<IGrainKeeperClient>(), TaskScheduler.Current);
        await using var transaction = await keeper.Transactions.BeginAsync();
        await transaction.EnlistAsync(ServiceProvider.GetRequiredService<GrainTransactions>(), async () =>
        {
            Assert.Same(scheduler, TaskScheduler.Current);
            Assert.NotEmpty(((TransactionalState<Coins>)coins).CurrentTransactionId);
            await Add(-amount);
            await payee.Add(amount);
        });
        await transaction.CommitOrThrowAsync();
    }

    public Task LeaveAndPay(IPurse payee, int amount) => Task.WhenAll(Leave(), Pay(payee, amount));

    public async Task Deposit()
    {
        var (keeper, scheduler) = (ServiceProvider.GetRequiredService<IGrainKeeperClient>(), TaskScheduler.Current);
        var grains = ServiceProvider.GetRequiredService<GrainTransactions>();
        await using var connection = ServiceProvider.GetRequiredService<NpgsqlDataSource>().CreateConnection();
        await keeper.Transactions.RunAsync(grains, connection, async (_, token) =>
        {
            Assert.Same(scheduler, TaskScheduler.Current);
            await Add(1);
            var n = await new NpgsqlCommand("select n from total", connection).ExecuteScalarAsync(token);
            await new NpgsqlCommand($"update total set n = {n} + 1", connection).ExecuteNonQueryAsync(token);
        });
    }

    public Task<string> Activate() => Task.FromResult(GrainContext.ActivationId.ToString());

    public Task Leave()
    {
        DeactivateOnIdle();
        return Task.CompletedTask;
    }
}

public sealed class NotaryGrain(
    [TransactionCommitter(nameof(INotary))] ITransactionCommitter<Coins> committer,
    [TransactionalState("first")] ITransactionalState<Coins> first,
    [TransactionalState("second")] ITransactionalState<Coins> second) : Grain, INotary
{
    public Task Sign() => committer.OnCommit(new Signature());

    public async Task<int> Count() =>
        await first.PerformUpdate(c => c.Value += 1) + await second.PerformUpdate(c => c.Value += 2);
}

[GenerateSerializer]
public sealed class Signature : ITransactionCommitOperation<Coins>
{
    public Task<bool> Commit(Guid transactionId, Coins service) => Task.FromResult(true);
}
