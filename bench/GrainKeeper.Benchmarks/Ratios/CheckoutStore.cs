using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Benchmarks.Ratios;

/// <summary>The context of one of the <see cref="CheckoutServices"/>.</summary>
internal sealed class CheckoutStore(DbContextOptions<CheckoutStore> options) : DbContext(options)
{
    /// <summary>Saves one changed row, without reading it first.</summary>
    public Task ChangeAsync(int row)
    {
        Update(new Row { Id = row, N = Environment.TickCount64 });
        return SaveChangesAsync();
    }

    protected override void OnModelCreating(ModelBuilder modelBuilder)
    {
        var row = modelBuilder.Entity<Row>().ToTable("bench");
        row.Property(r => r.Id).HasColumnName("id").ValueGeneratedNever();
        row.Property(r => r.N).HasColumnName("n");
    }

    private sealed class Row
    {
        public int Id { get; init; }

        public long N { get; init; }
    }
}
