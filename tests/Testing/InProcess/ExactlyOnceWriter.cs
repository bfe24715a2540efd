using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Testing.InProcess;

/// <summary>
/// A client that keeps a fixed number of writes in flight. Each write proves that it was applied once and in order: call 2i creates a sequential node, which must get the number i, and call 2i + 1 sets the
/// parent's data if its version is i. Every answer is checked.
/// </summary>
/// <param name="client">The client.</param>
/// <param name="number">The writer's number, which makes its nodes unique.</param>
/// <param name="underWay">The number of writes in flight.</param>
/// <param name="pause">The pause in milliseconds after each batch of <paramref name="underWay"/> writes has been answered; 0 for none.</param>
public sealed class ExactlyOnceWriter(GrainKeeperClient client, int number, int underWay, int pause = 0) : IAsyncDisposable
{
    private readonly ConcurrentQueue<Task> _calls = new();
    private readonly CancellationTokenSource _stop = new();
    private Task _running = Task.CompletedTask;
    private int _made;

    /// <summary>The node whose data the writer sets, and below which it creates the sequential nodes.</summary>
    public string Parent { get; } = string.Create(CultureInfo.InvariantCulture, $"/once-{number}");

    /// <summary>The client that writes.</summary>
    public GrainKeeperClient Client => client;

    /// <summary>The number of calls so far.</summary>
    public int Made => Volatile.Read(ref _made);

    /// <summary>The calls that have no answer yet.</summary>
    public IReadOnlyList<Task> Open => [.. _calls.Where(c => !c.IsCompleted)];

    /// <summary>The longest time without any answer.</summary>
    public TimeSpan LongestWait { get; private set; }

    /// <summary>The time (UTC) at which <see cref="LongestWait"/> ended.</summary>
    public DateTime LongestWaitEndedAt { get; private set; }

    /// <summary>Whether a call or check has failed.</summary>
    public bool Failed => _running.IsFaulted;

    /// <summary>Creates the parent, then starts to write.</summary>
    public async Task StartAsync()
    {
        await client.CreateAsync(Parent);
        _running = Task.Run(WorkAsync);
    }

    /// <summary>Stops writing, and waits for the answers to the calls in flight.</summary>
    public async Task StopAsync()
    {
        await _stop.CancelAsync();
        await _running.WaitAsync(TimeSpan.FromSeconds(60));
    }

    /// <summary>The names of the nodes that must exist.</summary>
    public IEnumerable<string> Names => Enumerable.Range(0, (Made + 1) / 2).Select(NameOf);

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await client.DisposeAsync();
        await _running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _stop.Dispose();
    }

    private static string NameOf(int i) => string.Create(CultureInfo.InvariantCulture, $"{i}-{i:d10}");

    private async Task WorkAsync()
    {
        while (!_stop.IsCancellationRequested || !_calls.IsEmpty)
        {
            if (pause == 0 || _calls.IsEmpty)
            {
                await Task.Delay(pause);
                while (_calls.Count < underWay && !_stop.IsCancellationRequested)
                {
                    _calls.Enqueue(CallAsync(_made));
                    _made++;
                }
            }

            if (_calls.TryPeek(out var oldest))
            {
                var from = Stopwatch.GetTimestamp();
                await oldest;
                var waited = Stopwatch.GetElapsedTime(from);
                if (waited > LongestWait)
                {
                    (LongestWait, LongestWaitEndedAt) = (waited, DateTime.UtcNow);
                }

                _calls.TryDequeue(out _);
            }
        }
    }

    private async Task CallAsync(int call)
    {
        var i = call / 2;
        if (call % 2 == 0)
        {
            var node = await client.CreateAsync(string.Create(CultureInfo.InvariantCulture, $"{Parent}/{i}-"), mode: CreateMode.PersistentSequential);
            Assert.Equal($"{Parent}/{NameOf(i)}", node.Path);
        }
        else
        {
            Assert.Equal(i + 1, (await client.SetDataAsync(Parent, default, version: i)).Version);
        }
    }
}
