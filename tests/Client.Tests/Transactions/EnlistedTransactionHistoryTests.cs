using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Console.Commands.Tx;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests the history of a transaction, as <c>gk tx show</c> reads it from the log.</summary>
public sealed class EnlistedTransactionHistoryTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Removed_record_without_a_decision_means_aborted_only_if_the_whole_past_is_known(bool isComplete)
    {
        var id = Guid.NewGuid().ToString();
        var history = new EnlistedTransactionHistory(id, null, null);
        var record = new EnlistedTransactionRecord { Program = "shop", Databases = [new EnlistedDatabase("db1:5432/orders", "1/2")] };
        history.Add(new NodeChange(1, DateTimeOffset.UnixEpoch, 1, NodeChangeType.Created, RecordStore.PathOf(id)) { Data = record.Encode() });
        history.IsComplete = isComplete;
        Assert.Equal(isComplete, history.Outcome is TransactionOutcome.Aborted);
        Assert.Equal(!isComplete, history.Outcome is null);
    }

    [Theory]
    [InlineData(true, "creates the record ahead (zxid 0x1)", "begins (zxid 0x2)")]
    [InlineData(false)]
    public void History_of_a_record_ahead_begins_before_its_branches_only_if_it_is_read_by_its_name(
        bool isNamed, params string[] events)
    {
        var id = Guid.NewGuid().ToString();
        var history = new EnlistedTransactionHistory(isNamed ? id : null, isNamed ? null : "root:1:7", null);

        Add(1, NodeChangeType.Created, EnlistedTransactionRecord.Unused);
        Add(2, NodeChangeType.DataChanged, new() { Transaction = "root:1:7" });

        Assert.Equal((id, isNamed), (history.Id, history.HasCreation));
        Assert.Equal(events, history.Lines.Select(line => line.What));

        void Add(long zxid, NodeChangeType type, EnlistedTransactionRecord record) => history.Add(
            new NodeChange(zxid, DateTimeOffset.UnixEpoch, 1, type, RecordStore.PathOf(id)) { Data = record.Encode() });
    }
}
