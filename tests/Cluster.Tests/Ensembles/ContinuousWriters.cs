using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Cluster.Tests.Hosting;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Clients that continuously create nodes with unique names, and record which creations were acknowledged.</summary>
internal sealed class ContinuousWriters : IAsyncDisposable
{
    public const string Parent = "/writes";
    private readonly WritePace _pace = new();
    private readonly ConcurrentQueue<string> _acknowledged = new();
    private readonly CancellationTokenSource _stop = new();
    private readonly Stopwatch _watch = Stopwatch.StartNew();
    private readonly Lock _lock = new();
    private readonly List<GrainKeeperClient> _clients = [];
    private Task _running = Task.CompletedTask;
    private TimeSpan _last;
    private int _unknown;

    public IReadOnlyCollection<string> Acknowledged => _acknowledged;

    /// <summary>The number of writes for which the client does not know the outcome.</summary>
    public int UnknownOutcomes => Volatile.Read(ref _unknown);

    /// <summary>The longest period without an acknowledged write.</summary>
    public TimeSpan LongestGap { get; private set; }

    public static async Task<ContinuousWriters> StartAsync(MiniCluster cluster, int count, IEnumerable<int>? servers = null)
    {
        var continuousWriters = new ContinuousWriters();
        for (var i = 0; i < count; i++)
        {
            continuousWriters._clients.Add(await cluster.ConnectAsync(servers ?? cluster.Ids));
        }

        await continuousWriters._clients[0].CreateAsync(Parent);
        continuousWriters._last = continuousWriters._watch.Elapsed;
        continuousWriters._running = Task.WhenAll(continuousWriters._clients.Select((client, number) => Task.Run(() => continuousWriters.WriteAsync(client, number))));
        return continuousWriters;
    }

    /// <summary>Waits until the given number of further writes has been acknowledged.</summary>
    public Task WaitForWritesAsync(int count)
    {
        var goal = _acknowledged.Count + count;
        _pace.Expect(goal);
        return Eventually.Is(() => _acknowledged.Count >= goal, () => $"{_acknowledged.Count} of {goal} writes were acknowledged, {UnknownOutcomes} are unknown", Ensemble.TimeoutMilliseconds);
    }

    public async Task StopAsync()
    {
        await _stop.CancelAsync();
        await _running;
    }

    public async ValueTask DisposeAsync()
    {
        await StopAsync();
        await Task.WhenAll(_clients.Select(c => c.DisposeAsync().AsTask()));
        _stop.Dispose();
    }

    private async Task WriteAsync(GrainKeeperClient client, int number)
    {
        for (var i = 0; !_stop.IsCancellationRequested; i++)
        {
            var name = string.Create(CultureInfo.InvariantCulture, $"{number}-{i:D6}");
            try
            {
                await client.CreateAsync($"{Parent}/{name}");
            }
            catch (ConnectionLossException)
            {
                Interlocked.Increment(ref _unknown);
                continue;
            }

            _acknowledged.Enqueue(name);
            lock (_lock)
            {
                var now = _watch.Elapsed;
                LongestGap = now - _last > LongestGap ? now - _last : LongestGap;
                _last = now;
            }

            await _pace.PauseAsync(_acknowledged.Count);
        }
    }
}
