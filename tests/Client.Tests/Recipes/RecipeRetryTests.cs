using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests.Recipes;

/// <summary>Tests when recipes try again and pause, with a stopped clock.</summary>
public sealed class RecipeRetryTests : RecipeTest
{
    [Theory]
    [InlineData(ErrorCode.ConnectionLoss, false, true)]
    [InlineData(ErrorCode.NotReadOnly, false, false)]
    [InlineData(ErrorCode.NotReadOnly, true, true)]
    public async Task Only_a_call_that_outlasts_outages_repeats_a_refusal(ErrorCode code, bool outlasts, bool repeats)
    {
        var client = await ConnectAsync();
        Replica.Clock.Stop();
        var mayRetry = await RecipeCall.RunAsync(client, null, "/l", AskAsync, CancellationToken.None);
        Replica.Clock.Resume();

        Assert.Equal(repeats, mayRetry);

        Task<bool> AskAsync(RecipeCall call)
        {
            call.OutlastsOutages = outlasts;
            return Task.FromResult(call.MayRetry(new GrainKeeperException(code, "failed", "/l")));
        }
    }

    [Fact]
    public async Task Candidate_that_has_not_failed_leads_without_a_pause()
    {
        var election = new LeaderElection(await ConnectAsync(), "/e");
        using var stop = new CancellationTokenSource();
        Replica.Clock.Stop();

        var run = election.RunAsync("a"u8.ToArray(), (_, _) => stop.CancelAsync(), stop.Token);

        await Eventually.Is(() => stop.IsCancellationRequested, "the leadership");
        Replica.Clock.Resume();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => SoonAsync(run));
    }

    [Fact]
    public async Task Addition_with_an_unknown_outcome_is_not_repeated()
    {
        Replica.ReplyCacheSize = 0;
        var counter = new DistributedCounter(await ConnectAsync(), "/c");
        await counter.AddAsync();
        var writes = 0;
        Replica.OnFrames = batch =>
        {
            Replica.DropsReplies = RequestsIn(batch).Contains(OpCode.Multi) && ++writes == 1;
            return true;
        };
        Replica.OnProcessed = _ => !Replica.DropsReplies;

        var error = await Assert.ThrowsAnyAsync<GrainKeeperException>(() => SoonAsync(counter.AddAsync()));

        Assert.Equal((true, 2L, 1), (error.IsOutcomeUnknown, await counter.GetAsync(), writes));
    }
}
