using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>A work releases a plain read for which its own call waits, and keeps all other locks.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class ReleasedReadTests(PurseFixture fixture) : IClassFixture<PurseFixture>
{
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(25);

    // Longer than a work keeps a read for which it may be waiting.
    private static readonly TimeSpan LongCall = TimeSpan.FromSeconds(2);

    private readonly PurseCluster _bank = fixture.Cluster;
    private readonly IPurse _alice = fixture.Cluster.NewPurse();
    private readonly IPurse _bob = fixture.Cluster.NewPurse();

    private ITransactionClient Plain => _bank.Client.ServiceProvider.GetRequiredService<ITransactionClient>();

    [Theory]
    [InlineData("service")]
    [InlineData("Create")]
    [InlineData("Suppress")]
    [InlineData("RunTransaction")]
    public async Task Work_commits_after_its_own_call_has_changed_a_grain_that_it_has_read(string call)
    {
        await RunAsync(async work =>
        {
            await _bob.Read();
            await (call switch
            {
                "service" => CallAsync(work, _ => _bob.Add(1)),
                "Create" => Separately(() => _bob.AddSeparately(1)),
                "Suppress" => _alice.AskToAdd(_bob, 1),
                _ => Separately(() => Plain.RunTransaction(TransactionOption.Create, () => _bob.Add(1))),
            });
            await _alice.Add(30);
        });

        await AssertBalancesAsync(30, 1);
    }

    [Fact]
    public async Task Only_the_awaited_state_is_released_and_can_be_used_again()
    {
        var other = Task.CompletedTask;
        await RunAsync(async work =>
        {
            var balance = await _alice.Read();
            await work.EnlistAsync(_bank.Grains, () => _bank.NewPurse().Add(1));
            other = PurseCluster.RunElsewhere(async () => Assert.Equal(31, await _alice.Add(1)));
            for (var round = 0; round < 2; round++)
            {
                Assert.Equal(round, await _bob.Read());
                await Separately(() => _bob.AddSeparately(1));
            }

            Assert.Equal((3, balance + 30), (await _bob.Add(1), await _alice.Add(30)));
        });

        await other;
        await AssertBalancesAsync(31, 3);
    }

    [Theory]
    [InlineData("exclusive")]
    [InlineData("exclusive in a nested call")]
    [InlineData("enlisted")]
    [InlineData("before a change")]
    [Trait("Tier", "Full")]
    public async Task Protected_read_stays_locked_although_an_own_call_waits(string read)
    {
        var separate = Task.CompletedTask;
        await RunAsync(async work =>
        {
            await _bob.Read();
            await (read switch
            {
                "exclusive" => _bob.ReadExclusively(),
                "exclusive in a nested call" => _alice.AskToReadExclusively(_bob),
                "enlisted" => work.EnlistAsync(_bank.Grains, _bob.Read),
                _ => _bank.NewPurse().Add(1),
            });
            separate = Separately(() => _bob.AddSeparately(1));
            Assert.NotSame(separate, await Task.WhenAny(separate, Task.Delay(LongCall / 4)));
        });

        await separate;
        await AssertBalancesAsync(0, 1);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Tier", "Full")]
    public async Task Read_stays_locked_during_a_long_call_if_the_waiter_is_certainly_another_caller(bool isService)
    {
        var other = Task.CompletedTask;
        await RunAsync(async work =>
        {
            await _bob.Read();
            other = PurseCluster.RunElsewhere(() => isService ? RunAsync(_ => _bob.Add(1)) : _bob.Add(1));
            await (isService ? CallAsync(work, _ => Task.Delay(LongCall)) : WaitInGrainAsync());
            Assert.Equal(30, await _bob.Add(30));
        });

        await other;
        await AssertBalancesAsync(0, 31);

        async Task WaitInGrainAsync()
        {
            TransactionBuilder? blocker = null;
            await PurseCluster.RunElsewhere(async () => blocker = await _bank.AddAsync(1, [_alice]));
            var read = _alice.Read();
            await Task.Delay(LongCall);
            await blocker!.DisposeAsync();
            await read;
        }
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Tier", "Full")]
    public async Task Read_is_released_for_a_service_that_does_not_join_but_no_change_may_follow(bool changes)
    {
        var failure = await Record.ExceptionAsync(() => RunAsync(async work =>
        {
            await _bob.Read();
            await CallAsync(work, _ => PurseCluster.RunElsewhere(() => _bob.Add(1)));
            await (changes ? _alice.Add(30) : _alice.Read());
        }));

        Assert.Equal(changes, failure is not null);
        Assert.Equal(changes, failure is CommitAbortedException { IsTransient: true });
        await AssertBalancesAsync(0, 1);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Read_is_released_if_separate_reads_of_the_work_have_filled_its_lock()
    {
        await RunAsync(async _ =>
        {
            await _bob.Read();
            using var separately = TransactionWork.Separately();
            for (var reader = 0; reader < 25; reader++)
            {
                await Plain.RunTransaction(TransactionOption.Create, async () => Assert.Equal(0, await _bob.Read()));
            }
        });

        Assert.Equal(1, await _bob.Add(1));
    }

    private static Task Separately(Func<Task> call)
    {
        using var separately = TransactionWork.Separately();
        return call();
    }

    private async Task RunAsync(Func<TransactionBuilder, Task> work)
    {
        await using var caller = await _bank.Keeper.Transactions.BeginAsync();
        await CallAsync(caller, own => work(own).WaitAsync(Limit));
        await caller.CommitOrThrowAsync();
    }

    private Task<bool> CallAsync(TransactionBuilder caller, Func<TransactionBuilder, Task> work) =>
        caller.CallServiceAsync<bool>(async token =>
        {
            PreparedBranch<bool>? branch = null;
            await PurseCluster.RunElsewhere(async () => branch = await _bank.Keeper.Transactions.JoinAsync(
                token,
                async (own, _) =>
                {
                    await work(own);
                    return true;
                }));
            return (branch!.Result, branch.Vote);
        });

    private async Task AssertBalancesAsync(int alice, int bob)
    {
        await Task.WhenAll(_bank.SettlesAsync(_alice, alice), _bank.SettlesAsync(_bob, bob));
        Assert.Equal((alice, bob), (await _alice.Read(), await _bob.Read()));
    }
}
