using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>Tests the index by which a host finds the roles of a participant that a grain claims.</summary>
public sealed class ParticipantClaimTests
{
    private static readonly ParticipantId A = new("account.a");

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Claim_returns_the_prepared_transactions_of_its_own_participant_only(bool changesLeader)
    {
        await using var rig = new TransactionHostHarness();
        var request = TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30));
        var (finished, prepared) = (await rig.AllotAsync(), await rig.AllotAsync());
        await rig.RunAsync(finished, request);
        await rig.WaitUntilIdleAsync();
        rig.DropsMessage = d => d.Envelope.Message is TransactionMessage.Decide;
        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(prepared, request)).Status);
        if (changesLeader)
        {
            rig.Replace("a");
        }

        var own = await rig["a"].Participants.ClaimAsync(A, Guid.NewGuid(), fresh: true, [finished, prepared]);
        var other = await rig["a"].Participants.ClaimAsync(new ParticipantId("order.1"), Guid.NewGuid(), fresh: true, []);

        Assert.Equal((TransactionStatus.Done, TransactionStatus.Done), (own.Status, other.Status));
        Assert.Equal([prepared.ToString()], own.PreparedTransactions.Select(p => p.Transaction));
        Assert.Equal([finished.ToString()], own.FinishedTransactions);
        Assert.Empty(other.PreparedTransactions);
    }

    [Fact]
    public async Task Claim_of_a_participant_is_replaced_at_the_limit_after_its_last_transaction_was_forgotten()
    {
        await using var rig = new TransactionHostHarness(TransactionHostHarness.LongTimeouts with { MaxParties = 16 });
        var participants = rig["a"].Participants;
        var answer = await rig.Home.Submissions.SubmitAsync(await rig.AllotAsync(), TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)), 20_000);
        Assert.Equal(TransactionStatus.Committed, answer.Status);
        await rig.SkipUntilForgottenAsync();
        Assert.Equal(TransactionStatus.Done, (await participants.ClaimAsync(A, Guid.NewGuid(), fresh: true, [])).Status);

        for (var order = 0; order < rig.Options.MaxParties; order++)
        {
            Assert.Equal(TransactionStatus.Done, (await participants.ClaimAsync(new ParticipantId($"order.{order}"), Guid.NewGuid(), fresh: true, [])).Status);
        }

        Assert.Equal(Guid.Empty, await participants.ClaimOfAsync(A));
    }
}

internal static class TestClaims
{
    /// <summary>Sends a new claim or a renewal, as a grain does.</summary>
    public static async Task<ParticipantClaimResult> ClaimAsync(
        this TransactionParticipantService service,
        ParticipantId name,
        Guid activation,
        bool fresh,
        TransactionId[] held)
    {
        var claim = new ParticipantClaim(null!, activation, fresh, [.. held.Select(id => id.ToString())]);
        return (await service.ClaimAsync(name, claim.ToRequest())).ToMessage();
    }
}
