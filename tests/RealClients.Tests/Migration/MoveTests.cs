using System.Diagnostics;
using System.Text.Json;
using Xunit.Abstractions;

namespace GrainKeeper.RealClients.Tests.Migration;

/// <summary>Clients keep their sessions, locks and writes while they move between real ZooKeeper servers and this product.</summary>
[Trait("Tier", "Full")]
public sealed class MoveTests(ITestOutputHelper output) : IDisposable
{
    private const int LongestPause = 2_000;
    private const int WritesPerSecond = 5_000;
    private readonly TemporaryDirectory _directory = new();

    /// <summary>
    /// Each case has three values: the number of moves to GrainKeeper, each followed by a move back; the number of nodes of 1,000 bytes, which
    /// are written continuously; and whether ZooKeeper allows <c>reconfig</c>. Without <c>reconfig</c>, ZooKeeper's servers use TLS and SASL.
    /// </summary>
    public static TheoryData<int, int, bool> Moves => TestDepth.IsLong ? new() { { Requested ?? 20, 0, true }, { 3, 1_000_000, true }, { 1, 0, false } } : new() { { 1, 0, true } };

    private static int? Requested => int.TryParse(Environment.GetEnvironmentVariable("GRAINKEEPER_MOVES"), out var moves) ? moves : null;

    public void Dispose() => _directory.Dispose();

    [Theory]
    [Trait("Part", "moves")]
    [MemberData(nameof(Moves))]
    public async Task Clients_keep_locks_and_writes_in_moves_from_ZooKeeper_and_back(int moves, int nodes, bool withReconfig)
    {
        var security = withReconfig ? null : await PeerSecurity.CreateAsync(_directory.Below("certs"));

        // The timeouts of Curator and Patroni must cover the way back, on which each server converts or loads the tree.
        var (sessionTimeout, retryTimeout) = nodes > 0 ? (180, 180) : (40, withReconfig ? 10 : 30);
        var limit = $"maxSessionTimeout={sessionTimeout * 1_000}";
        using var zooKeeper = new ZooKeeperEnsemble(
            _directory.Below("zookeeper"),
            TestDepth.Of(1, 3),
            [limit, "standaloneEnabled=false", .. security?.ZooKeeperSettings ?? ["reconfigEnabled=true"]],
            security?.ZooKeeperProperties,
            heap: nodes > 0 ? 3_000 : 256);
        if (nodes > 0)
        {
            zooKeeper.Replace(LargeTree.Write(_directory.Below("large"), nodes));
        }

        await using var move = await Move.StartAsync(_directory, zooKeeper, TestDepth.Of(2, 3), security, limit);
        await CheckAsync(move, withReconfig);
        await FollowAsync(move);
        if (TestDepth.IsLong)
        {
            await move.GkAsync("migrate", "cancel", "--yes");
            await FollowAsync(move);
        }

        // The clients start only now, because the new servers would accept their sessions before they follow ZooKeeper.
        var hosts = withReconfig ? move.Hosts : move.FilteredHosts;
        using var clients = await MovingClients.StartAsync(hosts);
        await ReadCopyAsync(move);
        using var others = TestDepth.IsLong
            ? await OtherClients.StartAsync(hosts, nodes, WritesPerSecond, sessionTimeout, retryTimeout)
            : null;
        string? slowMove = null;
        for (var number = 1; number <= moves; number++)
        {
            if (number > 1)
            {
                await move.RestartOursAsync();
                await FollowAsync(move);
            }

            // In every second move, servers of both sides are killed at random. With many nodes, the pause is measured instead.
            using (var faults = number % 2 == 0 && nodes == 0 ? new MoveFaults(move, number) : null)
            {
                await CompareAsync(move, withNodes: number == 1 && nodes == 0);
                await clients.WaitForWritesAsync();
                await (withReconfig ? move.SwitchAsync() : move.StopAndSwitchAsync());
            }

            var pause = await clients.WaitForWritesAsync();
            output.WriteLine($"move {number}: longest pause {pause} ms");
            if (TestDepth.IsLong && withReconfig && number == 1)
            {
                // A ZooKeeper server that is restarted after the move must not serve clients again.
                move.ZooKeeper.Kill(1);
                await Assert.ThrowsAsync<TimeoutException>(() => move.ZooKeeper.StartAsync(1));
            }

            if (nodes > 0 && pause >= LongestPause)
            {
                slowMove ??= $"the clients could not write for {pause} ms\n{move.Ours.Output}\n{move.ZooKeeper.Log}";
            }

            await clients.CheckSessionsAsync();
            if (!withReconfig)
            {
                await move.GkAsync("migrate", "back");
                await move.GkAsync("migrate", "back", "--undo");
                await clients.WaitForWritesAsync();
            }

            await move.GoBackAsync();
            output.WriteLine($"way back {number}: longest pause {await clients.WaitForWritesAsync()} ms");
            await clients.CheckSessionsAsync();
        }

        await clients.CheckAsync();
        await (others?.CheckAsync() ?? Task.CompletedTask);
        if (nodes > 0)
        {
            // The copy takes minutes, and fails if a session with ephemeral nodes expires in that time.
            await move.WaitForExpiryAsync();
        }

        await CopyAsync(move);

        // Comes last, so that a long pause does not prevent the checks of locks and data.
        Assert.True(slowMove is null, slowMove);
    }

