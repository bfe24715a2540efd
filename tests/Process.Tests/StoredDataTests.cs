using System.Text;
using System.Text.RegularExpressions;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>Opens the data directories and backups in <c>tests/Fixtures</c>, which each release has written.</summary>
[Trait("Tier", "Full")]
public sealed partial class StoredDataTests
{
    private const string Administrator = "digest:super:secret";
    private const string ServerList = "/zookeeper/config";
    private const string TreeList = "/zookeeper/trees";

    private static readonly string[] Trees = ["root", "other"];

    // The fixtures have a session of one hour.
    private static readonly string[] Settings =
    [
        "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=", "reconfigEnabled=true",
        "maxSessionTimeout=3600000", "log.segmentBytes=65536",
    ];

    public static TheoryData<string> Releases => [.. Fixtures.Releases];

    public static TheoryData<string, string> Directories
    {
        get
        {
            TheoryData<string, string> all = [];
            foreach (var release in Fixtures.Releases)
            {
                all.Add(release, "data");
                if (Fixtures.IsSince(release, "0.5.0"))
                {
                    all.Add(release, "recovered");
                }
            }

            return all;
        }
    }

    [Fact]
    public void Each_release_has_a_fixture()
    {
        Assert.Superset(
            Enumerable.Range(1, 11).Select(minor => $"0.{minor}.0").ToHashSet(), Fixtures.Releases.ToHashSet());
        Assert.All(Fixtures.Releases, release => Assert.True(
            File.Exists(Fixtures.PathOf(release, "data.tar.gz")),
            $"{release} has no fixture: run tests/Fixtures/freeze.py {release} COMMIT"));
    }

    [Theory]
    [MemberData(nameof(Directories))]
    public async Task Data_directories_open_whole_accept_writes_and_open_again(string release, string archive)
    {
        await using var ensemble = new Ensemble(3, Settings);
        Fixtures.Extract(release, archive, ensemble.Root);
        ChangeAddresses(ensemble);
        var frozen = Trees.ToDictionary(tree => tree, tree => FrozenNode.Load(ensemble.Root, tree));

        await ensemble.StartAllAsync();
        await AssertContentAsync(ensemble, frozen);

        Dictionary<string, List<FrozenNode>> written = [];
        await CommitInBothTreesAsync(ensemble, "/committed");
        foreach (var tree in Trees)
        {
            await using var client = await ConnectAsync(ensemble, tree, 1);
            var late = frozen[tree].Single(node => node.Path == "/late");
            await AssertNextSequenceAsync(client, late);
            var changed = await client.SetDataAsync(late.Path, "new"u8.ToArray(), late.Stat.Version);
            Assert.Equal(late.Stat.Version + 1, changed.Version);
            Assert.True(changed.Mzxid > frozen[tree].Max(node => Math.Max(node.Stat.Mzxid, node.Stat.Pzxid)));
            written[tree] = await FrozenNode.ReadAsync(client);
            Assert.Contains(written[tree], node => node.Path == "/committed");
        }

        await Task.WhenAll(ensemble.Ids.Select(ensemble.KillAsync));
        await ensemble.StartAllAsync();
        await AssertContentAsync(ensemble, written);
    }

    [Theory]
    [MemberData(nameof(Releases))]
    public async Task Backup_is_intact_and_restores_all_that_it_has(string release)
    {
        using var folder = new TemporaryDirectory();
        Fixtures.Extract(release, "data", folder.Path);
        await using var ensemble = new Ensemble(1, Settings);
        await ensemble.StartAllAsync();

        if (Fixtures.IsSince(release, "0.2.0"))
        {
            var backup = Fixtures.Decompress(release, "backup.gk", folder.Path);
            Assert.Contains(" is intact: ", await RunAsync(ensemble, "verify", backup), StringComparison.Ordinal);

            // Without --above, the result would depend on the clock of the machine that made the fixture.
            await RunAsync(ensemble, "restore", backup, "--yes", "--above", "0x4700000012");
        }
        else
        {
            await RunAsync(ensemble, "trees", "create", "other");
            foreach (var tree in Trees)
            {
                var export = Fixtures.Decompress(release, tree + ".jsonl", folder.Path);
                await RunAsync(ensemble, "--tree", tree, "import", export);
            }
        }

        foreach (var tree in Trees)
        {
            await using var client = await ConnectAsync(ensemble, tree, 1);
            var frozen = FrozenNode.Load(folder.Path, tree);
            AssertSame(
                Restorable(release, frozen.Where(node => node.Kind != NodeKind.Ephemeral)),
                Restorable(release, await FrozenNode.ReadAsync(client)));
            if (Fixtures.IsSince(release, "0.4.0"))
            {
                await AssertNextSequenceAsync(client, frozen.Single(node => node.Path == "/early"));
            }
        }
    }

