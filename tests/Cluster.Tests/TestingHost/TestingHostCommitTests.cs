using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Cluster.Tests.TestingHost;

/// <summary>The transaction grain at the leader of <c>root</c> changes two trees, or neither.</summary>
public sealed class TestingHostCommitTests : IAsyncLifetime
{
    private TestingHostEnsemble _ensemble = null!;
    private GrainKeeperClient _root = null!;
    private GrainKeeperClient _orders = null!;
    private int _coordinator;

    public async Task InitializeAsync()
    {
        _ensemble = await TestingHostEnsemble.StartThreeAsync();
        _coordinator = await _ensemble.WaitForLeaderAsync();
        var follower = _ensemble.Running.First(s => s != _coordinator);
        _root = await _ensemble.ConnectAsync(follower);
        await new TreeDirectory(_root).CreateAsync("orders");
        _orders = await _ensemble.ConnectAsync(follower, "orders");
        await _root.CreateAsync("/node");
        await _orders.CreateAsync("/node");
    }

    public async Task DisposeAsync()
    {
        await _orders.DisposeAsync();
        await _root.DisposeAsync();
        await _ensemble.DisposeAsync();
    }

    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [InlineData(CommitProtocol.ThreePhase)]
    public async Task One_no_vote_aborts_and_two_yes_votes_commit(CommitProtocol protocol)
    {
        var aborted = Assert.IsType<TransactionOutcome.Aborted>(await ChangeBothAsync(protocol, versionInOrders: 7));
        Assert.Equal("tree.orders", Assert.Single(aborted.Votes).Participant);
        await AssertUnlockedAsync(changed: false);

        Assert.IsType<TransactionOutcome.Committed>(await ChangeBothAsync(protocol));
        await AssertUnlockedAsync(changed: true);
    }

    [Theory]
    [InlineData(CommitProtocol.TwoPhase, false)] // The next leader finds no decision in the log.
    [InlineData(CommitProtocol.ThreePhase, true)] // The participants have received PreCommit.
    public async Task Trees_agree_if_the_coordinator_is_killed_before_it_decides(CommitProtocol protocol, bool commits)
    {
        var voted = DeadLeaderTests.StopBeforeDecision(_ensemble.ServicesOf(_coordinator));
        var outcome = ChangeBothAsync(protocol);
        Assert.Same(voted, await Task.WhenAny(voted, outcome));
        await _ensemble.KillAsync(_coordinator);

        var expected = commits ? typeof(TransactionOutcome.Committed) : typeof(TransactionOutcome.Aborted);
        Assert.IsType(expected, await outcome);
        await AssertUnlockedAsync(changed: commits);
    }

    private async Task<TransactionOutcome> ChangeBothAsync(CommitProtocol protocol, int versionInOrders = -1)
    {
        await using var transaction = await _root.Transactions.BeginAsync(
            new TransactionSettings { Protocol = protocol, Timeout = TimeSpan.FromMinutes(2) });
        return await transaction
            .Tree("root", new TreeOperation.SetData("/node", "changed"u8.ToArray()))
            .Tree("orders", new TreeOperation.SetData("/node", "changed"u8.ToArray(), versionInOrders))
            .TryCommitAsync();
    }

    private async Task AssertUnlockedAsync(bool changed)
    {
        await _ensemble.WaitUntilAsync(
            async () => (await _root.Transactions.ListAsync()).Transactions.All(t => t.IsFinished));
        foreach (var tree in new[] { _root, _orders })
        {
            var node = await tree.GetDataAsync("/node", consistency: ReadConsistency.Linearizable);
            Assert.Equal(changed ? "changed" : string.Empty, node.GetText());
            await tree.SetDataAsync("/node", node.Data, node.Stat.Version);
        }
    }
}
