using System.Globalization;
using System.Text;
using GrainKeeper.Differential.Tests.Wire;
using GrainKeeper.Differential.Tests.Workload;

namespace GrainKeeper.Differential.Tests.Migration;

/// <summary>Imports the data directory of a real ZooKeeper: clients find every node unchanged.</summary>
[Trait("Tier", "Full")]
public sealed class MigrationTests : IDisposable
{
    private const string Administrator = "super:secret";
    private const int Ephemerals = 3;
    private static readonly string SuperDigest = Acls.DigestOf("super", "secret");
    private readonly TemporaryDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    /// <summary>The compression of ZooKeeper's snapshots, the number of new servers, and whether a client copies the nodes.</summary>
    public static TheoryData<string, int, bool> Sources => TestDepth.IsLong
        ? new() { { "", 1, false }, { "gz", 3, false }, { "", 1, true } }
        : new() { { "gz", 3, false } };

    private string Copy => _directory.Below("copy");

    [Theory]
    [MemberData(nameof(Sources))]
    public async Task Imported_nodes_equal_those_of_ZooKeeper_and_numbering_continues(string compression, int servers, bool isCopied)
    {
        var (before, lastZxid) = await FillZooKeeperAsync(compression, isCopied);
        var ours = _directory.Below("ours");
        for (var server = 1; server <= servers; server++)
        {
            await ImportAsync(ours, server, isCopied);
        }

        using var ensemble = await DevEnsemble.StartAsync(
            servers, ours, "extendedTypesEnabled=true", "DigestAuthenticationProvider.superDigest=" + SuperDigest, "znode.container.checkIntervalMs=3600000");
        using var client = new SequentialClient(ensemble.Port(servers), Administrator);
        var after = client.ReadAll();

        Assert.True(before.Count > 150, $"only {before.Count} nodes were compared");
        Assert.Empty(before.Keys.Except(after.Keys));
        Assert.Empty(after.Keys.Except(before.Keys));
        var differences = before.Where(b => b.Key is not ("/zookeeper" or "/zookeeper/config") && after[b.Key] != b.Value)
            .Select(b => $"{b.Key}\n  was {b.Value}\n  is  {after[b.Key]}");
        Assert.Empty(differences);

        // Sequence numbers continue, and no zxid is reused.
        Assert.Equal("/seq/n0000000040", client.Create("/seq/n", flags: 2));
        Assert.True(client.Zxid >> 32 > lastZxid >> 32, $"zxid 0x{client.Zxid:x} comes after 0x{lastZxid:x}");
    }

    private async Task<(SortedDictionary<string, NodeSnapshot> Nodes, long LastZxid)> FillZooKeeperAsync(string compression, bool isCopied)
    {
        using var zooKeeper = await RealZooKeeper.StartAsync(
            _directory.Below("zookeeper"),
            [
                "zookeeper.extendedTypesEnabled=true", "zookeeper.DigestAuthenticationProvider.superDigest=" + SuperDigest,
                "znode.container.checkIntervalMs=3600000", "zookeeper.snapCount=100", "zookeeper.snapshot.compression.method=" + compression,
            ],
            []);
        using var client = new SequentialClient(zooKeeper.Port, Administrator);
        using var owner = new SequentialClient(zooKeeper.Port, Administrator);
        Write(client, owner);
        using (var gone = new SequentialClient(zooKeeper.Port, Administrator))
        {
            gone.Create("/plain/gone", flags: 1);
            gone.Call(Operation.CloseSession, new IndependentJuteWriter());
        }

        var nodes = client.ReadAll();
        Assert.Equal(Ephemerals, nodes.Count(n => n.Value.Stat.EphemeralOwner != 0));
        foreach (var path in nodes.Where(n => n.Value.Stat.EphemeralOwner != 0).Select(n => n.Key).ToList())
        {
            nodes.Remove(path);
        }

        // Clients see a child version that counts two changes for each child created, minus the number of existing children. Without the ephemeral children it is therefore larger by their number.
        var parent = nodes["/eph"];
        nodes["/eph"] = parent with
        {
            Stat = parent.Stat with { NumChildren = 0, CVersion = parent.Stat.CVersion + Ephemerals },
        };

        string[] snapshots = [];
        await Eventually.Is(
            () => (snapshots = Directory.GetFiles(Path.Combine(_directory.Below("zookeeper"), "data", "version-2"), "snapshot.*")).Length > 1, "ZooKeeper writes a snapshot of what was written to it");
        Assert.All(snapshots, s => Assert.Equal(compression == "gz", s.EndsWith(".gz", StringComparison.Ordinal)));
        if (isCopied)
        {
            var (code, _, error) = await Gk.RunAsync(["migrate", "copy", $"127.0.0.1:{zooKeeper.Port}", Copy, "--source-auth", "digest:" + Administrator]);
            Assert.True(code == 0, error);
        }

        return (nodes, client.Zxid);
    }

