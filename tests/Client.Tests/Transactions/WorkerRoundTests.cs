using System.Collections.Concurrent;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests what a worker's round changes in the records, and what it logs.</summary>
public sealed class WorkerRoundTests : RecipeTest
{
    private readonly FakeLogger _log = new();
    private readonly HashSet<string> _known = [];
    private readonly AdvanceableTimeProvider _clock = new();
    private GrainKeeperClient _client = null!;
    private RecoveryWorker _worker = null!;

    private Database Orders { get; } = new();

    private RecordStore Store => _client.EnlistedTransactions;

    [Theory]
    [InlineData("young")]
    [InlineData("failing")]
    public async Task Database_is_not_finished_while_the_transaction_may_be_prepared(string obstacle)
    {
        await StartAsync();
        var id = await RecordAsync("commit");
        Orders.Prepared = [id + "/1"];
        Orders.Age = obstacle == "young" ? TimeSpan.Zero : Orders.Age;
        Orders.Finishing = () => throw new IOException("it is down");

        await RoundsAsync(2);

        Assert.False((await Store.ReadAsync(id, default))!.IsFinished);
        var warning = $"Warning Transaction {id} could not be committed in orders, and holds locks there. "
            + "Retrying: it is down";
        Assert.Equal(obstacle == "young" ? [] : [warning, warning], Logged());
    }

    [Theory]
    [InlineData("commit", "committed")]
    [InlineData("abort", "rolled back")]
    public async Task Record_is_changed_only_in_the_second_round_because_its_program_may_still_run(
        string decision, string finished)
    {
        await StartAsync();
        var id = await RecordAsync(decision);
        Orders.Prepared = [id + "/1"];

        await RoundsAsync(1);
        Assert.False((await Store.ReadAsync(id, default))!.IsFinished);
        Orders.Prepared = [];
        await RoundsAsync(1);

        Assert.True((await Store.ReadAsync(id, default))!.IsFinished);
        var line = $"Transaction {id} of shop on h was {finished} in orders, because the program did not finish it";
        Assert.Equal(["Information " + line], Logged());
    }

    [Fact]
    public async Task Commit_that_a_restore_has_put_in_doubt_keeps_its_record_until_an_operator_decides()
    {
        await StartAsync();
        var id = await RecordAsync("commit");
        await RoundsAsync(2);
        (Orders.Prepared, Orders.IsRestored) = ([id + "/1"], true);
        await RoundsAsync(1);
        Orders.Prepared = [];

        await RoundsAsync(3);

        var found = await Store.ReadAsync(id, default);
        Assert.Equal(EnlistedTransactionState.InDoubt, found?.State);
        await Store.WriteAsync(id, found!.Record with { Decision = "commit" });
        await RoundsAsync(2);
        _clock.Advance(2 * RecordLifetime.OfOutcome);
        await RoundsAsync(1);
        Assert.Null(await Store.ReadAsync(id, default));
    }

    [Fact]
    public async Task Transaction_that_ends_while_the_database_is_asked_about_it_is_not_reported()
    {
        await StartAsync();
        var id = await RecordAsync("abort");
        await Store.RemoveAsync(id);
        Orders.Prepared = [id + "/1"];
        Orders.Asked = () => (Orders.Prepared, Orders.IsRestored) = ([], true);

        await RoundsAsync(1);

        Assert.Null(await Store.ReadAsync(id, default));
        Assert.Equal((0, 0, 0), (Orders.Prepared.Length, Orders.Calls.Count, Logged().Length));
    }

    [Fact]
    public async Task Finished_record_that_outlasts_its_usual_lifetime_is_read_again()
    {
        await StartAsync();
        var id = await RecordAsync("abort");
        var record = (await Store.ReadAsync(id, default))!.Record with { HasUnlistedDatabases = true };
        await Store.WriteAsync(id, record);
        await RoundsAsync(3);
        await Store.WriteAsync(id, record);
        await RoundsAsync(2);
        Assert.False((await Store.ReadAsync(id, default))!.IsFinished);

        _clock.Advance(2 * RecordLifetime.OfOutcome);
        await RoundsAsync(2);

        Assert.True((await Store.ReadAsync(id, default))!.IsFinished);
    }

    [Fact]
    public async Task Open_transaction_is_left_alone()
    {
        await StartAsync();
        var id = await Store.CreateAsync(new() { Databases = [new("orders", "1")] });
        Orders.Prepared = [id + "/1"];
        await RoundsAsync(2);
        Orders.Prepared = [];

        await RoundsAsync(2);

        var record = await Store.ReadAsync(id, default);
        Assert.Equal((EnlistedTransactionState.Open, 0), (record!.State, record.Version));
        Assert.Empty(Orders.Calls);
    }

