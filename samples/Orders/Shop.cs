using System.Globalization;
using Microsoft.EntityFrameworkCore;
using Npgsql;
using Npgsql.EntityFrameworkCore.PostgreSQL.Infrastructure;

namespace GrainKeeper.Samples.Orders;

/// <summary>A paid order.</summary>
internal sealed class Order
{
    public long Id { get; init; }

    public required int Item { get; init; }

    public required decimal Paid { get; init; }
}

/// <summary>An item in the stock.</summary>
internal sealed class Item
{
    public int Id { get; init; }

    public required int Pieces { get; init; }

    public required decimal Price { get; init; }
}

/// <summary>The database with the orders and the money.</summary>
internal sealed class OrdersContext(DbContextOptions<OrdersContext> options) : DbContext(options)
{
    public DbSet<Order> Orders => Set<Order>();
}

/// <summary>The database with the stock.</summary>
internal sealed class StockContext(DbContextOptions<StockContext> options) : DbContext(options)
{
    public DbSet<Item> Items => Set<Item>();
}

/// <summary>The two databases of the shop.</summary>
internal sealed class Shop(string server)
{
    public const int Items = 20;
    private const int Pieces = 1_000_000;

    public string Orders { get; } = new NpgsqlConnectionStringBuilder(server) { Database = "sample_orders" }.ConnectionString;

    public string Stock { get; } = new NpgsqlConnectionStringBuilder(server) { Database = "sample_stock" }.ConnectionString;

    /// <param name="retries">Whether to repeat failed queries, for example while the database restarts. With retries, EF Core does not permit user-initiated transactions.</param>
    public OrdersContext OpenOrders(bool retries = false) => new(new DbContextOptionsBuilder<OrdersContext>().UseNpgsql(Orders, o => Configure(o, retries)).Options);

    /// <inheritdoc cref="OpenOrders"/>
    public StockContext OpenStock(bool retries = false) => new(new DbContextOptionsBuilder<StockContext>().UseNpgsql(Stock, o => Configure(o, retries)).Options);

    /// <summary>Creates the databases if they are missing.</summary>
    public async Task CreateAsync()
    {
        await using var orders = OpenOrders(retries: true);
        await orders.Database.EnsureCreatedAsync();
        await using var stock = OpenStock(retries: true);
        if (await stock.Database.EnsureCreatedAsync())
        {
            stock.AddRange(Enumerable.Range(1, Items).Select(i => new Item { Id = i, Pieces = Pieces, Price = i }));
            await stock.SaveChangesAsync();
        }
    }

    /// <summary>Checks that at least one piece was ordered, and that the orders and payments match exactly what was taken from the stock.</summary>
    public async Task<(bool Agree, string Result)> CompareAsync()
    {
        await using var orders = OpenOrders(retries: true);
        await using var stock = OpenStock(retries: true);
        var sold = await orders.Orders.GroupBy(o => o.Item).Select(g => new { Item = g.Key, Pieces = g.Count(), Paid = g.Sum(o => o.Paid) }).ToDictionaryAsync(g => g.Item);
        var items = await stock.Items.ToListAsync();
        var agree = sold.Count > 0 && items.TrueForAll(i => sold.TryGetValue(i.Id, out var s) ? (s.Pieces, s.Paid) == (Pieces - i.Pieces, s.Pieces * i.Price) : i.Pieces == Pieces);
        return (agree, string.Create(CultureInfo.InvariantCulture, $"{sold.Values.Sum(s => s.Pieces)} pieces were ordered for {sold.Values.Sum(s => s.Paid)}, {items.Sum(i => Pieces - i.Pieces)} were taken from the stock for {items.Sum(i => (Pieces - i.Pieces) * i.Price)}"));
    }

    /// <summary>Returns the number of transactions that are running or prepared. A database may still be preparing one whose program was killed.</summary>
    public async Task<int> CountUnfinishedAsync()
    {
        await using var orders = OpenOrders(retries: true);
        return await orders.Database.SqlQuery<int>($"""
            SELECT ((SELECT count(*) FROM pg_stat_activity WHERE datname LIKE 'sample_%' AND backend_xid IS NOT NULL)
                + (SELECT count(*) FROM pg_prepared_xacts WHERE database LIKE 'sample_%'))::int AS "Value"
            """).SingleAsync();
    }

    private static void Configure(NpgsqlDbContextOptionsBuilder options, bool retries)
    {
        if (retries)
        {
            options.EnableRetryOnFailure();
        }
    }
}
