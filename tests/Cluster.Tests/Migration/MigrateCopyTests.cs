using GrainKeeper.Client;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Storage.ZooKeeper;

namespace GrainKeeper.Cluster.Tests.Migration;

/// <summary>Tests copying the nodes of a ClickHouse Keeper through its client protocol.</summary>
[Trait("Tier", "Full")]
public sealed class MigrateCopyTests : IDisposable
{
    private const string Blocks = "/clickhouse/block_numbers/all";
    private readonly TemporaryDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    /// <summary>After a conversion from ZooKeeper, Keeper shows ZooKeeper's number of creates as cversion, and adds one for each later create and delete.</summary>
    [Fact]
    public async Task Sequence_numbers_of_a_Keeper_that_came_from_ZooKeeper_never_occur_again()
    {
        using var keeper = new FakeZooKeeper(new Dictionary<string, FakeNode>
        {
            ["/keeper"] = new(), ["/keeper/api_version"] = new("1"), ["/clickhouse"] = new(), ["/clickhouse/block_numbers"] = new(), [Blocks] = new("data", CVersion: 1_000_000), ["/clickhouse/replicas"] = new("two"),
        });
        string[] command = ["migrate", "copy", keeper.Address, _directory.Path];
        Assert.Equal(0, (await Gk.RunAsync(command)).Code);
        var (code, _, error) = await Gk.RunAsync(command);
        Assert.Equal((1, 1), (code, keeper.Sessions));
        Assert.Contains("version-2 exists: move it away", error, StringComparison.Ordinal);

        await using var silo = await TestSilo.StartNewAsync(fill: data => ZooKeeperImport.RunAsync(_directory.Path, null, data, TestSilo.Cluster, new ServerId(1)));
        await using var client = await GrainKeeperClient.ConnectAsync(silo.ClientOptions);
        Assert.Equal(Blocks + "/block-0001000000", (await client.CreateAsync(Blocks + "/block-", mode: CreateMode.PersistentSequential)).Path);
        Assert.Equal("two"u8.ToArray(), (await client.GetDataAsync("/clickhouse/replicas")).Data.ToArray());
        Assert.Null(await client.ExistsAsync("/keeper"));
    }
}
