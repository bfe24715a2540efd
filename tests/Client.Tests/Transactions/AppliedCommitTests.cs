using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The client takes a commit of the servers for applied only if they prove that.</summary>
public sealed class AppliedCommitTests : RecipeTest
{
    private const string Id = "root:7:1";
    private static readonly TransactionAnswer Committed = TransactionAnswer.Of(TransactionStatus.Committed, Id);
    private static readonly TimeSpan Moment = TimeSpan.FromMilliseconds(50);
    private readonly FakeRpcClientPool _servers = new();
    private readonly FakeTransactionCoordinator _leader;

    public AppliedCommitTests() => _leader = _servers.SetLeader(1);

    [Theory]
    [InlineData(TransactionStatus.Committed, true, false, true)]
    [InlineData(TransactionStatus.Unknown, false, false, true)]
    [InlineData(TransactionStatus.Unknown, false, true, false)]
    [InlineData(TransactionStatus.Committed, false, true, false)]
    [InlineData(TransactionStatus.Committed, false, false, false)]
    [InlineData(TransactionStatus.Running, false, false, false)]
    internal async Task Transaction_has_finished_if_its_coordinator_says_so_or_has_forgotten_it(
        TransactionStatus status, bool isFinished, bool isFinishing, bool expected)
    {
        var answer = TransactionAnswer.Of(status, Id) with { IsFinished = isFinished, IsFinishing = isFinishing };
        _leader.Query = _ => Task.FromResult(answer);

        var limit = expected ? TimeSpan.FromMinutes(1) : Moment;

        Assert.Equal(expected, await Connect().WaitUntilFinishedAsync(Id, limit, default));
    }

    [Fact]
    public async Task Failed_query_proves_no_end()
    {
        _leader.Query = _ => throw new InvalidOperationException("no");

        Assert.False(await Connect().WaitUntilFinishedAsync(Id, TimeSpan.FromMinutes(1), default));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Program_that_waits_for_participants_learns_of_a_late_one()
    {
        _leader.Submit = (_, _) => Task.FromResult(Committed with { Unfinished = ["account.bob"] });
        var transaction = await Connect().BeginAsync(new() { Timeout = TimeSpan.FromSeconds(1) });

        var outcome = await transaction.Grain("account", "bob", default).TryCommitAsync();

        Assert.Equal(TransactionOutcome.NotApplied(Id, "account.bob"), outcome);
    }

    [Theory]
    [InlineData(TransactionStatus.Committed)]
    [InlineData(TransactionStatus.Running)]
    [InlineData(TransactionStatus.InDoubt)]
    [Trait("Tier", "Full")]
    internal async Task Query_of_a_session_reports_no_commit_that_its_tree_has_not_applied(TransactionStatus status)
    {
        var answer = TransactionAnswer.Of(status, Id, "no quorum") with { Unfinished = ["tree.root"] };
        _leader.Query = _ => Task.FromResult(answer);

        var outcome = await Connect(await ConnectAsync()).GetAsync(Id, TimeSpan.FromMilliseconds(500));

        var reason = status == TransactionStatus.Running ? "it is still running" : "no quorum";
        Assert.Equal(
            status == TransactionStatus.Committed
                ? TransactionOutcome.NotApplied(Id, "tree.root")
                : new TransactionOutcome.InDoubt(Id, reason),
            outcome);
    }

    [Fact]
    public async Task Refusals_of_the_leader_reach_the_program()
    {
        var refusal = Task.FromResult(TransactionAnswer.Of(TransactionStatus.Refused, reason: "no"));
        (_leader.Allocate, _leader.Query) = (() => refusal, _ => refusal);
        var client = Connect(await ConnectAsync());

        var begin = await Assert.ThrowsAsync<TransactionRefusedException>(() => client.BeginAsync());
        var query = await Assert.ThrowsAsync<TransactionRefusedException>(() => client.GetAsync(Id));

        Assert.Equal(("no transaction can start in tree 'root': no", "no"), (begin.Message, query.Message));
    }

    [Fact]
    public async Task Locks_and_connections_need_a_session_and_a_transaction_that_began_here()
    {
        var session = await ConnectAsync();
        await using var held = await session.GetLock("/l").AcquireAsync();
        await using var alone = await Connect().BeginAsync();
        await using var continued = Connect(session).Continue(alone.Ticket);

        Assert.Throws<InvalidOperationException>(() => alone.Require(held));
        Assert.Throws<InvalidOperationException>(() => alone.Enlist(new FakeResource()));
        Assert.Throws<InvalidOperationException>(() => continued.Enlist(new FakeResource()));
        Assert.Throws<ArgumentException>(() => alone.Grain("postgres", "orders", default));
        Assert.Throws<ArgumentException>(
            () => alone.Tree("root", new TreeOperation.Create("/e", default, CreateMode.Ephemeral)));
    }

    private TransactionClient Connect(GrainKeeperClient? session = null) =>
        new(LoopbackReplica.Options(), _servers, () => [], session);
}
