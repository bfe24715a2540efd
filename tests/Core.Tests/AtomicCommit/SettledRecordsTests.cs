using System.Buffers;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests when a tree may shrink the records of a role.</summary>
public sealed class SettledRecordsTests
{
    [Fact]
    public void Grain_keeps_its_redo_data_until_it_has_carried_out_the_commit()
    {
        var terms = CreateDescriptor(CommitProtocol.TwoPhase);
        var prepared = Encode(new TransactionRecord.Prepared(terms, new byte[2], new byte[1]));
        var decided = new TransactionRecordSet(TransactionRecordCodec.KeyOf(prepared), prepared, since: 0)
            .With(Encode(new TransactionRecord.Decided(Decision.Commit, terms, string.Empty)));

        var applied = decided.With(Encode(new TransactionRecord.Decided(Decision.Commit, null, string.Empty)));

        Assert.Equal((false, 2), (decided.IsSettled, ((TransactionRecord.Prepared)decided.Records()[0]).Redo.Length));
        Assert.Equal((true, 0), (applied.IsSettled, ((TransactionRecord.Prepared)applied.Records()[0]).Redo.Length));
    }

    private static ReadOnlyMemory<byte> Encode(TransactionRecord record)
    {
        var output = new ArrayBufferWriter<byte>();
        TransactionRecordCodec.Encode(output, new(FailureFreeTransaction.Id, TransactionRole.Of(A), record));
        return output.WrittenMemory;
    }
}
