using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests the recovery worker with databases that fail.</summary>
public sealed class EnlistedTransactionRecoveryTests : RecipeTest
{
    private static readonly EnlistedTransactionRecord _record = new() { Program = "shop", Databases = [new EnlistedDatabase("db1:5432/orders", "1/2") { Xids = ["700"] }] };

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Aborted_transactions_are_finished_although_the_database_cannot_commit()
    {
        var client = await ConnectAsync();
        var (committed, aborted) = (await EndAsync(client, isCommitted: true), await EndAsync(client, isCommitted: false));
        var database = new FakeDatabase { Prepared = [committed + "/1", aborted + "/1"], CommitFailure = new TimeoutException("no answer") };
        var recovery = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        HashSet<string> ended = [];
        await recovery.RecoverAsync(database, ended, default);
        Assert.Equal([$"roll back {aborted}/1", $"commit {committed}/1"], database.Calls);

        database.Prepared = [];
        await Assert.ThrowsAsync<TimeoutException>(() => recovery.RecoverAsync(database, ended, default));
        Assert.Equal([committed], await UnfinishedAsync(client));

        // Transactions that end later are treated in the same way.
        await EndAsync(client, isCommitted: false);
        for (var round = 0; round < 2; round++)
        {
            await Assert.ThrowsAsync<TimeoutException>(() => recovery.RecoverAsync(database, ended, default));
        }

        Assert.Equal([committed], await UnfinishedAsync(client));
        database.CommitFailure = null;
        await recovery.RecoverAsync(database, ended, default);
        Assert.True((await client.EnlistedTransactions.ReadAsync(committed, default))!.IsFinished);
    }

