using System.Transactions;
using Dapper;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Mvc;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Storage;
using IsolationLevel = System.Data.IsolationLevel;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Ordinary actions, which know nothing of their caller's transaction.</summary>
[ApiController]
[Route("[action]")]
[JoinTransaction<CartStore>(IsolationLevel = IsolationLevel.ReadCommitted)]
internal sealed class CartController(Cart cart) : ControllerBase
{
    private DatabaseFacade Database => cart.Store.Database;

    public Task<int> Save() => cart.SaveAsync("a");

    [JoinTransaction<CartStore>(Continues = false)]
    public Task<int> SaveOther() => Save();

    [JoinTransaction<CartStore>(Begins = true)]
    public Task<int> BeginAndSave() => Save();

    [JoinTransaction<CartStore>(Begins = true)]
    public async Task BeginAndThrow() => throw new InvalidDataException($"saved {await Save()}");

    [JoinTransaction<CartStore>(Begins = true)]
    public async Task BeginAndFailTemporarily() => throw new Errors.ThrottledException($"saved {await Save()}", null);

    public int SaveSynchronously()
    {
        cart.Add("a");
        cart.Add("b");
        return cart.Store.SaveChanges();
    }

    public async Task SaveTwice()
    {
        var line = cart.Add("a");
        await cart.Store.SaveChangesAsync();
        line.N = 2;
        await cart.Store.SaveChangesAsync();
    }

    public async Task<IActionResult> Create(CartLine line)
    {
        await cart.SaveAsync(line.Item, line.N);
        return Created("/lines/sent", line.N);
    }

    public async Task<IActionResult> Remove(CancellationToken token)
    {
        cart.Store.Remove(await cart.Lines.SingleAsync(token));
        await cart.Store.SaveChangesAsync(token);
        return NoContent();
    }

    public Task<int> BulkUpdate() => cart.Lines.ExecuteUpdateAsync(set => set.SetProperty(l => l.N, l => l.N + 4));

    public Task<int> BulkDelete() => cart.Store.Set<CartLine>().Where(l => l.Cart == cart.Id).ExecuteDeleteAsync();

    public Task<int> Sql() => Database.ExecuteSqlAsync($"INSERT INTO line VALUES ({cart.Id}, 'a', 1)");

    public Task<int> Dapper() =>
        Database.GetDbConnection().ExecuteAsync($"INSERT INTO line VALUES ({cart.Id}, 'a', 1)");

    public async Task<IQueryable<string>> Query()
    {
        await cart.SaveAsync("a");
        return cart.Lines.Select(l => l.Item);
    }

    public async IAsyncEnumerable<int> Stream()
    {
        yield return await cart.SaveAsync("a");
        yield return await cart.SaveAsync("b");
    }

    public async Task Write()
    {
        Response.Headers.ETag = "\"1\"";
        await Response.WriteAsync("begun,");
        await Response.Body.FlushAsync();
        await cart.SaveAsync("a");
        await using var writer = new StreamWriter(Response.Body);
        await writer.WriteAsync("done");
    }

    public async Task<IActionResult> Download()
    {
        await cart.SaveAsync("a");
        return File("a;1"u8.ToArray(), "text/csv");
    }

    public void Unsaved() => cart.Add("a");

    public async Task<string> Duplicate()
    {
        await Assert.ThrowsAsync<DbUpdateException>(() => cart.SaveAsync("old"));
        cart.Store.ChangeTracker.Clear();
        await cart.SaveAsync("a");
        return "exists";
    }

    public async Task Concurrency()
    {
        var line = await cart.Lines.SingleAsync();
        await BulkUpdate();
        line.N = 2;
        await Assert.ThrowsAsync<DbUpdateConcurrencyException>(() => cart.Store.SaveChangesAsync());
        await cart.Store.Entry(line).ReloadAsync();
        line.N++;
        await cart.Store.SaveChangesAsync();
    }

    public Task Commit() => InOwnAsync(own => own.CommitAsync());

