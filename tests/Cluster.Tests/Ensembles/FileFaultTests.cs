using System.Text.Json;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Damages the files of server 2. It has acknowledged a write together with server 1, which 3 lacks.</summary>
[Trait("Tier", "Full")]
public sealed class FileFaultTests : IAsyncLifetime
{
    private static readonly int[][] Orders = [[2, 3, 1], [3, 2, 1], [1, 2, 3], [2, 1, 3], [1, 3, 2], [3, 1, 2]];

    /// <summary>A file of the replica, with one that has no effect on it. A pattern means its last match.</summary>
    private static readonly string[][] Kinds =
    [
        ["trees/root/log.*", "ensemble.dynamic"],
        ["trees/root/acceptedEpoch", "trees/.acceptor/acceptor-*"],
        ["trees/root/history", "generation"],
        ["trees/root/extent", "trees/.acceptor/horizon"],
        ["trees/root/currentEpoch", "trees/.acceptor/extent"],
        ["trees/root/server", "trees/.acceptor/incarnation"],
        ["trees/root/snapshot.*", "trees/ensemble.dynamic.copy"],
        ["trees/root/incarnation", "generation.copy"],
    ];

    private MiniCluster _cluster = null!;

    public async Task InitializeAsync()
    {
        _cluster = await Ensemble.StartAsync(3, c => c with
        {
            Replica = c.Replica with { Reconfiguration = true, SkipAcl = true },
        });
        await _cluster.WaitForLeaderAsync();
        await using (var client = await _cluster.ConnectAsync(1))
        {
            var ports = LoopbackPorts.Take(3);
            await client.ReconfigureAsync($"server.4=127.0.0.1:{ports[0]}:{ports[1]}:observer;{ports[2]}", null);
        }

        await _cluster.WaitUntilSynchronizedAsync();
        _cluster[2].Services.GetRequiredService<TreeHosts>().BeginSnapshot("root");
        await Eventually.Is(() => Find("trees/root/snapshot.0*") is not null, "a snapshot");
        await _cluster.StopAsync(3);
        await _cluster.WaitForLeaderAsync();
        await using var writer = await _cluster.ConnectAsync(1);
        await writer.CreateAsync("/acknowledged", Enumerable.Repeat((byte)'x', 8_000).ToArray());
    }

    public async Task DisposeAsync() => await _cluster.DisposeAsync();

    [Fact]
    public async Task Any_fault_in_any_file_of_a_minority_loses_nothing_and_needs_no_command()
    {
        await StopAllAsync();
        var files = _cluster.Ids.SelectMany(id => Directory.GetFiles(DataOf(id), "*", SearchOption.AllDirectories))
            .ToDictionary(path => path, File.ReadAllBytes);
        var cases = from kind in Kinds
                    from fault in Enum.GetValues<FileFault>()
                    from order in Orders
                    select (kind, fault, order);
        foreach (var (kind, fault, order) in TestDepth.Of([.. cases], every: 61))
        {
            Restore(files);
            Array.ForEach(kind, pattern => fault.ApplyTo(Find(pattern)!));
            var error = await Record.ExceptionAsync(() => StartAndCheckAsync(order));
            Assert.True(error is null, $"{fault} {string.Join(", ", kind)}, starts {string.Concat(order)}: {error}");
            foreach (var id in order)
            {
                await _cluster.KillAsync(id);
            }
        }
    }

