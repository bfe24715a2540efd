using System.Buffers;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Core.Tests.AtomicCommit;

public sealed class DeferredRecordTests
{
    // Written by version 0.7.0.
    private static readonly byte[] Stored = Convert.FromHexString(
        "01030400726F6F7401000000000000000100000000000000020A00706F7374677265732E6202470074686520706172746963"
        + "6970616E742077617320696E746572727570746564207768696C652069742077616974656420666F7220697473207475726E"
        + "3A2074727920616761696E01010000010A00706F7374677265732E62");

    private readonly KeyedTransactionRecord _entry = TransactionRecordCodec.Decode(Stored);

    private TransactionRecord.Decided Record => (TransactionRecord.Decided)_entry.Record;

    [Fact]
    public void Deferred_vote_keeps_its_released_bytes_whatever_its_reason_says()
    {
        Assert.True(LockOrder.IsDeferral(Record));
        Assert.True(TransactionRecordCodec.LeavesUnfinished(Stored));
        Assert.Equal(Stored, Encode(Record with { Reason = "other words" }));
    }

    [Fact]
    public void Abort_with_the_same_words_is_no_deferred_vote()
    {
        var bytes = Encode(Record with { IsDeferred = false });

        Assert.False(LockOrder.IsDeferral(TransactionRecordCodec.Decode(bytes).Record));
        Assert.False(TransactionRecordCodec.LeavesUnfinished(bytes));
    }

    private byte[] Encode(TransactionRecord record)
    {
        var output = new ArrayBufferWriter<byte>();
        TransactionRecordCodec.Encode(output, _entry with { Record = record });
        return output.WrittenSpan.ToArray();
    }
}
