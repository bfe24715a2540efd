using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Tree;
using GrainKeeper.Orleans.Nodes;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests which clients can read and change the providers' data.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class AccessControlTests(GrainKeeperFixture grainKeeperFixture)
{
    [Theory]
    [InlineData(Permissions.Read, "digest:silo:…:cdrwa,world:anyone:r")]
    [InlineData(Permissions.All, "digest:silo:…:cdrwa")]
    public async Task Data_inherits_an_ACL_unless_that_is_open(Permissions ofAnyone, string expected)
    {
        await using var client = await GrainKeeperClient.ConnectAsync(grainKeeperFixture.Server.ClientOptions with
        {
            Credentials = [ClientCredentials.Parse("digest:silo:secret")], DefaultAcl = AclList.Inherited,
        });
        var top = $"/{Guid.NewGuid():N}";
        await client.CreateAsync(top, acl: new([.. AclList.Creator, new(ofAnyone, "world", "anyone")]));
        var table = new NodeTable(new ProviderNamespace(client, top + "/orleans/clusters/a", null), "entries");
        var key = new EntryKey(7, "entry");
        await table.CreateAsync(key, "secret"u8.ToArray());

        Assert.Equal(expected, (await client.GetAclAsync(table.PathOf(key))).Acl.ToString());
    }

    [Theory]
    [InlineData(false, "ip:0.0.0.0/0:cdrw,ip:::/0:cdrw")]
    [InlineData(true, "world:anyone:cdrwa")]
    public async Task Data_without_credentials_is_protected_like_its_parent_by_default(bool opens, string expected)
    {
        await using var client = await GrainKeeperClient.ConnectAsync(
            grainKeeperFixture.Server.ClientOptions with { DefaultAcl = opens ? AclList.Open : null });
        var top = $"/{Guid.NewGuid():N}";
        await client.CreateAsync(top, acl: AclParser.Parse("ip:0.0.0.0/0:cr,ip:::/0:cr"));
        var table = new NodeTable(new ProviderNamespace(client, top + "/orleans/clusters/a", null), "entries");
        var key = new EntryKey(7, "entry");
        await table.CreateAsync(key, "secret"u8.ToArray());

        Assert.Equal(expected, (await client.GetAclAsync(table.PathOf(key))).Acl.ToString());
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
