using System.Globalization;
using GrainKeeper.Client;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests.Harness;

/// <summary>
/// Kills servers of one ensemble at random while clients always have writes in flight: usually one server at a time, sometimes two or all, and some again while they restart.
/// The seed determines the victims and the number of writes between the kills.
/// </summary>
/// <param name="seed">The seed.</param>
/// <param name="pause">The time in ms between a client's writes. In a long series, most of the processor time is needed by restarting servers.</param>
/// <param name="output">Receives a line for each kill.</param>
internal sealed class KillRun(int seed, int pause, ITestOutputHelper output)
{
    /// <summary>The maximum number of planned kills per ensemble, so that its nodes can still be compared at the end.</summary>
    public const int MaxKills = 40;

    /// <summary>
    /// The maximum number of additional kills if the planned ones have interrupted too few calls. This happens in a
    /// long series, because the clients pause between their writes.
    /// </summary>
    private const int More = 40;

    private const int WriterCount = 6;
    private const int UnderWay = 50;
    private const int StatsAtOnce = 500;
    private const int StatEvery = 20;

    private static readonly TimeSpan LongWait = TimeSpan.FromSeconds(4);
    private static readonly TimeSpan Before = TimeSpan.FromSeconds(2);

    private readonly DiagnosticJournal _diagnosticJournal = new();
    private readonly Random _random = new(seed);
    private readonly List<ExactlyOnceWriter> _writers = [];

    /// <summary>The number of killed servers.</summary>
    public int Kills { get; private set; }

    /// <summary>The number of killed leaders.</summary>
    public int Leaders { get; private set; }

    /// <summary>The number of calls in flight at servers when they were killed.</summary>
    public int CallsHit { get; private set; }

    /// <summary>The number of acknowledged writes, each applied once and in order.</summary>
    public int Acknowledged => _writers.Sum(w => w.Made);

    /// <summary>The longest time for which a client received no response.</summary>
    public TimeSpan LongestWait => _writers.Max(w => w.LongestWait);

    /// <summary>Kills servers until the given numbers of kills and of interrupted calls are reached. Then compares the state of the servers with the responses to the clients.</summary>
    public async Task RunAsync(int kills, int calls)
    {
        // Every second ensemble takes snapshots and purges its log continuously.
        await using var ensemble = new Ensemble(3, seed % 2 == 0 ? [] : ["snapCount=5000", "log.segmentBytes=1000000"]) { LineReceived = (server, line) => _diagnosticJournal.Add($"server {server}", line) };
        await ensemble.StartAllAsync();
        try
        {
            for (var n = 0; n < WriterCount; n++)
            {
                var options = ensemble.ClientOfAll() with
                {
                    SessionTimeout = TimeSpan.FromSeconds(30),
                    QueueTimeout = TimeSpan.FromMinutes(2),
                    Logger = _diagnosticJournal.LoggerOf($"client {n}"),
                };
                _writers.Add(new ExactlyOnceWriter(await GrainKeeperClient.ConnectAsync(options), n, UnderWay, pause));
                await _writers[n].StartAsync();
            }

            for (var round = 1; Kills < Math.Min(kills, MaxKills) || (CallsHit < calls && Kills < MaxKills + More); round++)
            {
                await KillAsync(ensemble, round);
            }

            await ensemble.AllServeAsync();
            foreach (var writer in _writers)
            {
                await writer.StopAsync();
            }

            await CompareAsync(ensemble);
        }
        finally
        {
            await Task.WhenAll(_writers.Select(w => w.DisposeAsync().AsTask()));
            Explain();
        }
    }

    /// <summary>Prints the log of servers and clients during a long wait. Such waits are rare, and the seed does not reproduce them.</summary>
    private void Explain()
    {
        if (_writers.MaxBy(w => w.LongestWait) is { } writer && writer.LongestWait > LongWait)
        {
            var over = writer.LongestWaitEndedAt;
            output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{writer.Parent} waited {writer.LongestWait.TotalSeconds:0.0} s, until {over:HH:mm:ss.fff}:"));
            output.WriteLine(_diagnosticJournal.Between(over - writer.LongestWait - Before, over));
        }
    }

