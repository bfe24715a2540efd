using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>Tests an administrator's decisions for participants after the permanent loss of their coordinator.</summary>
public sealed class ManualDecisionTests
{
    private static readonly ParticipantId A = new("account.a");
    private static readonly ParticipantId B = new("account.b");

    [Fact]
    public async Task Manual_commit_of_in_doubt_participants_is_applied_logged_and_listed()
    {
        await using var rig = new TransactionHostHarness();
        var id = await DoubtAsync(rig);
        Assert.Equal(TransactionStatus.Committed, (await rig["a"].Participants.ResolveAsync(id, A, Decision.Commit)).Status);
        Assert.Equal(TransactionStatus.Committed, (await rig["b"].Participants.ResolveAsync(id, B, Decision.Commit)).Status);
        await SettleAsync(rig, id);
        Assert.Equal([70, 130], new[] { rig.Account("a").Balance, rig.Account("b").Balance });
        var role = Assert.Single(await rig["a"].ListAsync(10));
        Assert.Equal((true, 1, false, "a"), (role.ByHand, role.Decision, role.InDoubt, role.Host));
        Assert.Contains(rig.LogOf("a").Entries, e => e.Record is TransactionRecord.Decided { Decision: Decision.Commit, ByHand: true });
        Assert.Contains(await rig["a"].ShowAsync(id), l => l is { Party: "account.a", What: "the administrator decides by hand: Commit", Host: "a" });

        // No other participant is in doubt, and a second decision is rejected.
        Assert.Equal(TransactionStatus.Refused, (await rig["a"].Participants.ResolveAsync(id, A, Decision.Abort)).Status);
        Assert.Equal(TransactionStatus.Refused, (await rig["a"].Participants.ResolveAsync(id, B, Decision.Abort)).Status);
        Assert.Equal([70, 130], new[] { rig.Account("a").Balance, rig.Account("b").Balance });
    }

    [Theory]
    [InlineData(Decision.Abort, "the protocol has made the same decision as the administrator")]
    [InlineData(Decision.Commit, "the protocol's decision contradicts the administrator's: the participants disagree for good")]
    [Trait("Tier", "Full")]
    public async Task Participant_learns_whether_restarted_coordinator_agrees_with_manual_decision(Decision byHand, string learned)
    {
        await using var rig = new TransactionHostHarness();
        var id = await DoubtAsync(rig);
        await rig["a"].Participants.ResolveAsync(id, A, byHand);
        rig.CrashesBefore = null;

        // The coordinator's next incarnation has no record of the transaction, and aborts it.
        rig.Replace("home");
        await WaitAsync(async () => (await rig["a"].ShowAsync(id)).Any(l => l.What == learned), rig);
        await SettleAsync(rig, id);
        Assert.Equal(byHand == Decision.Commit ? [70, 100] : [100, 100], new[] { rig.Account("a").Balance, rig.Account("b").Balance });
    }

    // All participants have voted Yes, and the coordinator's host crashes before the decision is in its log.
    private static async Task<TransactionId> DoubtAsync(TransactionHostHarness rig)
    {
        rig.CrashesBefore = (name, machine, effect) => name == "home" && machine.Self == TransactionRole.Coordinator && effect is TransactionEffect.ForceLog;
        var id = await rig.AllotAsync();
        Assert.Equal(TransactionStatus.NotLeader, (await rig.Home.Submissions.SubmitAsync(id, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)), 10_000)).Status);
        Assert.All([.. await rig["a"].ListAsync(10), .. await rig["b"].ListAsync(10)], s => Assert.True(s.InDoubt, s.State));
        return id;
    }

    private static Task SettleAsync(TransactionHostHarness rig, TransactionId id) => WaitAsync(
        async () => (await Task.WhenAll(rig["a"].ListAsync(10), rig["b"].ListAsync(10))).SelectMany(l => l).All(s => s.Finished) && rig.Account("a").Holder != id && rig.Account("b").Holder != id, rig);

    private static async Task WaitAsync(Func<Task<bool>> isDone, TransactionHostHarness rig)
    {
        for (var until = Environment.TickCount64 + 60_000; !await isDone(); await Task.Delay(10))
        {
            Assert.True(Environment.TickCount64 < until, await rig.DescribeAsync());
        }
    }
}
