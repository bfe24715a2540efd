using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Samples.Accounts;

/// <summary>The database, with eight accounts that begin with 100 each.</summary>
internal sealed class Ledger(DbContextOptions options) : DbContext(options)
{
    public const int OpeningBalance = 100;
    public static readonly int[] Ids = [.. Enumerable.Range(1, 8)];

    public DbSet<Account> Accounts => Set<Account>();

    protected override void OnModelCreating(ModelBuilder modelBuilder) =>
        modelBuilder.Entity<Account>().HasData(Ids.Select(id => new Account { Id = id, Balance = OpeningBalance }));
}

internal sealed class Account
{
    public int Id { get; init; }

    public int Balance { get; set; }
}
