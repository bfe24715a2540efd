using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Silo.Postgres;

namespace GrainKeeper.Transactions.Tests.Databases;

[Trait("Tier", "Full")]
public sealed class PostgresContentionTests(PostgresServer server) : IClassFixture<PostgresServer>
{
    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [InlineData(CommitProtocol.ThreePhase)]
    [InlineData(CommitProtocol.PaxosCommit)]
    public async Task Transactions_that_lock_a_grain_and_a_row_in_opposite_orders_both_commit(CommitProtocol protocol)
    {
        await using var bank = await PostgresTransactionHarness.OpenAsync(server);
        var (first, second) = (await bank.Rig.AllotAsync(), await bank.Rig.AllotAsync());
        var rowLocked = new TaskCompletionSource();
        bank.At = (_, step) => Task.FromResult(step == PostgresStep.Answer && rowLocked.TrySetResult());
        bank.Rig.DropsMessage = delivery => delivery.Envelope is { To.Kind: TransactionRoleKind.Participant } message
            && message.To.Participant.IsGrain == (message.Id == second) && !rowLocked.Task.IsCompleted;

        var waiting = bank.Rig.RunAsync(first, bank.Transfer(protocol, 1));
        await Eventually.Is(() => bank.Rig.Account("a").Holder == first, "the lock of the grain");
        var answers = await Task.WhenAll(waiting, bank.Rig.RunAsync(second, bank.Transfer(protocol, 10)));

        Assert.All(answers, answer => Assert.Equal(TransactionStatus.Committed, answer.Status));
        await bank.AssertOutcomeAsync(answers[0], 11, "both transfers");
    }
}