    private async Task KillAsync(Ensemble ensemble, int round)
    {
        await MoreAsync(ensemble, _random.Next(1, 4) * UnderWay);
        var victims = Victims(ensemble, round);
        var leader = ensemble.Leader();
        var calls = _writers.Where(w => w.Client is { State: ClientState.Connected } client && victims.Contains(client.Server)).SelectMany(w => w.Open).ToList();
        await Task.WhenAll(victims.Select(ensemble.KillAsync));
        var hit = calls.Count(c => !c.IsCompleted);
        Kills += victims.Length;
        Leaders += victims.Contains(leader ?? 0) ? 1 : 0;
        CallsHit += hit;
        var kill = string.Create(CultureInfo.InvariantCulture, $"kill {Kills}: server {string.Join(" and ", victims)}, {hit} calls in flight");
        output.WriteLine(kill);
        _diagnosticJournal.Add("test", kill);
        if (victims.Length == 1)
        {
            await MoreAsync(ensemble, UnderWay);
        }

        Array.ForEach(victims, v => ensemble.Start(v));
        if (round % 4 == 0)
        {
            await Task.Delay(_random.Next(1_500));
            await ensemble.KillAsync(victims[0]);
            Kills++;
            ensemble.Start(victims[0]);
        }

        // Only every third round waits for all servers. In the other rounds, the next server may be killed before the restarted one serves.
        if (round % 3 == 1)
        {
            await ensemble.AllServeAsync();
        }
    }

    /// <summary>Selects the servers to kill: usually one to which a writer is connected, in every fifth round two servers, and in every tenth round all.</summary>
    private int[] Victims(Ensemble ensemble, int round)
    {
        if (round % 5 != 0)
        {
            return [_writers[_random.Next(WriterCount)].Client.Server is > 0 and var connected ? connected : _random.Next(1, ensemble.Count + 1)];
        }

        int[] all = [.. ensemble.Ids];
        _random.Shuffle(all);
        return round % 10 == 0 ? all : all[..2];
    }

    /// <summary>Waits until every writer has completed the given number of further calls, or until one has failed.</summary>
    private async Task MoreAsync(Ensemble ensemble, int calls)
    {
        var goals = _writers.ConvertAll(w => w.Made + calls);
        await Eventually.Is(
            () => _writers.Exists(w => w.Failed) || _writers.Zip(goals).All(w => w.First.Made >= w.Second), $"each writer has made {calls} more calls", 120_000, () => ensemble.Tails);
        foreach (var failed in _writers.Where(w => w.Failed))
        {
            await failed.StopAsync();
        }
    }

    /// <summary>Checks that every server has the state that the clients' responses imply, with each write applied once and in order, and that all servers are equal.</summary>
    private async Task CompareAsync(Ensemble ensemble)
    {
        List<Core.Jute.Stat?>? first = null;
        foreach (var server in ensemble.Ids)
        {
            await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(server));
            await client.SyncAsync();
            var stats = new List<Core.Jute.Stat?>();
            foreach (var writer in _writers)
            {
                var there = await client.GetChildrenAsync(writer.Parent);
                Assert.Equal(writer.Names.Order(StringComparer.Ordinal), there.Names.Order(StringComparer.Ordinal));
                Assert.Equal(writer.Made / 2, there.Stat.Version);
                stats.Add(there.Stat);
                foreach (var some in writer.Names.Where((_, i) => i % StatEvery == 0).Chunk(StatsAtOnce))
                {
                    stats.AddRange(await Task.WhenAll(some.Select(name => client.ExistsAsync($"{writer.Parent}/{name}"))));
                }
            }

            first ??= stats;
            Assert.Equal(first, stats);
        }
    }
}
