using GrainKeeper.Client;
using GrainKeeper.Client.Bulk;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Tests;

/// <summary>Commands on many nodes or quotas. The server accepts requests of 64 KiB.</summary>
[Trait("Tier", "Full")]
public sealed class CommandGrowthTests : IAsyncLifetime
{
    private TestSilo _silo = null!;
    private GrainKeeperClient _client = null!;

    public async Task InitializeAsync()
    {
        _silo = await TestSilo.StartNewAsync(
            change: c => c with { Replica = c.Replica with { EnforceQuota = true, MaxFrame = 65_536 } });
        _client = await GrainKeeperClient.ConnectAsync(_silo.ClientOptions with { MaxFrame = 65_536 });
    }

    public async Task DisposeAsync()
    {
        await _client.DisposeAsync();
        await _silo.DisposeAsync();
    }

    [Fact]
    public async Task Undo_does_not_wait_for_each_ACL_or_each_permission()
    {
        string[] nodes = ["/shop", .. Enumerable.Range(0, 599).Select(i => $"/shop/k{i}")];
        await LoadAsync(nodes, "right");
        var other = new AclList([new AclEntry(Permissions.All & ~Permissions.Delete, "world", "anyone")]);

        await using var link = new PortForward(_silo.GatewayPort);
        var trips = await link.CountRoundTripsAsync(async () =>
        {
            var before = $"0x{_client.LastZxid:x}";
            await Task.WhenAll(nodes.Select(node => _client.SetDataAsync(node, "wrong")));
            await Task.WhenAll(nodes.Select(node => _client.SetAclAsync(node, other)));
            Assert.Equal(
                "0 created, 600 changed, 0 deleted, 600 ACLs replaced\n",
                await GkAsync(link.Port, "restore", "-r", "/shop", "--at", before, "--yes"));
            await _client.SyncAsync();
        });

        Assert.InRange(trips, 1, nodes.Length - 1);
        Assert.Equal(
            ("right", AclList.Open),
            (await _client.GetTextAsync("/shop/k7"), (await _client.GetAclAsync("/shop/k7")).Acl));
    }

    [Fact]
    public async Task Quotas_are_listed_in_few_requests_and_an_undo_reads_only_its_own()
    {
        string[] tenants = [.. Enumerable.Range(1_000, 900).Select(i => $"/tenant{i}")];
        await LoadAsync(["/limit", .. tenants], "5");
        await Task.WhenAll(tenants.Select(tenant => _client.CreateAsync("/zookeeper/quota" + tenant)));
        await Task.WhenAll(
            from tenant in tenants
            from name in new[] { "stats", "limits" }
            select _client.CreateAsync($"/zookeeper/quota{tenant}/zookeeper_{name}", "count=9,bytes=-1"u8.ToArray()));

        await using var link = new PortForward(_silo.GatewayPort);
        var listing = await link.CountRoundTripsAsync(async () =>
            Assert.Equal(tenants, (await GkAsync(link.Port, "listquota")).Split().Where(word => word is ['/', ..])));
        var undoing = await link.CountRoundTripsAsync(async () =>
        {
            var before = $"0x{_client.LastZxid:x}";
            await _client.SetDataAsync("/limit", "wrong");
            await GkAsync(link.Port, "restore", "/limit", "--at", before, "--yes");
            await _client.SyncAsync();
        });

        Assert.InRange(Math.Max(listing, undoing), 1, 40);
        Assert.Equal("5", await _client.GetTextAsync("/limit"));
    }

    [Fact]
    public async Task Deletion_of_long_paths_keeps_its_requests_below_the_limit_of_the_server()
    {
        await LoadAsync(["/jobs", .. Enumerable.Range(0, 1_000).Select(i => $"/jobs/{new string('j', 150)}{i}")], "");

        await GkAsync(_silo.GatewayPort, "deleteall", "/jobs", "--yes");

        Assert.Null(await _client.ExistsAsync("/jobs", consistency: ReadConsistency.Linearizable));
    }

    private async Task LoadAsync(IEnumerable<string> paths, string text) => await _client.BulkLoadAsync(
        paths.Select(path => new BulkNode(path, System.Text.Encoding.UTF8.GetBytes(text))).ToAsyncEnumerable());

    private static async Task<string> GkAsync(int port, params string[] args)
    {
        var (code, output, error) = await SharedSilo.RunAsync($"127.0.0.1:{port}", args);
        Assert.True(code == 0, error);
        return output;
    }
}
