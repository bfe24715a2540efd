using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Client.Tests.Transactions;

public sealed class AbortCauseTests
{
    [Theory]
    [InlineData("tree.root", "operation 1 on /a: NoAuth", false)]
    [InlineData("tree.root", "operation 1 on /a: QuotaExceeded", true)]
    [InlineData("tree.root", "create /a: SystemError", true)]
    [InlineData("tree.root", "it has waited for another, which has locked /a", true)]
    [InlineData("postgres.shop", "statement 2: 23505: duplicate key", false)]
    [InlineData("postgres.shop", "statement 1 affected 0 rows, 1 were expected", false)]
    [InlineData("postgres.shop", "max_prepared_transactions is 0: set it", false)]
    [InlineData("postgres.shop", "statement 1: 57P01: terminating connection", true)]
    public void Abort_is_transient_unless_its_work_was_refused(string participant, string reason, bool isTransient) =>
        Assert.Equal(
            isTransient, new CommitAbortedException(new("id", [new(participant, reason)], reason)).IsTransient);
}
