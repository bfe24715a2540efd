using Microsoft.Extensions.DependencyInjection;
using Orleans.Runtime.Placement;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests Orleans' own transactions, whose states are stored in GrainKeeper.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class TransactionTests(GrainKeeperFixture grainKeeperFixture) : IAsyncLifetime
{
    private const int Wallets = 6;
    private const int Total = 100 * Wallets;
    private const string Survivor = "survivor";

    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(60);

    private readonly SiloCluster _cluster = new(grainKeeperFixture);

    /// <summary>The number of silos that fail one after another. 1: a silo in this process; more: processes that are killed.</summary>
    public static TheoryData<int> Failures => [.. TestDepth.Of(gate: new[] { 1 }, whole: [30])];

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        RequestContext.Clear();
        await _cluster.StopAsync();
    }

    [Theory]
    [MemberData(nameof(Failures))]
    public async Task Balances_agree_and_no_wallet_stays_locked_after_silos_fail(int failures)
    {
        _cluster.LockSeconds = 1;
        var survivor = await _cluster.StartSiloAsync(Survivor);
        var membership = survivor.Services.GetRequiredService<IClusterMembershipService>();
        var grains = survivor.Services.GetRequiredService<IGrainFactory>();
        var teller = grains.GetGrain<ITellerGrain>(0);
        var (silos, transfers, stopped) = (0, 0, false);

        // Each entry starts a silo, and returns the function that makes this silo fail.
        var pending = new Queue<Task<Func<Task>>>(Enumerable.Range(0, Math.Min(failures, 3)).Select(_ => StartAsync()));
        await Task.WhenAll(pending);
        await Eventually.Is(() => SiloCluster.ActiveSilos(survivor) == 1 + pending.Count, "all silos, as the survivor sees them");
        for (var wallet = 0; wallet < Wallets; wallet++)
        {
            PlaceOnAnother(membership, Random.Shared);
            Assert.Equal(100, await RetryAsync(() => grains.GetGrain<IWalletGrain>(wallet).SetAsync(100)));
        }

        await Assert.ThrowsAnyAsync<Exception>(() => teller.TransferAsync(0, 1, 101));
        Assert.Equal(Total, await RetryAsync(() => teller.TotalAsync(Wallets)));

        var load = Task.WhenAll(Enumerable.Range(0, 4).Select(async seed =>
        {
            var random = new Random(seed);
            while (!Volatile.Read(ref stopped))
            {
                PlaceOnAnother(membership, random);
                var from = random.Next(Wallets);

                // Some transfers exceed the balance. Others fail because of locks, or of the failed silo.
                if (random.Next(5) == 0)
                {
                    Assert.Equal(Total, await TryAsync(() => teller.TotalAsync(Wallets)) ?? Total);
                }
                else if (await TransferAsync(from, (from + random.Next(1, Wallets)) % Wallets, random.Next(1, 60)))
                {
                    Interlocked.Increment(ref transfers);
                }

                await Task.Delay(random.Next(50));
            }
        }));

        for (var failure = 1; failure <= failures; failure++)
        {
            var fail = await pending.Dequeue();
            var before = Volatile.Read(ref transfers);
            await Eventually.Is(() => Volatile.Read(ref transfers) >= before + 20, "further transfers", 120_000);
            await fail();
            if (failure < failures)
            {
                pending.Enqueue(StartAsync());
            }
        }

        // Each wallet gets money again, from any other that has some.
        for (var wallet = 0; wallet < Wallets; wallet++)
        {
            var others = Enumerable.Range(1, Wallets - 1).Select(distance => (wallet + distance) % Wallets).ToList();
            var tries = 0;
            await Eventually.Is(() => TransferAsync(others[tries++ % others.Count], wallet, 1), $"a transfer to wallet {wallet}", 120_000);
        }

        Volatile.Write(ref stopped, true);
        await load;
        await Eventually.Is(async () => await TryAsync(() => teller.TotalAsync(Wallets)) == Total, "the total of all wallets");

        async Task<Func<Task>> StartAsync()
        {
            var name = $"silo {++silos}";
            if (failures == 1)
            {
                var host = await _cluster.StartSiloAsync(name);
                return () => _cluster.EndAsync(host);
            }

            var process = await _cluster.StartProcessAsync(name, sessionSeconds: 10);
            return async () =>
            {
                await process.KillAsync();
                await DeclareDeadAsync(membership, name);
            };
        }

        async Task<bool> TransferAsync(int from, int to, int amount) => await TryAsync(async () =>
        {
            await teller.TransferAsync(from, to, amount);
            return amount;
        }) == amount;
    }

    /// <summary>
    /// The wallet that decides stores the commit, and later deletes its record. The other one stores its prepared
    /// state, and then the commit. Each of these writes fails before and after it takes effect.
    /// </summary>
    [Fact]
    public async Task Transfer_is_atomic_and_its_outcome_is_true_whichever_write_fails()
    {
        _cluster.LockSeconds = 1;
        var silo = await _cluster.StartSiloAsync(Survivor);
        var grains = silo.Services.GetRequiredService<IGrainFactory>();
        var storage = silo.Services.GetRequiredService<FailingStorage>();
        var faults =
            from wallet in new[] { 0, 1 }
            from write in new[] { 1, 2 }
            from isStored in new[] { false, true }
            select (Wallet: wallet, Write: write, IsStored: isStored);

        await Task.WhenAll(faults.Select(async (fault, n) =>
        {
            IWalletGrain[] wallets = [grains.GetGrain<IWalletGrain>(2 * n), grains.GetGrain<IWalletGrain>((2 * n) + 1)];
            await RetryAsync(() => wallets[0].SetAsync(Total));
            await RetryAsync(() => wallets[1].SetAsync(0));
            var (failing, committed, inDoubt) = (wallets[fault.Wallet].GetGrainId(), 0, 0);
            storage.Fail(failing, fault.Write, fault.IsStored);

            await Eventually.Is(
                async () =>
                {
                    var isAfterFault = storage.HasFailed(failing);
                    var error = await Record.ExceptionAsync(
                        () => grains.GetGrain<ITellerGrain>(n).TransferAsync(2 * n, (2 * n) + 1, 1));
                    committed += error is null ? 1 : 0;
                    inDoubt += error is null or OrleansTransactionAbortedException ? 0 : 1;
                    return isAfterFault && error is null;
                },
                $"a transfer after the fault {fault}");

            var received = await RetryAsync(() => wallets[1].AddAsync(0));
            Assert.Equal((fault, Total - received), (fault, await RetryAsync(() => wallets[0].AddAsync(0))));
            Assert.InRange(received, committed, committed + inDoubt);
        }));
    }

    /// <summary>
    /// A silo is suspended while it stores a commit. The other participants ask the grain's next activation for the
    /// outcome. That activation does not know the commit, so they abort.
    /// </summary>
    [Fact]
    public async Task Resumed_silo_cannot_commit_its_part_of_a_transaction_that_others_have_aborted()
    {
        var survivor = await _cluster.StartSiloAsync(Survivor);
        var membership = survivor.Services.GetRequiredService<IClusterMembershipService>();
        var grains = survivor.Services.GetRequiredService<IGrainFactory>();
        var (manager, other, teller) = (grains.GetGrain<IWalletGrain>(0), grains.GetGrain<IWalletGrain>(1), grains.GetGrain<ITellerGrain>(0));
        Assert.Equal(100, await other.AddAsync(100));
        var process = await _cluster.StartProcessAsync("suspended", sessionSeconds: 30, pausesCommit: true);
        await Eventually.Is(() => SiloCluster.ActiveSilos(survivor) == 2, "both silos, as the survivor sees them");
        PlaceOnAnother(membership, Random.Shared);
        Assert.Equal(100, await manager.AddAsync(100));
        RequestContext.Clear();

        var transfer = teller.TransferAsync(from: 1, to: 0, 10);
        await process.WaitForLineAsync(line => line == "committing", _timeout);
        process.Signal(Signals.Stop);
        await process.WriteLineAsync("continue");

        await DeclareDeadAsync(membership, "suspended");
        await Assert.ThrowsAnyAsync<Exception>(() => transfer);
        await Eventually.Is(async () => await TryAsync(() => other.AddAsync(0)) == 100, "the abort of the transaction");

        process.Signal(Signals.Continue);
        var (result, _) = await process.WaitForLineAsync(line => line == "committed" || line.StartsWith("refused", StringComparison.Ordinal), _timeout);
        Assert.Contains("this activation is no longer registered in the grain directory", result, StringComparison.Ordinal);
        await Eventually.Is(async () => (await TryAsync(() => manager.AddAsync(0)), await TryAsync(() => other.AddAsync(0))) == (100, 100), "the balances before the transaction");
    }

    [Theory]
    [InlineData("default")]
    [InlineData(SiloCluster.TransactionStorage)]
    public async Task Transactional_state_is_stored_as_its_model_and_changes_of_outdated_or_replaced_activations_are_refused(string provider)
    {
        var silo = await _cluster.StartSiloAsync("silo");
        var grain = silo.Services.GetRequiredService<IGrainFactory>().GetGrain<ITransactionalStorageGrain>(provider);
        await grain.CompareWithModelAsync(TestDepth.Of(gate: 30, whole: 2_000));
        await grain.StoreOutdatedAsync();
        await grain.StoreUnregisteredAsync();
    }

    /// <summary>
    /// Declares a silo dead at once. Orleans' probes would need tens of seconds, or minutes if several silos have failed, and until then no other silo can join.
    /// </summary>
    private static async Task DeclareDeadAsync(IClusterMembershipService membership, string silo) =>
        Assert.True(await membership.TryKill(membership.CurrentSnapshot.Members.Values.Single(m => m.Name == silo).SiloAddress));

    /// <summary>Makes Orleans place the grains that are activated by the following calls on a silo other than the survivor.</summary>
    private static void PlaceOnAnother(IClusterMembershipService membership, Random random)
    {
        SiloAddress[] others = [.. membership.CurrentSnapshot.Members.Values.Where(m => m.Status == SiloStatus.Active && m.Name != Survivor).Select(m => m.SiloAddress)];
        if (others.Length > 0)
        {
            RequestContext.Set(IPlacementDirector.PlacementHintKey, others[random.Next(others.Length)]);
        }
    }

    /// <summary>Repeats a transaction until it commits, and returns its result.</summary>
    private static async Task<int> RetryAsync(Func<Task<int>> run)
    {
        int? result = null;
        await Eventually.Is(async () => (result = await TryAsync(run)) is not null, "a committed transaction");
        return result!.Value;
    }

    /// <summary>Returns the result of a transaction; null if it failed.</summary>
    private static async Task<int?> TryAsync(Func<Task<int>> run)
    {
        try
        {
            return await run();
        }
        catch (Exception e) when (e is OrleansException or TimeoutException or InvalidOperationException)
        {
            return null;
        }
    }
}
