using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The barrier of a transaction without connections stays until the servers have finished.</summary>
public sealed class ServerBarrierTests : RecipeTest
{
    private const string Id = "root:7:1";
    private static readonly TransactionAnswer Committed = TransactionAnswer.Of(TransactionStatus.Committed, Id);

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Holder_commits_by_2PC_and_deletes_its_barrier_only_after_all_participants(bool isFinished)
    {
        var (session, servers) = (await ConnectAsync(), new FakeRpcClientPool());
        var held = await session.GetLock("/l").AcquireAsync();
        var (leader, barrier) = (servers.SetLeader(1), CommitBarrier.Beside(held.Path, null, Id));
        var answer = Committed with
        {
            Unfinished = isFinished ? [] : ["account.bob"], IsFinished = isFinished, IsFinishing = !isFinished,
        };
        leader.Query = _ => Task.FromResult(answer);
        leader.Submit = async (_, _) =>
        {
            await session.TryMultiAsync([barrier.Create()]);
            return answer;
        };
        var transaction = await new TransactionClient(LoopbackReplica.Options(), servers, () => [], session).BeginAsync(
            new()
            {
                Protocol = CommitProtocol.ThreePhase,
                WaitForParticipants = false,
                Timeout = TimeSpan.FromSeconds(isFinished ? 60 : 1),
            });

        var outcome = await transaction.Require(held).Grain("account", "bob", default).TryCommitAsync();

        Assert.Equal(new TransactionOutcome.Committed(Id), outcome);
        Assert.Equal(CommitProtocol.TwoPhase, (CommitProtocol)leader.Submissions[0].Protocol);
        Assert.Equal((isFinished, !isFinished), (await session.ExistsAsync(barrier.Path) is null, held.HasEnded));
    }

    [Fact]
    public async Task Contender_keeps_a_barrier_if_the_servers_do_not_report_the_end_of_its_transaction()
    {
        // The replica of these tests has no coordinator.
        var session = await ConnectAsync();
        await using var held = await session.GetLock("/l").AcquireAsync();
        var barrier = CommitBarrier.Beside(held.Path, null, Id);
        await session.TryMultiAsync([barrier.Create()]);

        Assert.False(await CommitBarrier.TryClearAsync(session, barrier.Path, default));

        Assert.NotNull(await session.ExistsAsync(barrier.Path));
    }
}
