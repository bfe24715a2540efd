using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;

namespace GrainKeeper.Testing.InProcess;

/// <summary>
/// Clients that create nodes almost continuously, and record which creations were acknowledged and when.
/// </summary>
public sealed class ContinuousWriters : IAsyncDisposable
{
    private const int ReadsAtOnce = 500;
    private readonly WritePace _pace = new();
    private readonly ITestEnsemble _ensemble;
    private readonly GrainKeeperClientOptions _options;
    private readonly CancellationTokenSource _stop = new();
    private readonly ConcurrentQueue<(long When, string Path)> _acknowledged = new();
    private readonly ConcurrentDictionary<int, int> _byWriter = new();
    private readonly ConcurrentDictionary<string, int> _failures = new();
    private Task[] _running = [];
    private int _sessions;

    private ContinuousWriters(ITestEnsemble ensemble, GrainKeeperClientOptions? options) =>
        (_ensemble, _options) = (ensemble, options ?? ensemble.ClientOf([.. ensemble.Ids]));

    public int Acknowledged => _acknowledged.Count;

    /// <summary>The number of expired sessions that a writer has replaced by a new one.</summary>
    public int Expired => _sessions - _running.Length;

    public string Failures => _failures.IsEmpty ? "none" : string.Join(", ", _failures.OrderBy(f => f.Key).Select(f => $"{f.Value} × {f.Key}"));

    /// <summary>Starts writers. Each connects to a server of its own choice, and to another one when the connection is lost.</summary>
    public static async Task<ContinuousWriters> StartAsync(
        ITestEnsemble ensemble, int count, GrainKeeperClientOptions? options = null)
    {
        var continuousWriters = new ContinuousWriters(ensemble, options);
        continuousWriters._running = [.. Enumerable.Range(0, count).Select(n => Task.Run(() => continuousWriters.WriteAsync(n)))];
        await Eventually.Is(
            () => continuousWriters._byWriter.Count == count, "each writer has written", 60_000, () => ensemble.Tails);
        return continuousWriters;
    }

    /// <summary>Waits until the given number of further writes has been acknowledged.</summary>
    public Task WaitForWritesAsync(int writes, double seconds = 60)
    {
        var goal = Acknowledged + writes;
        _pace.Expect(goal);
        return Eventually.Is(() => Acknowledged >= goal, $"{writes} more writes are acknowledged ({Failures})", (int)(1_000 * seconds), () => _ensemble.Tails);
    }

    /// <summary>Waits until every writer has had another write acknowledged.</summary>
    public Task WaitForProgressOfAllAsync(double seconds)
    {
        var before = _byWriter.ToDictionary();
        return Eventually.Is(
            () => _byWriter.All(w => w.Value > before.GetValueOrDefault(w.Key)), $"each writer makes progress ({Failures})", (int)(1_000 * seconds), () => _ensemble.Tails);
    }

    /// <summary>Adds a node that another client has created with the data <see cref="ValueOf"/> to the acknowledged ones.</summary>
    public void Acknowledge(string path) => _acknowledged.Enqueue((Stopwatch.GetTimestamp(), path));

    /// <summary>Returns the data of a node.</summary>
    public static byte[] ValueOf(string path) => Encoding.UTF8.GetBytes("value of " + path);

    /// <summary>Returns the longest period without an acknowledged write since a timestamp, without stalls.</summary>
    public TimeSpan LongestGap(long from, StallMeter running)
    {
        var (last, to) = (from, Stopwatch.GetTimestamp());
        var longest = TimeSpan.Zero;
        foreach (var when in _acknowledged.Select(a => a.When).Where(w => w >= from && w <= to).Order().Append(to))
        {
            var gap = running.Between(last, when);
            longest = gap > longest ? gap : longest;
            last = when;
        }

        return longest;
    }

    public async Task StopAsync()
    {
        await _stop.CancelAsync();
        await Task.WhenAll(_running).WaitAsync(TimeSpan.FromSeconds(60));
    }

    /// <summary>Checks that no write has failed for another reason than a lost connection.</summary>
    public void AssertOnlyConnectionLosses() => Assert.Empty(_failures.Keys.Except([nameof(ConnectionLossException)]));

    /// <summary>Checks that each of the given servers has all acknowledged nodes.</summary>
    public async Task AssertAllWritesOnAsync(IEnumerable<int> servers, ITestEnsemble? other = null)
    {
        foreach (var server in servers)
        {
            await using var client = await GrainKeeperClient.ConnectAsync((other ?? _ensemble).ClientOf(server));
            await client.SyncAsync();
            foreach (var some in _acknowledged.Chunk(ReadsAtOnce))
            {
                var reads = some.Select(a => (a.Path, Read: client.GetDataAsync(a.Path))).ToList();
                foreach (var (path, read) in reads)
                {
                    try
                    {
                        Assert.Equal(ValueOf(path), (await read).Data.ToArray());
                    }
                    catch (NoNodeException)
                    {
                        Assert.Fail($"server {server} has lost the acknowledged node {path}{Environment.NewLine}{_ensemble.Tails}");
                    }
                }
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await Task.WhenAll(_running).WaitAsync(TimeSpan.FromSeconds(60)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _stop.Dispose();
    }

    private async Task WriteAsync(int writer)
    {
        GrainKeeperClient? client = null;
        var number = 0;
        try
        {
            while (!_stop.IsCancellationRequested)
            {
                var path = string.Create(CultureInfo.InvariantCulture, $"/w{writer}-{number++}");
                try
                {
                    if (client is null)
                    {
                        client = await GrainKeeperClient.ConnectAsync(_options, _stop.Token);
                        Interlocked.Increment(ref _sessions);
                    }

                    await client.CreateAsync(path, ValueOf(path));
                    Acknowledge(path);
                    _byWriter.AddOrUpdate(writer, 1, (_, n) => n + 1);

                    await _pace.PauseAsync(_acknowledged.Count);
                }
                catch (SessionExpiredException)
                {
                    _failures.AddOrUpdate(nameof(SessionExpiredException), 1, (_, n) => n + 1);
                    await client!.DisposeAsync();
                    client = null;
                }
                catch (GrainKeeperException e)
                {
                    // The outcome is unknown, so the write does not count as acknowledged.
                    _failures.AddOrUpdate(e.GetType().Name, 1, (_, n) => n + 1);
                }
            }
        }
        catch (OperationCanceledException)
        {
        }
        finally
        {
            if (client is not null)
            {
                await client.DisposeAsync();
            }
        }
    }
}
