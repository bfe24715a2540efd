using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Samples.Checkout;

/// <summary>The database of one service.</summary>
public sealed class Store(DbContextOptions<Store> options) : DbContext(options)
{
    /// <summary>Adds a row for an order.</summary>
    public Task AddEntryAsync(string order, CancellationToken token) =>
        Database.ExecuteSqlAsync($"insert into entries values ({order})", token);
}
