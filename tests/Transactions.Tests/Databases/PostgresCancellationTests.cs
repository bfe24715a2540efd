using GrainKeeper.Silo.Postgres;
using GrainKeeper.Transactions.Tests.Hosting;

namespace GrainKeeper.Transactions.Tests.Databases;

/// <summary>Npgsql cancels a statement in a callback of its token, which blocks while the database is silent. The host's thread must not wait for that callback.</summary>
public sealed class PostgresCancellationTests
{
    [Fact]
    public async Task Cancelling_a_prepare_does_not_wait_for_a_silent_database()
    {
        using var attempt = new PostgresPrepareAttempt(TimeSpan.FromMinutes(10), CancellationToken.None);

        await AssertCancelsWithoutWaitingAsync(attempt.Cancel, attempt.Token);
    }

    [Fact]
    public async Task End_of_a_leadership_does_not_wait_for_a_silent_database()
    {
        await using var rig = new TransactionHostHarness();
        var leadership = new PostgresLeadership(1, rig.Home);

        await AssertCancelsWithoutWaitingAsync(leadership.Dispose, leadership.Ended);
    }

    private static async Task AssertCancelsWithoutWaitingAsync(Action cancel, CancellationToken token)
    {
        var timeout = TimeSpan.FromSeconds(30);
        using var returned = new ManualResetEventSlim();
        var callback = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        await using var statement = token.Register(() => callback.SetResult(returned.Wait(timeout, CancellationToken.None)));

        cancel();
        var isCancelled = token.IsCancellationRequested;
        returned.Set();

        Assert.True(isCancelled);
        Assert.True(await callback.Task.WaitAsync(timeout, CancellationToken.None), "the caller has waited for the callback");
    }
}
