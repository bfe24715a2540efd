using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A write of a record gets no answer.</summary>
public sealed class RecordWriteTests : ScriptedCommitTest
{
    [Fact]
    public async Task Record_whose_creation_has_lost_its_answer_is_removed()
    {
        Replica.ReplyCacheSize = 0;
        await using var commit = await BeginAsync();
        var store = Client.EnlistedTransactions;
        await store.RemoveAsync(await store.CreateAsync(new()));
        Replica.DropsReplies = true;
        Replica.OnProcessed = batch => !RequestsIn(batch).Contains(OpCode.Multi) || Recover();

        await Assert.ThrowsAsync<ConnectionLossException>(() => store.CreateAsync(new()));

        await Eventually.Is(
            async () => (await Client.GetChildrenAsync(RecordStore.Root)).Names.Count == 0, "the removal");

        bool Recover()
        {
            (Replica.DropsReplies, Replica.OnProcessed) = (false, null);
            return false;
        }
    }

    [Fact]
    public async Task Program_whose_session_has_ended_resolves_in_another_one()
    {
        await using var commit = await BeginAsync(timeout: 20_000);
        Enlist("a").Preparing = _ =>
        {
            Replica.EndSession(Client.SessionId);
            return Eventually.Is(() => Client.IsSessionEnded, "the end of the session");
        };

        Assert.IsType<TransactionOutcome.Aborted>(await CommitAsync());

        Assert.Equal(["prepare a/1", "roll back a/1"], Calls);
    }
}
