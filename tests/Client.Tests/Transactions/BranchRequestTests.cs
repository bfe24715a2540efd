using System.Collections.Concurrent;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>What the record of a branch states about the request that has begun it.</summary>
public sealed class BranchRequestTests(GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private readonly ConcurrentQueue<(string Name, string Id, EnlistedTransactionRecord Record)> _begun = [];
    private readonly ConcurrentDictionary<string, bool> _committed = [];
    private LoopbackService _service = null!;
    private TransactionBuilder _transaction = null!;
    private bool _repeats;

    public async Task InitializeAsync()
    {
        _service = await LoopbackService.StartAsync(server.ConnectString, Map, () => new Repeater(() => _repeats));
        _transaction = await _service.Keeper.Transactions.BeginAsync();
    }

    public async Task DisposeAsync()
    {
        await _transaction.DisposeAsync();
        await _service.DisposeAsync();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Record_names_the_branch_that_has_sent_its_request(bool continues)
    {
        await CallAsync("/first");
        await CallAsync($"/outer?next=inner&continues={continues}");

        Assert.Equal(
            ["first: caller 1 [] commits", "inner: outer 1 [] commits", "outer: caller 2 [] commits"],
            await CommitAsync());
    }

    [Fact]
    public async Task Record_lists_each_earlier_request_that_cannot_count_once()
    {
        await CallAsync("/counted");
        await Assert.ThrowsAsync<HttpRequestException>(() => CallAsync("/failed?status=500"));
        await Assert.ThrowsAsync<IOException>(() => _transaction.CallAsync(async () =>
        {
            await _service.PostAsync("/dropped?joins=2");
            await _service.PostAsync("/pending");
            throw new IOException();
        }));
        await CallAsync("/last");

        Assert.Equal(
            [
                "counted: caller 1 [] commits", "failed: caller 2 [] aborts", "dropped: caller 3 [2] aborts",
                "dropped: caller 3 [2] aborts", "pending: caller 4 [2] aborts", "last: caller 5 [2,3,4] commits",
            ],
            await CommitAsync());
    }

    [Fact]
    public async Task Open_branch_commits_although_its_first_request_has_failed()
    {
        await Assert.ThrowsAsync<HttpRequestException>(() => CallAsync("/first?continues=true&status=500&empty=true"));
        await CallAsync("/second?continues=true");
        await CallAsync("/last");

        Assert.Equal(
            ["first: caller 1 [] commits", "second: caller 1 [] commits", "last: caller 3 [1] commits"],
            await CommitAsync());
    }

    [Fact]
    public async Task Only_one_run_of_a_request_that_is_repeated_below_the_handler_commits()
    {
        _repeats = true;
        await CallAsync("/run");

        Assert.Equal(["run: caller 1 [] aborts", "run: caller 1 [] commits"], await CommitAsync());
        Assert.True(_begun.First().Record.IsOtherAttemptOf(_begun.Last().Record));
    }

    [Fact]
    public async Task Branch_before_a_redirect_aborts_and_its_target_does_not_run()
    {
        await Assert.ThrowsAsync<HttpRequestException>(() => CallAsync("/moved?status=307"));

        Assert.Equal(["moved: caller 1 [] aborts"], await CommitAsync());
    }

    [Fact]
    public async Task Two_branches_of_one_run_have_the_same_request_and_both_commit()
    {
        await CallAsync("/both?joins=2");

        Assert.Equal(["both: caller 1 [] commits", "both: caller 1 [] commits"], await CommitAsync());
        Assert.False(_begun.First().Record.IsOtherAttemptOf(_begun.Last().Record));
    }

    private Task CallAsync(string path) => _transaction.CallAsync(() => _service.PostAsync(path));

    /// <summary>Commits, and describes each run of a work: its record's request, and that record's outcome.</summary>
    private async Task<string[]> CommitAsync()
    {
        var senders = _begun.Select(each => (each.Name, each.Id))
            .Append((Name: "caller", Id: await _transaction.Enlisted!.GetIdAsync()))
            .ToLookup(each => (long?)EnlistedTransactionRecord.SenderOf(each.Id), each => each.Name);
        await _transaction.CommitOrThrowAsync();
        await _service.Keeper.Branches.Idle;
        return [.. _begun.Select(each => $"{each.Name}: {senders[each.Record.Sender].FirstOrDefault()} "
            + $"{each.Record.Request} [{string.Join(',', each.Record.Failed ?? [])}] "
            + (_committed.ContainsKey(each.Id) ? "commits" : "aborts"))];
    }

    private void Map(WebApplication app) => app.MapPost("/{name}", async (
        HttpContext http, string name, string? next, bool? continues, int? joins, int? status, bool? empty) =>
    {
        for (var i = 0; i < (joins ?? 1); i++)
        {
            await http.JoinTransactionAsync(WorkAsync, new() { Continues = continues == true });
        }

        (http.Response.StatusCode, http.Response.Headers.Location) = (status ?? 200, "/target");

        async Task WorkAsync(TransactionBuilder branch, CancellationToken token)
        {
            // The creation of the branch's record begins only with this call.
            await (next is null ? Task.CompletedTask : branch.CallAsync(() => _service.PostAsync(next), token));
            var id = string.Empty;
            _ = empty == true ? null : branch.Enlist(new HookedResource
            {
                OnCommit = () => Task.FromResult(_committed[id] = true),
            });
            id = await branch.Enlisted!.GetIdAsync();
            _begun.Enqueue((name, id, (await _service.Keeper.EnlistedTransactions.ReadAsync(id, token))!.Record));
        }
    });

    /// <summary>Loses the first response, and sends the request again.</summary>
    private sealed class Repeater(Func<bool> repeats) : DelegatingHandler
    {
        protected override async Task<HttpResponseMessage> SendAsync(
            HttpRequestMessage request, CancellationToken cancellationToken)
        {
            (repeats() ? await base.SendAsync(request, cancellationToken) : null)?.Dispose();
            return await base.SendAsync(request, cancellationToken);
        }
    }
}