    /// <summary>Copies ZooKeeper, and reports what that costs its servers.</summary>
    private async Task FollowAsync(Move move)
    {
        var (watch, before) = (Stopwatch.StartNew(), move.ZooKeeper.ProcessorTimes());
        await move.FollowAsync();
        var used = move.ZooKeeper.ProcessorTimes().Zip(before, (now, then) => $"{(now - then).TotalSeconds:0.0}");
        output.WriteLine($"first copy: {watch.Elapsed.TotalSeconds:0.0} s; processor seconds of ZooKeeper's servers: {string.Join(", ", used)}; {(await move.GkAsync("migrate", "status")).Trim()}");
    }

    /// <summary>A read-only client that knows only the new servers reads what was written to ZooKeeper, and cannot write.</summary>
    private static async Task ReadCopyAsync(Move move) =>
        Assert.EndsWith("ok", (await ChildProcess.RunAsync("/usr/bin/python3", [Ensemble.FileOf("kazoo", "readonly.py"), move.Ours.Hosts, "/moving/writes/1", "--copy"])).Trim(), StringComparison.Ordinal);

    /// <summary>Compares both trees, and reports how far the new servers are behind in the meantime.</summary>
    private async Task CompareAsync(Move move, bool withNodes)
    {
        var comparing = move.GkAsync(withNodes ? ["migrate", "compare", "--nodes"] : ["migrate", "compare"]);
        output.WriteLine($"under load: {(await move.GkAsync("migrate", "status")).Trim()}");
        Assert.Contains("equal at 0x", await comparing, StringComparison.Ordinal);
    }

    private static async Task CheckAsync(Move move, bool withReconfig)
    {
        var check = await move.GkAsync("migrate", "check", move.ZooKeeper.Hosts);
        Assert.Contains(withReconfig ? "accepts observers at 127.0.0.1" : "its servers use TLS or SASL between each other: give these settings to 'gk migrate follow'", check, StringComparison.Ordinal);
        Assert.Contains(withReconfig ? "the administrator may replace the servers by reconfig" : "warning  reconfigEnabled is not set", check, StringComparison.Ordinal);
        Assert.Contains(move.Hosts, check, StringComparison.Ordinal);
        Assert.Contains("ensembleTracker(false)", check, StringComparison.Ordinal);
        Assert.Contains("set maxClientCnxns=0 as in ZooKeeper", check, StringComparison.Ordinal);
        Assert.Contains("add them to 4lw.commands.whitelist", check, StringComparison.Ordinal);
        Assert.True(check.Split("warning").Length - 1 == (withReconfig ? 3 : 5), check);
    }

    /// <summary>Copies ZooKeeper's nodes through the client protocol, as is necessary for services that do not have ZooKeeper's data files.</summary>
    private async Task CopyAsync(Move move)
    {
        var copied = JsonDocument.Parse(await move.CopyAsync(_directory.Below("copy"))).RootElement;
        var imported = await ChildProcess.RunAsync("dotnet", [DevEnsemble.ServerProgram, "import", "--from", _directory.Below("copy"), "--data", _directory.Below("imported"), "--id", "1"]);
        Assert.Contains($"Imported {copied.GetProperty("nodes").GetInt32()} nodes", imported, StringComparison.Ordinal);
    }
}
