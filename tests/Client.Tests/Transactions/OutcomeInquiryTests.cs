using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Grains;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests what grains, and the next holders of locks, conclude from a record.</summary>
public sealed class OutcomeInquiryTests : RecipeTest
{
    private const string Holder = "/l/_c_01234567-89ab-cdef-0123-456789abcdef-lock-0000000001";
    private static readonly EnlistedDatabase Grains = new("grains", "grains");
    private static readonly EnlistedDatabase Rows = new("rows", "rows");

    [Theory]
    [InlineData("open", true, RecordedOutcome.Open, false)]
    [InlineData("later", true, RecordedOutcome.Open, false)]
    [InlineData("abort", false, RecordedOutcome.Abort, true)]
    [InlineData("commit", false, RecordedOutcome.Commit, false)]
    [InlineData("commit", true, RecordedOutcome.Commit, true)]
    [InlineData("unknown", false, RecordedOutcome.InDoubt, false)]
    [InlineData("missing", false, RecordedOutcome.Abort, true)]
    internal async Task Grain_follows_the_record_and_its_next_transaction_waits_for_the_rows(
        string decision, bool haveRowsFinished, RecordedOutcome outcome, bool hasFinished)
    {
        var client = await ConnectAsync();
        var record = await RecordAsync(client, decision, Grains, Rows with { IsFinished = haveRowsFinished });
        var inquiry = new OutcomeInquiry(client, "grains");

        Assert.Equal(outcome, await inquiry.AskAsync(record, false, () => Task.FromResult(true), default));
        Assert.Equal(hasFinished, await inquiry.HasFinishedAsync(record.Id, default));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Grain_records_its_doubt_after_a_promotion_only_while_it_is_prepared(bool isPrepared)
    {
        var record = await RecordAsync(await ConnectAsync(), "missing", Grains);
        Replica.BecomeFormerStandby(isPromoted: true);
        var client = await ConnectAsync();

        var outcome = await new OutcomeInquiry(client, "grains")
            .AskAsync(record, false, () => Task.FromResult(isPrepared), default);

        var stored = await client.EnlistedTransactions.ReadAsync(record.Id, default);
        Assert.Equal(RecordedOutcome.InDoubt, outcome);
        Assert.Equal(isPrepared ? "grains" : null, stored?.Unfinished.Single().Id);
    }

    [Fact]
    public async Task Transaction_of_another_tree_is_in_doubt()
    {
        var client = await ConnectAsync();
        var inquiry = new OutcomeInquiry(client, "grains");
        var foreign = new RecordReference($"{Guid.NewGuid()}", default);

        Assert.False(await inquiry.CanFindAsync(foreign, default));
        Assert.False(await client.EnlistedTransactions.IsOwnAsync(foreign.Id, default));
        Assert.True(await inquiry.CanFindAsync(await RecordAsync(client, "open", Grains), default));
        Assert.False(await inquiry.CanFindAsync(foreign, default));
        Assert.Equal(
            RecordedOutcome.InDoubt, await inquiry.AskAsync(foreign, false, () => Task.FromResult(false), default));
    }

    [Theory]
    [InlineData("open", true, false)]
    [InlineData("commit", false, false)]
    [InlineData("unknown", true, false)]
    [InlineData("commit", true, true)]
    [InlineData("missing", false, true)]
    public async Task Barrier_is_cleared_when_its_record_has_finished(string decision, bool isFinished, bool isCleared)
    {
        var client = await ConnectAsync();
        var record = await RecordAsync(client, decision, Rows with { IsFinished = isFinished });
        var barrier = CommitBarrier.Beside(Holder, record.Id, null);
        await client.TryMultiAsync([new TreeOperation.Create("/l", default), barrier.Create()]);

        Assert.Equal(isCleared, await CommitBarrier.TryClearAsync(client, barrier.Path, default));
        Assert.Equal(isCleared, await client.ExistsAsync(barrier.Path) is null);
    }

    [Fact]
    public async Task Barrier_of_another_chroot_and_other_nodes_are_never_cleared()
    {
        var client = await ConnectAsync();
        var barrier = CommitBarrier.Beside(Holder, $"{Guid.NewGuid()}", null);
        var data = ((TreeOperation.Create)barrier.Create()).Data;
        await client.TryMultiAsync(
            [new TreeOperation.Create("/l", default), new TreeOperation.Create("/l/l", default)]);
        (string Path, ReadOnlyMemory<byte> Data)[] nodes =
            [("/l" + barrier.Path, data), ("/l/plain", data), (barrier.Path, "null"u8.ToArray())];

        foreach (var node in nodes)
        {
            await client.CreateAsync(node.Path, node.Data);
            Assert.False(await CommitBarrier.TryClearAsync(client, node.Path, default));
            Assert.NotNull(await client.ExistsAsync(node.Path));
        }
    }

    private static async Task<RecordReference> RecordAsync(
        GrainKeeperClient client, string decision, params EnlistedDatabase[] databases)
    {
        var (store, record) = (client.EnlistedTransactions, new EnlistedTransactionRecord { Databases = databases });
        RecordReference reference = default;
        var id = await store.CreateAsync(record, stored: at => reference = new("", at));
        await (decision switch
        {
            "open" => Task.CompletedTask,
            "missing" => store.RemoveAsync(id),
            _ => client.TryMultiAsync(
                RecordStore.CommitEncoded(id, (record with { Decision = decision }).Encode())),
        });
        return reference with { Id = id };
    }
}
