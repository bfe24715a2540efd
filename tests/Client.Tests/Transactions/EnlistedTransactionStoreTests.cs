using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The records of transactions over programs' own connections, in a real replica.</summary>
public sealed class EnlistedTransactionStoreTests : RecipeTest
{
    private static readonly EnlistedTransactionRecord _record = new()
    {
        Program = "shop", Host = "web-1", Process = 7, Transaction = "root:7:1", Databases = [new EnlistedDatabase("db1:5432/orders", "1/2"), new EnlistedDatabase("db2:5432/stock", "3/4")],
    };

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Record_of_a_new_transaction_is_open_and_names_its_program_and_databases()
    {
        var store = new RecordStore(await ConnectAsync());
        Assert.Null(await store.ReadIdsAsync(default));
        Assert.Empty(await store.ListAsync().ToListAsync());

        var id = await store.CreateAsync(_record);
        Assert.Equal($"{(await store.ReadIdsAsync(default))!.Value.Origin:x16}", new Guid(id).ToString("N")[..16]);
        Assert.True(Guid.TryParseExact(id, "D", out _));
        var found = Assert.Single(await store.ListAsync().ToListAsync());
        Assert.Equal((id, EnlistedTransactionState.Open, "shop", "web-1", 7, "root:7:1"), (found.Id, found.State, found.Record.Program, found.Record.Host, found.Record.Process, found.Record.Transaction));
        Assert.Equal(["db1:5432/orders", "db2:5432/stock"], found.Unfinished.Select(d => d.Name));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Databases_stay_visible_after_the_session_of_the_program_has_ended()
    {
        var program = await Replica.ConnectAsync();
        var id = await new RecordStore(program).CreateAsync(_record);
        await program.DisposeAsync();

        var found = (await new RecordStore(await ConnectAsync()).ReadAsync(id, default))!;
        Assert.Equal((EnlistedTransactionState.Aborted, 2), (found.State, found.Unfinished.Count()));
    }

    [Fact]
    public async Task Decision_commits_with_other_operations_or_not_at_all()
    {
        var client = await ConnectAsync();
        var store = new RecordStore(client);
        var id = await store.CreateAsync(_record);
        Assert.False((await client.TryMultiAsync(
            [.. RecordStore.Commit(id, _record), new TreeOperation.SetData("/missing", default)])).Succeeded);
        Assert.Equal(EnlistedTransactionState.Open, (await store.ReadAsync(id, default))!.State);

        Assert.True((await client.TryMultiAsync(
            [.. RecordStore.Commit(id, _record), new TreeOperation.Create("/moved", default)])).Succeeded);
        Assert.Equal(EnlistedTransactionState.Committed, (await store.ReadAsync(id, default))!.State);
        Assert.Equal(EnlistedTransactionState.Committed, await store.EndAsync(id, default));
        await store.RemoveAsync(id);
        Assert.Null(await store.ReadAsync(id, default));
    }

    [Fact]
    public async Task Ended_transaction_cannot_be_committed_later()
    {
        var client = await ConnectAsync();
        var store = new RecordStore(client);
        var id = await store.CreateAsync(_record);
        Assert.Equal(EnlistedTransactionState.Aborted, await store.EndAsync(id, default));
        Assert.False((await client.TryMultiAsync(RecordStore.Commit(id, _record))).Succeeded);
        Assert.Equal(EnlistedTransactionState.Aborted, (await store.ReadAsync(id, default))!.State);
        await store.RemoveAsync(id);
        Assert.Null(await store.EndAsync(id, default));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Clients_that_create_the_first_records_at_once_share_one_prefix()
    {
        var ids = await Task.WhenAll((await ConnectAsync(5)).Select(c => new RecordStore(c).CreateAsync(_record)));
        Assert.Equal(5, ids.Distinct().Count());
        Assert.Single(ids.Select(i => i[..19]).Distinct());
    }

    [Fact]
    public async Task Deleted_parent_is_created_again_with_another_prefix()
    {
        var client = await ConnectAsync();
        var store = new RecordStore(client);
        var first = await store.CreateAsync(_record);
        await store.RemoveAsync(first);
        await client.DeleteAsync(RecordStore.Root);
        var other = new RecordStore(await ConnectAsync());
        var second = await other.CreateAsync(_record);
        var third = await store.CreateAsync(_record);
        Assert.NotEqual(first[..19], second[..19]);
        Assert.Equal(second[..19], third[..19]);
        Assert.Equal(2, await store.ListAsync().CountAsync());
    }

    [Fact]
    public async Task Records_have_the_ACL_of_the_application_so_that_all_its_identities_can_write_them()
    {
        var alice = await ConnectAsync();
        await alice.AddAuthAsync("digest", "alice:a"u8.ToArray());
        var bob = await ConnectAsync();
        await bob.AddAuthAsync("digest", "bob:b"u8.ToArray());
        await alice.CreateAsync("/shop", acl: new AclList([new AclEntry(Permissions.All, "auth", string.Empty), new AclEntry(Permissions.All, "digest", DigestIdentity.Of("bob", "b"))]));

        var options = new GrainKeeperClientOptions { Servers = ConnectString.Parse("test:1/shop"), TimeProvider = Replica.Clock };
        var first = await ConnectAsync(options with { Credentials = [ClientCredentials.Parse("digest:alice:a")] });
        var second = await ConnectAsync(options with { Credentials = [ClientCredentials.Parse("digest:bob:b")] });
        var otherStore = new RecordStore(await ConnectAsync(options));
        var id = await new RecordStore(first).CreateAsync(_record);
        await new RecordStore(second).CreateAsync(_record);
        Assert.Equal(EnlistedTransactionState.Aborted, await new RecordStore(second).EndAsync(id, default));
        await Assert.ThrowsAsync<NoAuthException>(() => otherStore.CreateAsync(_record));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task ACL_without_admin_permission_fails_with_the_remedy()
    {
        var administrator = await ConnectAsync();
        await administrator.AddAuthAsync("digest", "admin:a"u8.ToArray());
        await administrator.SetAclAsync("/", new AclList([new AclEntry(Permissions.All, "auth", string.Empty), new AclEntry(Permissions.All & ~Permissions.Admin, "world", "anyone")]));
        var store = new RecordStore(await ConnectAsync());
        var error = await Assert.ThrowsAsync<NoAuthException>(() => store.CreateAsync(_record));
        Assert.Contains("let an administrator create /grainkeeper/transactions", error.Message, StringComparison.Ordinal);

        await administrator.CreateAsync("/grainkeeper");
        await administrator.CreateAsync(RecordStore.Root);
        Assert.Equal(EnlistedTransactionState.Open, (await store.ReadAsync(await store.CreateAsync(_record), default))!.State);
    }

    [Theory]
    [InlineData("")]
    [InlineData("{")]
    [InlineData("null")]
    [InlineData("""{"databases":null}""")]
    [InlineData("""{"databases":[null]}""")]
    [InlineData("""{"databases":[{"name":"a"}]}""")]
    [InlineData("""{"decision":"later"}""")]
    [Trait("Tier", "Full")]
    public async Task Record_of_another_form_has_no_known_state(string data)
    {
        var client = await ConnectAsync();
        var store = new RecordStore(client);
        var id = await store.CreateAsync(_record);
        await store.EndAsync(id, default);
        await client.SetDataAsync(RecordStore.PathOf(id), data);
        Assert.Equal(EnlistedTransactionState.Unknown, (await store.ReadAsync(id, default))!.State);
    }

    [Fact]
    public async Task Record_that_may_not_be_read_has_no_known_state_and_hides_no_others()
    {
        var alice = await ConnectAsync();
        await alice.AddAuthAsync("digest", "alice:a"u8.ToArray());
        var store = new RecordStore(await ConnectAsync());
        var id = await store.CreateAsync(_record);
        var closed = id[..19] + "0000-000000000000";
        await alice.CreateAsync(RecordStore.PathOf(closed), _record.Encode(), acl: new AclList([new AclEntry(Permissions.All, "auth", string.Empty)]));
        Assert.Equal([(closed, EnlistedTransactionState.Unknown), (id, EnlistedTransactionState.Open)], await store.ListAsync().Select(t => (t.Id, t.State)).ToListAsync());
    }
}
