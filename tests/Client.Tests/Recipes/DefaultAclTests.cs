using GrainKeeper.Client.Bulk;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Tests.Recipes;

public sealed class DefaultAclTests : RecipeTest
{
    private static readonly GrainKeeperClientOptions Shop =
        LoopbackReplica.Options() with { Credentials = [ClientCredentials.Parse("digest:shop:pw")] };

    [Theory]
    [InlineData("inherit", "digest:shop:…:cdrw")]
    [InlineData("auth::cdrwa,world:anyone:r", "digest:shop:…:cdrwa,world:anyone:r")]
    public async Task Every_create_without_an_ACL_gets_the_default(string setting, string expected)
    {
        // Without ADMIN the client cannot read the hash that it inherits.
        var client = await ConnectAsync(Shop with { DefaultAcl = AclParser.Parse(setting) });
        await client.CreateAsync("/shop", acl: AclParser.Parse("auth::cdrw"));
        await client.CreateAsync("/shop/a");
        await client.CreateIfMissingAsync("/shop/b");
        await client.MultiAsync(
            [new TreeOperation.Create("/shop/c", default), new TreeOperation.Create("/shop/c/d", default)]);
        BulkNode[] loaded = [new("/shop/a", "new"u8.ToArray()), new("/shop/e", "new"u8.ToArray())];
        await client.BulkLoadAsync(loaded.ToAsyncEnumerable(), new() { Existing = ExistingNodes.Replace });
        await using var held = await new DistributedLock(client, "/shop/locks/x").AcquireAsync();

        var nodes = await client.GetSubtreeAsync("/shop").ToListAsync();
        var acls = await Task.WhenAll(nodes.Select(node => client.GetAclAsync(node)));
        Assert.Equal(Enumerable.Repeat(expected, 8), acls.Select(a => a.Acl.ToString()));
        await Assert.ThrowsAsync<NoAuthException>(async () => await (await ConnectAsync()).DeleteAsync(held.Path));
    }

    [Theory]
    [InlineData("auth::cdrwa", "world:anyone:cdrwa", "digest:shop:…:cdrwa")]
    [InlineData("inherit", "auth::cdrw", "digest:shop:…:cdrw")]
    [InlineData("world:anyone:cdrwa", "auth::cdrwa", "digest:shop:…:cdrwa")]
    public async Task Records_of_transactions_get_the_default_unless_it_is_open(string acl, string top, string expected)
    {
        var client = await ConnectAsync(Shop with { DefaultAcl = AclParser.Parse(acl) });
        await client.SetAclAsync("/", AclParser.Parse(top));
        await client.EnlistedTransactions.CreateAsync(new());

        var nodes = await client.GetSubtreeAsync("/grainkeeper").ToListAsync();
        var acls = await Task.WhenAll(nodes.Select(node => client.GetAclAsync(node)));
        Assert.Equal(Enumerable.Repeat(expected, 3), acls.Select(a => a.Acl.ToString()));
    }

    [Fact]
    public async Task Inheritance_is_only_for_new_nodes_and_allows_no_further_entry()
    {
        var client = await ConnectAsync(Shop);
        await Assert.ThrowsAsync<InvalidAclException>(() => client.SetAclAsync("/", AclList.Inherited));
        await Assert.ThrowsAsync<InvalidAclException>(
            () => client.CreateAsync("/a", acl: new([.. AclList.Inherited, .. AclList.Creator])));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task First_unintended_open_node_below_a_protected_one_causes_the_only_warning(bool byMulti)
    {
        using var log = new RecordingLoggerProvider();
        var options = Shop with { Logger = log.CreateLogger("client") };
        var client = await ConnectAsync(options);
        await client.CreateAsync("/open");
        await client.CreateAsync("/shop", acl: AclList.Creator);
        await client.CreateAsync("/shop/old", acl: AclList.Open);
        await (await ConnectAsync(options with { DefaultAcl = AclList.Open })).CreateAsync("/shop/intended");
        await (await ConnectAsync(options with { Credentials = [] })).CreateAsync("/shop/old/anonymous");

        await (byMulti ? client.MultiAsync([new TreeOperation.Create("/shop/old/x", default)])
            : new DistributedBarrier(client, "/shop/old/x").CloseAsync());
        await Eventually.Is(() => log.Problems.Count > 0, "the warning");

        Assert.Matches("^/shop/old/x is open .* /shop is protected: .*DefaultAcl", Assert.Single(log.Problems));
        Assert.False(client.OpenNodes.IsActive);
    }

    [Theory]
    [InlineData("digest:shop:secret")]
    [InlineData("digest:shop:secret:cdrwa")]
    public void Invalid_setting_is_named_without_its_password(string acl)
    {
        var settings = new GrainKeeperClientSettings { Servers = "localhost", DefaultAcl = acl };
        var message = Assert.Throws<FormatException>(settings.ToOptions).Message;
        Assert.StartsWith("DefaultAcl: entry 1 ", message, StringComparison.Ordinal);
        Assert.DoesNotContain("secret", message, StringComparison.Ordinal);
    }
}