    [Fact]
    public async Task Record_of_a_later_version_is_reported_once_and_nothing_is_changed()
    {
        await StartAsync();
        var id = await RecordAsync("of a later version");
        Orders.Prepared = [id + "/1"];

        await RoundsAsync(3);

        Assert.StartsWith($"Error Transaction {id} cannot be finished", Logged().Single(), StringComparison.Ordinal);
        Assert.Equal(1, (await Store.ReadAsync(id, default))!.Version);
        Assert.Empty(Orders.Calls);
    }

    [Fact]
    public async Task Transaction_that_has_finished_since_the_list_gets_no_record_and_no_rollback()
    {
        await StartAsync();
        var id = await RecordAsync("commit");
        await Store.DeleteAsync(id, -1, default);
        Orders.Prepared = [id + "/1", id + "/12"];
        Orders.Listed = () => Orders.Prepared = [id + "/12"];

        await RoundsAsync(1);

        Assert.Equal([$"roll back {id}/12"], Orders.Calls);
        Assert.Null(await Store.ReadAsync(id, default));
    }

    [Fact]
    public async Task Transaction_in_doubt_is_reported_once()
    {
        await StartAsync();
        var id = await RecordAsync("commit");
        await Store.DeleteAsync(id, -1, default);
        (Orders.Prepared, Orders.IsRestored) = ([id + "/1"], true);

        await RoundsAsync(3);

        Assert.StartsWith($"Error Transaction {id} stays prepared", Logged().Single(), StringComparison.Ordinal);
        Assert.Equal(EnlistedTransactionState.InDoubt, (await Store.ReadAsync(id, default))!.State);
        Assert.Empty(Orders.Calls);
    }

