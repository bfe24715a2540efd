using System.Transactions;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Steps that come too late, exceed a limit or lack their transaction are refused.</summary>
public sealed class TransactionMisuseTests(GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private GrainKeeperClient _client = null!;
    private TransactionBuilder _transaction = null!;

    public async Task InitializeAsync()
    {
        _client = await server.ConnectAsync();
        _transaction = await _client.Transactions.BeginAsync();
    }

    public async Task DisposeAsync()
    {
        await _transaction.DisposeAsync();
        await _client.DisposeAsync();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Request_that_has_waited_for_the_record_is_not_sent_after_its_work(bool hasFailed)
    {
        var work = new AmbientWork(_transaction);
        await Task.WhenAny(work.RunAsync(() => Task.FromResult(hasFailed ? throw new IOException() : 0)));

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => work.Call.JoinAsync(_transaction, default));

        Assert.StartsWith("the work has ended before its request was sent", error.Message);
        Assert.Null(work.Call.Begun);
    }

    [Theory]
    [InlineData("committed")]
    [InlineData("disposed of")]
    [InlineData("continued")]
    public async Task Transaction_that_has_ended_or_may_have_makes_no_call(string state)
    {
        await using var continued = _client.Transactions.Continue(_transaction.Ticket);
        await (state == "committed" ? _transaction.Tree("root").CommitAsync() : _transaction.DisposeAsync().AsTask());

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => (state == "continued" ? continued : _transaction).CallAsync(() => throw new NotSupportedException()));

        Assert.EndsWith("begin another one for calls to services", error.Message);
    }

    [Fact]
    public async Task Transaction_takes_no_lock_or_resource_after_its_commit()
    {
        await using var held = await _client.GetLock($"/{Guid.NewGuid()}").AcquireAsync();
        await _transaction.Tree("root").CommitAsync();

        Assert.All(
            [() => _transaction.Require(held), new Action(() => _transaction.Enlist(new HookedResource()))],
            late => Assert.Contains("was already submitted", Assert.Throws<InvalidOperationException>(late).Message));
    }

    [Fact]
    public async Task Transaction_requires_a_limited_number_of_locks_and_each_any_number_of_times()
    {
        var all = await Task.WhenAll(Enumerable.Range(0, 65)
            .Select(_ => _client.GetLock($"/{Guid.NewGuid()}").AcquireAsync()));
        Array.ForEach([.. all[1..], all[1]], held => _transaction.Require(held));

        var error = Assert.Throws<ArgumentException>(() => _transaction.Require(all[0]));

        Assert.Equal("a transaction requires at most 64 locks: split it", error.Message);
    }

    [Theory]
    [InlineData(true, "a callback cannot begin a transaction")]
    [InlineData(false, "cannot ask a branch to prepare: call it over HTTP")]
    public async Task Callback_over_another_transport_can_neither_begin_nor_continue(bool begins, string text)
    {
        var (options, runs) = (new BranchOptions { Begins = begins, Continues = !begins }, 0);

        var error = await Assert.ThrowsAnyAsync<Exception>(() => _transaction.CallServiceAsync(async token =>
        {
            var branch = await _client.Transactions.JoinAsync(token, (_, _) => Task.FromResult(++runs), options);
            return (0, (string?)branch.Vote);
        }));

        Assert.Contains(text, error.Message);
        Assert.Equal((0, false), (runs, error.IsTransient));
    }

    [Fact]
    public async Task Scope_must_be_active_and_under_the_control_of_GrainKeeper()
    {
        await using var held = await _client.GetLock($"/{Guid.NewGuid()}").AcquireAsync();
        await using var connection = new NpgsqlConnection();
        var missing = await Record.ExceptionAsync(() => _client.Transactions.EnlistScopeAsync([connection]));

        using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
        var empty = await Record.ExceptionAsync(
            () => _client.Transactions.EnlistScopeAsync(Array.Empty<NpgsqlConnection>()));
        var uncontrolled = Record.Exception(() => Transaction.Current!.Require(held));

        Assert.StartsWith("no TransactionScope is active", missing?.Message);
        Assert.StartsWith("name the connections", empty?.Message);
        Assert.StartsWith("GrainKeeper does not control the scope", uncontrolled?.Message);
    }

    [Fact]
    public async Task Actions_wait_only_for_a_limited_time_for_their_request_and_for_the_work_around_them()
    {
        var actions = new CommitActions(() => "inner", TimeSpan.FromMilliseconds(50), null);
        var around = new CommitActions(() => "outer", default, null);
        List<string> runs = [];
        actions.Follow(new TaskCompletionSource().Task);
        actions.Add(_ => Task.Run(() => runs.Add("early"), CancellationToken.None), [around], isOfSavepoints: true);
        var last = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        actions.Add(_ => Task.Run(last.SetResult, CancellationToken.None), [], isOfSavepoints: true);

        var ending = actions.EndAsync(hasCommitted: true);

        await Eventually.Is(() => ending.IsCompleted && last.Task.IsCompleted, "the last action");
        Assert.Empty(runs);
    }
}
