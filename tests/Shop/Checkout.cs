using System.Data.Common;
using System.Text.Json;
using Dapper;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using Npgsql;

namespace GrainKeeper.Shop;

/// <summary>A request, an item of the queue, and an argument of grains. Guests share one account.</summary>
[GenerateSerializer]
internal sealed record Order(int Id, string Customer, string Account, int Item, int Count, string Note, double Delay)
{
#if EDITION2
    [Id(0)]
    public string? Currency { get; init; } = "EUR";
#endif
}

/// <summary>Stored at the path of the customer's lock.</summary>
internal sealed class Profile
{
    public int Visits { get; private set; }

#if EDITION2
    public (string Language, bool WantsMail) Preferences { get; set; } = ("en", true);
#endif

    public Profile Visit()
    {
        Visits++;
        return this;
    }
}

/// <summary>Takes orders. A customer repeats an order with the same id until the outcome is known.</summary>
internal sealed class Checkout(
    IGrainKeeperClient keeper, NpgsqlDataSource database, IConfiguration settings, ILogger<Checkout> log)
{
    public async Task<object> TakeAsync(Order order)
    {
        var (customer, isReserved) = ($"/customers/{order.Customer}", false);
        try
        {
            await using var db = database.CreateConnection();
            var amount = await keeper.RunAsync(
                [$"/stock/{order.Item}", customer], db, (transaction, _) => ReserveAsync(db, transaction, order));
            isReserved = true;
            if (order.Customer == order.Account)
            {
                await keeper.UpdateJsonAsync<Profile>(customer, profile => (profile ?? new()).Visit());
            }

            await new DistributedQueue(keeper, Payments.Queue).EnqueueAsync(JsonSerializer.Serialize(order));
            return new { Outcome = "accepted", Amount = amount };
        }
        catch (Exception e) when (e.IsTransient)
        {
            log.LogWarning("Order {Id}: {Message}", order.Id, e.Message);
            return new { Outcome = e.IsNotApplied && !isReserved ? "refused" : "unknown", Error = e.GetType().Name };
        }
    }

    // Writes values that it has computed from earlier reads, so only the locks prevent lost updates.
    private async Task<int> ReserveAsync(DbConnection db, DbTransaction transaction, Order order)
    {
        var (known, stock, spent) = await db.QuerySingleAsync<(int?, int, int?)>(
            """
            select (select amount from orders where id = @Id), (select count from stock where item = @Item),
                   (select spent from customers where name = @Customer)
            """,
            order,
            transaction);
        if (known is not null)
        {
            return known.Value;
        }

        await Task.Delay(TimeSpan.FromSeconds(order.Delay));
        var amount = order.Count * settings.GetValue<int>("Price");
        await db.ExecuteAsync(
            """
            update stock set count = @stock - @Count where item = @Item;
            insert into customers values (@Customer, @total) on conflict (name) do update set spent = @total;
            insert into orders values (@Id, @amount)
            """,
            new { order.Id, order.Customer, order.Item, order.Count, stock, amount, total = (spent ?? 0) + amount },
            transaction);
        return amount;
    }
}