    public Task Rollback() => InOwnAsync(own => own.RollbackAsync());

    public Task Forget() => InOwnAsync(_ => Task.CompletedTask);

    public Task Savepoint() => InOwnAsync(async own =>
    {
        await own.CreateSavepointAsync("mine");
        await cart.SaveAsync("x");
        await own.RollbackToSavepointAsync("mine");
        await Database.CommitTransactionAsync();
    });

    public Task FailAndRollBack() => InOwnAsync(async own =>
    {
        await Assert.ThrowsAnyAsync<Exception>(() => Database.ExecuteSqlAsync($"DELETE FROM missing"));
        await own.RollbackAsync();
    });

    public bool UnitOfWork() => Database.CreateExecutionStrategy().Execute(() =>
    {
        using var own = Database.CurrentTransaction is null ? Database.BeginTransaction() : null;
        SaveSynchronously();
        Database.CommitTransaction();
        return own is not null && Database.CurrentTransaction is null;
    });

    public Task LeaveOpen() => Database.CreateExecutionStrategy().ExecuteAsync(async () =>
    {
        await cart.SaveAsync("a");
        await Database.BeginTransactionAsync();
        await cart.SaveAsync("b");
    });

    public async Task OpenAndClose()
    {
        await Database.OpenConnectionAsync();
        await cart.SaveAsync("a");
        await Database.CloseConnectionAsync();
        await cart.SaveAsync("b");
    }

    public async Task<bool> DisposeContext()
    {
        await using var store = cart.Store;
        await cart.SaveAsync("a");
        return Database.GetConnectionString()!.Contains("secret", StringComparison.Ordinal);
    }

    public async Task Forward([FromServices] IHttpClientFactory clients)
    {
        await cart.SaveAsync("b");
        (await clients.CreateClient("own").PostAsync($"/SaveOther?cart={cart.Id}", null)).EnsureSuccessStatusCode();
    }

    [JoinTransaction<CartStore>(IsolationLevel = IsolationLevel.Serializable)]
    public Task Serializable() => HigherIsolation();

    public async Task<IActionResult> Refuse()
    {
        await cart.SaveAsync("a");
        return Conflict("sold out");
    }

    public async Task Throw()
    {
        await cart.SaveAsync("a");
        throw new OverflowException("sold out");
    }

    public Task HigherIsolation() => InOwnAsync(own => own.CommitAsync(), IsolationLevel.Serializable);

    public Task RawCommit() => InOwnAsync(own => own.GetDbTransaction().CommitAsync());

    public async Task RawTransaction()
    {
        await Database.OpenConnectionAsync();
        await using var own = await Database.GetDbConnection().BeginTransactionAsync();
        await Dapper();
        await own.CommitAsync();
    }

    public async Task CloseConnection()
    {
        await cart.SaveAsync("a");
        await Database.GetDbConnection().CloseAsync();
        await cart.SaveAsync("b");
    }

    public Task Scope() => Database.CreateExecutionStrategy().ExecuteAsync(async () =>
    {
        using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
        await cart.SaveAsync("a");
        scope.Complete();
    });

    public async Task Guard([FromServices] GrainKeeperClient keeper) =>
        await keeper.RunAsync(["/cart"], cart.Store, _ => cart.SaveAsync("a"));

    public async Task Large()
    {
        await cart.SaveAsync("a");
        await Record.ExceptionAsync(() => Response.Body.WriteAsync(new byte[(16 << 20) + 1]).AsTask());
    }

    /// <summary>Saves the line b in a transaction, between the lines a and c.</summary>
    private async Task InOwnAsync(
        Func<IDbContextTransaction, Task> end, IsolationLevel level = IsolationLevel.Unspecified)
    {
        await cart.SaveAsync("a");
        await Database.CreateExecutionStrategy().ExecuteAsync(async () =>
        {
            await using var own = await Database.BeginTransactionAsync(level);
            await cart.SaveAsync("b");
            await end(own);
        });
        await cart.SaveAsync("c");
    }
}
