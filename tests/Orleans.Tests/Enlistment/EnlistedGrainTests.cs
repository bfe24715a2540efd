using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>Commits, aborts and refusals of transactions over the grains of a user's cluster.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class EnlistedGrainTests(GrainKeeperFixture keeper, PurseFixture fixture) : IClassFixture<PurseFixture>
{
    private readonly PurseCluster _bank = fixture.Cluster;
    private readonly IPurse _alice = fixture.Cluster.NewPurse();
    private readonly IPurse _bob = fixture.Cluster.NewPurse();

    private ITransactionClient Plain => _bank.Client.ServiceProvider.GetRequiredService<ITransactionClient>();

    [Fact]
    public async Task Grains_and_a_node_commit_together_with_two_writes_of_each_grain()
    {
        await using var transaction = await _bank.AddAsync(30, [_alice, _bob]);
        Assert.Equal(31, await transaction.EnlistAsync(_bank.Grains, () => _bob.Add(1)));

        await transaction.Tree("root", TreeOperation.CreateText("/receipt", "61")).CommitOrThrowAsync();

        Assert.Equal(((30, 0), (31, 0)), (_bank.Storage.Of(_alice), _bank.Storage.Of(_bob)));
        Assert.Equal(2, _bank.Storage.AccessesOf(_bob).Writes);
        Assert.Equal("61", await _bank.Keeper.GetTextAsync("/receipt"));
        await Assert.ThrowsAsync<InvalidOperationException>(() => transaction.EnlistAsync(_bank.Grains, _bob.Read));
    }

    [Fact]
    public async Task Silos_and_grains_are_callers_too()
    {
        var bob = _bank.Silo.GetRequiredService<IGrainFactory>().GetGrain<IPurse>(_bob.GetPrimaryKeyString());
        await using var transaction = await _bank.Keeper.Transactions.BeginAsync();
        await transaction.EnlistAsync(_bank.Silo.GetRequiredService<GrainTransactions>(), () => bob.Add(1));
        await transaction.CommitOrThrowAsync();

        await _alice.Pay(_bob, 5);

        await AssertBalancesAsync(-5, 6);
    }

    [Fact]
    public async Task Deactivating_grain_commits_its_own_state()
    {
        await _alice.LeaveAndPay(_bob, 5);
        await AssertBalancesAsync(-5, 5);
    }

    [Fact]
    public async Task No_of_the_storage_carries_its_exception()
    {
        _bank.Storage.BeforeWrite(_bob, _ => throw new Npgsql.NpgsqlException("no connection", new TimeoutException()));
        await using var transaction = await _bank.AddAsync(30, [_bob]);

        var aborted = await Assert.ThrowsAsync<CommitAbortedException>(() => transaction.CommitOrThrowAsync());

        Assert.EndsWith("could not write its storage: no connection", aborted.Message, StringComparison.Ordinal);
        Assert.Equal("NpgsqlException: no connection", aborted.InnerException?.InnerException?.Message);
        Assert.IsType<TimeoutException>(aborted.GetBaseException());
        Assert.True(aborted is { IsTransient: true, IsNotApplied: true });
    }

    [Fact]
    public async Task Several_states_of_a_grain_commit_beside_a_grain_that_is_only_read()
    {
        var notary = _bank.Client.GetGrain<INotary>(Guid.NewGuid());
        await using var transaction = await _bank.Keeper.Transactions.BeginAsync();
        var sum = await transaction.EnlistAsync(_bank.Grains, async () => await _bob.Read() + await notary.Count());

        await transaction.CommitOrThrowAsync();

        Assert.Equal((3, 6, 1), (sum, await notary.Count(), await _bob.Add(1)));
    }

    [Theory]
    [InlineData("node")]
    [InlineData("lock")]
    [InlineData("writer")]
    [InlineData("reader")]
    public async Task Failure_of_any_part_aborts_all_grains(string part)
    {
        await using var held = await _bank.Keeper.GetLock("/locks/purses").AcquireAsync();
        await using var transaction = await _bank.AddAsync(30, [_alice]);
        await transaction.Require(held).EnlistAsync(_bank.Grains, () => part == "reader" ? _bob.Read() : _bob.Add(1));
        transaction.Tree("root", new TreeOperation.Check(part == "node" ? "/missing" : "/", -1));
        await (part switch { "node" => Task.CompletedTask, "lock" => held.DisposeAsync().AsTask(), _ => _bob.Leave() });

        var aborted = await Assert.ThrowsAsync<CommitAbortedException>(() => transaction.CommitOrThrowAsync());

        Assert.Equal(part is "writer" or "reader", aborted.InnerException is OrleansBrokenTransactionLockException);
        Assert.Equal(part != "node", aborted.IsTransient);
        Assert.Equal(part is "node" or "lock" ? "Refusal" : "Conflict", $"{aborted.Outcome.Votes.Single().Cause}");
        await AssertBalancesAsync(0, 0);
    }

    [Fact]
    public async Task Disposal_releases_the_grains()
    {
        await (await _bank.AddAsync(30, [_alice, _bob])).DisposeAsync();
        await AssertBalancesAsync(0, 0);
    }

    [Fact]
    public async Task Caller_gets_the_exception_of_the_grain_even_if_the_calls_ignore_it()
    {
        await AssertRefusedAsync<OverflowException>("the credit is used up", () => _bob.Add(-2_000));
        await AssertRefusedAsync<OverflowException>("the credit", () => Task.WhenAny(_bob.Add(-2_000)));
        await AssertRefusedAsync<IOException>("its own", () => throw new IOException("its own"));
    }

    [Fact]
    public async Task Work_that_would_commit_separately_is_refused()
    {
        var notary = _bank.Client.GetGrain<INotary>(Guid.NewGuid());
        await AssertRefusedAsync<NotSupportedException>("use CreateOrJoin", () => _bob.AddSeparately(1));
        await AssertRefusedAsync<NotSupportedException>("use CreateOrJoin", () => _alice.AskToAddSeparately(_bob));
        await AssertRefusedAsync<NotSupportedException>("ITransactionCommitter", notary.Sign);
        await AssertRefusedAsync<NotSupportedException>(
            "use CreateOrJoin", () => Plain.RunTransaction(TransactionOption.Create, () => _bob.Add(1)));
        await using var transaction = await _bank.Keeper.Transactions.BeginAsync();
        await Plain.RunTransaction(TransactionOption.Create, async () =>
        {
            await Assert.ThrowsAsync<NotSupportedException>(() => transaction.EnlistAsync(_bank.Grains, _bob.Read));
            await _alice.AskToAddSeparately(_bob);
        });
        await AssertBalancesAsync(0, 1);
    }

    [Fact]
    public Task Nested_transaction_can_veto() => AssertRefusedAsync<OrleansTransactionAbortedException>(
        "returned false", () => Plain.RunTransaction(TransactionOption.Join, () => Task.FromResult(false)));

    [Fact]
    public Task Grains_whose_names_exceed_the_record_are_refused() => AssertRefusedAsync<InvalidOperationException>(
        "at most 16384: split", () => _bank.Client.GetGrain<IPurse>(new string('ë', 3_000)).Add(1));

    [Fact]
    public async Task Calls_that_are_not_awaited_abort()
    {
        var never = new TaskCompletionSource().Task;
        await AssertRefusedAsync<OrleansOrphanCallException>(
            "did not await", () => Task.FromResult(Plain.RunTransaction(TransactionOption.Join, () => never)));
        await using var transaction = await _bank.AddAsync(30, [_alice]);
        _ = transaction.EnlistAsync(_bank.Grains, () => never);
        await AssertAbortsAsync(transaction, "await it first");
    }

    [Theory]
    [InlineData(true, "await it first")]
    [InlineData(false, "the calls of its grains have failed")]
    public async Task Calls_do_not_run_beside_earlier_ones_or_after_their_failure(bool isRunning, string reason)
    {
        var (ended, runs) = (new TaskCompletionSource(), 0);
        await using var transaction = await _bank.AddAsync(30, [_alice]);
        var earlier = transaction.EnlistAsync(_bank.Grains, () => isRunning ? ended.Task : throw new IOException());
        await Task.WhenAny(isRunning ? Task.CompletedTask : earlier);

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => transaction.EnlistAsync(_bank.Grains, () => _bob.Add(++runs)));
        ended.SetResult();
        await Task.WhenAny(earlier);

        Assert.Equal((true, 0), (error.Message.Contains(reason, StringComparison.Ordinal), runs));
        await AssertAbortsAsync(transaction, "the calls of its grains have failed");
    }

    [Fact]
    public async Task Caller_with_another_chroot_is_refused()
    {
        await using var other = await _bank.ConnectAsync(await PurseCluster.CreateChrootAsync(keeper));
        await using var transaction = await _bank.AddAsync(30, [_alice, _bob], other);
        await AssertAbortsAsync(transaction, "the same ensemble, tree and chroot");
    }

    [Fact]
    public async Task Abort_of_a_reader_keeps_the_prepared_version_of_the_preceding_writer()
    {
        var (reached, resumed) = (new TaskCompletionSource(), new TaskCompletionSource());
        _bank.Storage.BeforeWrite(_bob, _ => reached.TrySetResult() ? resumed.Task : Task.CompletedTask);
        await using var writer = await _bank.AddAsync(30, [_alice, _bob]);
        var commit = writer.CommitOrThrowAsync();
        var third = _bank.NewPurse();
        await using (var reader = await _bank.AddAsync(1, [third]))
        {
            Assert.Equal(30, await _bank.ReadAtOnceAsync(reader, _alice));
            await _bank.PrepareAsync(reader, third);
        }

        resumed.SetResult();
        await commit;

        await AssertBalancesAsync(30, 30);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Aborted_version_that_Orleans_leaves_in_the_storage_cancels_no_later_commit()
    {
        // Two transactions prepare during a slow write. Orleans' cancellation then drops only the first version.
        var (reached, resumed) = (new TaskCompletionSource(), new TaskCompletionSource());
        _bank.Storage.BeforeWrite(_alice, _ => reached.TrySetResult() ? resumed.Task : Task.CompletedTask);
        var read = _alice.Read();
        await Task.WhenAny(reached.Task, read);
        await using var first = await _bank.AddAsync(1, [_alice]);
        _ = first.TryCommitAsync();
        await using var second = await _bank.AddAtOnceAsync(2, _alice);
        var cascade = second.TryCommitAsync();
        await (await _bank.AddAtOnceAsync(4, _alice)).DisposeAsync();
        await first.DisposeAsync();
        Assert.IsType<TransactionOutcome.Aborted>(await cascade);
        resumed.SetResult();
        await read;
        await Eventually.Is(() => _bank.Storage.Of(_alice) == (0, 1), "the aborted version");

        // The grain loads its state between its vote and the confirmation of a plain transaction.
        var writes = 0;
        _bank.Storage.BeforeWrite(_alice, _ => ++writes == 2 ? throw new IOException("down") : Task.CompletedTask);
        await Plain.RunTransaction(TransactionOption.Create, async () => _ = (await _bob.Add(8), await _alice.Add(8)));

        await Eventually.Is(() => _bank.Storage.Of(_alice).Committed == 8, "the confirmation");
        await _alice.Pay(_bob, 5);
        await AssertBalancesAsync(3, 13);
    }

    [Fact]
    public async Task Plain_transaction_commits_after_a_loaded_version_has_aborted()
    {
        await using var aborted = await _bank.AddAsync(1, [_alice]);
        await _bank.PrepareAsync(aborted, _alice);
        var first = await _alice.Activate();
        await _alice.Leave();
        await Eventually.Is(async () => await _alice.Activate() != first, "the next activation");

        // During a slow write, Orleans combines the cancellation with the next preparation, and so omits it.
        TaskCompletionSource reached = new(), resumed = new(), locked = new();
        List<int> versions = [];
        _bank.Storage.BeforeWrite(_alice, pending =>
        {
            versions.Add(pending);
            return reached.TrySetResult() ? resumed.Task : Task.CompletedTask;
        });
        await using var dependent = await _bank.AddAtOnceAsync(2, _alice);
        var cascade = dependent.TryCommitAsync();
        await reached.Task;
        await aborted.DisposeAsync();
        Assert.IsType<TransactionOutcome.Aborted>(await cascade);

        var plain = Plain.RunTransaction(
            TransactionOption.Create, async () => _ = (await _bob.Add(4), await _alice.Add(4), locked.TrySetResult()));
        await Task.WhenAny(locked.Task, plain);
        await (await _bank.AddAtOnceAsync(8, _alice)).DisposeAsync();
        resumed.SetResult();

        await plain;
        await AssertBalancesAsync(4, 4);
        Assert.Equal([2, 0, 1, 0], versions[..4]);
    }

    [Fact]
    public async Task Plain_transaction_commits_between_an_aborted_and_a_prepared_version()
    {
        // Alice manages the plain transaction, so its version replaces the aborted one only after Bob has voted.
        await using var aborted = await _bank.AddAsync(1, [_alice]);
        await _bank.PrepareAsync(aborted, _alice);
        TaskCompletionSource reached = new(), resumed = new(), written = new(), locked = new();
        _bank.Storage.BeforeWrite(
            _alice, _ => reached.TrySetResult() ? resumed.Task : Task.FromResult(written.TrySetResult()));
        _bank.Storage.BeforeWrite(_bob, _ => written.Task);
        await using var dependent = await _bank.AddAtOnceAsync(2, _alice);
        var cascade = dependent.TryCommitAsync();
        await reached.Task;
        await aborted.DisposeAsync();
        Assert.IsType<TransactionOutcome.Aborted>(await cascade);

        var plain = Plain.RunTransaction(
            TransactionOption.Create, async () => _ = (await _alice.Add(4), await _bob.Add(4), locked.TrySetResult()));
        await Task.WhenAny(locked.Task, plain);
        await using var next = await _bank.AddAtOnceAsync(8, _alice);
        var commit = next.CommitOrThrowAsync();
        await (await _bank.AddAtOnceAsync(16, _alice)).DisposeAsync();
        resumed.SetResult();

        await Task.WhenAll(plain, commit);
        await AssertBalancesAsync(12, 4);
        Assert.Equal(1, _bank.Storage.AccessesOf(_alice).Reads);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Plain_and_enlisted_transactions_of_the_same_grains_lose_no_update()
    {
        var commits = new int[3];
        await Task.WhenAll(Enumerable.Range(0, 6).Select(async caller =>
        {
            for (var i = 0; i < 30; i++)
            {
                var failure = await Record.ExceptionAsync(() => TransferAsync(caller % 3, fails: i % 5 == 0));
                Assert.True(
                    failure is null or CommitAbortedException or OrleansTransactionAbortedException, $"{failure}");
                Interlocked.Add(ref commits[caller % 3], failure is null ? 1 : 0);
            }
        }));

        Assert.DoesNotContain(0, commits);
        await AssertBalancesAsync(commits.Sum(), commits.Sum());

        async Task TransferAsync(int kind, bool fails)
        {
            Func<Task> calls = async () => _ = (await _alice.Add(1), await _bob.Add(1));
            if (kind == 0)
            {
                await Plain.RunTransaction(TransactionOption.Create, calls);
                return;
            }

            await using var transaction = await _bank.Keeper.Transactions.BeginAsync();
            await transaction.EnlistAsync(_bank.Grains, calls);
            await transaction.Tree("root", new TreeOperation.Check(fails ? "/missing" : "/", -1)).CommitOrThrowAsync();
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Dead_caller_blocks_prepared_and_locked_grains_for_at_most_five_seconds_after_its_session()
    {
        await using var caller = await _bank.ConnectAsync();
        await using var prepared = await _bank.AddAsync(30, [_alice], caller);
        await _bank.PrepareAsync(prepared, _alice);
        var (waiting, sent) = (new List<Task>(), 0);
        for (var i = 0; i < 16; i++)
        {
            var abandoned = await caller.Transactions.BeginAsync();
            waiting.Add(abandoned.EnlistAsync(_bank.Grains, () => _bob.Add(Interlocked.Increment(ref sent))));
        }

        await Eventually.Is(() => Volatile.Read(ref sent) == waiting.Count, "all calls");
        await caller.DisposeAsync();
        using var blocked = new StallMeter();
        await Task.WhenAll([_bank.SettlesAsync(_alice, 0), .. waiting]);

        await AssertBalancesAsync(0, 0);
        Assert.InRange(blocked.Elapsed.TotalSeconds, 0, 5);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Abort_reaches_a_grain_whose_deactivation_waits_for_the_next_vote()
    {
        await using var first = await _bank.AddAsync(1, [_alice]);
        await _bank.PrepareAsync(first, _alice);
        await using var second = await _bank.AddAtOnceAsync(2, _alice);
        var commit = second.CommitOrThrowAsync();
        await Eventually.Is(() => _bank.Storage.Of(_alice).Pending == 2, "the second version");
        await _alice.Leave();

        await first.DisposeAsync();

        var aborted = await Assert.ThrowsAsync<CommitAbortedException>(() => commit);
        Assert.IsType<OrleansCascadingAbortException>(aborted.InnerException);
        await _bank.SettlesAsync(_alice, 0);
    }

    private async Task AssertRefusedAsync<T>(string reason, Func<Task> calls)
        where T : Exception
    {
        await using var transaction = await _bank.AddAsync(30, [_alice]);
        var thrown = await Assert.ThrowsAsync<T>(() => transaction.EnlistAsync(_bank.Grains, calls));
        Assert.Contains(reason, thrown.Message, StringComparison.Ordinal);
        await AssertAbortsAsync(transaction, reason);
    }

    private async Task AssertAbortsAsync(TransactionBuilder transaction, string reason)
    {
        var aborted = Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        Assert.Contains(reason, aborted.Reason, StringComparison.Ordinal);
        await AssertBalancesAsync(0, 0);
    }

    private async Task AssertBalancesAsync(int alice, int bob) =>
        Assert.Equal((alice, bob), (await _alice.Read(), await _bob.Read()));
}
