using System.Buffers;
using System.Collections.Immutable;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Replica;
using static GrainKeeper.Core.Tests.Replica.Transactions.TransactionLogProbe;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

public sealed class TransactionRulesTests
{
    /// <summary>The acceptor knows id 5 as the first new one of the tree that was created at zxid 3.</summary>
    [Theory]
    [InlineData(null, 20L, 9, true)]
    [InlineData(null, null, 9, true)]
    [InlineData(0L, 0L, 1, false)]
    [InlineData(0L, null, 1, false)]
    [InlineData(10L, null, 9, true)]
    [InlineData(10L, 10L, 9, true)]
    [InlineData(10L, 11L, 1, false)]
    [InlineData(10L, 3L, 4, true)]
    [InlineData(10L, 3L, 5, false)]
    public void Acceptor_with_a_new_log_trusts_it_only_for_newer_transactions(
        long? root, long? treeCreated, long id, bool mayBeOlder)
    {
        var firstIds = ImmutableSortedDictionary<Zxid, TransactionId>.Empty.Add(new Zxid(3), Id(5));
        var horizon = new AcceptorHorizon(root is { } zxid ? new Zxid(zxid) : null, firstIds);

        Assert.Equal(mayBeOlder, horizon.MayBeOlder(Id(id), treeCreated is { } created ? new Zxid(created) : null));
    }

    /// <summary>A letter describes each acceptor: running, full, down, or down and full (x).</summary>
    [Theory]
    [InlineData("rrf", "")]
    [InlineData("rff", "2 3")]
    [InlineData("rfd", "2")]
    [InlineData("rxd", "")]
    public void Full_acceptors_block_only_if_the_others_are_no_majority(string states, string expected)
    {
        var blocking = AcceptorCount.FindBlocking(
            [new(1), new(2), new(3)], s => states[s.Value - 1] is 'r' or 'f', s => states[s.Value - 1] is 'f' or 'x');

        Assert.Equal(expected, string.Join(' ', blocking));
    }

    [Theory]
    [InlineData(89, 899, null)]
    [InlineData(90, 900, TransactionLogLimits.Roles)]
    [InlineData(89, 900, TransactionLogLimits.Bytes)]
    public void Limit_explains_an_abort_from_nine_tenths_on(int roles, long bytes, string? expected)
    {
        var options = new ReplicaOptions { MaxCommits = 100, MaxCommitBytes = 1_000 };

        Assert.Equal(expected, TransactionLogLimits.FindReached(new(roles, 0, 0) { Bytes = bytes }, options));
    }

    [Theory]
    [InlineData(false, true, 2)]
    [InlineData(true, true, 3)]
    [InlineData(true, false, 1)]
    public void Tree_that_has_carried_out_a_decision_is_not_asked_again(bool isFinished, bool isDecided, int count)
    {
        var decided = new TransactionRecord.Decided(Decision.Commit, Descriptor, "");
        var role =
            new TransactionRecordSet(TreeKey(), Encode(new TransactionRecord.Prepared(Descriptor, null, null)), 1);
        role = isDecided ? role.With(Encode(decided)) : role;

        var records = StoredTransactionRole.Of(isFinished ? role.Finish() : role).Records;

        Assert.Equal((count, count == 3), (records.Count, records[^1] == decided with { Descriptor = null }));

        static byte[] Encode(TransactionRecord record)
        {
            var output = new ArrayBufferWriter<byte>();
            TransactionRecordCodec.Encode(output, new(Id(), TreeKey().Role, record));
            return output.WrittenSpan.ToArray();
        }
    }
}
