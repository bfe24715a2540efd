using System.Transactions;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using Xunit.Abstractions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests transactions that commit only while a lock is held, and keep the next holder waiting.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class RequiredLockTests(ShopDatabases shop, ShopWorkers workers, ITestOutputHelper output)
    : IClassFixture<ShopWorkers>
{
    private static readonly TimeSpan Limit = TimeSpan.FromMinutes(2);
    private static readonly TransactionSettings Unawaited = new() { WaitForParticipants = false };
    private static readonly TransactionSettings Impatient = Unawaited with { Timeout = TimeSpan.FromMilliseconds(200) };
    private static readonly string[] _ways = ["tree", "trees", "connection", "connection and trees", "scope"];
    private static readonly Dictionary<int, bool> _hasLost = [];
    private readonly int _order = shop.NextOrder();

    public static TheoryData<string> Ways => new(_ways);

    public static TheoryData<int> Rounds => new(Enumerable.Range(1, TestDepth.Of(1, 4)));

    private string Queue => $"/lock-{_order}";

    [Theory]
    [MemberData(nameof(Ways))]
    public async Task Transaction_commits_only_while_the_lock_is_held(string way)
    {
        await using var client = await ConnectAsync();
        await using var other = await GrainKeeperClient.ConnectAsync(
            workers.Server.ClientOptions with { Tree = way == "tree" ? "root" : "other" });
        await using var held = await AcquireAsync("lock", client);
        foreach (var isHeld in new[] { true, false })
        {
            var order = shop.NextOrder();
            await (isHeld ? Task.CompletedTask : workers.Client.DeleteAsync(held.Path));
            Assert.Equal(isHeld, await (way == "scope" ? CompleteAsync(order) : CommitAsync(order)));
            await Eventually.Is(async () => !await HasBarrierAsync(Queue), "the deletion of the barrier");
            await Eventually.Is(
                async () => await other.ExistsAsync($"/{order}") is not null == (isHeld && Has("tree")), "the node");
            Assert.Equal(isHeld && (Has("connection") || Has("scope")), (await shop.FindAsync(order)).Ordered);
        }

        bool Has(string part) => way.Contains(part, StringComparison.Ordinal);

        async Task<bool> CommitAsync(int order)
        {
            await using var orders = shop.Orders.CreateConnection();
            await using var transaction = await client.Transactions.BeginAsync(
                new() { Protocol = Core.AtomicCommit.CommitProtocol.PaxosCommit });
            transaction.Require(held).Require(held);
            if (Has("tree"))
            {
                transaction.Tree(Has("trees") ? "other" : "root", new TreeOperation.Create($"/{order}", default));
            }

            if (Has("connection"))
            {
                await transaction.EnlistAsync(orders);
                await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({order})");
            }

            var outcome = await transaction.TryCommitAsync();
            Assert.Matches($"^Committed|^Aborted.*{held.Path}", $"{outcome}");
            return outcome is TransactionOutcome.Committed;
        }

        async Task<bool> CompleteAsync(int order) => await Record.ExceptionAsync(async () =>
        {
            await using var orders = shop.Orders.CreateConnection();
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders]);
            Transaction.Current!.Require(held);
            await ShopDatabases.RunAsync(shop.Orders, $"INSERT INTO orders VALUES ({order})");
            scope.Complete();
        }) is not TransactionAbortedException { IsNotApplied: true, IsTransient: true };
    }

    [Theory]
    [InlineData("postgres")]
    [InlineData("scope")]
    [InlineData("mariadb")]
    public async Task Holder_must_claim_the_database_while_a_lost_guard_could_still_commit(string way)
    {
        await using var client = await ConnectAsync();
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.MySql.Stock.CreateConnection();
        System.Data.Common.DbConnection connection = way == "mariadb" ? stock : orders;
        var mutex = client.GetLock(Queue);
        await connection.CreateLockTableAsync();
        await CommitAsync(mutex.AcquireAsync());
        await using (var lost = await mutex.AcquireAsync(connection))
        {
            lost.Revoke();
        }

        var error = await Record.ExceptionAsync(() => CommitAsync(mutex.AcquireAsync()));

        Assert.Contains("pass the connection to AcquireAsync", $"{error}", StringComparison.Ordinal);
        await CommitAsync(mutex.AcquireAsync(connection));

        async Task CommitAsync(Task<Holding> acquisition)
        {
            await using var held = await acquisition;
            if (way == "scope")
            {
                using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
                await client.Transactions.EnlistScopeAsync([shop.Orders.CreateConnection()]);
                Transaction.Current!.Require(held);
                await ShopDatabases.RunAsync(shop.Orders, $"INSERT INTO orders VALUES ({shop.NextOrder()})");
                scope.Complete();
                return;
            }

            await using var transaction = (await client.Transactions.BeginAsync()).Require(held);
            await (way == "mariadb" ? (Task)transaction.EnlistAsync(stock) : transaction.EnlistAsync(orders));
            await transaction.CommitOrThrowAsync();
        }
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Holding_that_was_reported_as_lost_aborts_although_its_node_exists(bool enlists)
    {
        var held = await AcquireAsync("lock", workers.Client);
        await workers.Client.CreateAsync(Queue + "/keep");
        await workers.Client.DeleteAsync(held.Path);
        await Eventually.Is(() => held.Lost.IsCancellationRequested, "the loss");
        await held.DisposeAsync();
        await workers.Client.CreateAsync(held.Path);
        await using var transaction = (await workers.Client.Transactions.BeginAsync()).Require(held);
        _ = enlists ? transaction.Enlist(new SlowDatabase(() => Task.CompletedTask)) : transaction.Tree("root");
        Assert.Matches($"^Aborted.*{held.Path}", $"{await transaction.TryCommitAsync()}");
    }

    [Theory]
    [InlineData("lock")]
    [InlineData("writer")]
    [InlineData("semaphore")]
    [InlineData("leadership")]
    public async Task Next_holder_waits_while_a_database_is_down_although_the_session_has_ended(string kind)
    {
        await using var client = await ConnectAsync();
        var held = await AcquireAsync(kind, client);
        var next = AcquireAsync(kind == "writer" ? "reader" : kind, workers.Client);
        await using var transaction = await client.Transactions.BeginAsync(Impatient);
        transaction.Require(held).Enlist(new SlowDatabase(() => throw new IOException("it is down")));
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
        await client.DisposeAsync();
        await Eventually.Is(async () => await workers.Client.ExistsAsync(held.Path) is null, "the end of the session");

        var store = workers.Client.EnlistedTransactions;
        var found = await store.ListAsync().SingleAsync(t => t.Record.Transaction == transaction.Id);
        var barrier = Assert.Single(found.Record.Barriers!);
        await using var below = await GrainKeeperClient.ConnectAsync(workers.Server.ClientOptions with
        {
            Servers = ConnectString.Parse($"localhost:{workers.Server.GatewayPort}{Queue}"),
        });
        Assert.False(await CommitBarrier.TryClearAsync(workers.Client, barrier, default));
        Assert.False(await CommitBarrier.TryClearAsync(below, barrier[Queue.Length..], default));
        Assert.True(EnlistedTransactionRecord.IsOmitted("/", barrier));
        Assert.False(next.IsCompleted);

        // A worker of 0.4.0 drops the list of barriers, so the contender has to delete this one.
        await store.WriteAsync(found.Id, found.Record with { Databases = [], Barriers = null });
        await using var acquired = await next.WaitAsync(Limit);
    }

    [Fact]
    public async Task Next_holder_waits_until_a_prepared_transaction_is_rolled_back()
    {
        await using var client = await ConnectAsync();
        await using var orders = await shop.Orders.OpenConnectionAsync();
        var held = await AcquireAsync("lock", client);
        await using var transaction = await client.Transactions.BeginAsync();
        await transaction.Require(held).EnlistAsync(orders);
        await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
        var prepared = -1L;
        transaction.Enlist(new SlowDatabase(() => Task.CompletedTask, OvertakeAsync)
        {
            DatabaseId = (await PreparedTransactionCommands.IdentifyAsync(orders, "''", default)).DatabaseId,
            Server = (await PreparedTransactionCommands.IdentifyAsync(orders, "''", default)).Server,
        });
        Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        Assert.Equal((0, (false, false)), (prepared, await shop.FindAsync(_order)));

        async Task OvertakeAsync()
        {
            await Eventually.Is(async () => await shop.CountPreparedAsync() == 1, "the preparation");
            await client.DisposeAsync();
            await using var next = await AcquireAsync("lock", workers.Client).WaitAsync(Limit);
            prepared = await shop.CountPreparedAsync();
        }
    }

    [Fact]
    public async Task Consecutive_scopes_of_a_holding_commit_and_leave_no_barrier()
    {
        await using var held = await AcquireAsync("lock", workers.Client);
        await using var orders = await shop.Orders.OpenConnectionAsync();
        for (var i = 0; i < 3; i++)
        {
            using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
            {
                await workers.Client.Transactions.EnlistScopeAsync([orders]);
                Transaction.Current!.Require(held);
                await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({shop.NextOrder()})");
                scope.Complete();
            }

            Assert.False(await HasBarrierAsync(Queue));
        }
    }

    [Fact]
    public async Task Disposal_of_the_client_waits_for_a_decided_commit_and_deletes_its_barrier()
    {
        var (client, commit) = (await ConnectAsync(), new TaskCompletionSource());
        await using var scope = new ProgramCommitHost(client, null, Limit);
        scope.Required.Add(await AcquireAsync("lock", client));
        scope.Enlist(new SlowDatabase(() => commit.Task));
        Assert.IsType<TransactionOutcome.Committed>(await scope.CommitAsync(new MultiDecider([]), default));
        var disposing = client.DisposeAsync().AsTask();
        Assert.Equal((true, false), (await HasBarrierAsync(Queue), disposing.IsCompleted));
        commit.SetResult();
        await disposing;
        Assert.False(await HasBarrierAsync(Queue));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Holding_is_lost_if_its_commit_ends_before_a_database_has_applied_it(bool enlists)
    {
        await using var client = await ConnectAsync();
        await using var held = await AcquireAsync("lock", client);
        await using var first = await client.Transactions.BeginAsync(Impatient);
        first.Require(held).Enlist(new SlowDatabase(() => throw new IOException("it is down")));
        await first.CommitOrThrowAsync();
        Assert.True(held.Lost.IsCancellationRequested);
        await Eventually.Is(
            async () => (await Gk.RunAsync(workers.Server, ["locks", Queue], string.Empty)).Output
                .Contains("warning: it waits for a recovery worker", StringComparison.Ordinal),
            "the warning of gk locks");

        var found = await client.EnlistedTransactions.ListAsync().SingleAsync(t => t.Record.Transaction == first.Id);
        await client.EnlistedTransactions.WriteAsync(found.Id, found.Record with { Databases = [], Barriers = null });
        await Eventually.Is(async () => !await HasBarrierAsync(Queue), "the deletion of the barrier by the servers");
        await using var next = (await client.Transactions.BeginAsync()).Require(held);
        _ = enlists ? next.Enlist(new SlowDatabase(() => Task.CompletedTask)) : next.Tree("root");
        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => next.CommitOrThrowAsync());
        Assert.IsType<LockLostException>(error.InnerException);
    }

    [Fact]
    public async Task Leader_campaigns_again_after_a_commit_that_its_lost_leadership_has_aborted()
    {
        var terms = 0;
        using var stop = new CancellationTokenSource();
        var election = new LeaderElection(workers.Client, Queue);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => election.RunAsync(default, Lead, stop.Token));
        Assert.Equal(2, terms);

        async Task Lead(Holding held, CancellationToken end)
        {
            await (++terms == 1 ? workers.Client.DeleteAsync(held.Path, -1, stop.Token) : Task.CompletedTask);
            var transaction = await workers.Client.Transactions.BeginAsync(null, stop.Token);
            await transaction.Require(held).Tree("root").CommitOrThrowAsync(stop.Token);
            await stop.CancelAsync();
        }
    }

    [Theory]
    [InlineData(1)]
    [InlineData(300)]
    public async Task Abort_names_the_lost_lock(int length)
    {
        await using var held = await workers.Client.GetLock(Queue + new string('x', length)).AcquireAsync();
        await using var transaction = (await workers.Client.Transactions.BeginAsync()).Require(held).Tree("root");
        await workers.Client.DeleteAsync(held.Path);

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => transaction.CommitOrThrowAsync());

        Assert.Equal($"the required lock {held.Path} is not held: acquire it again", error.Outcome.Reason);
        Assert.EndsWith(error.Outcome.Reason, error.Message, StringComparison.Ordinal);
        Assert.True(error is { IsNotApplied: true, IsTransient: true, InnerException: LockLostException });
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Cancelled_commit_tells_the_outcome_that_it_knows(bool commits)
    {
        await using var client = await ConnectAsync();

        // A commit that takes longer than its grace knows no outcome, and loses the holding.
        await Eventually.Is(TryAsync, "a commit that ends soon after its cancellation");

        async Task<bool> TryAsync()
        {
            using var cancel = new CancellationTokenSource();
            var path = $"/{shop.NextOrder()}";
            await using var held = await client.GetLock(path + "-lock").AcquireAsync();
            await using var transaction = (await client.Transactions.BeginAsync()).Require(held)
                .Tree("root", TreeOperation.CreateText(commits ? path : path + "/orphan", ""))
                .Enlist(new SlowDatabase(() => Task.CompletedTask, cancel.CancelAsync));
            var error = await Record.ExceptionAsync(() => transaction.CommitOrThrowAsync(cancel.Token));
            if (held.Lost.IsCancellationRequested || error is not CommitCanceledException known)
            {
                return false;
            }

            Assert.Equal((commits, !commits), (known.Outcome is TransactionOutcome.Committed, known.IsNotApplied));
            Assert.Equal(commits, await client.ExistsAsync(path) is not null);
            Assert.True(commits || known is
            {
                IsNotApplied: true, InnerException: CommitAbortedException { IsTransient: false },
            });
            return true;
        }
    }

    [Fact]
    public async Task Cancelled_wait_for_a_database_tells_that_the_transaction_has_committed()
    {
        using var cancel = new CancellationTokenSource();
        var isDown = true;
        await using var client = await ConnectAsync();
        await using var held = await AcquireAsync("lock", client);
        await using var transaction = (await client.Transactions.BeginAsync()).Require(held);
        transaction.Enlist(new SlowDatabase(async () =>
        {
            await cancel.CancelAsync();
            _ = isDown ? throw new IOException("it is down") : 0;
        }));

        var error = await Assert.ThrowsAsync<CommitCanceledException>(() => transaction.TryCommitAsync(cancel.Token));
        isDown = false;

        Assert.Equal(new TransactionOutcome.Committed(transaction.Id), error.Outcome);
    }

    [Fact]
    public async Task Holding_survives_a_short_outage_of_a_database_after_the_decision()
    {
        var attempts = 0;
        await using var client = await ConnectAsync();
        await using var held = await AcquireAsync("lock", client);
        await using var transaction = (await client.Transactions.BeginAsync()).Require(held);
        transaction.Enlist(new SlowDatabase(() => ++attempts < 3 ? throw new IOException() : Task.CompletedTask));
        await transaction.CommitOrThrowAsync();
        var hasBarrier = await HasBarrierAsync(Queue, client);
        Assert.Equal((3, false, false), (attempts, held.Lost.IsCancellationRequested, hasBarrier));
    }

    [Fact]
    public async Task Cancelled_wait_for_a_database_loses_the_holding_and_the_disposal_finishes_the_commit()
    {
        var failures = 2;
        using var cancel = new CancellationTokenSource();
        await using var client = await ConnectAsync();
        await using var held = await AcquireAsync("lock", client);
        await using var transaction = (await client.Transactions.BeginAsync(Unawaited)).Require(held);
        transaction.Enlist(new SlowDatabase(async () =>
        {
            await cancel.CancelAsync();
            if (!held.Lost.IsCancellationRequested || failures-- > 0)
            {
                throw new IOException("it is down");
            }
        }));
        await transaction.CommitOrThrowAsync(cancel.Token);
        Assert.True(held.Lost.IsCancellationRequested);
        await transaction.DisposeAsync();
        Assert.False(await HasBarrierAsync(Queue, client));
    }

    [Fact]
    public async Task Aborted_transaction_passes_the_lock_on_without_a_worker_for_its_database()
    {
        await using var client = await ConnectAsync();
        var transaction = (await client.Transactions.BeginAsync()).Require(await AcquireAsync("lock", client));
        transaction.Enlist(new SlowDatabase(() => Task.CompletedTask, async () =>
        {
            await client.DisposeAsync();
            Assert.True(await HasBarrierAsync(Queue));
            await using var next = await AcquireAsync("lock", workers.Client).WaitAsync(Limit);
            throw new IOException("overtaken");
        }));
        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => transaction.CommitOrThrowAsync());
        Assert.Equal("slow: overtaken", error.Outcome.Reason);
    }

    [Fact]
    public async Task Commit_that_waits_for_participants_is_in_doubt_until_its_database_has_applied_it()
    {
        var isDown = true;
        await using var client = await ConnectAsync();
        await using var transaction = await client.Transactions.BeginAsync(new() { Timeout = Impatient.Timeout });
        transaction.Enlist(new SlowDatabase(() => isDown ? throw new IOException() : Task.CompletedTask));
        var doubt = await Assert.ThrowsAsync<CommitInDoubtException>(() => transaction.CommitOrThrowAsync());
        Assert.Equal((transaction.Id, true), (doubt.Outcome.Id, doubt.IsOutcomeUnknown));
        isDown = false;
        Assert.Equal(transaction.Id, (await transaction.CommitOrThrowAsync()).Id);
    }

    [Fact]
    public async Task Conflict_at_the_commit_is_thrown_with_the_exception_of_the_database()
    {
        await using var one = await shop.Orders.OpenConnectionAsync();
        await using var other = await shop.Orders.OpenConnectionAsync();
        await using var first = await workers.Client.Transactions.BeginAsync();
        await using var second = await workers.Client.Transactions.BeginAsync();
        foreach (var (transaction, connection) in new[] { (first, one), (second, other) })
        {
            await transaction.EnlistAsync(connection, System.Data.IsolationLevel.Serializable);
            await ShopDatabases.RunAsync(
                connection, $"SELECT count(*) FROM orders; INSERT INTO orders VALUES ({shop.NextOrder()})");
        }

        await first.CommitOrThrowAsync();
        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => second.CommitOrThrowAsync());
        Assert.Equal("40001", Assert.IsType<Npgsql.PostgresException>(error.InnerException).SqlState);
    }

    /// <summary>In a long run, three programs of each kind are killed or suspended 25 times in each round.</summary>
    [Theory]
    [MemberData(nameof(Rounds))]
    public async Task Updates_under_a_lock_are_lost_only_without_Require(int round)
    {
        const string Create = "DROP TABLE IF EXISTS counters, increments; "
            + "CREATE TABLE counters (guarded bool PRIMARY KEY, n bigint); "
            + "INSERT INTO counters VALUES (true, 0), (false, 0)";
        await ShopDatabases.RunAsync(shop.Orders, Create + "; CREATE TABLE increments (guarded bool)");
        await shop.MySql.RunAsync("USE stock; " + Create);
        var run = TestDepth.Of<Func<bool, Task<int>>>(OvertakeAsync, r => DisturbProgramsAsync(r, 100 * round));
        var acknowledged = await Task.WhenAll(run(true), run(false));
        await Eventually.Is(async () => await shop.CountPreparedAsync() == 0, "the end of the transactions");
        await Eventually.Is(async () => !await HasBarrierAsync("/counter-True"), "the deletion of the barriers");
        foreach (var (requires, reported) in new[] { (true, acknowledged[0]), (false, acknowledged[1]) })
        {
            var row = $"WHERE guarded = {requires}";
            var commits = await QueryAsync($"SELECT count(*) FROM increments {row}");
            var postgres = await QueryAsync($"SELECT n FROM counters {row}");
            var mysql = await shop.MySql.CountAsync($"SELECT n FROM stock.counters {row}");
            output.WriteLine($"Require {requires}: {commits} commits, PostgreSQL {postgres}, MariaDB {mysql}");
            Assert.InRange(reported, 1, commits);
            var isComplete = postgres == commits && mysql == commits;
            Assert.True(isComplete || !requires, "an update was lost with Require");
            _hasLost[round] = !isComplete;
        }

        // Few faults lose an update, so a single round may lose none.
        Assert.True(_hasLost.Count < Rounds.Count || _hasLost.ContainsValue(true), "nothing was lost without Require");
    }

    /// <summary>A holder loses the lock after its reads, and the next one increments. Returns the commits.</summary>
    private async Task<int> OvertakeAsync(bool requires)
    {
        var commits = 0;
        await IncrementAsync(async held =>
        {
            await workers.Client.DeleteAsync(held.Path);
            await IncrementAsync(_ => Task.CompletedTask);
        });
        return commits;

        async Task IncrementAsync(Func<Holding, Task> afterReads)
        {
            await using var held = await new DistributedLock(workers.Client, $"/counter-{requires}").AcquireAsync();
            var outcome = await Task.Run(() => CounterProgram.IncrementAsync(
                workers.Client, held, requires, shop.Orders.ConnectionString, shop.MySql.TextOf("stock"),
                step => (step == "read" ? afterReads(held) : Task.CompletedTask).Wait()));
            commits += outcome is TransactionOutcome.Committed ? 1 : 0;
        }
    }

    /// <summary>Returns the number of commits that the programs have reported.</summary>
    private async Task<int> DisturbProgramsAsync(bool requires, int seeds)
    {
        const int Faults = 25;
        var (faults, commits) = (0, 0);
        await Task.WhenAll(Enumerable.Range(0, 3).Select(async _ =>
        {
            while (Volatile.Read(ref faults) < Faults)
            {
                var seed = Interlocked.Increment(ref seeds);
                using var program = CounterProgram.Start(requires, seed, workers.Server, shop);
                for (var next = 0; ;)
                {
                    (var line, next) = await program.WaitForLineAsync(
                        l => l.StartsWith("at ", StringComparison.Ordinal), Limit, next);
                    if (Interlocked.Increment(ref faults) is var fault && (fault % 2 == 0 || fault > Faults))
                    {
                        break;
                    }

                    program.Signal(Signals.Stop);
                    var holder = line.Split(": ")[1];
                    await Eventually.Is(async () => await workers.Client.ExistsAsync(holder) is null, "the expiry");
                    await WaitForNextHolderAsync(requires);
                    program.Signal(Signals.Continue);
                    await program.WriteLineAsync("continue");
                }

                await program.KillAsync();
                var reported = program.Lines.Count(l => l.StartsWith("Committed", StringComparison.Ordinal));
                Interlocked.Add(ref commits, reported);
            }
        }));
        return commits;
    }

    /// <summary>Waits until a later holder has committed, waits for a suspended one, or none is left.</summary>
    private async Task WaitForNextHolderAsync(bool requires)
    {
        var count = $"SELECT count(*) FROM increments WHERE guarded = {requires}";
        var blocked = "SELECT count(*) FROM pg_stat_activity "
            + $"WHERE wait_event_type = 'Lock' AND query LIKE '%guarded = {requires}%'";
        var before = await QueryAsync(count);
        await Eventually.Is(
            async () => await QueryAsync(count) > before || await QueryAsync(blocked) > 0
                || await shop.MySql.CountAsync(
                    "SELECT count(*) FROM information_schema.processlist "
                    + $"WHERE time > 0 AND info LIKE 'UPDATE%guarded = {requires}'") > 0
                || await workers.Client.ExistsAsync($"/counter-{requires}") is null or { NumChildren: 0 },
            "the next holder");
    }

    private async Task<long> QueryAsync(string query)
    {
        await using var command = shop.Orders.CreateCommand(query);
        return (long)(await command.ExecuteScalarAsync())!;
    }

    private Task<GrainKeeperClient> ConnectAsync() => GrainKeeperClient.ConnectAsync(workers.Server.ClientOptions);

    private Task<Holding> AcquireAsync(string kind, GrainKeeperClient client) => kind switch
    {
        "lock" => new DistributedLock(client, Queue).AcquireAsync(),
        "writer" => new DistributedReadWriteLock(client, Queue).AcquireWriteAsync(),
        "reader" => new DistributedReadWriteLock(client, Queue).AcquireReadAsync(),
        "semaphore" => new DistributedSemaphore(client, Queue, 1).AcquireAsync(),
        _ => new LeaderElection(client, Queue).CampaignAsync("candidate"),
    };

    private async Task<bool> HasBarrierAsync(string queue, GrainKeeperClient? client = null)
    {
        try
        {
            var children = await (client ?? workers.Client).GetChildrenAsync(queue);
            return children.Names.Any(name => EnlistedTransactionRecord.IsBarrier(name));
        }
        catch (NoNodeException)
        {
            return false;
        }
    }

    private sealed class SlowDatabase(Func<Task> commit, Func<Task>? prepare = null) : ITransactionResource
    {
        public string Name => "slow";

        public string DatabaseId { get; init; } = "slow";

        public string? Server { get; init; }

        public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
        {
            await (prepare?.Invoke() ?? Task.CompletedTask);
            return null;
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => commit();

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
    }
}
