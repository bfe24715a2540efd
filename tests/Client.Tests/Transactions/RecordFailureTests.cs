using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests the records of transactions if their nodes are protected, or changed by others.</summary>
public sealed class RecordFailureTests : ScriptedCommitTest
{
    private const string Root = RecordStore.Root;
    private static readonly EnlistedDatabase Rows = new("rows", "rows");

    private RecordStore Store => Client.EnlistedTransactions;

    [Fact]
    public async Task Missing_permission_names_the_operation_and_the_remedy()
    {
        await using var commit = await BeginAsync();
        var id = await Store.CreateAsync(new());
        await Client.SetAclAsync(Root, Only(Permissions.Read));

        await DeniedAsync("create a record in", () => Store.CreateAsync(new()));
        await DeniedAsync("delete a record in", () => Store.RemoveAsync(id));
        await DeniedAsync("write a record in", () => Store.MarkInDoubtAsync($"{Guid.NewGuid()}", null, Rows, default));

        Assert.Equal([id], await Store.ListAsync().Select(t => t.Id).ToListAsync());

        static async Task DeniedAsync(string operation, Func<Task> call) => Assert.Equal(
            $"this session's identities may not {operation} {Root}: grant them all permissions on this node "
                + "(gk setAcl)",
            (await Assert.ThrowsAsync<NoAuthException>(call)).Message);
    }

    [Fact]
    public async Task Record_with_a_foreign_child_is_ended_for_a_worker()
    {
        await using var commit = await BeginAsync();
        Enlist("a");
        await Client.CreateAsync(RecordStore.PathOf(await commit.GetIdAsync()) + "/foreign");

        await commit.DisposeAsync();

        await TreeBecomesAsync("Aborted a");
    }

    [Theory]
    [InlineData("created")]
    [InlineData("changed")]
    [InlineData("deleted")]
    public async Task Doubt_does_not_overwrite_the_change_of_another_process(string change)
    {
        await using var commit = await BeginAsync();
        var id = await Store.CreateAsync(new());
        await Store.EndAsync(id, default);
        var read = change == "created" ? null : await Store.ReadAsync(id, default);
        await (change == "deleted" ? Store.RemoveAsync(id) : Store.WriteAsync(id, new() { Decision = "commit" }));

        Assert.False(await Store.MarkInDoubtAsync(id, read, Rows, default));

        Assert.Equal(change == "deleted" ? null : "commit", (await Store.ReadAsync(id, default))?.Record.Decision);
    }

    [Fact]
    public async Task Only_the_record_of_a_commit_gets_finished_databases()
    {
        await using var commit = await BeginAsync();
        Enlist("a");

        await Store.MarkFinishedAsync(await commit.GetIdAsync(), ["a"], default);
        await Store.MarkFinishedAsync($"{Guid.NewGuid()}", ["a"], default);

        Assert.Equal("Open a", await ReadTreeAsync());
    }

    [Fact]
    public async Task Parent_that_an_administrator_has_created_has_no_ids_yet()
    {
        await using var commit = await BeginAsync();
        await Client.CreateAsync("/grainkeeper");
        await Client.CreateAsync(Root);

        Assert.Null(await Store.ReadIdsAsync(default));
        Assert.True(await Store.IsOwnAsync(await Store.CreateAsync(new()), default));
    }

    [Fact]
    public async Task Deferred_deletions_are_repeated_singly_if_one_record_is_missing()
    {
        await using var commit = await BeginAsync();
        var id = await Store.CreateAsync(new());
        await Store.EndAsync(id, default);
        var deletions = new DeferredDeletions(Client);

        deletions.Add(id);
        for (var i = 1; i < 100; i++)
        {
            deletions.Add($"{Guid.NewGuid()}");
        }

        await Eventually.Is(async () => await Store.ReadAsync(id, default) is null, "the deletion");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Failed_change_is_repeated_in_another_session_and_logged_once()
    {
        await using var commit = await BeginAsync();
        Enlist("a");
        var attempts = 0;

        await Client.TransactionCleaner.RunAsync(await commit.GetIdAsync(), (store, id, token) =>
            ++attempts < 4 ? throw new ConnectionLossException("lost") : store.EndAsync(id, token));

        await TreeBecomesAsync("Aborted a");
        Assert.EndsWith("Retrying: lost", Assert.Single(Logged("cannot be changed")), StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Disposal_of_the_client_gives_up_a_participant_that_does_not_finish()
    {
        await using var commit = await BeginAsync();

        // The disposal begins before the driver has returned its task.
        Enlist("a").Committing = _ => Client.DisposeAsync().AsTask();

        Assert.Equal(Committed, await CommitAsync());

        Assert.Single(Logged("Decided transactions have not finished within 3 s"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Listing_continues_after_its_first_page()
    {
        await using var commit = await BeginAsync();
        List<string> ids = [await Store.CreateAsync(new())];
        ids.AddRange(await Task.WhenAll(Enumerable.Range(0, 500).Select(_ => Store.CreateAsync(new()))));

        Assert.Equal(ids.Order(StringComparer.Ordinal), await Store.ListAsync().Select(t => t.Id).ToListAsync());
    }

    private static AclList Only(Permissions permissions) => new([new AclEntry(permissions, "world", "anyone")]);
}