    [Fact]
    public async Task Running_server_repairs_its_files_before_a_start_needs_them()
    {
        string[] others = ["ensemble.dynamic", "generation", "trees/.acceptor/acceptor-*"];
        var paths = Kinds.Select(kind => kind[0]).Concat(others).Select(pattern => Find(pattern)!).ToList();
        await _cluster.WaitUntilSynchronizedAsync();
        paths.ForEach(path => FileFault.BitFlipped.ApplyTo(path));
        var log = paths[0];

        _cluster[2].Services.GetRequiredService<FileVerification>().BeginPass();
        await Eventually.Is(() => !File.Exists(log), () => $"{_cluster[2].Log}", Ensemble.TimeoutMilliseconds);

        await StopAllAsync();
        await _cluster.StartAsync(2, 3);
        await _cluster.WaitForLeaderAsync();
        Assert.Equal(["acknowledged", "zookeeper"], await _cluster.ChildrenAsync(3, "/"));
        Assert.DoesNotContain("damaged", $"{_cluster[2].Log}", StringComparison.Ordinal);
    }

    [Fact]
    public async Task Write_that_the_leader_lacks_is_set_aside_and_can_be_exported()
    {
        // Without its extent and the mark of it, server 2 cannot know that its log was longer.
        await StopAllAsync();
        FileFault.Truncated.ApplyTo(Find("trees/root/log.*")!);
        Assert.Equal(1, (await Gk.RunAsync(["log", "list", DataOf(2)])).Code);
        FileFault.Removed.ApplyTo(Find("trees/root/extent")!);
        Assert.Equal(1, (await Gk.RunAsync(["log", "list", DataOf(2)])).Code);
        FileFault.Removed.ApplyTo(Find("trees/root/has-extent.lock")!);
        await _cluster.StartAsync(2, 3);
        await _cluster.WaitForLeaderAsync();
        await _cluster.StartAsync(1);
        await _cluster.WaitForLeaderAsync();
        await _cluster.WaitForFullMeshAsync();

        var (_, _, warning) = await Gk.RunAsync(_cluster.Address("status"));
        var (code, output, _) = await Gk.RunAsync(["log", "export", DataOf(1), "-", "--remove"]);

        Assert.Contains("server 1: writes that may have been acknowledged", warning, StringComparison.Ordinal);
        Assert.Equal(0, code);
        var line = JsonSerializer.Deserialize<Dictionary<string, string>>(output)!;
        Assert.Equal(("/acknowledged", new string('x', 8_000)), (line["path"], line["data"]));
        await Eventually.Is(
            async () => (await _cluster[1].StatusAsync()).SetAsideWarning is null,
            () => _cluster.Describe(),
            Ensemble.TimeoutMilliseconds);
    }

    private async Task StartAndCheckAsync(int[] order)
    {
        await _cluster.StartAsync(order[0]);
        await _cluster.StartAsync(order[1]);
        await Eventually.Is(
            async () => (await _cluster.StatusAsync())
                .Any(s => s.Phase == ServerPhase.Broadcast || s.Damage is not null),
            () => _cluster.Describe(),
            Ensemble.TimeoutMilliseconds);
        await _cluster.StartAsync(order[2]);
        await _cluster.WaitForLeaderAsync();
        foreach (var id in order)
        {
            Assert.Equal(["acknowledged", "zookeeper"], await _cluster.ChildrenAsync(id, "/"));
        }

        Assert.All(await _cluster.StatusAsync(), s => Assert.Null(s.Damage ?? s.SetAsideWarning));
        await Eventually.Is(
            () => order.Select(id => File.ReadAllText(Path.Combine(DataOf(id), "ensemble.dynamic")))
                .Distinct().Count() == 1,
            "the same server list");
    }

    private async Task StopAllAsync()
    {
        foreach (var id in _cluster.Running.Select(s => s.Id).ToList())
        {
            await _cluster.StopAsync(id);
        }
    }

    private void Restore(Dictionary<string, byte[]> files)
    {
        _cluster.Ids.ToList().ForEach(id => Directory.Delete(DataOf(id), recursive: true));
        foreach (var (path, bytes) in files)
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.WriteAllBytes(path, bytes);
        }
    }

    private string DataOf(int id) => _cluster.ConfigurationOf(id).DataDirectory;

    private string? Find(string pattern) => Directory.GetFiles(DataOf(2), pattern).Max(StringComparer.Ordinal);
}
