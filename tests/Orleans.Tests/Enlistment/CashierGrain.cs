using System.Collections.Concurrent;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Concurrency;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>Counts in memory, so that no abort undoes a call.</summary>
public interface ITally : IGrainWithGuidKey
{
    Task Count();

    [OneWay]
    Task CountWithoutReply();

    void CountWithoutTask();

    [Transaction(TransactionOption.Suppress)]
    Task CountSuppressed();

    [ReadOnly]
    Task<int> Read();
}

public interface ITallyObserver : IGrainObserver
{
    Task Notify();
}

/// <summary>Runs a step of a test in a method that joins. It has no state.</summary>
public interface ICashier : IGrainWithGuidKey
{
    /// <summary>Runs the step that has its key.</summary>
    [Transaction(TransactionOption.CreateOrJoin)]
    Task Run();

    /// <summary>Like <see cref="Run"/>, but outside of the caller's transaction.</summary>
    [Transaction(TransactionOption.Suppress)]
    Task RunSuppressed();
}

[GenerateSerializer]
public sealed class OutOfStockException(string message) : Exception(message);

[Reentrant]
public sealed class TallyGrain : Grain, ITally
{
    private int _count;

    public Task Count() => Task.FromResult(++_count);

    public Task CountWithoutReply() => Count();

    public void CountWithoutTask() => _count++;

    public Task CountSuppressed() => Count();

    public Task<int> Read() => Task.FromResult(_count);
}

public sealed class CashierGrain : Grain, ICashier
{
    private static readonly ConcurrentDictionary<Guid, Func<CashierGrain, Task>> Steps = new();

    internal IGrainKeeperClient Keeper => ServiceProvider.GetRequiredService<IGrainKeeperClient>();

    internal IServiceProvider Services => ServiceProvider;

    public Task Run() => Steps[this.GetPrimaryKey()](this);

    public Task RunSuppressed() => Run();

    /// <summary>Returns a new grain with a step, which must call other grains through <see cref="Own"/>.</summary>
    internal static ICashier With(IGrainFactory grains, Func<CashierGrain, Task> step)
    {
        var key = Guid.NewGuid();
        Steps[key] = step;
        return grains.GetGrain<ICashier>(key);
    }

    /// <summary>Returns the silo's reference for that of a client.</summary>
    internal T Own<T>(T grain)
        where T : IAddressable => Services.GetRequiredService<IGrainFactory>().GetGrain<T>(grain.GetGrainId());

    /// <summary>Runs a work, as the branch of a new transaction, and commits it.</summary>
    internal static async Task WorkAsync(IGrainKeeperClient keeper, Func<TransactionBuilder, Task> work)
    {
        await using var caller = await keeper.Transactions.BeginAsync();
        await caller.CallServiceAsync<bool>(async token =>
        {
            var branch = await keeper.Transactions.JoinAsync(token, async (own, _) =>
            {
                await work(own);
                return true;
            });
            return (branch.Result, branch.Vote);
        });
        await caller.CommitOrThrowAsync();
    }
}
