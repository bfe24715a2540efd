using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage.ZooKeeper;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Console.Tests.Copies;

/// <summary>Sends random trees through every way to copy. A way reports what it does not keep.</summary>
[Trait("Tier", "Full")]
public sealed class ExactCopyTests : IAsyncLifetime, IDisposable
{
    private const string NotKept = "times, zxids, 1 ephemeral nodes";
    private readonly TemporaryDirectory _directory = new();
    private readonly List<TestSilo> _silos = [];
    private readonly Dictionary<TestSilo, int> _adminPorts = [];
    private int _maxFrame;
    private long? _clientMemory;

    /// <summary>A seed and the servers' <c>jute.maxbuffer</c>.</summary>
    public static IEnumerable<object[]> Cases => Enumerable.Range(1, TestDepth.Of(gate: 2, whole: 20))
        .Select(seed => new object[] { seed, seed % 10 == 0 ? 2_000_000 : seed % 2 == 0 ? 100_000 : 4_096 });

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        foreach (var silo in _silos)
        {
            await silo.DisposeAsync();
        }
    }

    public void Dispose() => _directory.Dispose();

    [Theory]
    [MemberData(nameof(Cases))]
    public async Task Every_way_to_copy_keeps_a_random_tree_or_reports_the_difference(int seed, int maxFrame)
    {
        _maxFrame = maxFrame;
        var generated = new RandomTree(seed, maxFrame).Build();
        var source = await ImportAsync(WriteSnapshot(generated));
        Assert.Equal(Describe(generated, withStats: true), Describe(await TreeAsync(source), withStats: true));

        await using var client = await ConnectAsync(source);
        await client.CreateAsync("/keeper/lock-", mode: CreateMode.EphemeralSequential);
        var original = await TreeAsync(source);
        var restored = await BackUpAndRestoreAsync(source, original);
        await UndoAsync(restored, original);
        await ExportAndImportAsync(source, restored, original);
        await RestoreSnapshotAsync(source, original);
        await MigrateAsync(source, original);
    }

    [Theory]
    [InlineData(1_500_000)]
    [InlineData(8_380_000)]
    public async Task Node_of_up_to_16_MiB_is_restored_by_one_write(int half)
    {
        // Its data and its ACL each fill a request. The memory for clients is the lowest that the servers use.
        (_maxFrame, _clientMemory) = (half + 1_000, ServerLimits.MinClientMemory);
        var source = await StartAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(
            source.ClientOptions with { MaxFrame = _maxFrame });
        await client.CreateAsync("/large", RandomNumberGenerator.GetBytes(half));
        await client.SetAclAsync("/large", LargeAcl.Create(half));
        var original = Describe(await TreeAsync(source), withVersions: true);

        var (target, targetOfSnapshot) = (await StartAsync(), await StartAsync());
        await GkAsync(target, ["restore", "-", "--yes"], (await GkAsync(source, ["backup", "-"])).Output);
        using var http = new HttpClient();
        http.DefaultRequestHeaders.Add("Authorization", "digest super:password");
        using var snapshot = new ByteArrayContent(await http.GetByteArrayAsync(UriOf(source, "snapshot")));
        using var response = await http.PostAsync(UriOf(targetOfSnapshot, "restore"), snapshot);

        Assert.Equal(original, Describe(await TreeAsync(target), withVersions: true));
        Assert.Equal(original, Describe(await TreeAsync(targetOfSnapshot), withVersions: true));
    }

    private Uri UriOf(TestSilo silo, string command) => new($"http://127.0.0.1:{_adminPorts[silo]}/commands/{command}");

    private async Task<TestSilo> BackUpAndRestoreAsync(TestSilo source, DataTree original)
    {
        var (backup, summary) = await GkAsync(source, ["backup", "-"]);
        Assert.EndsWith($"; not kept: {NotKept}\n", summary, StringComparison.Ordinal);
        var target = await StartAsync();
        Assert.Equal(RepeatedRestoreTests.Notice, (await GkAsync(target, ["restore", "-", "--yes"], backup)).Error);
        Assert.Equal(Describe(original, withVersions: true), Describe(await TreeAsync(target), withVersions: true));
        await AssertTokensIncreaseAsync(target, original, 200_000_000);

        // A restore can be repeated, although the quotas exist and are exceeded now.
        await GkAsync(target, ["setquota", "/zzz", "-B", "100"]);
        await GkAsync(target, ["set", "/zzz/over", "other"]);
        await GkAsync(target, ["setquota", "/zzz", "-B", "1"]);
        var highest = $"{original.LastApplied.Value + (1_000_000_000L << 32)}";
        string[] again = ["restore", "-", "--yes", "--overwrite", "--above", highest];
        Assert.Empty((await GkAsync(target, again, backup)).Error);
        Assert.Equal(Describe(original), Describe(await TreeAsync(target)));
        await AssertTokensIncreaseAsync(target, original, 1_000_000_000);
        return target;
    }

    private static async Task UndoAsync(TestSilo silo, DataTree original)
    {
        await using var client = await ConnectAsync(silo);
        var moment = $"0x{(await TreeAsync(silo)).LastApplied.Value:x}";
        await client.DeleteSubtreeAsync(RandomTree.Top);
        await client.CreateAsync(RandomTree.Top, mode: CreateMode.Container);

        // The earlier state exceeds the hard quota.
        var (_, error) = await GkAsync(silo, ["restore", RandomTree.Top, "-r", "--at", moment, "--yes"]);
        Assert.Equal("gk: warning: the restored nodes have new versions, times and zxids\n", error);
        Assert.Equal(Below(RandomTree.Top, Describe(original)), Below(RandomTree.Top, Describe(await TreeAsync(silo))));
    }

    private static async Task ExportAndImportAsync(TestSilo source, TestSilo target, DataTree original)
    {
        var (export, summary) = await GkAsync(source, ["export", "/", "-"]);
        Assert.Equal($"gk: not kept: versions, {NotKept}, quotas, /zookeeper\n", summary);
        await GkAsync(target, ["trees", "create", "second"]);
        Assert.Empty((await GkAsync(target, ["--tree", "second", "import", "-"], export)).Error);
        Assert.Equal(WithoutQuotas(Describe(original)), WithoutQuotas(Describe(await TreeAsync(target, "second"))));

        static IEnumerable<string> WithoutQuotas(List<string> nodes) => nodes.Except(Below("/zookeeper", nodes));
    }

    private async Task RestoreSnapshotAsync(TestSilo source, DataTree original)
    {
        // The target has the same hard quota already.
        var target = await StartAsync();
        await GkAsync(target, ["create", RandomTree.Top]);
        await GkAsync(target, ["setquota", RandomTree.Top, "-N", "1"]);
        using var http = new HttpClient();
        http.DefaultRequestHeaders.Add("Authorization", "digest super:password");
        using var snapshot = new ByteArrayContent(await http.GetByteArrayAsync(UriOf(source, "snapshot")));
        using var response = await http.PostAsync(UriOf(target, "restore"), snapshot);
        using var answer = JsonDocument.Parse(await response.Content.ReadAsStringAsync());
        Assert.Null(answer.RootElement.GetProperty("error").GetString());
        Assert.Equal(
            ["not restored: times, zxids, transaction records, 1 ephemeral nodes"],
            answer.RootElement.GetProperty("warnings").EnumerateArray().Select(w => w.GetString()));
        Assert.Equal(Describe(original, withVersions: true), Describe(await TreeAsync(target), withVersions: true));
        await AssertTokensIncreaseAsync(target, original, 200_000_000);
    }

    private async Task MigrateAsync(TestSilo source, DataTree original)
    {
        var directory = _directory.Below("copy");
        string[] command = ["migrate", "copy", $"127.0.0.1:{source.ClientPort}", directory];
        var (output, error) = await GkAsync(source, [.. command, "--source-auth", TestSilo.Administrator]);
        Assert.Contains("1 ephemeral nodes omitted. Containers and nodes with", output, StringComparison.Ordinal);
        Assert.Contains("/keeper is copied", error, StringComparison.Ordinal);
        Assert.All(Directory.GetFiles(directory, "*", SearchOption.AllDirectories), OutputFileTests.AssertIsPrivate);
        var target = await ImportAsync(directory);
        Assert.Equal(
            Describe(original, withStats: true, withKinds: false),
            Describe(await TreeAsync(target), withStats: true, withKinds: false));
        await AssertTokensIncreaseAsync(target, original, 1);
    }

    /// <summary>Checks that new zxids exceed those of the source, even after further elections there.</summary>
    private static async Task AssertTokensIncreaseAsync(TestSilo silo, DataTree original, int epochs)
    {
        // A new session is a transaction of the present epoch.
        await using var client = await ConnectAsync(silo);
        var epoch = (await TreeAsync(silo)).LastApplied.Epoch.Value;
        Assert.InRange(epoch, original.LastApplied.Epoch.Value + epochs, int.MaxValue);
    }

    private static List<string> Below(string top, List<string> nodes) =>
        nodes.FindAll(n => n.StartsWith(top, StringComparison.Ordinal));

    /// <summary>Returns a line for each node that is neither ephemeral nor the ensemble's own, sorted.</summary>
    private static List<string> Describe(
        DataTree tree, bool withStats = false, bool withKinds = true, bool withVersions = false)
    {
        var lines = new List<string>();
        var pending = new Stack<NodeRef>([tree.Root]);
        while (pending.TryPop(out var node))
        {
            var path = Encoding.UTF8.GetString(node.Path);
            if (path is "/zookeeper/config" or "/zookeeper/trees" || node.Kind == NodeKind.Ephemeral)
            {
                continue;
            }

            var isSystem = path.StartsWith("/zookeeper", StringComparison.Ordinal);
            lines.Add($"{path[..Math.Min(path.Length, 60)]} data {(node.DataIsNull ? "null" : Hash(node.Data))}"
                + $" acl {Hash(node.Acl.Encoded)} next {(isSystem ? 0 : node.InternalCVersion)}"
                + (withKinds ? $" {node.Kind} {node.Ttl}" : string.Empty)
                + (withVersions && !isSystem ? $" {node.Stat.Version} {node.Stat.AVersion}" : string.Empty)
                + (withStats ? $" {node.Stat with { CVersion = 0, NumChildren = 0 }}" : string.Empty));
            foreach (var child in node.Children)
            {
                pending.Push(child);
            }
        }

        lines.Sort(StringComparer.Ordinal);
        return lines;

        static string Hash(ReadOnlySpan<byte> bytes) => Convert.ToHexString(SHA256.HashData(bytes))[..8];
    }

    private static async Task<DataTree> TreeAsync(TestSilo silo, string tree = "root") =>
        (await silo.Services.GetRequiredService<ITreeTransfer>().CopyAsync(tree, CancellationToken.None))!.Tree;

    private static Task<GrainKeeperClient> ConnectAsync(TestSilo silo) => GrainKeeperClient.ConnectAsync(
        silo.ClientOptions with { Credentials = [ClientCredentials.Parse(TestSilo.Administrator)] });

    private static async Task<(string Output, string Error)> GkAsync(TestSilo silo, string[] args, string input = "")
    {
        var (code, output, error) = await Gk.RunAsync(
            silo, ["--auth", TestSilo.Administrator, "--timeout", "60", .. args], input);
        Assert.True(code == 0, $"{string.Join(' ', args)}: {error}");
        return (output, error);
    }

    private string WriteSnapshot(DataTree tree)
    {
        var directory = Directory.CreateDirectory(_directory.Below("zookeeper")).FullName;
        using var file = File.Create(Path.Combine(directory, $"snapshot.{RandomTree.Last.Value:x}"));
        foreach (var chunk in new ZooKeeperSnapshotWriter(ReplicaState.Of(tree)).Chunks())
        {
            file.Write(chunk.Span);
        }

        return directory;
    }

    private Task<TestSilo> ImportAsync(string from) => StartAsync(data =>
    {
        Directory.CreateDirectory(Path.Combine(data, "lost+found"));
        return ZooKeeperImport.RunAsync(from, null, data, TestSilo.Cluster, new ServerId(1));
    });

    private async Task<TestSilo> StartAsync(Func<string, Task>? fill = null)
    {
        var port = LoopbackPorts.Take();
        var silo = await TestSilo.StartNewAsync(withClientPort: true, fill: fill, change: c => c with
        {
            Clients = c.Clients with { AdminPort = port, Memory = _clientMemory },
            Replica = c.Replica with { MaxFrame = _maxFrame, EnforceQuota = true, ContainerCheckInterval = 3_600_000 },
        });
        _silos.Add(silo);
        _adminPorts.Add(silo, port);
        return silo;
    }
}
