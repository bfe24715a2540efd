using System.Text;
using GrainKeeper.Client.Configuration;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using Medallion.Threading;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.ServiceDiscovery;

namespace GrainKeeper.Client.Tests.Recipes.Contract;

/// <summary>What a recipe does if it cannot create its nodes.</summary>
internal enum WhenFull
{
    /// <summary>It needs no space.</summary>
    Works,

    /// <summary>It logs a warning, and continues when there is space.</summary>
    Waits,

    /// <summary>It throws, and has had no effect.</summary>
    Refuses,
}

/// <summary>A recipe or hosted service, as a program uses it once.</summary>
/// <param name="Path">Its node.</param>
/// <param name="Use">The program.</param>
/// <param name="Result">What the program must compute.</param>
/// <param name="WhenFull">What it does without space.</param>
internal sealed record ContractRecipe(
    string Path, Func<ContractWorld, Task<string>> Use, string Result, WhenFull WhenFull)
{
    private const string Node = "/app/it";

    /// <summary>The rows.</summary>
    public static Dictionary<string, ContractRecipe> All { get; } = new()
    {
        ["lock"] = Lock(Node, async w => await w.Client.GetLock(Node).AcquireAsync(w.Stop.Token)),
        ["try"] = Lock(Node, async w => await w.Client.GetLock(Node).TryAcquireAsync(TimeSpan.Zero))
            with { Queue = null, Supply = async w => await (await w.HoldAsync(Node))() },
        ["reader"] = Lock(Node, async w => await Shared(w).AcquireReadAsync(w.Stop.Token)),
        ["writer"] = Lock(Node, async w => await Shared(w).AcquireWriteAsync(w.Stop.Token)),
        ["named lock"] =
            Lock("/app/exclusive/it", async w => await Named(w).AcquireLockAsync("it", null, w.Stop.Token)),
        ["named reader"] =
            Lock("/app/shared/it", async w => await Named(w).AcquireReadLockAsync("it", null, w.Stop.Token)),
        ["named semaphore"] =
            Lock("/app/permits/it", async w => await Named(w).AcquireSemaphoreAsync("it", 1, null, w.Stop.Token)),
        ["semaphore"] =
            Lock(Node, async w => await new DistributedSemaphore(w.Client, Node, 1).AcquireAsync(w.Stop.Token))
                with { Queue = Node + "/leases", UsesReserve = false, OwnData = "1" },
        ["election"] = new(Node, ElectAsync, "me me", WhenFull.Refuses) { Queue = Node, UsesReserve = true },
        ["producer"] = new(Node, ProduceAsync, "job", WhenFull.Refuses),
        ["dequeue"] = Consumer(async (w, take) => take(await Jobs(w.Client).DequeueAsync(w.Stop.Token))),
        ["consumer"] = Consumer((w, take) => ProcessAsync(w, take, isParallel: false)),
        ["parallel consumer"] = Consumer((w, take) => ProcessAsync(w, take, isParallel: true)),
        ["counter"] = new(Node, CountAsync, "5", WhenFull.Refuses) { OwnData = "0" },
        ["barrier"] = new(Node, PassAsync, "open", WhenFull.Works) { Block = CloseAsync, OwnData = "maintenance" },
        ["double barrier"] = new(Node, MeetAsync, "met", WhenFull.Refuses),
        ["directory"] = new(Node, RegisterAsync, "one", WhenFull.Waits) { Block = w => w.CloseGate() },
        ["leader service"] =
            new("/leaders/it", w => w.HostAsync(s => s.AddLeaderService<Work>("it")), "ran", WhenFull.Waits)
            {
                Queue = "/leaders/it", UsesReserve = true,
            },
        ["schedule"] = new("/schedules/it", ScheduleAsync, "ran", WhenFull.Waits) { Queue = "/schedules/it/leader" },
        ["service discovery"] = new("/services/it", DiscoverAsync, "found", WhenFull.Waits)
        {
            Block = w => w.CloseGate(),
        },
        ["configuration"] = new(Node, ConfigureAsync, "5", WhenFull.Works)
        {
            Block = w => w.CloseGate(),
            Supply = w => w.Other.PutDataAsync(Node + "/limit", "5"u8.ToArray()),
        },
        ["recovery worker"] = new("/grainkeeper", RecoverAsync, "searched", WhenFull.Works)
        {
            Block = w => w.CloseGate(),
            Supply = w => w.Other.PutDataAsync("/grainkeeper/transactions", "0123456789abcdef"u8.ToArray()),
        },
    };

    /// <summary>The lock by which another program makes this one wait; or null.</summary>
    public string? Queue { get; init; }

    /// <summary>Another way to make the program wait. Returns the action that ends the wait.</summary>
    public Func<ContractWorld, Task<Func<Task>>>? Block { get; init; }

    /// <summary>Provides the program's input.</summary>
    public Func<ContractWorld, Task> Supply { get; init; } = _ => Task.CompletedTask;

    /// <summary>Whether the reserves suffice for it.</summary>
    public bool UsesReserve { get; init; }

    /// <summary>A valid value, if the recipe itself changes or deletes the data at its path; otherwise null.</summary>
    public string? OwnData { get; init; }

    /// <summary>Whether the program has begun to wait.</summary>
    public async Task<bool> IsWaitingAsync(ContractWorld w) =>
        Queue is null ? w.HasReachedGate : (await w.Client.GetEphemeralsAsync(Queue)).Count > 0;

    private static DistributedReadWriteLock Shared(ContractWorld w) => new(w.Client, Node);

    private static GrainKeeperLockProvider Named(ContractWorld w) => new(w.Client, "/app");

    private static DistributedQueue Jobs(GrainKeeperClient client) => new(client, Node);

    private static string Text(ReadOnlyMemory<byte> data) => Encoding.UTF8.GetString(data.Span);

    private static ContractRecipe Lock(string path, Func<ContractWorld, Task<IAsyncDisposable?>> acquire)
    {
        return new(path, UseAsync, "held", WhenFull.Refuses) { Queue = path, UsesReserve = true };

        async Task<string> UseAsync(ContractWorld w)
        {
            await using var held = await acquire(w);
            return held is null ? "busy" : "held";
        }
    }

    private static ContractRecipe Consumer(Func<ContractWorld, Action<ReadOnlyMemory<byte>>, Task> take)
    {
        return new(Node, UseAsync, "ab, 0 left", WhenFull.Works)
        {
            Queue = Node + "/takers",
            Supply = w => Task.WhenAll(Jobs(w.Other).EnqueueAsync("a"), Jobs(w.Other).EnqueueAsync("b")),
        };

        async Task<string> UseAsync(ContractWorld w)
        {
            var items = string.Empty;
            await take(w, item => items += Text(item));
            await take(w, item => items += Text(item));
            return $"{items}, {(await w.Client.GetChildrenAsync(Node + "/items")).Names.Count} left";
        }
    }

    private static Task ProcessAsync(ContractWorld w, Action<ReadOnlyMemory<byte>> take, bool isParallel) =>
        new DistributedQueue(w.Client, Node) { ParallelConsumers = isParallel }
            .ProcessAsync((item, lost) => Task.Run(() => take(item), lost), w.Stop.Token);

    private static async Task<string> ElectAsync(ContractWorld w)
    {
        var election = new LeaderElection(w.Client, Node);
        await using var leadership = await election.CampaignAsync("me", w.Stop.Token);
        return $"{await election.GetLeaderNameAsync()} {Text((await election.ObserveAsync().FirstAsync())!.Value)}";
    }

    private static async Task<string> ProduceAsync(ContractWorld w)
    {
        await Jobs(w.Client).EnqueueAsync("job");
        Assert.Single((await w.Other.GetChildrenAsync(Node + "/items")).Names);
        return Text(await Jobs(w.Other).DequeueAsync());
    }

    private static async Task<string> CountAsync(ContractWorld w)
    {
        var counter = new DistributedCounter(w.Client, Node);
        var before = await counter.GetAsync();
        await counter.AddAsync(5);
        return $"{await counter.GetAsync() - before}";
    }

    private static async Task<Func<Task>> CloseAsync(ContractWorld w)
    {
        var barrier = new DistributedBarrier(w.Other, Node);
        await barrier.CloseAsync();
        return async () =>
        {
            // The barrier's node is its state. It does not open at the cost of a program's nodes.
            foreach (var path in w.Written.Keys.ToList())
            {
                await Assert.ThrowsAsync<Errors.NotEmptyException>(barrier.OpenAsync);
                await w.Other.DeleteAsync(path);
                w.Written.Remove(path);
            }

            await barrier.OpenAsync();
        };
    }

    private static async Task<string> PassAsync(ContractWorld w)
    {
        await Task.WhenAll(new DistributedBarrier(w.Client, Node).WaitAsync(w.Stop.Token), w.ReachGate());
        return "open";
    }

    private static async Task<string> MeetAsync(ContractWorld w)
    {
        DistributedDoubleBarrier[] members = [new(w.Client, Node, 2), new(w.Other, Node, 2)];
        await Task.WhenAll(members.Select(member => member.EnterAsync(w.Stop.Token)));
        await Task.WhenAll(members.Select(member => member.LeaveAsync(w.Stop.Token)));
        return "met";
    }

    private static async Task<string> RegisterAsync(ContractWorld w)
    {
        using var end = CancellationTokenSource.CreateLinkedTokenSource(w.Stop.Token);
        var directory = new ServiceDirectory(w.Client, Node);
        var listed = directory.RunAsync("mail", new ServiceInstance("one", default), end.Token);
        try
        {
            await w.ReachGate().WaitAsync(end.Token);
            return (await directory.ObserveAsync("mail", end.Token).FirstAsync(list => list.Count > 0)).Single().Id;
        }
        finally
        {
            await end.CancelAsync();
            await listed;
        }
    }

    private static Task<string> ScheduleAsync(ContractWorld w) =>
        w.HostAsync(services => services.AddScheduledService<Work>("it", "* * * * * *"));

    private static Task<string> DiscoverAsync(ContractWorld w) => w.HostAsync(
        s => s.AddGrainKeeperServiceDiscovery().AddGrainKeeperServiceInstance("it", [new Uri("http://127.0.0.1:81")]),
        async services =>
        {
            var (resolver, stop) = (services.GetRequiredService<ServiceEndpointResolver>(), w.Stop.Token);
            await IsFoundAsync();
            await w.ReachGate().WaitAsync(stop);
            await new ServiceDirectory(w.Other, "/services").ObserveAsync("it", stop)
                .FirstAsync(list => list.Any(instance => Text(instance.Data).Contains(":81")));
            await Eventually.Is(IsFoundAsync, "the instance");
            return "found";

            async Task<bool> IsFoundAsync() =>
                (await resolver.GetEndpointsAsync("http://it", stop)).Endpoints is [var only]
                && $"{only.EndPoint}".Contains(":81");
        });

    private static async Task<string> ConfigureAsync(ContractWorld w)
    {
        using var provider = new GrainKeeperConfigurationProvider(
            new() { Client = w.Options, Path = Node, ReloadDelay = TimeSpan.FromMilliseconds(1) },
            options => GrainKeeperClient.Start(options, w.Replica, new Random(1)));
        await Task.Run(provider.Load);
        provider.TryGet("limit", out var first);
        await w.ReachGate().WaitAsync(w.Stop.Token);
        await w.Other.SetDataAsync(Node + "/limit", "6");
        await Eventually.Is(() => provider.TryGet("limit", out var value) && value == "6", "the change");
        return first!;
    }

    private static Task<string> RecoverAsync(ContractWorld w) => w.HostAsync(s => s.AddGrainKeeperTransactions(
        (services, o) => o.Recover(new Database(w, services.GetRequiredService<TaskCompletionSource<string>>()))));

    private sealed class Work(TaskCompletionSource<string> result) : BackgroundService
    {
        protected override Task ExecuteAsync(CancellationToken stoppingToken) =>
            Task.FromResult(result.TrySetResult("ran"));
    }

    private sealed class Database(ContractWorld w, TaskCompletionSource<string> result) : IRecoverableDatabase
    {
        public string Name => "orders";

        public Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken)
        {
            _ = w.ReachGate().IsCompleted && result.TrySetResult("searched");
            return Task.FromResult(new PreparedTransactions(Name, []));
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task RollbackAsync(string branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public ValueTask DisposeAsync() => default;
    }
}
