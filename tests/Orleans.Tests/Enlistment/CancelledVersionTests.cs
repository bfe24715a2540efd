using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>Orleans omits the abort of a loaded version, and no separate write can make up for that.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class CancelledVersionTests(PurseFixture fixture) : IClassFixture<PurseFixture>
{
    [Fact]
    public async Task Write_that_would_prepare_a_version_behind_a_cancelled_one_is_refused()
    {
        var bank = fixture.Cluster;
        var (alice, bob) = (bank.NewPurse(), bank.NewPurse());
        await using var aborted = await bank.AddAsync(1, [alice]);
        await bank.PrepareAsync(aborted, alice);
        var first = await alice.Activate();
        await alice.Leave();
        await Eventually.Is(async () => await alice.Activate() != first, "the next activation");

        // During a slow write of the second version, both abort.
        TaskCompletionSource reached = new(), resumed = new(), written = new(), locked = new();
        List<int> versions = [];
        bank.Storage.BeforeWrite(alice, pending =>
        {
            versions.Add(pending);
            return reached.TrySetResult() ? resumed.Task : Task.FromResult(written.TrySetResult());
        });
        bank.Storage.BeforeWrite(bob, _ => written.Task);
        await using var dependent = await bank.AddAtOnceAsync(2, alice);
        var cascade = dependent.TryCommitAsync();
        await reached.Task;
        await aborted.DisposeAsync();
        Assert.IsType<TransactionOutcome.Aborted>(await cascade);

        // Alice manages the plain transaction, so the next write lacks its version, and only adds a third one.
        var plain = bank.Client.ServiceProvider.GetRequiredService<ITransactionClient>().RunTransaction(
            TransactionOption.Create, async () => _ = (await alice.Add(4), await bob.Add(4), locked.TrySetResult()));
        await Task.WhenAny(locked.Task, plain);
        await using var next = await bank.AddAtOnceAsync(8, alice);
        var commit = next.TryCommitAsync();
        await (await bank.AddAtOnceAsync(16, alice)).DisposeAsync();
        resumed.SetResult();

        var outcome = await commit;
        written.TrySetResult();
        Assert.DoesNotContain(3, versions);
        Assert.IsType<TransactionOutcome.Aborted>(outcome);
        await Assert.ThrowsAnyAsync<OrleansTransactionException>(() => plain);
        await bank.SettlesAsync(alice, 0);
        Assert.Equal(0, bank.Storage.Of(bob).Committed);
    }
}
