using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.Extensions.DependencyInjection;
using Orleans;
using Orleans.Storage;

namespace GrainKeeper.Cluster.Tests.TestingHost;

/// <summary>Transfers between account grains, which begin with 100 and run at the leader of their log tree.</summary>
[Trait("Tier", "Full")]
public sealed class TestingHostBankTests : IAsyncLifetime
{
    private const string LogTree = "bank";
    private const string Alice = "alice";
    private const string Bob = "Bob Müller/savings";

    private TestingHostEnsemble _ensemble = null!;
    private GrainKeeperClient _client = null!;

    public async Task InitializeAsync()
    {
        var storage = new SharedGrainStorage();
        _ensemble = await TestingHostEnsemble.StartThreeAsync(silo => silo
            .AddParticipantGrain<SavingsGrain>(storage: SharedGrainStorage.Name, logTree: LogTree)
            .AddTransactionParticipant<IAccountGrain>("account")
            .Services.AddKeyedSingleton<IGrainStorage>(SharedGrainStorage.Name, storage));
        _client = await _ensemble.ConnectAsync(1);
        await new TreeDirectory(_client).CreateAsync(LogTree);
    }

    public async Task DisposeAsync()
    {
        await _client.DisposeAsync();
        await _ensemble.DisposeAsync();
    }

    [Fact]
    public async Task Every_silo_reads_each_commit_at_once_while_the_leader_moves_and_after_it_is_killed()
    {
        var moved = 0;
        foreach (var protocol in Enum.GetValues<CommitProtocol>())
        {
            var leader = (int)protocol;
            await LeadAsync(LogTree, leader);
            Assert.IsType<TransactionOutcome.Committed>(await TransferAsync(30, protocol));
            await AssertBalancesAsync(moved += 30, leader);
        }

        await _ensemble.KillAsync(3);
        await _ensemble.WaitForLeaderAsync();
        var next = await _ensemble.WaitForLeaderAsync(LogTree);
        var refused = Assert.IsType<TransactionOutcome.Aborted>(await TransferAsync(30, CommitProtocol.TwoPhase));
        Assert.Equal("the balance is too low", Assert.Single(refused.Votes).Reason);
        await AssertBalancesAsync(moved, next);
    }

    [Fact]
    public async Task Grain_with_untyped_operations_follows_the_leader_away_and_back()
    {
        var expected = 100;
        foreach (var leader in new[] { 1, 2, 1 })
        {
            await LeadAsync("root", leader);
            var accounts = _ensemble.Running.Select(s => _ensemble.GrainsOf(s).GetGrain<IAccountGrain>("carol"));
            await _ensemble.WaitUntilAsync(AllReadExpectedAsync);
            var transaction = (await _client.Transactions.BeginAsync()).Grain("account", "carol", "-10"u8.ToArray());
            Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
            expected -= 10;
            await _ensemble.WaitUntilAsync(AllReadExpectedAsync);

            async Task<bool> AllReadExpectedAsync() =>
                (await Task.WhenAll(accounts.Select(a => a.GetBalance()))).All(balance => balance == expected);
        }
    }

    private async Task<TransactionOutcome> TransferAsync(int amount, CommitProtocol protocol)
    {
        var transaction = await _client.Transactions.BeginAsync(new TransactionSettings { Protocol = protocol });
        return await transaction.Grain(Alice, new Payment(-amount)).Grain(Bob, new Payment(amount)).TryCommitAsync();
    }

    private async Task AssertBalancesAsync(int moved, int leader)
    {
        foreach (var grains in _ensemble.Running.Select(_ensemble.GrainsOf))
        {
            var (alice, bob) = (grains.GetGrain<ISavingsGrain>(Alice), grains.GetGrain<ISavingsGrain>(Bob));
            Assert.Equal(
                (100 - moved, 100 + moved, leader),
                ((await alice.ReadAsync()).Balance, (await bob.ReadAsync()).Balance, await bob.GetServer()));
        }
    }

    // A transfer right after an election may end at another server, and is then repeated.
    private Task LeadAsync(string tree, int server) => _ensemble.WaitUntilAsync(async () =>
    {
        var isLeader = await _ensemble.WaitForLeaderAsync(tree) == server;
        if (!isLeader)
        {
            var epoch = (await _ensemble.StatusAsync(tree))[0].CurrentEpoch;
            await _client.Administration.HandOverAsync(tree, server);
            await _ensemble.WaitUntilAsync(async () => (await _ensemble.StatusAsync(tree))[0].CurrentEpoch > epoch);
        }

        return isLeader;
    });
}

internal sealed record Payment(int Amount);

internal interface ISavingsGrain : IParticipantGrain<Account>
{
    Task<int> GetServer();
}

internal sealed class SavingsGrain(LocalServer server) : ParticipantGrain<Account, Payment>, ISavingsGrain
{
    public Task<int> GetServer() => Task.FromResult(server.Id.Value);

    protected override OperationVote Apply(Account state, Payment operation) =>
        (state.Balance += operation.Amount) >= 0 ? OperationVote.Yes : OperationVote.No("the balance is too low");
}
