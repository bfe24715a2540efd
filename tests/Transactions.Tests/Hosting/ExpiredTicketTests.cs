using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>Tests tickets that are submitted again after all hosts have forgotten their committed transaction, without a change of the leader.</summary>
public sealed class ExpiredTicketTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Expired_3PC_ticket_is_refused_after_a_late_inquiry_has_created_a_coordinator_without_records(bool isReadingRecords)
    {
        await using var rig = new TransactionHostHarness();
        var (id, request) = (await rig.AllotAsync(), TransactionHostHarness.Request(CommitProtocol.ThreePhase, ("a", -30), ("b", 30)));
        var until = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() + (rig.Options.Commit.Retention / 2);
        Assert.Equal(TransactionStatus.Committed, (await rig.Home.Submissions.SubmitAsync(id, request, 20_000, until)).Status);
        await rig.SkipUntilForgottenAsync();
        var inquiry = new TransactionEnvelope(id, TransactionRole.Of(new ParticipantId("account.a")), TransactionRole.Coordinator, new TransactionMessage.Inquiry(request.Descriptor));

        var answer = await InquireAndSubmitAsync();

        Assert.Equal(
            (TransactionStatus.Refused, $"it is too late to submit {id}, because its outcome may have been forgotten: query its outcome, or start another transaction"),
            (answer.Status, answer.Reason));
        Assert.Equal([70, 130, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));

        async Task<TransactionAnswer> InquireAndSubmitAsync()
        {
            rig.LogOf("home").FailsRead = () => isReadingRecords;
            rig.Send(new TransactionDelivery(CommitProtocol.ThreePhase, inquiry), null);
            if (!isReadingRecords)
            {
                await Eventually.Is(async () => await rig.Home.ListAsync(1) is [] or [{ State: nameof(CoordinatorState.WithoutRecords) }], () => "the coordinator does not start");
            }

            var submitting = rig.Home.Submissions.SubmitAsync(id, request, 20_000, until);

            // The host handles calls in order, so it has handled the submission when this one returns.
            await rig.Home.ListAsync(1);
            rig.LogOf("home").FailsRead = null;
            return await submitting;
        }
    }
}
