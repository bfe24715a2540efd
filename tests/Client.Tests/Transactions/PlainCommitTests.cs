using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A program that only awaits its commit does not continue, or send a message, without it.</summary>
public sealed class PlainCommitTests(GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private GrainKeeperClient _client = null!;

    public async Task InitializeAsync() => _client = await GrainKeeperClient.ConnectAsync(server.ConnectString);

    public Task DisposeAsync() => _client.DisposeAsync().AsTask();

    [Fact]
    public async Task Commit_and_multi_throw_unless_they_take_effect()
    {
        await _client.MultiAsync([TreeOperation.CreateText("/tea", "10")]);
        await (await _client.Transactions.BeginAsync()).Tree("root", Sell(0)).CommitAsync();
        var stale = (await _client.Transactions.BeginAsync()).Tree("root", Sell(0));

        var aborted = await Assert.ThrowsAsync<CommitAbortedException>(() => stale.CommitAsync());
        await Assert.ThrowsAsync<BadVersionException>(() => _client.MultiAsync([Sell(0)]));

        Assert.Equal(aborted.Outcome.Reason, (await stale.TryCommitAsync() as TransactionOutcome.Aborted)?.Reason);
        Assert.Equal(0, (await _client.TryMultiAsync([Sell(0)])).FailedAt);
        Assert.Equal(1, (await _client.ExistsAsync("/tea"))?.Version);

        static TreeOperation Sell(int version) => TreeOperation.SetText("/tea", "9", version);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Sender_is_refused_only_between_an_enlistment_and_the_end_of_its_transaction(bool commits)
    {
        var enlisted = new TaskCompletionSource();
        var otherFlow = SendLaterAsync();
        var transaction = await _client.Transactions.BeginAsync();
        transaction.Tree("root");
        List<string> results = [Send()];

        transaction.Enlist(new HookedResource());
        enlisted.SetResult();
        results.AddRange(Send(), await otherFlow);
        using (TransactionWork.Separately())
        {
            results.Add(Send());
        }

        results.Add(Send());
        await (commits ? transaction.CommitAsync() : transaction.DisposeAsync().AsTask());
        results.Add(Send());

        Assert.Equal(["sent", "refused", "sent", "sent", "refused", "sent"], results);

        async Task<string> SendLaterAsync()
        {
            await enlisted.Task;
            return Send();
        }
    }

    [Fact]
    public async Task Separation_and_action_leave_the_earlier_transactions_but_not_those_that_they_begin()
    {
        await using var outer = await _client.Transactions.BeginAsync();
        outer.Enlist(new HookedResource());
        List<string> results = [];

        await using (var other = await _client.Transactions.BeginAsync())
        {
            other.Tree("root").AfterCommit(_ => Task.Run(() => results.Add(Send()), CancellationToken.None));
            await other.CommitAsync();
        }

        using (TransactionWork.Separately())
        {
            await using var inner = await _client.Transactions.BeginAsync();
            results.Add(Send());
            inner.Enlist(new HookedResource());
            results.Add(Send());
        }

        Assert.Equal(["sent", "sent", "refused"], results);
    }

    private static string Send()
    {
        try
        {
            return TransactionWork.TryAfterCommit(_ => Task.CompletedTask) ? "delayed" : "sent";
        }
        catch (NotSupportedException e) when (e.Message.Contains("use RunAsync", StringComparison.Ordinal))
        {
            return "refused";
        }
    }
}
