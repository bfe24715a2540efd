using System.Diagnostics;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A request reaches an open branch twice, as after hedging.</summary>
public sealed class RepeatedRequestTests(GrainKeeperTestServer server) : IClassFixture<GrainKeeperTestServer>
{
    [Fact]
    public async Task Open_branch_gives_its_caller_time_to_cancel_a_repeated_request()
    {
        List<long> runs = [];
        await using var service = await LoopbackService.StartAsync(
            server.ConnectString, app => app.MapPost("/", AnswerAsync), () => new Repeater());
        await using var transaction = await service.Keeper.Transactions.BeginAsync();

        await transaction.CallAsync(() => service.PostAsync("/"));

        Assert.Equal(2, runs.Count);
        Assert.InRange(Stopwatch.GetElapsedTime(runs[0], runs[1]), TimeSpan.FromMilliseconds(240), TimeSpan.MaxValue);
        await transaction.CommitOrThrowAsync();

        Task AnswerAsync(HttpContext http) => http.JoinTransactionAsync(
            (_, _) =>
            {
                runs.Add(Stopwatch.GetTimestamp());
                return Task.CompletedTask;
            },
            new() { Continues = true });
    }
}
