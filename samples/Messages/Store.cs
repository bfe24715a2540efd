using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Samples.Messages;

/// <summary>The service's database. The library adds the tables of its outbox.</summary>
public sealed class Store(DbContextOptions<Store> options) : DbContext(options)
{
    /// <inheritdoc/>
    protected override void OnModelCreating(ModelBuilder modelBuilder) =>
        modelBuilder.Entity<Order>().ToTable("orders").Property(order => order.Id).HasColumnName("id");
}

/// <summary>A row of the service.</summary>
/// <param name="Id">The name of the order.</param>
public sealed record Order(string Id);

/// <summary>The message for a saved order.</summary>
/// <param name="Id">The name of the order.</param>
public sealed record OrderPlaced(string Id)
{
    /// <summary>Begins the line of output for a message.</summary>
    public const string Prefix = "message ";

    /// <summary>Prints the message. The output replaces a broker: its reader keeps it after a kill.</summary>
    public void Deliver() => Console.WriteLine(Prefix + Id);
}