    /// <summary>Omits what the backups of a release do not have: quotas before 0.4.0, versions before 0.8.0.</summary>
    private static IEnumerable<FrozenNode> Restorable(string release, IEnumerable<FrozenNode> nodes) => nodes
        .Where(node => !node.Path.StartsWith("/zookeeper", StringComparison.Ordinal)
            || (Fixtures.IsSince(release, "0.4.0") && node.Path.EndsWith("_limits", StringComparison.Ordinal)))
        .Select(node => node with
        {
            Stat = Fixtures.IsSince(release, "0.8.0")
                ? new Stat { Version = node.Stat.Version, AVersion = node.Stat.AVersion }
                : default,
        });

    /// <summary>Moves the servers to the ports of this test, by the steps of the manual.</summary>
    private static void ChangeAddresses(Ensemble ensemble)
    {
        foreach (var file in ensemble.Ids.Select(n => Path.Combine(ensemble.DataOf(n), "ensemble.dynamic")))
        {
            File.WriteAllText(file, WithPortsOf(ensemble, File.ReadAllText(file)));
        }
    }

    private static string WithPortsOf(Ensemble ensemble, string list) => ServerLine().Replace(list, line =>
    {
        var n = line.Groups[1].Value[0] - '0';
        return $"server.{n}=127.0.0.1:{ensemble.SiloPort(n)}:{ensemble.GatewayPort(n)}:participant;"
            + $"127.0.0.1:{ensemble.ClientPort(n)}";
    });

    private static async Task AssertContentAsync(Ensemble ensemble, Dictionary<string, List<FrozenNode>> expected)
    {
        foreach (var (server, tree) in ensemble.Ids.SelectMany(n => Trees.Select(tree => (n, tree))))
        {
            await using var client = await ConnectAsync(ensemble, tree, server);
            var paths = expected[tree].Select(node => node.Path).ToHashSet();
            var nodes = await FrozenNode.ReadAsync(client);

            // Only early releases list this node among the children of its parent.
            nodes.AddRange(paths.Contains(TreeList) ? await FrozenNode.ReadAsync(client, TreeList) : []);

            // A later version may add its own nodes below the server list.
            nodes.RemoveAll(n => n.Path.StartsWith(ServerList, StringComparison.Ordinal) && !paths.Contains(n.Path));
            AssertSame(Comparable(expected[tree]), Comparable(nodes));

            // The leader writes the new addresses to the server list. Only an export has listed the other tree.
            IEnumerable<FrozenNode> Comparable(List<FrozenNode> all) => all
                .Where(node => tree == "root" || !node.Path.StartsWith("/zookeeper", StringComparison.Ordinal))
                .Select(node => node.Path == "/zookeeper" ? node with { Stat = default } : node)
                .Select(node => node.Path != ServerList ? node : node with
                {
                    Data = WithPortsOf(ensemble, Encoding.UTF8.GetString(Convert.FromBase64String(node.Data)))
                        .Split("version=")[0],
                    Stat = default,
                });
        }
    }

    private static void AssertSame(IEnumerable<FrozenNode> expected, IEnumerable<FrozenNode> actual)
    {
        var (wanted, found) = (expected.ToList(), actual.ToList());
        List<string> differences =
        [
            .. wanted.Except(found).Select(node => $"missing: {node}"),
            .. found.Except(wanted).Select(node => $"unexpected: {node}"),
        ];
        Assert.True(differences.Count == 0, string.Join('\n', differences));
    }

    private static async Task AssertNextSequenceAsync(GrainKeeperClient client, FrozenNode parent)
    {
        var created = await client.CreateAsync(parent.Path + "/item-", mode: CreateMode.PersistentSequential);
        Assert.Equal($"{parent.Path}/item-{parent.Sequence:D10}", created.Path);
    }

    /// <summary>Commits by Paxos Commit, which needs the files of the acceptors.</summary>
    private static async Task CommitInBothTreesAsync(Ensemble ensemble, string path)
    {
        await using var client = await ConnectAsync(ensemble, "root", 1);
        var create = new TreeOperation.Create(path, "both"u8.ToArray());
        await using var transaction =
            await client.Transactions.BeginAsync(new TransactionSettings { Protocol = CommitProtocol.PaxosCommit });
        await transaction.Tree("root", create).Tree("other", create).CommitOrThrowAsync();
    }

    private static async Task<GrainKeeperClient> ConnectAsync(Ensemble ensemble, string tree, int server)
    {
        var client = await GrainKeeperClient.ConnectAsync(
            ensemble.ClientOf(server) with { Tree = tree, Credentials = [ClientCredentials.Parse(Administrator)] });
        await client.SyncAsync();
        return client;
    }

    private static async Task<string> RunAsync(Ensemble ensemble, params string[] command)
    {
        var (code, output, error) = await Gk.RunAsync(
        [
            "--server", $"127.0.0.1:{ensemble.GatewayPort(1)}", "--cluster", "process-tests", "--auth", Administrator,
            "--timeout", "120", .. command,
        ]);
        Assert.True(code == 0, error);
        return output;
    }

    [GeneratedRegex(@"server\.([1-3])=127\.0\.0\.1:\d+:\d+:participant;127\.0\.0\.1:\d+")]
    private static partial Regex ServerLine();
}
