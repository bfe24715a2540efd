using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Testing.InProcess;

/// <summary>
/// Four incidents among 100 harmless clients, below <c>/shop</c>: <c>billing</c> keeps a lock, <c>poller</c> floods a
/// node with reads, <c>deploy</c> has changed a setting and left, and one subtree has most of the data.
/// </summary>
/// <param name="optionsOf">Returns the options for a connection to server 1, 2 or 3.</param>
public sealed class StagedIncidents(Func<int, GrainKeeperClientOptions> optionsOf) : IAsyncDisposable
{
    /// <summary>The number of the poller's reads.</summary>
    public const int Polls = 20_000;

    private readonly List<GrainKeeperClient> _clients = [];

    /// <summary>The lock that <c>billing</c> keeps.</summary>
    public Holding Held { get; private set; } = null!;

    /// <summary>Completes when <c>worker-0</c>, the first of three waiters, gets that lock.</summary>
    public Task<Holding> Next { get; private set; } = null!;

    /// <summary>Stages the incidents, the load last.</summary>
    public async Task StageAsync()
    {
        var workers = await Task.WhenAll(Enumerable.Range(0, 100).Select(i => ConnectAsync($"worker-{i}")));
        string[] paths = ["", "/limit", "/prices", "/workers", "/cache", "/cache/images", "/locks"];
        await Task.WhenAll(paths.Select(path => workers[0].CreateAsync("/shop" + path, "100")));
        await Task.WhenAll(workers.Select(async (worker, i) =>
        {
            await worker.CreateAsync($"/shop/workers/{i}", "idle");
            await worker.GetDataAsync("/shop/limit", _ => { });
            await worker.GetDataAsync("/shop/prices", _ => { });
            await new DistributedLock(worker, $"/shop/locks/order-{i}").AcquireAsync();
        }));

        var billing = await ConnectAsync("billing", "billing:secret", seconds: 8);
        Held = await new DistributedLock(billing, "/shop/locks/invoices").AcquireAsync();
        Next = (await QueueAsync(workers[0], "/shop/locks/invoices")).Waiting;
        await QueueAsync(workers[1], "/shop/locks/invoices");
        await QueueAsync(workers[2], "/shop/locks/invoices");

        await using (var deploy = await ConnectAsync("deploy", "ci:secret"))
        {
            await deploy.SetDataAsync("/shop/limit", "0"u8.ToArray());
        }

        var uploader = await ConnectAsync("uploader");
        for (var i = 0; i < 32; i++)
        {
            await uploader.CreateAsync($"/shop/cache/images/{i}", new byte[256 * 1024]);
        }

        var poller = await ConnectAsync("poller");
        foreach (var batch in Enumerable.Range(0, Polls).Chunk(500))
        {
            await Task.WhenAll(batch.Select(_ => poller.GetDataAsync("/shop/prices")));
        }
    }

    /// <summary>Makes two further clients wait for each other, at <c>/shop/locks/a</c> and <c>b</c>.</summary>
    public async Task StageCycleAsync(string first, string second)
    {
        var (one, other) = (await ConnectAsync(first), await ConnectAsync(second));
        await new DistributedLock(one, "/shop/locks/a").AcquireAsync();
        await new DistributedLock(other, "/shop/locks/b").AcquireAsync();
        await QueueAsync(one, "/shop/locks/b");
        await QueueAsync(other, "/shop/locks/a");
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync() => await Task.WhenAll(_clients.Select(c => c.DisposeAsync().AsTask()));

    private static async Task<(Task<Holding> Waiting, int Place)> QueueAsync(GrainKeeperClient client, string path)
    {
        var place = await CountAsync();
        var waiting = new DistributedLock(client, path).AcquireAsync();
        await Eventually.Is(async () => await CountAsync() > place, "the entry of a waiter");
        return (waiting, place);

        async Task<int> CountAsync() =>
            (await client.GetChildrenAsync(path, consistency: ReadConsistency.Linearizable)).Names.Count;
    }

    private async Task<GrainKeeperClient> ConnectAsync(string name, string? login = null, int seconds = 40)
    {
        var client = await GrainKeeperClient.ConnectAsync(optionsOf(1 + (name.Sum(c => c) % 3)) with
        {
            Description = name,
            SessionTimeout = TimeSpan.FromSeconds(seconds),
            Credentials = login is null ? [] : [ClientCredentials.Parse("digest:" + login)],
        });
        lock (_clients)
        {
            _clients.Add(client);
        }

        return client;
    }
}
