using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>Grain calls that join the branch of a called service by themselves.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class BranchGrainTests(PurseFixture fixture) : IClassFixture<PurseFixture>
{
    private readonly PurseCluster _bank = fixture.Cluster;
    private readonly IPurse _alice = fixture.Cluster.NewPurse();
    private readonly IPurse _bob = fixture.Cluster.NewPurse();

    private ITransactionClient Plain => _bank.Client.ServiceProvider.GetRequiredService<ITransactionClient>();

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Concurrent_calls_with_each_joining_option_share_the_outcome_of_the_caller(bool commits)
    {
        await RunAsync(commits, async branch =>
        {
            await Task.WhenAll(Enumerable.Range(0, 8).Select(_ => Task.Run(() => _alice.Add(1))));
            Assert.Equal(8, (await _alice.ReadCoins()).Value);
            await _alice.Forward(_bob, 1);
            await Plain.RunTransaction(TransactionOption.CreateOrJoin, () => _bob.Add(2));
            await Plain.RunTransaction(TransactionOption.Supported, () => _bob.Add(4));
            Assert.Equal(15, await branch.EnlistAsync(_bank.Grains, () => _bob.Add(8)));
        });

        await AssertBalancesAsync(commits ? 8 : 0, commits ? 15 : 0);
    }

    [Theory]
    [InlineData(TransactionOption.CreateOrJoin, 0)]
    [InlineData(TransactionOption.Create, 3)]
    public async Task RunTransaction_with_an_exclusive_lock_joins_or_leaves_the_work(TransactionOption option, int kept)
    {
        await RunAsync(commits: false, async _ =>
        {
            using var separately = option == TransactionOption.Create ? TransactionWork.Separately() : null;
            await Plain.RunTransaction(option, Task () => _bob.Add(1), useExclusiveLock: true);
            await Plain.RunTransaction(option, async () => await _bob.Add(2) == 3, useExclusiveLock: true);
            await Assert.ThrowsAsync<ArgumentNullException>(() => Plain.RunTransaction(option, (Func<Task>)null!));
        });

        await AssertBalancesAsync(0, kept);
    }

    [Theory]
    [InlineData("one way", "would not be a part of the running transaction")]
    [InlineData("Create in RunTransaction", "would not be a part of the running transaction")]
    [InlineData("Create below a joined call", "has TransactionOption.Create")]
    public async Task Call_that_would_commit_alone_is_refused(string call, string refusal)
    {
        var error = await Record.ExceptionAsync(() => RunAsync(commits: true, _ => call switch
        {
            "one way" => _bob.AddWithoutReply(1),
            "Create below a joined call" => _alice.AskToAddSeparately(_bob),
            _ => Plain.RunTransaction(TransactionOption.CreateOrJoin, () => _bob.AddSeparately(1)),
        }));

        Assert.Contains(refusal, error.GetBaseException().Message, StringComparison.Ordinal);
        await AssertBalancesAsync(0, 0);
    }

    [Fact]
    public async Task Separate_calls_commit_although_the_caller_aborts()
    {
        var ended = new TaskCompletionSource();
        var later = Task.CompletedTask;
        await RunAsync(commits: false, async _ =>
        {
            await Plain.RunTransaction(TransactionOption.Suppress, () => _bob.Add(4));
            await _bank.NewPurse().AskToAdd(_bob, 16);
            using (TransactionWork.Separately())
            {
                await _bob.AddSeparately(2);
                await Plain.RunTransaction(TransactionOption.Create, () => _bob.Add(8));
                await _alice.ReadAndAddSeparately(_bob);
                await Plain.RunTransaction(TransactionOption.CreateOrJoin, () => _bob.AddSeparately(32));
                await _bob.AddWithoutReply(64);
            }

            await _bank.SettlesAsync(_bob, 127);
            await _alice.Add(1);
            later = Task.Run(async () =>
            {
                await ended.Task;
                await _bob.Add(128);
            });
        });

        ended.SetResult();
        await later;
        await AssertBalancesAsync(0, 255);
    }

    [Fact]
    public async Task Caught_failure_has_no_effect_and_keeps_its_type()
    {
        await RunAsync(commits: true, async _ =>
        {
            await _alice.Add(30);
            var refusal = await Assert.ThrowsAsync<OrleansTransactionAbortedException>(() => _bob.Add(-2_000));
            Assert.IsType<OverflowException>(refusal.InnerException);
            await Assert.ThrowsAsync<KeyNotFoundException>(() => _alice.Forward(null, 1));
            var third = _bank.NewPurse();
            await Plain.RunTransaction(TransactionOption.CreateOrJoin, async () => await third.Add(1) < 0);
            await Plain.RunTransaction(TransactionOption.Suppress, async () => Assert.Equal(0, await third.Read()));
        });

        await AssertBalancesAsync(30, 0);
    }

    [Theory]
    [InlineData(typeof(TimeoutException))]
    [InlineData(typeof(OperationCanceledException))]
    [InlineData(typeof(OrleansException))]
    public async Task Caught_failure_aborts_if_a_call_below_it_may_still_run(Type failure)
    {
        var cashier = CashierGrain.With(_bank.Client, _ => throw (Exception)Activator.CreateInstance(failure)!);

        await Assert.ThrowsAsync<CommitAbortedException>(() => RunAsync(commits: true, async _ =>
        {
            await _alice.Add(30);
            await Task.WhenAny(cashier.Run());
        }));

        await AssertBalancesAsync(0, 0);
    }

    [Theory]
    [InlineData("change")]
    [InlineData("exclusive read")]
    [InlineData("read after a change")]
    public async Task Caught_failure_aborts_if_it_ends_a_protected_use_of_the_same_state(string use)
    {
        var aborted = await Assert.ThrowsAsync<CommitAbortedException>(() => RunAsync(commits: true, async _ =>
        {
            await (use == "change" ? _bob.Add(1) : use == "exclusive read" ? _bob.ReadExclusively() : _alice.Add(1));
            await _bob.Read();
            await Task.WhenAny(_bob.Add(-2_000));
        }));

        Assert.Equal((false, "the credit is used up"), (aborted.IsTransient, aborted.GetBaseException().Message));
        await AssertBalancesAsync(0, 0);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Caught_failure_aborts_if_a_concurrent_call_has_read_its_change(bool isReadLast)
    {
        var (written, read, seen) = (NewSignal(), NewSignal(), 0);
        await Assert.ThrowsAsync<CommitAbortedException>(() => RunAsync(commits: true, async _ =>
        {
            var failing = Plain.RunTransaction(TransactionOption.Join, Task () => WriteAndFailAsync());
            await written.Task;
            await Plain.RunTransaction(TransactionOption.Join, async () =>
            {
                seen = await _bob.Read();
                await (isReadLast ? FailAsync() : Task.CompletedTask);
            });
            await FailAsync();

            Task FailAsync()
            {
                read.TrySetResult();
                return Task.WhenAny(failing);
            }
        }));

        Assert.Equal(100, seen);
        await AssertBalancesAsync(0, 0);

        static TaskCompletionSource NewSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);

        async Task WriteAndFailAsync()
        {
            await _bob.Add(100);
            written.SetResult();
            await read.Task;
            throw new OverflowException();
        }
    }

    [Fact]
    public async Task Caught_failure_aborts_if_a_concurrent_call_changes_the_same_state()
    {
        var failed = new TaskCompletionSource();
        var aborted = await Assert.ThrowsAsync<CommitAbortedException>(() => RunAsync(commits: true, async _ =>
        {
            var changed = new TaskCompletionSource();
            var concurrent = Plain.RunTransaction(TransactionOption.Join, async () =>
            {
                await _bob.Add(1);
                changed.SetResult();
                await failed.Task;
            });
            await changed.Task;
            await Task.WhenAny(_bob.Add(-2_000));
            failed.SetResult();
            await concurrent;
        }));

        Assert.Equal((false, "the credit is used up"), (aborted.IsTransient, aborted.GetBaseException().Message));
        await AssertBalancesAsync(0, 0);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public async Task State_can_be_used_again_after_a_caught_failure(int amount)
    {
        await RunAsync(commits: true, async _ =>
        {
            await _alice.Add(30);
            await Task.WhenAny(_bob.Add(-2_000));
            Assert.Equal(amount, await (amount == 0 ? _bob.Read() : _bob.Add(amount)));
        });

        await AssertBalancesAsync(30, amount);
    }

    [Fact]
    public async Task Caught_failure_after_a_plain_read_lets_the_work_change_another_state()
    {
        await RunAsync(commits: true, async _ =>
        {
            await _bob.Read();
            await Task.WhenAny(_bob.Add(-2_000));
            await _alice.Add(30);
        });

        await AssertBalancesAsync(30, 0);
    }

    [Fact]
    public async Task Caught_failure_after_a_plain_read_lets_the_work_change_that_state()
    {
        await RunAsync(commits: true, async _ =>
        {
            var balance = await _bob.Read();
            await Task.WhenAny(_bob.Add(-2_000));
            await PurseCluster.RunElsewhere(_bob.Read);
            await _bob.Add(30 - balance);
        });

        await AssertBalancesAsync(0, 30);
    }

    [Fact]
    public async Task Read_before_a_caught_failure_makes_a_later_writer_wait_for_the_outcome()
    {
        await using var caller = await _bank.Keeper.Transactions.BeginAsync();
        await CallAsync(caller, async _ =>
        {
            var balance = await _bob.Read();
            await Task.WhenAny(_bob.Add(-2_000));
            await _alice.Add(30 - balance);
        });

        var writing = PurseCluster.RunElsewhere(() => RunAsync(commits: true, _ => _bob.Add(5)));

        Assert.NotSame(writing, await Task.WhenAny(writing, Task.Delay(500)));
        await caller.CommitOrThrowAsync();
        await writing;
        await AssertBalancesAsync(30, 5);
    }

    [Fact]
    public async Task Change_after_a_caught_failure_aborts_if_the_earlier_read_had_already_lost_its_lock()
    {
        var failure = await Record.ExceptionAsync(() => RunAsync(commits: true, async _ =>
        {
            var balance = await _bob.Read();
            await PurseCluster.RunElsewhere(() => _bob.Leave());
            await PurseCluster.RunElsewhere(() => _bob.Add(5));
            await Task.WhenAny(_bob.Add(-2_000));
            await _alice.Add(30 - balance);
        }));

        Assert.True(Assert.IsType<CommitAbortedException>(failure).IsTransient);
        await AssertBalancesAsync(0, 5);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Caught_failure_does_not_release_an_exclusive_read_unnoticed(bool isNested)
    {
        await Assert.ThrowsAsync<CommitAbortedException>(() => RunAsync(commits: true, async _ =>
        {
            await (isNested ? _alice.AskToReadExclusively(_bob) : _bob.ReadExclusively());
            await Task.WhenAny(_bob.Add(-2_000));
        }));

        await AssertBalancesAsync(0, 0);
    }

    [Fact]
    public async Task Caught_failure_between_reads_of_the_same_state_commits()
    {
        await RunAsync(commits: true, async _ =>
        {
            await _bob.Read();
            await Task.WhenAny(_bob.Add(-2_000));
            Assert.Equal(0, await _bob.Read());
        });

        Assert.Equal(1, await _bob.Add(1));
    }

    [Theory]
    [InlineData(30)]
    [InlineData(-2_000)]
    public async Task Commit_waits_for_a_call_that_is_not_awaited_and_aborts_if_it_fails(int amount)
    {
        await using var blocker = await _bank.AddAsync(1, [_bob]);
        var voter = new Row();
        var running = RunAsync(commits: true, async branch =>
        {
            await _alice.Add(30);
            _bob.Add(amount).Ignore();
            branch.Enlist(voter);
        });
        await voter.Reached.Task;
        await blocker.DisposeAsync();

        Assert.Equal(amount < 0, await Record.ExceptionAsync(() => running) is CommitAbortedException);
        await AssertBalancesAsync(Math.Max(amount, 0), Math.Max(amount, 0));
    }

    [Fact]
    public async Task Commit_of_readers_does_not_wait_for_an_abandoned_read()
    {
        await using var blocker = await _bank.AddAsync(1, [_bob]);
        var read = Task.FromResult(-1);

        await RunAsync(commits: true, _ => Task.FromResult(read = _alice.ReadBoth(_bob)));

        Assert.False(read.IsCompleted);
        await blocker.DisposeAsync();
        Assert.Equal((0, 1, 1), (await read, await _alice.Add(1), await _bob.Add(1)));
    }

    [Fact]
    public async Task Transaction_updates_a_grain_that_its_own_branch_has_read()
    {
        await using var caller = await _bank.Keeper.Transactions.BeginAsync();
        await CallAsync(caller, _ => Task.WhenAll(_alice.Read(), _bob.Read()));

        await CallAsync(caller, _ => _alice.Add(1));
        await caller.EnlistAsync(_bank.Grains, () => _bob.Add(2));
        await caller.CommitOrThrowAsync();

        await AssertBalancesAsync(1, 2);
    }

    [Fact]
    public async Task Branch_whose_grains_exceed_its_vote_is_refused()
    {
        await RunAsync(commits: true, _ => _bank.Client.GetGrain<IPurse>(new string('a', 1_950)).Add(1));

        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(
            () => RunAsync(commits: true, _ => _bank.Client.GetGrain<IPurse>(new string('a', 2_050)).Add(1)));

        Assert.EndsWith("at most 2048: split the call of this service", refusal.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Tier", "Full")]
    public async Task Later_update_waits_for_the_rows_of_a_branch(bool isReader)
    {
        var row = new Row { Commit = new() };
        await using var caller = await _bank.Keeper.Transactions.BeginAsync(new() { WaitForParticipants = false });
        await CallAsync(caller, branch =>
        {
            branch.Enlist(row);
            return isReader ? _bob.Read() : _bob.Add(30);
        });
        var next = RunAsync(commits: true, async _ =>
        {
            await _bob.Add(1);
            Assert.True(row.Commit.Task.IsCompleted);
        });

        // The update has time to compare the undecided record with its own. It must still wait.
        await Task.WhenAny(next, Task.Delay(200));
        await caller.CommitOrThrowAsync();
        await _bank.SettlesAsync(_bob, isReader ? 0 : 30);
        Assert.False(next.IsCompleted);
        row.Commit.SetResult();

        await next;
        await AssertBalancesAsync(0, isReader ? 1 : 31);
    }

    [Theory]
    [InlineData("caller", 0)]
    [InlineData("service", 0)]
    [InlineData("service after the decision", 30)]
    [Trait("Tier", "Full")]
    public async Task Grain_finishes_after_a_death(string dead, int balance)
    {
        await using GrainKeeperClient own = await _bank.ConnectAsync(), service = await _bank.ConnectAsync();
        await using var caller = await own.Transactions.BeginAsync();

        // The row's commit does not end, so the service never confirms to its grain.
        var row = new Row { Commit = new(), Name = _bank.Grains.Name };
        await CallAsync(caller, branch => Task.WhenAll(Task.FromResult(branch.Enlist(row)), _bob.Add(30)), service);
        Assert.Equal((0, 1), _bank.Storage.Of(_bob));
        await _bob.Leave();

        await (balance > 0 ? caller.CommitOrThrowAsync() : Task.CompletedTask);
        var disposal = (dead == "caller" ? own : service).DisposeAsync().AsTask();

        await _bank.SettlesAsync(_bob, balance);
        await RunAsync(commits: true, async _ => Assert.Equal(balance + 1, await _bob.Add(1)));
        row.Commit.SetResult();
        await disposal;
        await AssertBalancesAsync(0, balance + 1);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Continued_calls_see_earlier_grains_and_abort_all_if_one_with_grains_fails(bool failsWithGrains)
    {
        await using (var caller = await _bank.Keeper.Transactions.BeginAsync())
        {
            Assert.Equal(1, await ContinueAsync(caller, () => _bob.Add(1)));
            Assert.Equal(3, await ContinueAsync(caller, () => _bob.Add(2)));
            await Assert.ThrowsAsync<OverflowException>(() => ContinueAsync(caller, async () =>
                throw new OverflowException($"{(failsWithGrains ? await _alice.Add(4) : 0)}")));

            Assert.Equal(failsWithGrains, await caller.TryCommitAsync() is TransactionOutcome.Aborted);
        }

        await AssertBalancesAsync(0, failsWithGrains ? 0 : 3);
    }

    /// <summary>Does what the handler and the endpoint do over HTTP.</summary>
    private Task<int> ContinueAsync(TransactionBuilder caller, Func<Task<int>> work) => caller.RunCallAsync(
        async call =>
        {
            var (number, header) = await call.Calls.BeginRequestAsync("test", default);
            var options = new BranchOptions
            {
                Continues = true,
                Request = new(header, "bank", new object()) { EndsWithWork = true },
            };
            var branch = await _bank.Keeper.Transactions.JoinAsync(call.Token.ToString(), (_, _) => work(), options);
            call.Accept(branch.Vote, number, keys: null);
            return branch.Result;
        },
        default);

    private async Task RunAsync(bool commits, Func<TransactionBuilder, Task> work)
    {
        await using var caller = await _bank.Keeper.Transactions.BeginAsync();
        await CallAsync(caller, work);
        await (commits ? caller.CommitOrThrowAsync() : Task.CompletedTask);
    }

    private Task<bool> CallAsync(
        TransactionBuilder caller, Func<TransactionBuilder, Task> work, GrainKeeperClient? service = null) =>
        caller.CallServiceAsync<bool>(async token =>
        {
            var branch = await (service ?? _bank.Keeper).Transactions.JoinAsync(token, async (own, _) =>
            {
                await work(own);
                return true;
            });
            return (branch.Result, branch.Vote);
        });

    private async Task AssertBalancesAsync(int alice, int bob)
    {
        await Task.WhenAll(_bank.SettlesAsync(_alice, alice), _bank.SettlesAsync(_bob, bob));
        Assert.Equal((alice, bob), (await _alice.Read(), await _bob.Read()));
    }

    private sealed class Row : INamingResource
    {
        public string Name { get; init; } = "rows";

        public string DatabaseId => Name;

        /// <summary>Completes when the commit has begun.</summary>
        public TaskCompletionSource Reached { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        /// <summary>Delays its commit; null for no delay.</summary>
        public TaskCompletionSource? Commit { get; init; }

        public Task<string?> NameStatesAsync(CancellationToken cancellationToken)
        {
            Reached.SetResult();
            return Task.FromResult<string?>(null);
        }

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public Task CommitAsync(string branch, CancellationToken cancellationToken) =>
            Commit?.Task.WaitAsync(cancellationToken) ?? Task.CompletedTask;

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
    }
}
