using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The contexts of <see cref="HotelService"/>, which differ in their registration.</summary>
internal static class HotelContexts
{
    /// <summary>The row <c>all</c> counts what is free on a day. Each other row is a booking.</summary>
    internal sealed class Offer
    {
        public int Day { get; set; }

        public string Name { get; set; } = string.Empty;

        public int Free { get; set; }
    }

    internal abstract class Hotel(DbContextOptions options, string table = "room") : DbContext(options)
    {
        public DbSet<Offer> Offers => Set<Offer>();

        protected override void OnModelCreating(ModelBuilder modelBuilder)
        {
            var offer = modelBuilder.Entity<Offer>().ToTable(table);
            offer.HasKey(o => new { o.Day, o.Name });
            offer.Property(o => o.Day).HasColumnName("day");
            offer.Property(o => o.Name).HasColumnName("name");
            offer.Property(o => o.Free).HasColumnName("free");
        }
    }

    /// <summary>Has the options that its endpoint states.</summary>
    internal sealed class Desk(DbContextOptions<Desk> options) : Hotel(options);

    /// <summary>A second context, for another table.</summary>
    internal sealed class Kitchen(DbContextOptions<Kitchen> options) : Hotel(options, "meal");

    /// <summary>Comes from a pool.</summary>
    internal sealed class PooledDesk(DbContextOptions<PooledDesk> options) : Hotel(options);

    /// <summary>Comes from a pool, and has an interceptor that chooses the schema of the present request.</summary>
    internal sealed class SchemaDesk(DbContextOptions<SchemaDesk> options) : Hotel(options);

    /// <summary>Comes from a pooled factory. Each user sets its connection string.</summary>
    internal sealed class RoutedDesk(DbContextOptions<RoutedDesk> options) : Hotel(options);

    /// <summary>Chooses its tenant's database when it is first used.</summary>
    internal sealed class ConfiguredDesk(DbContextOptions<ConfiguredDesk> options, HotelVisit visit) : Hotel(options)
    {
        protected override void OnConfiguring(DbContextOptionsBuilder optionsBuilder) =>
            visit.Databases.Use(optionsBuilder, visit.Text);
    }
}