    [Fact]
    public async Task Database_that_cannot_verify_one_commit_is_not_asked_about_the_others()
    {
        await StartAsync();
        await Task.WhenAll(RecordAsync("commit"), RecordAsync("commit"));
        await RoundsAsync(1);
        Orders.Finishing = () => throw new IOException("its standby is down");

        await Assert.ThrowsAsync<IOException>(() => RoundsAsync(1));

        Assert.Equal(["verify"], Orders.Calls);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Record_that_another_process_changes_during_the_round_is_not_overwritten(bool isDeleted)
    {
        await StartAsync();
        var id = await RecordAsync("commit");
        await RoundsAsync(1);
        Orders.Finishing = () => isDeleted
            ? Store.DeleteAsync(id, -1, default)
            : Store.WriteAsync(id, new() { Decision = "commit", Program = "other" });

        await RoundsAsync(1);

        Assert.Equal(isDeleted ? null : "other", (await Store.ReadAsync(id, default))?.Record.Program);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Failure_of_the_tree_stops_only_its_own_transaction_and_a_cancellation_the_round(bool cancels)
    {
        await StartAsync();
        await Task.WhenAll(RecordAsync("commit"), RecordAsync("commit"));
        await RoundsAsync(1);
        using var stop = new CancellationTokenSource();
        Orders.Finishing = async () =>
        {
            if (Orders.Calls.Count == 1)
            {
                throw new ConnectionLossException("lost");
            }

            await (cancels ? stop.CancelAsync() : Task.CompletedTask);
            stop.Token.ThrowIfCancellationRequested();
        };

        var failure = await Record.ExceptionAsync(() => _worker.RecoverAsync(Orders, _known, stop.Token));

        Assert.IsType(cancels ? typeof(OperationCanceledException) : typeof(ConnectionLossException), failure);
        Assert.Equal([false, !cancels], await Store.ListAsync().Select(t => t.IsFinished).ToListAsync());
    }

    [Theory]
    [InlineData(300, 0)]
    [InlineData(301, 1)]
    public async Task Transaction_of_another_tree_is_reported_only_after_five_minutes(int seconds, int warnings)
    {
        await StartAsync();
        await RecordAsync("abort");
        (Orders.Prepared, Orders.Age) = ([Guid.NewGuid() + "/1"], TimeSpan.FromSeconds(seconds));

        await RoundsAsync(1);

        Assert.Equal((warnings, 0), (Logged().Length, Orders.Calls.Count));
    }

    [Fact]
    public async Task Commits_finish_again_when_a_physical_copy_has_got_its_own_identity()
    {
        await StartAsync();
        await RecordAsync("abort");
        var copy = new Database { Server = "copy" };
        await AlternateAsync();
        var id = await RecordAsync("commit");
        await AlternateAsync();
        Assert.False((await Store.ReadAsync(id, default))!.IsFinished);

        copy.Id = "2";
        await AlternateAsync();

        Assert.True((await Store.ReadAsync(id, default))!.IsFinished);

        async Task AlternateAsync()
        {
            foreach (var database in new[] { copy, Orders, copy, Orders })
            {
                _clock.Advance(TimeSpan.FromSeconds(1));
                await _worker.RecoverAsync(database, _known, default);
            }
        }
    }

    [Fact]
    public async Task Late_answer_of_the_server_before_a_failover_is_no_sign_of_a_copy()
    {
        await StartAsync();
        await RecordAsync("abort");
        await RoundsAsync(1);
        _clock.Advance(TimeSpan.FromSeconds(1));
        Orders.Answering = () =>
        {
            _clock.Advance(TimeSpan.FromSeconds(1));
            return _worker.RecoverAsync(new Database { Server = "promoted" }, [], default);
        };

        await RoundsAsync(1);

        Assert.Empty(Logged());
    }

    [Fact]
    public async Task Outage_is_logged_once_and_so_is_its_end()
    {
        await StartAsync();
        await RecordAsync("commit");
        var lists = 0;
        Orders.Listed = () =>
        {
            if (Interlocked.Increment(ref lists) is 2 or 3)
            {
                throw new IOException("it is down");
            }
        };
        using var stop = new CancellationTokenSource();

        var running = _worker.RunAsync(Orders, stop.Token);
        await Eventually.Is(
            () =>
            {
                _clock.Advance(TimeSpan.FromSeconds(2));
                return Volatile.Read(ref lists) > 5;
            },
            "six rounds");
        await stop.CancelAsync();
        await SoonAsync(running);

        string[] expected =
        [
            "Information orders commits with other participants by prepared transactions",
            "Warning Transactions of programs that have died cannot be finished in orders at present, and may hold "
                + "locks there. Retrying: it is down",
            "Information Recovery of transactions in orders has resumed",
        ];
        Assert.Equal(expected, Logged());
        Assert.Equal(["verify", "dispose"], Orders.Calls);
    }

    private async Task StartAsync()
    {
        _client = await ConnectAsync();
        _worker = new(_client, _clock, _log);
    }

    private async Task RoundsAsync(int count)
    {
        for (var round = 0; round < count; round++)
        {
            await _worker.RecoverAsync(Orders, _known, default);
        }
    }

    /// <summary>Creates the record of a transaction whose program has ended.</summary>
    private async Task<string> RecordAsync(string decision)
    {
        var record = new EnlistedTransactionRecord { Program = "shop", Host = "h", Databases = [new("orders", "1")] };
        var id = await Store.CreateAsync(record);
        var decided = (record with { Decision = decision }).Encode();
        await _client.TryMultiAsync(RecordStore.CommitEncoded(id, decided));
        return id;
    }

    private string[] Logged() => [.. _log.Collector.GetSnapshot()
        .Where(r => r.Level >= LogLevel.Information).Select(r => $"{r.Level} {r.Message}")];

    internal sealed class Database : IRecoverableDatabase
    {
        public string Name => "orders";

        public string Id { get; set; } = "1";

        public string? Server { get; init; }

        /// <summary>Delays the answer with a list.</summary>
        public Func<Task> Answering { get; set; } = () => Task.CompletedTask;

        public string[] Prepared { get; set; } = [];

        public TimeSpan Age { get; set; } = TimeSpan.FromMinutes(1);

        public bool IsRestored { get; set; }

        /// <summary>Runs before it answers whether a transaction may have reappeared.</summary>
        public Action? Asked { get; set; }

        /// <summary>Runs after each list.</summary>
        public Action? Listed { get; set; }

        /// <summary>Runs in each commit, rollback and verification.</summary>
        public Func<Task> Finishing { get; set; } = () => Task.CompletedTask;

        public ConcurrentQueue<string> Calls { get; } = [];

        public async Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken)
        {
            var names = Prepared.Where(name => name.StartsWith(prefix, StringComparison.Ordinal));
            var list = new PreparedTransactions(Id, [.. names.Select(name => (name, Age))]) { Server = Server };
            Listed?.Invoke();
            await Answering();
            return list;
        }

        public Task<bool> MayHaveReappearedAsync(string branch, CancellationToken cancellationToken)
        {
            Asked?.Invoke();
            return Task.FromResult(IsRestored);
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => RunAsync("commit " + branch);

        public Task RollbackAsync(string branch, CancellationToken cancellationToken) =>
            RunAsync("roll back " + branch);

        public async Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken)
        {
            await RunAsync("verify");
            return null;
        }

        public ValueTask DisposeAsync() => new(RunAsync("dispose"));

        private Task RunAsync(string call)
        {
            Calls.Enqueue(call);
            return Finishing();
        }
    }
}
