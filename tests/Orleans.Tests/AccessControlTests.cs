using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Tree;
using GrainKeeper.Orleans.Nodes;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests which clients can read and change the providers' data.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class AccessControlTests(GrainKeeperFixture grainKeeperFixture)
{
    [Fact]
    public async Task Default_ACL_of_the_client_applies_to_the_data_and_its_ancestors()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(
            grainKeeperFixture.Server.ClientOptions with { DefaultAcl = AclList.Inherited });
        var (top, acl) = ($"/{Guid.NewGuid():N}", new AclList([.. AclList.Open, new(Permissions.Read, "sasl", "ann")]));
        await client.CreateAsync(top, acl: acl);
        var table = new NodeTable(new ProviderNamespace(client, top + "/orleans/clusters/a", null), "entries");
        var key = new EntryKey(7, "entry");
        await table.CreateAsync(key, "secret"u8.ToArray());

        Assert.Equal(acl, (await client.GetAclAsync(table.PathOf(key))).Acl);
    }

    [Fact]
    public async Task Data_of_cluster_with_credentials_is_inaccessible_to_other_clients()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(grainKeeperFixture.Server.ClientOptions with { Credentials = [ClientCredentials.Parse("digest:silo:secret")] });
        var nodes = new ProviderNamespace(client, $"/orleans/clusters/{Guid.NewGuid():N}", null);
        var table = new NodeTable(nodes, "entries");
        var key = new EntryKey(7, "entry");
        Assert.NotNull(await table.CreateAsync(key, "secret"u8.ToArray()));

        var acl = Assert.Single((await client.GetAclAsync(table.PathOf(key))).Acl);
        Assert.Equal((Permissions.All, "digest"), (acl.Permissions, acl.Scheme));
        await Assert.ThrowsAsync<NoAuthException>(() => grainKeeperFixture.Client.GetDataAsync(table.PathOf(key)));
        await Assert.ThrowsAsync<NoAuthException>(() => grainKeeperFixture.Client.CreateAsync(nodes.RootPath + "/mine"));
        await grainKeeperFixture.NewNodes().EnsureAsync("/orleans/clusters/another-" + Guid.NewGuid().ToString("N"));
    }
}
