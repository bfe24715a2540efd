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
    [InlineData(null, "auth::cr", "digest:shop:…:cdrw")]
    [InlineData("inherit", "auth::cdrw", "digest:shop:…:cdrw")]
    [InlineData("auth::cdrwa,world:anyone:r", "auth::cdrw", "digest:shop:…:cdrwa,world:anyone:r")]
    public async Task Every_create_without_an_ACL_gets_the_default(string? setting, string parent, string expected)
    {
        // Without ADMIN the client cannot read the hash that it inherits.
        var client = await ConnectAsync(ShopWith(setting));
        await client.CreateAsync("/shop", acl: AclParser.Parse(parent));
        await client.CreateAsync("/shop/a");
        await client.CreateIfMissingAsync("/shop/b");
        await client.TryMultiAsync(
            [new TreeOperation.Create("/shop/c", default), new TreeOperation.Create("/shop/c/d", default)]);
        BulkNode[] loaded = [new("/shop/a", "new"u8.ToArray()), new("/shop/e", "new"u8.ToArray())];
        await client.BulkLoadAsync(loaded.ToAsyncEnumerable(), new() { Existing = ExistingNodes.Replace });
        await client.PutTextAsync("/shop/f/g", "with parents");
        await using var held = await new DistributedLock(client, "/shop/locks/x").AcquireAsync();

        var nodes = await client.GetSubtreeAsync("/shop").ToListAsync();
        var acls = await Task.WhenAll(nodes.Select(node => client.GetAclAsync(node)));
        Assert.Equal(Enumerable.Repeat(expected, 10), acls.Select(a => a.Acl.ToString()));
        await Assert.ThrowsAsync<NoAuthException>(async () => await (await ConnectAsync()).DeleteAsync(held.Path));
    }

    [Theory]
    [InlineData("auth::cdrwa", "world:anyone:cdrwa", "digest:shop:…:cdrwa")]
    [InlineData("inherit", "auth::cdrw", "digest:shop:…:cdrw")]
    [InlineData("world:anyone:cdrwa", "auth::cdrwa", "digest:shop:…:cdrwa")]
    [InlineData(null, "auth::cr", "digest:shop:…:cdrw")]
    [InlineData(null, "auth::cra", "digest:shop:…:cdrwa")]
    [InlineData(null, "auth::cdrwa,world:anyone:cr", "digest:shop:…:cdrwa,world:anyone:cr")]
    public async Task Records_of_transactions_get_the_default_unless_it_is_open(
        string? acl, string top, string expected)
    {
        var client = await ConnectAsync(ShopWith(acl));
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
        await Assert.ThrowsAsync<InvalidAclException>(() => client.SetAclAsync("/", AclList.Derived));
        await Assert.ThrowsAsync<InvalidAclException>(
            () => client.CreateAsync("/a", acl: new([.. AclList.Inherited, .. AclList.Creator])));
    }

    [Theory]
    [InlineData("world:anyone:cr", "world:anyone:cdrwa")]
    [InlineData("auth::cr", "digest:shop:…:cdrw")]
    public async Task Program_can_use_its_own_nodes_below_a_parent_that_it_may_not_change(string top, string expected)
    {
        var client = await ConnectAsync(Shop);
        await client.CreateAsync("/top", acl: AclParser.Parse(top));

        await client.PutTextAsync("/top/value", "1");
        await client.PutTextAsync("/top/value", "2");
        await (await client.GetLock("/top/lock").AcquireAsync()).DisposeAsync();

        await using var next = await (await ConnectAsync(Shop)).GetLock("/top/lock").AcquireAsync();
        Assert.Equal("2", await client.GetTextAsync("/top/value"));
        Assert.Equal(expected, (await client.GetAclAsync(next.Path)).Acl.ToString());
    }

    [Theory]
    [InlineData(null, "digest:shop:…:cdrwa")]
    [InlineData("world:anyone:cdrwa", "world:anyone:cdrwa")]
    public async Task Bulk_load_opens_an_existing_node_only_on_request(string? setting, string expected)
    {
        var client = await ConnectAsync(ShopWith(setting));
        await client.CreateAsync("/secret", acl: AclList.Creator);

        BulkNode[] loaded = [new("/secret", "new"u8.ToArray())];
        await client.BulkLoadAsync(loaded.ToAsyncEnumerable(), new() { Existing = ExistingNodes.Replace });

        var node = await client.GetNodeAsync("/secret");
        Assert.Equal("new"u8, node.Data.Span);
        Assert.Equal(expected, node.Acl.ToString());
    }

    [Fact]
    public async Task Refusal_of_an_unknown_entry_names_both_remedies_for_an_older_leader()
    {
        const string Remedy = "upgrade the servers, or set DefaultAcl";
        var client = await ConnectAsync(ShopWith("inherit:future:cdrwa"));

        Exception[] errors =
        [
            await Assert.ThrowsAsync<InvalidAclException>(() => client.CreateAsync("/a")),
            await Assert.ThrowsAsync<InvalidAclException>(() => client.GetLock("/a").AcquireAsync()),
            await Assert.ThrowsAsync<InvalidAclException>(
                () => client.MultiOrThrowAsync([TreeOperation.CreateText("/a", "")])),
        ];

        Assert.All(errors, error => Assert.EndsWith(Remedy, error.Message, StringComparison.Ordinal));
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

    private static GrainKeeperClientOptions ShopWith(string? defaultAcl) =>
        Shop with { DefaultAcl = defaultAcl is null ? null : AclParser.Parse(defaultAcl) };
}