    [Fact]
    public async Task Prepared_transactions_with_other_names_do_not_stop_the_recovery()
    {
        var client = await ConnectAsync();
        var id = await EndAsync(client, isCommitted: false);
        var database = new FakeDatabase { Prepared = [id[..19], id[..19] + "\u0001", id, id + "\n/1", id + "/\u0001", id + "/1'", id + "/1/1", id + "/1"] };
        await new RecoveryWorker(client, Replica.Clock, NullLogger.Instance).RecoverAsync(database, [], default);
        Assert.Equal([$"roll back {id}/1"], database.Calls);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Branch_with_the_negative_process_id_of_a_connection_pooler_is_committed()
    {
        var client = await ConnectAsync();
        var branch = await EndAsync(client, isCommitted: true) + "/-2147483648";
        var database = new FakeDatabase { Prepared = [branch] };
        var recovery = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        await recovery.RecoverAsync(database, [], default);
        Assert.Equal([$"commit {branch}"], database.Calls);
    }

    [Fact]
    public async Task Old_transactions_of_other_trees_are_reported_once_and_remain()
    {
        var client = await ConnectAsync();
        await EndAsync(client, isCommitted: false);
        var (first, second) = (Guid.NewGuid() + "/1", Guid.NewGuid() + "/77");
        var database = new FakeDatabase { Prepared = [first, "gk:other:1"] };
        var logger = new FakeLogger();
        var recovery = new RecoveryWorker(client, Replica.Clock, logger);
        await recovery.RecoverAsync(database, [], default);
        await recovery.RecoverAsync(database, [], default);
        Assert.Contains(first, Assert.Single(logger.Collector.GetSnapshot()).Message, StringComparison.Ordinal);
        database.Prepared = [first, second];
        await recovery.RecoverAsync(database, [], default);
        Assert.Equal(2, logger.Collector.Count);
        Assert.Contains($": {second}.", logger.LatestRecord.Message, StringComparison.Ordinal);
        Assert.Empty(database.Calls);
    }

    [Fact]
    public async Task Database_that_a_committed_scope_did_not_name_commits()
    {
        var client = await ConnectAsync();
        await using var scope = new ProgramCommitHost(client, null, TimeSpan.FromSeconds(60));
        scope.Enlist(new FakeResource());
        Assert.IsType<TransactionOutcome.Committed>(await scope.CommitAsync(new MultiDecider([]), default));
        var id = await scope.GetIdAsync();
        await Eventually.Is(async () => (await client.EnlistedTransactions.ReadAsync(id, default))!.IsFinished, "the end in the named database");
        var other = new FakeDatabase { Prepared = [id + "/2"] };
        await new RecoveryWorker(client, Replica.Clock, NullLogger.Instance).RecoverAsync(other, [], default);
        Assert.Equal([$"commit {id}/2"], other.Calls);
        Replica.Clock.Advance(TimeSpan.FromSeconds(15));
        await Eventually.Is(async () => await client.EnlistedTransactions.ReadAsync(id, default) is null, "the deletion of the record");
    }

    [Fact]
    public async Task Database_without_the_record_of_its_transaction_rolls_back_with_a_warning()
    {
        var client = await ConnectAsync();
        var id = await EndAsync(client, isCommitted: true);
        await client.EnlistedTransactions.DeleteAsync(id, -1, default);
        var database = new FakeDatabase { Prepared = [id + "/2"] };
        var logger = new FakeLogger();
        await new RecoveryWorker(client, Replica.Clock, logger).RecoverAsync(database, [], default);
        Assert.Equal([$"roll back {id}/2"], database.Calls);
        Assert.Contains(
            $"{id} was rolled back in db1/orders, because it has no record",
            Assert.Single(logger.Collector.GetSnapshot()).Message, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Worker_deletes_the_records_of_scopes_whose_programs_ended_long_ago()
    {
        string id;
        await using (var program = await Replica.ConnectAsync())
        {
            await using var scope = new ProgramCommitHost(program, null, TimeSpan.FromSeconds(60));
            scope.Enlist(new FakeResource());
            Assert.IsType<TransactionOutcome.Committed>(await scope.CommitAsync(new MultiDecider([]), default));
            id = await scope.GetIdAsync();
            await Eventually.Is(async () => (await program.EnlistedTransactions.ReadAsync(id, default))!.IsFinished, "the end in the database");
        }

        // Simulates a program that is started every few minutes: each run has a new worker.
        var client = await ConnectAsync();
        Replica.Ahead = TimeSpan.FromMinutes(59);
        var recent = await client.EnlistedTransactions.CreateAsync(_record);
        await RunAsync();
        Assert.NotNull(await client.EnlistedTransactions.ReadAsync(id, default));
        Replica.Ahead = TimeSpan.FromMinutes(61);
        await client.EnlistedTransactions.WriteAsync(recent, _record);
        await RunAsync();
        Assert.Equal([recent], await client.EnlistedTransactions.ListAsync().Select(t => t.Id).ToListAsync());

        Task RunAsync() => new RecoveryWorker(client, Replica.Clock, NullLogger.Instance).RecoverAsync(new FakeDatabase(), [], default);
    }

    [Fact]
    public async Task Worker_reads_finished_records_once_and_deletes_them_after_ten_minutes()
    {
        var client = await ConnectAsync();
        var id = await EndAsync(client, isCommitted: true);
        var finished = _record with { Decision = EnlistedTransactionRecord.Commit, Databases = [_record.Databases[0] with { IsFinished = true }] };
        await client.EnlistedTransactions.WriteAsync(id, finished);
        var clock = new AdvanceableTimeProvider();
        var recovery = new RecoveryWorker(client, clock, NullLogger.Instance);
        var database = new FakeDatabase();
        var (first, second) = (await CountAsync(), await CountAsync());
        Assert.Equal(first - 1, second);
        Assert.NotNull(await client.EnlistedTransactions.ReadAsync(id, default));
        clock.Advance(RecordLifetime.OfOutcome + TimeSpan.FromSeconds(1));
        await CountAsync();
        Assert.Null(await client.EnlistedTransactions.ReadAsync(id, default));

        async Task<int> CountAsync()
        {
            var before = Replica.Requests;
            await recovery.RecoverAsync(database, [], default);
            return Replica.Requests - before;
        }
    }

    [Fact]
    public async Task Record_remains_unfinished_if_the_database_contradicts_it()
    {
        var client = await ConnectAsync();
        var id = await EndAsync(client, isCommitted: true);
        var database = new FakeDatabase { Contradiction = "its transaction 700 was rolled back" };
        var recovery = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        HashSet<string> ended = [];
        for (var round = 0; round < 3; round++)
        {
            await recovery.RecoverAsync(database, ended, default);
        }

        Assert.False((await client.EnlistedTransactions.ReadAsync(id, default))!.IsFinished);
        Assert.Equal(["verify 700"], database.Calls);
    }

    [Fact]
    public async Task Committed_transactions_remain_recorded_if_two_servers_have_the_identity_of_one_database()
    {
        var client = await ConnectAsync();
        FakeDatabase[] databases = [new(), new() { Server = "2" }];
        var recovery = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        HashSet<string> ended = [];
        async Task RunAsync()
        {
            foreach (var database in databases.Concat(databases))
            {
                Replica.Clock.Advance(TimeSpan.FromSeconds(1));
                await recovery.RecoverAsync(database, ended, default);
            }
        }

        await client.EnlistedTransactions.RemoveAsync(await client.EnlistedTransactions.CreateAsync(_record));
        await RunAsync();
        var id = await EndAsync(client, isCommitted: true);
        await RunAsync();
        Assert.False((await client.EnlistedTransactions.ReadAsync(id, default))!.IsFinished);

        // A failover: both names lead to the same server again.
        databases[0].Server = databases[1].Server;
        await RunAsync();
        Assert.True((await client.EnlistedTransactions.ReadAsync(id, default))!.IsFinished);
    }

    [Fact]
    public async Task Transactions_whose_decisions_a_promotion_may_have_lost_stay_prepared_and_are_listed()
    {
        var before = await ConnectAsync();
        var (committed, undecided) = (await EndAsync(before, true), await EndAsync(before, false));
        var (lost, late) = (committed[..24] + "000000000001", committed[..24] + "000000000002");
        Replica.BecomeFormerStandby(isPromoted: true);
        var client = await ConnectAsync();
        var aborted = await EndAsync(client, isCommitted: false);
        string[] branches = [committed + "/1", undecided + "/1", lost + "/1", aborted + "/1"];
        var database = new FakeDatabase { Prepared = branches };
        var recovery = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        await recovery.RecoverAsync(database, [], default);
        database.Prepared = [undecided + "/1", lost + "/1", late + "/1"];
        HashSet<string> ended = [];
        await recovery.RecoverAsync(database, ended, default);

        Assert.Equal([$"roll back {aborted}/1", $"commit {committed}/1", $"roll back {late}/1"], database.Calls);
        var listed = client.EnlistedTransactions.ListAsync().Where(t => t.State == EnlistedTransactionState.InDoubt);
        Assert.Equal(
            new[] { lost, undecided }.Order(StringComparer.Ordinal),
            await listed.Where(t => t.Unfinished.Any()).Select(t => t.Id).ToListAsync());

        // The operator has finished them in the database.
        database.Prepared = [];
        await recovery.RecoverAsync(database, ended, default);
        Assert.Equal(
            new[] { committed, aborted }.Order(StringComparer.Ordinal),
            await client.EnlistedTransactions.ListAsync().Select(t => t.Id).ToListAsync());
    }

    [Fact]
    public async Task Branch_without_a_record_stays_prepared_only_if_the_tree_lacks_the_zxid_of_its_id()
    {
        var before = (await ConnectAsync()).EnlistedTransactions;
        var removed = await before.CreateAsync(_record, withZxid: true);
        await before.RemoveAsync(removed);
        var ids = (await before.ReadIdsAsync(default))!.Value;
        var lost = ids.Create(Replica.Status.LastApplied.Next(), 1);
        Replica.LoseQuorum();
        Replica.RegainQuorum();
        var client = await ConnectAsync();
        var later = await client.EnlistedTransactions.CreateAsync(_record, withZxid: true);
        await client.EnlistedTransactions.RemoveAsync(later);
        var ofLostElection = ids.Create(new(client.LastZxid + (1L << 32)), 1);
        var ofEarlierVersion = new Guid($"{ids.Origin:x16}ffffffffffffffff").ToString();
        string[] aborted = [removed, later, ofEarlierVersion];
        string[] inDoubt = [lost, ofLostElection];
        var database = new FakeDatabase { Prepared = [.. aborted.Concat(inDoubt).Select(id => id + "/1")] };

        await new RecoveryWorker(client, Replica.Clock, NullLogger.Instance)
            .RecoverAsync(database, [], default);

        Assert.Equal(aborted.Select(id => $"roll back {id}/1"), database.Calls);
        Assert.Equal(
            inDoubt.Select(id => (id, EnlistedTransactionState.InDoubt)),
            await client.EnlistedTransactions.ListAsync().Select(t => (t.Id, t.State)).ToListAsync());
        Assert.StartsWith("a prepared transaction", Replica.Status.Rollback, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Worker_of_a_detached_standby_ignores_the_transactions_of_the_original()
    {
        var copied = await EndAsync(await ConnectAsync(), isCommitted: false);
        Replica.BecomeFormerStandby(isPromoted: false);
        var client = await ConnectAsync();
        var own = await EndAsync(client, isCommitted: false);
        var database = new FakeDatabase();
        var recovery = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        await recovery.RecoverAsync(database, [], default);

        database.Prepared = [copied + "/1", copied[..24] + "000000000001/1", own + "/1"];
        await recovery.RecoverAsync(database, [], default);

        Assert.NotEqual(copied[..19], own[..19]);
        Assert.Equal([$"roll back {own}/1"], database.Calls);
    }

    [Theory]
    [InlineData(null, false, "InDoubt")]
    [InlineData("commit", true, "InDoubt")]
    [InlineData("abort", true, "InDoubt")]
    [InlineData("commit", false, "commit")]
    [InlineData("abort", false, "roll back")]
    [InlineData("none", true, "roll back")]
    public async Task Transaction_that_a_restore_may_have_brought_back_is_in_doubt_if_it_had_finished(
        string? decision, bool isFinished, string expected)
    {
        var client = await ConnectAsync();
        var (store, id) = (client.EnlistedTransactions, await EndAsync(client, isCommitted: false));
        var record = _record with { Databases = [_record.Databases[0] with { IsFinished = isFinished }] };
        await (decision is null
            ? store.DeleteAsync(id, -1, default)
            : store.WriteAsync(id, record with { Decision = decision == "none" ? null : decision }));
        var database = new FakeDatabase { IsRecovered = true };
        var recovery = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        await recovery.RecoverAsync(database, [], default);

        database.Prepared = [id + "/1"];
        await recovery.RecoverAsync(database, [], default);

        var isInDoubt = await store.ReadAsync(id, default) is { State: EnlistedTransactionState.InDoubt } found
            && found.Unfinished.Single().Id == "1/2";
        Assert.Equal(expected == "InDoubt", isInDoubt);
        Assert.Equal(isInDoubt ? [] : [$"{expected} {id}/1"], database.Calls);
    }

    [Fact]
    public async Task Decision_after_one_restore_does_not_apply_to_another_database_of_the_next()
    {
        var client = await ConnectAsync();
        var (store, id) = (client.EnlistedTransactions, await EndAsync(client, isCommitted: false));
        EnlistedDatabase other = new("db1/stock", "1/3") { IsFinished = true };
        await store.WriteAsync(id, new() { Decision = EnlistedTransactionRecord.Abort, Databases = [other] });
        var database = new FakeDatabase { IsRecovered = true, Prepared = [id + "/1"] };

        await new RecoveryWorker(client, Replica.Clock, NullLogger.Instance)
            .RecoverAsync(database, [], default);

        Assert.Empty(database.Calls);
        Assert.Equal(EnlistedTransactionState.InDoubt, (await store.ReadAsync(id, default))!.State);
    }

    [Fact]
    public async Task Record_of_an_abort_stays_for_ten_minutes_and_a_promotion_leaves_no_doubt_about_it()
    {
        var before = await ConnectAsync();
        var (id, clock) = (await EndAsync(before, isCommitted: false), new AdvanceableTimeProvider());
        var database = new FakeDatabase { IsRecovered = true };
        await new RecoveryWorker(before, clock, NullLogger.Instance).RecoverAsync(database, [id], default);
        Replica.BecomeFormerStandby(isPromoted: true);
        var client = await ConnectAsync();
        var recovery = new RecoveryWorker(client, clock, NullLogger.Instance);

        // The program has prepared late and died. Then the database has crashed.
        database.Prepared = [id + "/1"];
        await recovery.RecoverAsync(database, [], default);
        Assert.Equal([$"roll back {id}/1"], database.Calls);

        database.Prepared = [];
        await recovery.RecoverAsync(database, [], default);
        Assert.True((await client.EnlistedTransactions.ReadAsync(id, default))!.IsFinished);
        clock.Advance(RecordLifetime.OfOutcome + TimeSpan.FromSeconds(1));
        await recovery.RecoverAsync(database, [], default);
        Assert.Null(await client.EnlistedTransactions.ReadAsync(id, default));
    }

    [Fact]
    public async Task Finished_record_is_read_again_after_a_promotion()
    {
        var client = await ConnectAsync();
        var (store, id) = (client.EnlistedTransactions, await EndAsync(client, isCommitted: true));
        var database = new FakeDatabase();
        var recovery = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        await recovery.RecoverAsync(database, [id], default);
        await recovery.RecoverAsync(database, [id], default);
        Assert.Empty(await UnfinishedAsync(client));

        // The standby lacks the worker's write.
        await store.WriteAsync(id, _record with { Decision = EnlistedTransactionRecord.Commit });
        Replica.BecomeFormerStandby(isPromoted: true);
        Assert.Equal([id], await UnfinishedAsync(client));
        await recovery.RecoverAsync(database, [id], default);
        await recovery.RecoverAsync(database, [id], default);
        Assert.Empty(await UnfinishedAsync(client));
    }

    [Theory]
    [InlineData(2, 0)]
    [InlineData(0, 2)]
    public async Task Finished_record_does_not_age_by_the_difference_between_the_clocks_of_two_leaders(
        int firstHours, int secondHours)
    {
        var record = _record with { Databases = [_record.Databases[0] with { IsFinished = true }] };
        var client = await ConnectAsync();
        foreach (var hours in new[] { firstHours, secondHours })
        {
            Replica.LoseQuorum();
            Replica.RegainQuorum();
            Replica.Ahead = TimeSpan.FromHours(hours);
            client = await ConnectAsync();
            var id = await client.EnlistedTransactions.CreateAsync(record);
            Assert.True((await client.TryMultiAsync(RecordStore.Commit(id, record))).Succeeded);
        }

        Assert.Equal(2, await CountAfterRoundAsync());

        // The second leader has measured an hour itself.
        Replica.Ahead += TimeSpan.FromMinutes(61);
        await client.EnlistedTransactions.CreateAsync(_record);
        Assert.Equal(1, await CountAfterRoundAsync());

        async Task<int> CountAfterRoundAsync()
        {
            await new RecoveryWorker(client, Replica.Clock, NullLogger.Instance)
                .RecoverAsync(new FakeDatabase(), [], default);
            return await client.EnlistedTransactions.ListAsync().CountAsync();
        }
    }

    private static ValueTask<List<string>> UnfinishedAsync(GrainKeeperClient client) =>
        client.EnlistedTransactions.ListAsync().Where(t => !t.IsFinished).Select(t => t.Id).ToListAsync();

    /// <summary>Creates the record of a transaction whose program has ended.</summary>
    private static async Task<string> EndAsync(GrainKeeperClient client, bool isCommitted)
    {
        var store = client.EnlistedTransactions;
        var id = await store.CreateAsync(_record);
        Assert.True(!isCommitted || (await client.TryMultiAsync(RecordStore.Commit(id, _record))).Succeeded);
        Assert.Equal(isCommitted ? EnlistedTransactionState.Committed : EnlistedTransactionState.Aborted, await store.EndAsync(id, default));
        return id;
    }

    private sealed class FakeDatabase : IRecoverableDatabase
    {
        public string Name => "db1/orders";

        public string Server { get; set; } = "1";

        public string[] Prepared { get; set; } = [];

        public Exception? CommitFailure { get; set; }

        public string? Contradiction { get; set; }

        public bool IsRecovered { get; init; }

        public List<string> Calls { get; } = [];

        public Task<bool> MayHaveReappearedAsync(string branch, CancellationToken cancellationToken) =>
            Task.FromResult(IsRecovered);

        public Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken) =>
            Task.FromResult(new PreparedTransactions("1/2", [.. Prepared.Where(p => p.StartsWith(prefix, StringComparison.Ordinal)).Select(p => (p, TimeSpan.FromMinutes(6)))]) { Server = Server });

        public Task CommitAsync(string branch, CancellationToken cancellationToken)
        {
            Calls.Add("commit " + branch);
            return CommitFailure is { } failure ? Task.FromException(failure) : Task.CompletedTask;
        }

        public Task RollbackAsync(string branch, CancellationToken cancellationToken)
        {
            Calls.Add("roll back " + branch);
            return Task.CompletedTask;
        }

        public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken)
        {
            Calls.Add("verify " + string.Join(',', xids));
            return CommitFailure is { } failure ? Task.FromException<string?>(failure) : Task.FromResult(Contradiction);
        }

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }
}
