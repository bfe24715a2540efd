using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Orleans.Enlistment;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>Calls of methods with neither <c>[Transaction]</c> nor <c>[ReadOnly]</c>, in works and below.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class PlainCallTests(PurseFixture fixture) : IClassFixture<PurseFixture>
{
    private readonly PurseCluster _bank = fixture.Cluster;
    private readonly IPurse _alice = fixture.Cluster.NewPurse();
    private readonly IPurse _bob = fixture.Cluster.NewPurse();
    private readonly ITally _tally = fixture.Cluster.Client.GetGrain<ITally>(Guid.NewGuid());

    public static TheoryData<string, int, bool> Refused
    {
        get
        {
            TheoryData<string, int, bool> cases = [];
            foreach (var method in typeof(ITally).GetMethods().Where(m => m.Name is not ("Read" or "CountSuppressed")))
            {
                for (var depth = 0; depth < 3; depth++)
                {
                    cases.Add(method.Name, depth, false);
                    cases.Add(method.Name, depth, true);
                }
            }

            return cases;
        }
    }

    [Theory]
    [MemberData(nameof(Refused))]
    public async Task Plain_call_has_no_effect_and_fails_the_work_although_each_caller_catches_that(
        string method, int depth, bool enlists)
    {
        var call = Below(depth, catches: true, step: grain => method switch
        {
            nameof(ITally.Count) => Find(grain, _tally).Count(),
            nameof(ITally.CountWithoutReply) => Find(grain, _tally).CountWithoutReply(),
            _ => Run(Find(grain, _tally).CountWithoutTask),
        });

        await AssertRefusedAsync(() => WorkAsync(enlists, async () =>
        {
            await _alice.Add(30);
            await Record.ExceptionAsync(call);
        }));

        await AssertEffectsAsync(alice: 0, bob: 0, counted: 0);

        static Task Run(Action action)
        {
            action();
            return Task.CompletedTask;
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Joined_method_may_begin_a_transaction_only_separately(bool isSeparate)
    {
        var begin = Below(1, catches: true, step: async grain =>
        {
            using var separation = isSeparate ? TransactionWork.Separately() : null;
            await using var inner = await grain!.Keeper.Transactions.BeginAsync();
        });

        var failure = await Record.ExceptionAsync(() => WorkAsync(enlists: false, async () =>
        {
            await _alice.Add(30);
            await Record.ExceptionAsync(begin);
        }));

        Assert.Equal(isSeparate ? null : "this RunAsync or BeginAsync", failure?.Message.Split(" would")[0]);
        await AssertEffectsAsync(alice: isSeparate ? 30 : 0, bob: 0, counted: 0);
    }

    [Fact]
    public async Task Refusal_fails_the_work_after_an_earlier_failure_in_the_same_method()
    {
        var (lower, failing) = (Cashier(grain => grain.Own(_tally).Count()), Cashier(_ => throw new IOException()));
        var upper = Cashier(async grain =>
        {
            await Record.ExceptionAsync(grain.Own(failing).Run);
            await Record.ExceptionAsync(grain.Own(lower).Run);
        });

        await AssertRefusedAsync(() => WorkAsync(enlists: false, async () =>
        {
            await _alice.Add(30);
            await Record.ExceptionAsync(upper.Run);
        }));

        await AssertEffectsAsync(alice: 0, bob: 0, counted: 0);
    }

    [Fact]
    public async Task Refusal_below_an_unawaited_call_aborts_the_commit()
    {
        var ended = NewSignal();
        var cashier = Cashier(async grain =>
        {
            await ended.Task;
            await grain.Own(_tally).Count();
        });

        var aborted = await Assert.ThrowsAsync<CommitAbortedException>(() => CashierGrain.WorkAsync(
            _bank.Keeper,
            async work =>
            {
                work.Enlist(new CommitSignal(ended));
                await _alice.Add(30);
                cashier.Run().Ignore();
            }));

        Assert.Contains("ITally.Count would not be", aborted.GetBaseException().Message, StringComparison.Ordinal);
        await AssertEffectsAsync(alice: 0, bob: 0, counted: 0);
    }

    [Fact]
    public async Task Refusal_in_another_transaction_does_not_fail_the_work()
    {
        var lower = Cashier(grain => grain.Own(_tally).Count());
        var upper = Cashier(grain => CashierGrain.WorkAsync(grain.Keeper, _ => grain.Own(lower).Run()));

        await WorkAsync(enlists: true, async () =>
        {
            await AssertRefusedAsync(upper.RunSuppressed);
            await _alice.Add(30);
        });

        await AssertEffectsAsync(alice: 30, bob: 0, counted: 0);
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(0, true)]
    [InlineData(1, false)]
    [InlineData(1, true)]
    public async Task Reads_observers_and_the_grains_of_the_libraries_pass(int depth, bool enlists)
    {
        var observer = new Observer();
        var notified = _bank.Client.CreateObjectReference<ITallyObserver>(observer);
        var participant = _bank.Client.GetGrain<IParticipantGrain<Coins>>(GrainId.Create("missing", "grain"));

        await WorkAsync(enlists, Below(depth, async grain =>
        {
            await Find(grain, _tally).CountSuppressed();
            await Find(grain, _alice).Add(30 + await Find(grain, _tally).Read());
            await Find(grain, notified).Notify();
            await Find(grain, _bank.Client.GetGrain<IManagementGrain>(0)).GetHosts();
            await Record.ExceptionAsync(() => Find(grain, participant).ReadAsync());
        }));

        Assert.Equal(1, observer.Calls);
        await AssertEffectsAsync(alice: 31, bob: 0, counted: 1);
    }

    [Fact]
    public async Task Plain_calls_pass_in_other_transactions_and_where_the_program_has_left_its_own()
    {
        var orleans = _bank.Client.ServiceProvider.GetRequiredService<ITransactionClient>();
        var creating = Cashier(grain => grain.Services.GetRequiredService<ITransactionClient>()
            .RunTransaction(TransactionOption.Create, () => grain.Own(_tally).Count()));

        await Cashier(grain => grain.Own(_tally).Count()).Run();
        await WorkAsync(enlists: false, async () =>
        {
            await orleans.RunTransaction(TransactionOption.Suppress, () => _tally.Count());
            await Cashier(grain => grain.Own(_tally).Count()).RunSuppressed();
            await creating.Run();
        });

        await AssertEffectsAsync(alice: 0, bob: 0, counted: 4);
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(0, true)]
    [InlineData(1, false)]
    [InlineData(1, true)]
    public async Task Separate_steps_stay_after_an_abort_and_later_ones_join_again(int depth, bool enlists)
    {
        var steps = Below(depth, async grain =>
        {
            using (TransactionWork.Separately())
            {
                await Find(grain, _tally).Count();
                await Find(grain, _bob).Add(1);
                await Find(grain, _bob).AddSeparately(2);
                await CashierGrain.WorkAsync(grain?.Keeper ?? _bank.Keeper, _ => Find(grain, _bob).Add(4));
                Assert.False(TransactionWork.TryAfterCommit(_ => Task.CompletedTask));
            }

            await Find(grain, _alice).Add(30);
        });

        await Assert.ThrowsAsync<FormatException>(() => WorkAsync(enlists, async () =>
        {
            await steps();
            throw new FormatException();
        }));

        await AssertEffectsAsync(alice: 0, bob: 7, counted: 1);
    }

    [Fact]
    public async Task Separate_work_in_a_joined_method_fails_alone()
    {
        var cashier = Cashier(async grain =>
        {
            await grain.Own(_alice).Add(30);
            using var separately = TransactionWork.Separately();
            await AssertRefusedAsync(() => CashierGrain.WorkAsync(grain.Keeper, async _ =>
            {
                await grain.Own(_bob).Add(1);
                await grain.Own(_tally).Count();
            }));
        });

        await WorkAsync(enlists: false, cashier.Run);

        await AssertEffectsAsync(alice: 30, bob: 0, counted: 0);
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(0, true)]
    [InlineData(1, false)]
    [InlineData(1, true)]
    public async Task Task_that_outlasts_its_work_or_method_makes_its_plain_call(int depth, bool enlists)
    {
        var (ended, later) = (NewSignal(), Task.CompletedTask);

        await WorkAsync(enlists, Below(depth, grain => Task.FromResult(later = CountLaterAsync(grain))));
        ended.SetResult();
        await later;

        await AssertEffectsAsync(alice: 0, bob: 0, counted: 1);

        async Task CountLaterAsync(CashierGrain? grain)
        {
            await ended.Task;
            await Find(grain, _tally).Count();
        }
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public async Task Storage_of_a_state_may_call_plain_grains_in_the_flow_of_a_work_or_method(int depth)
    {
        await WorkAsync(enlists: false, Below(depth, async grain =>
        {
            var storage = new SeparateStorage<Coins>(new CountingStorage(Find(grain, _tally)));
            await storage.Load();
            await storage.Store(null, new(), [], null, null);
        }));

        await AssertEffectsAsync(alice: 0, bob: 0, counted: 2);
    }

    private static async Task AssertRefusedAsync(Func<Task> work)
    {
        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(work);
        Assert.Matches(
            @"^the call of .*ITally\.Count.*\[ReadOnly\].*ITransactionalState.*TransactionWork\.Separately",
            refusal.Message);
    }

    private static TaskCompletionSource NewSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private static T Find<T>(CashierGrain? caller, T grain)
        where T : IAddressable => caller is null ? grain : caller.Own(grain);

    private ICashier Cashier(Func<CashierGrain, Task> step) => CashierGrain.With(_bank.Client, step);

    /// <summary>Returns a call that runs a step below a number of joined methods.</summary>
    private Func<Task> Below(int depth, Func<CashierGrain?, Task> step, bool catches = false)
    {
        for (; depth > 0; depth--)
        {
            var inner = step;
            var cashier = Cashier(grain => catches ? Record.ExceptionAsync(() => inner(grain)) : inner(grain));
            step = grain => Find(grain, cashier).Run();
        }

        return () => step(null);
    }

    private Task WorkAsync(bool enlists, Func<Task> work) =>
        CashierGrain.WorkAsync(_bank.Keeper, own => enlists ? own.EnlistAsync(_bank.Grains, work) : work());

    private async Task AssertEffectsAsync(int alice, int bob, int counted)
    {
        await Task.WhenAll(_bank.SettlesAsync(_alice, alice), _bank.SettlesAsync(_bob, bob));
        Assert.Equal((alice, bob, counted), (await _alice.Read(), await _bob.Read(), await _tally.Read()));
    }

    private sealed class Observer : ITallyObserver
    {
        public int Calls { get; private set; }

        public Task Notify() => Task.FromResult(++Calls);
    }

    /// <summary>Reports that the commit has begun, so that the work has ended.</summary>
    private sealed class CommitSignal(TaskCompletionSource begun) : INamingResource
    {
        public string Name => "signal";

        public string DatabaseId => Name;

        public Task<string?> NameStatesAsync(CancellationToken cancellationToken)
        {
            begun.SetResult();
            return Task.FromResult<string?>(null);
        }

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
    }

    private sealed class CountingStorage(ITally tally) : ITransactionalStateStorage<Coins>
    {
        public async Task<TransactionalStorageLoadResponse<Coins>> Load()
        {
            await tally.Count();
            return new();
        }

        public async Task<string> Store(
            string? expectedETag,
            TransactionalStateMetaData metadata,
            List<PendingTransactionState<Coins>>? statesToPrepare,
            long? commitUpTo,
            long? abortAfter)
        {
            await tally.Count();
            return "tag";
        }
    }
}
