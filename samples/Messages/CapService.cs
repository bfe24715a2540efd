using System.Text.Json;
using DotNetCore.CAP;
using DotNetCore.CAP.Messages;
using DotNetCore.CAP.Processor;
using DotNetCore.CAP.Transport;
using GrainKeeper.Client.Transactions;
using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Samples.Messages;

/// <summary>The service with CAP's outbox.</summary>
internal static class CapService
{
    private const string Topic = "order-placed";

    public static async Task<WebApplication> StartAsync(WebApplicationBuilder builder, string database, bool adapts)
    {
        builder.Services.AddDbContext<Store>(o => o.UseNpgsql(database).UseGrainKeeperTransactions());
        builder.Services.AddSingleton(new CapMessageQueueMakerService("output"))
            .AddSingleton<ITransport, OutputTransport>().AddSingleton<IConsumerClientFactory, OutputTransport>();
        builder.Services.AddCap(cap =>
        {
            cap.UsePostgreSql(database);

            // After a crash, CAP finds unsent messages in its table. By default that takes four to five minutes.
            cap.FallbackWindowLookbackSeconds = 30;
            cap.FailedRetryInterval = 5;
        });
        if (adapts)
        {
            builder.Services.AddSingleton<Dispatcher>().AddSingleton<IDispatcher, CapAdapter>();
        }

        var app = builder.Build();
        var joined = app.MapGroup("/").JoinTransaction<Store>();
        joined.MapPost("/orders/{id}", async (string id, int? delay, Store store, ICapPublisher publisher) =>
        {
            await using var own = await store.Database.BeginTransactionAsync(publisher);
            store.Add(new Order(id));
            await store.SaveChangesAsync();
            await (delay is { } seconds
                ? publisher.PublishDelayAsync(TimeSpan.FromSeconds(seconds), Topic, new OrderPlaced(id))
                : publisher.PublishAsync(Topic, new OrderPlaced(id)));
            await own.CommitAsync();
        });

        // A transaction refuses this endpoint, because CAP would store the message on a connection of its own.
        joined.MapPost("/publish/{id}", (string id, ICapPublisher publisher) =>
            publisher.PublishAsync(Topic, new OrderPlaced(id)));

        // CAP creates its tables in the background.
        await app.StartAsync();
        await ((BackgroundService)app.Services.GetRequiredService<IBootstrapper>()).ExecuteTask!;
        return app;
    }

    private sealed class OutputTransport : ITransport, IConsumerClientFactory
    {
        public BrokerAddress BrokerAddress => new("output", null);

        public Task<OperateResult> SendAsync(TransportMessage message)
        {
            JsonSerializer.Deserialize<OrderPlaced>(message.Body.Span)!.Deliver();
            return Task.FromResult(OperateResult.Success);
        }

        public Task<IConsumerClient> CreateAsync(string groupName, byte groupConcurrent) =>
            throw new NotSupportedException("The sample has no subscribers. Use a broker's transport for them.");
    }
}
