using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A caller learns the commit of a branch by its report, or else by the deletion of its record.</summary>
public sealed class BranchReportTests(GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private const string Subscription = $"{RecordStore.Root}/{CommitReport.Subscription}";
    private GrainKeeperClient _caller = null!;
    private GrainKeeperClient _service = null!;

    public async Task InitializeAsync()
    {
        _caller = await server.ConnectAsync(o => o with { RenewSession = true });
        _service = await server.ConnectAsync();
    }

    public async Task DisposeAsync()
    {
        await _service.DisposeAsync();
        await _caller.DisposeAsync();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Commit_returns_at_the_report_of_a_branch_whose_record_stays(bool hasNewSession)
    {
        await CommitAsync(before: _ => Task.CompletedTask);
        var first = _caller.SessionId;
        await (hasNewSession ? server.ExpireSessionAsync(first) : Task.CompletedTask);
        await Eventually.Is(
            () => _caller.State == ClientState.Connected && hasNewSession == (_caller.SessionId != first), "a session");

        var record = await CommitAsync(_ => Task.CompletedTask, keepsRecord: true);

        Assert.NotNull(await _caller.ExistsAsync(record));
    }

    [Fact]
    public async Task Branch_deletes_its_record_after_the_report()
    {
        var record = await CommitAsync(before: _ => Task.CompletedTask);

        await Eventually.Is(async () => await _caller.ExistsAsync(record) is null, "the deletion");
        Assert.True(_caller.Session.ReportedCommits.Contains(record));
    }

    [Theory]
    [InlineData("the caller is older")]
    [InlineData("the report is lost")]
    public async Task Commit_without_a_report_returns_when_the_branch_has_deleted_its_record(string cause)
    {
        await CommitAsync(before: _ => Task.CompletedTask);

        var record = await CommitAsync(before: caller => cause == "the caller is older"
            ? _caller.SetDataAsync(RecordStore.OwnerOf(caller), ReadOnlyMemory<byte>.Empty)
            : _caller.RemoveWatchesAsync(Subscription));

        Assert.Null(await _caller.ExistsAsync(record));
        Assert.False(_caller.Session.ReportedCommits.Contains(record));
    }

    [Fact]
    public async Task Caller_that_has_come_to_expect_reports_still_notices_a_deletion()
    {
        for (var i = 0; i < 20; i++)
        {
            await CommitAsync(before: _ => Task.CompletedTask);
        }

        var record = await CommitAsync(before: _ => _caller.RemoveWatchesAsync(Subscription));

        Assert.Null(await _caller.ExistsAsync(record));
    }

    /// <summary>Commits a call, whose branch finishes only when the caller waits. Returns its record's path.</summary>
    /// <param name="before">Receives the caller's record before the call.</param>
    /// <param name="keepsRecord">Whether a child prevents the deletion of the branch's record.</param>
    private async Task<string> CommitAsync(Func<string, Task> before, bool keepsRecord = false)
    {
        await using var transaction = await _caller.Transactions.BeginAsync();
        var row = new SlowRow();
        var record = await transaction.CallServiceAsync(async token =>
        {
            using var service = TransactionWork.Separately();
            await before(token[..36]);
            var branch = await _service.Transactions.JoinAsync(token, (own, _) => Task.FromResult(own.Enlist(row)));
            return (RecordStore.PathOf(branch.Vote[..36]), (string?)branch.Vote);
        });
        await (keepsRecord ? _caller.CreateAsync($"{record}/child", "", CreateMode.Ephemeral) : Task.CompletedTask);

        var commit = transaction.CommitAsync();
        await Eventually.Is(() => _caller.Session.Watches.Paths(ClientWatchKind.Data).Contains(record), "the wait");
        Assert.False(commit.IsCompleted);
        row.MayCommit.SetResult();
        await commit;
        return record;
    }

    private sealed class SlowRow : ITransactionResource
    {
        public TaskCompletionSource MayCommit { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public string Name => "stock";

        public string DatabaseId => Name;

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => MayCommit.Task;

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
    }
}