    private static void Write(SequentialClient client, SequentialClient owner)
    {
        client.Create("/seq", [1]);
        client.Create("/eph");
        client.Create("/plain", Encoding.UTF8.GetBytes("grüße"));
        client.Create("/plain/empty", []);
        client.Create("/plain/größe", [0, 255]);
        client.Create("/plain/large", new byte[500_000]);
        client.Create("/guarded", [2], "digest:" + Acls.DigestOf("u1", "p1"));
        client.Create("/guarded/ip", [3], "ip:10.0.0.0/8");
        for (var i = 0; i < 40; i++)
        {
            client.Create("/seq/n", [(byte)i], flags: 2);
        }

        for (var i = 0; i < 40; i += 3)
        {
            client.Call(Operation.Delete, new IndependentJuteWriter().Text($"/seq/n{i:d10}").Int(-1));
        }

        for (var i = 0; i < Ephemerals; i++)
        {
            owner.Create($"/eph/{i}", flags: 1);
        }

        client.Call(Operation.CreateContainer, SequentialClient.CreateRecord("/box", [4], SequentialClient.Open, 4));
        client.Create("/box/child");
        client.Call(Operation.CreateContainer, SequentialClient.CreateRecord("/box/never-used", null, SequentialClient.Open, 4));
        client.Call(Operation.CreateTtl, SequentialClient.CreateRecord("/ttl", [5], SequentialClient.Open, 5, 3_600_000));
        client.Call(Operation.CreateTtl, SequentialClient.CreateRecord("/ttl/n", [6], SequentialClient.Open, 6, 7_200_000));
        client.Create("/zookeeper/quota/plain");
        client.Create("/zookeeper/quota/plain/zookeeper_limits", Encoding.ASCII.GetBytes("count=1000,bytes=10000000"));
        client.Create("/zookeeper/quota/plain/zookeeper_stats", Encoding.ASCII.GetBytes("count=0,bytes=0"));
        for (var i = 0; i < 120; i++)
        {
            var path = string.Create(CultureInfo.InvariantCulture, $"/plain/{i}");
            client.Create(path, BitConverter.GetBytes(i));
            client.Call(Operation.SetData, new IndependentJuteWriter().Text(path).Bytes(BitConverter.GetBytes(-i)).Int(0));
            if (i % 4 == 0)
            {
                client.Call(Operation.SetAcl, SequentialClient.WriteAcl(new IndependentJuteWriter().Text(path), "digest:" + Acls.DigestOf("u2", "p2")).Int(0));
            }
        }

        client.Call(Operation.Multi, Multi(
            (Operation.Create, SequentialClient.CreateRecord("/multi", [7], SequentialClient.Open, 0)),
            (Operation.SetData, new IndependentJuteWriter().Text("/multi").Bytes([8]).Int(0)),
            (Operation.Check, new IndependentJuteWriter().Text("/multi").Int(1)),
            (Operation.Delete, new IndependentJuteWriter().Text("/plain/empty").Int(0))));
        client.Create("/plain/last");
    }

    private static IndependentJuteWriter Multi(params (int Type, IndependentJuteWriter Record)[] parts)
    {
        var multi = new IndependentJuteWriter();
        foreach (var (type, record) in parts)
        {
            multi.Int(type).Bool(false).Int(-1).Raw(record.ToArray());
        }

        return multi.Int(-1).Bool(true).Int(-1);
    }

    private async Task ImportAsync(string ensemble, int server, bool isCopied)
    {
        var number = server.ToString(CultureInfo.InvariantCulture);
        var output = await ChildProcess.RunAsync("dotnet", [
            DevEnsemble.ServerProgram, "import", "--from", isCopied ? Copy : Path.Combine(_directory.Below("zookeeper"), "data"), "--data", Path.Combine(ensemble, number), "--id", number,
        ]);
        Assert.Contains(isCopied ? "Dropped 0 sessions and 0 ephemeral nodes." : $"Dropped 2 sessions and {Ephemerals} ephemeral nodes.", output, StringComparison.Ordinal);
    }
}
