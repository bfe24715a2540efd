using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A service rolls back at once when its response cannot carry a vote.</summary>
public sealed class AbandonedVoteTests(GrainKeeperTestServer server) : IClassFixture<GrainKeeperTestServer>
{
    [Fact]
    public async Task Refusal_of_a_later_branch_removes_the_vote_of_an_earlier_one() =>
        Assert.IsType<InvalidOperationException>(
            await FailAfterJoinAsync(http => http.JoinTransactionAsync((_, _) => Task.FromResult(Results.Conflict()))));

    [Fact]
    public async Task Status_of_a_failure_abandons_the_branch() => Assert.IsType<HttpRequestException>(
        await FailAfterJoinAsync(http => Task.FromResult(http.Response.StatusCode = 409)));

    /// <summary>Returns the failure of the call, after which the branch must end before its caller.</summary>
    private async Task<Exception?> FailAfterJoinAsync(Func<HttpContext, Task> fail)
    {
        var row = new Participant("stock", []);
        var rolledBack = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        row.RollingBack = _ => Task.FromResult(rolledBack.TrySetResult());
        await using var service = await LoopbackService.StartAsync(
            server.ConnectString, app => app.MapPost("/", AnswerAsync));
        await using var transaction = await service.Keeper.Transactions.BeginAsync();

        var error = await Record.ExceptionAsync(() => transaction.CallAsync(() => service.PostAsync("/")));

        Assert.NotNull(error);
        await Eventually.Is(() => rolledBack.Task.IsCompleted, "the rollback");
        await transaction.CommitOrThrowAsync();
        return error;

        async Task AnswerAsync(HttpContext http)
        {
            await http.JoinTransactionAsync(
                (branch, _) => Task.FromResult(branch.Enlist(row)), new() { Timeout = TimeSpan.FromHours(1) });
            await fail(http);
        }
    }
}
