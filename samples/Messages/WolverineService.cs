using GrainKeeper.Client.Transactions;
using Microsoft.EntityFrameworkCore;
using Wolverine;
using Wolverine.Attributes;
using Wolverine.EntityFrameworkCore;
using Wolverine.Postgresql;

namespace GrainKeeper.Samples.Messages;

/// <summary>The service with Wolverine's outbox.</summary>
internal static class WolverineService
{
    public static async Task<WebApplication> StartAsync(WebApplicationBuilder builder, string database, bool adapts)
    {
        builder.Services.AddDbContextWithWolverineIntegration<Store>(
            o => o.UseNpgsql(database).UseGrainKeeperTransactions(), "wolverine");
        builder.Host.UseWolverine(wolverine =>
        {
            wolverine.UseRuntimeCompilation();
            wolverine.PersistMessagesWithPostgresql(database, "wolverine");
            wolverine.UseEntityFrameworkCoreTransactions();
            wolverine.Policies.UseDurableLocalQueues();

            // Otherwise a message whose action was lost waits until the node that stored it has ended.
            wolverine.Durability.InboxStaleTime = wolverine.Durability.OutboxStaleTime = TimeSpan.FromMinutes(1);
        });
        if (adapts)
        {
            builder.Services.AddScoped<IDbContextOutbox<Store>, WolverineAdapter<Store>>();
        }

        var app = builder.Build();
        var joined = app.MapGroup("/").JoinTransaction<Store>();
        joined.MapPost("/orders/{id}", async (string id, int? delay, IDbContextOutbox<Store> outbox) =>
        {
            outbox.DbContext.Add(new Order(id));
            await (delay is { } seconds
                ? outbox.ScheduleAsync(new OrderPlaced(id), TimeSpan.FromSeconds(seconds))
                : outbox.PublishAsync(new OrderPlaced(id)));
            await outbox.SaveChangesAndFlushMessagesAsync();
        });

        // This message follows a flush, and is rolled back. So it is not sent, although the transaction commits.
        joined.MapPost("/undo/{id}", async (string id, IDbContextOutbox<Store> outbox) =>
        {
            await outbox.SaveChangesAndFlushMessagesAsync();
            await using var own = await outbox.DbContext.Database.BeginTransactionAsync();
            await outbox.PublishAsync(new OrderPlaced(id));
            await outbox.DbContext.SaveChangesAsync();
            await own.RollbackAsync();
        });

        // A transaction refuses these endpoints, because Wolverine would use a connection of its own.
        joined.MapPost("/publish/{id}", async (string id, IMessageBus bus) =>
            await bus.PublishAsync(new OrderPlaced(id)));
        joined.MapPost("/invoke/{id}", (string id, IMessageBus bus) => bus.InvokeAsync(new Order(id)));
        await app.StartAsync();
        return app;
    }
}

/// <summary>Wolverine finds these handlers by their names.</summary>
public static class OrderHandler
{
    /// <summary>Receives a message from a durable local queue.</summary>
    public static void Handle(OrderPlaced message) => message.Deliver();

    /// <summary>Saves an order in a context that Wolverine creates, and publishes the result.</summary>
    [Transactional]
    public static OrderPlaced Handle(Order order, Store store) => new(store.Add(order).Entity.Id);
}
