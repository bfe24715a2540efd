using GrainKeeper.Client;
using GrainKeeper.Client.Bulk;

namespace GrainKeeper.Benchmarks.Growth;

/// <summary>One run of a case: its size, its own subtree, and its sessions, which end with it.</summary>
internal sealed class Trial(int port, int siloPort, int size) : IAsyncDisposable
{
    private const int InFlight = 500;
    private static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(60);

    private readonly List<GrainKeeperClient> _clients = [];

    public int Size => size;

    public int Port => port;

    public int SiloPort => siloPort;

    public string Servers => $"127.0.0.1:{port}";

    public string Top { get; } = $"/{Guid.NewGuid():N}"[..9];

    /// <summary>Runs numbered operations, some hundred at a time.</summary>
    public static async Task EachAsync(int count, Func<int, Task> operation)
    {
        foreach (var numbers in Enumerable.Range(0, count).Chunk(InFlight))
        {
            await Task.WhenAll(numbers.Select(operation));
        }
    }

    /// <summary>Polls on its own thread, so that a longer wait allocates no more.</summary>
    public static Task UntilAsync(Func<bool> condition) => Task.Factory.StartNew(
        () =>
        {
            for (var end = DateTime.UtcNow + MaxWait; !condition(); Thread.Sleep(2))
            {
                if (DateTime.UtcNow > end)
                {
                    throw new TimeoutException($"the operation had no effect within {MaxWait.TotalSeconds} s");
                }
            }
        },
        CancellationToken.None,
        TaskCreationOptions.LongRunning,
        TaskScheduler.Default);

    /// <summary>Opens a session that survives a busy machine, and rarely pings.</summary>
    public async Task<GrainKeeperClient> ConnectAsync(Relay? relay = null)
    {
        var client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse(relay?.Address ?? Servers),
            SessionTimeout = TimeSpan.FromSeconds(40),
            AttemptTimeout = TimeSpan.FromSeconds(15),
        });
        lock (_clients)
        {
            _clients.Add(client);
        }

        return client;
    }

    /// <summary>Creates <see cref="Top"/> and nodes below it, and returns the session that has done so.</summary>
    public async Task<GrainKeeperClient> LoadAsync(IEnumerable<string> paths)
    {
        var client = await ConnectAsync();
        await client.BulkLoadAsync(paths.Prepend(Top).Select(p => new BulkNode(p, new byte[8])).ToAsyncEnumerable());
        return client;
    }

    /// <summary>Returns <see cref="Size"/> paths: <c>0</c>, <c>1</c>, … below <see cref="Top"/>.</summary>
    public string[] Children() => [.. Enumerable.Range(0, size).Select(i => $"{Top}/{i}")];

    /// <summary>Returns <see cref="Size"/> paths in ten groups: <c>0</c> to <c>9</c>, <c>0/10</c>, …</summary>
    public IEnumerable<string> Groups() =>
        Enumerable.Range(0, size).Select(i => i < 10 ? $"{Top}/{i}" : $"{Top}/{i % 10}/{i}");

    public async ValueTask DisposeAsync() => await Task.WhenAll(_clients.Select(c => c.DisposeAsync().AsTask()));
}
