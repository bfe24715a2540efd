using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Replica.Transactions;

namespace GrainKeeper.Core.Tests.Reconfiguration;

public sealed class PaxosVoteGateTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Removal_of_an_acceptor_admits_only_transactions_that_have_a_vote_here(bool isApplied)
    {
        var leader = new TestEnsemble(3).Leader;
        var gate = new PaxosVoteGate(leader.State, leader.Peer);
        var next = new QuorumConfiguration(Zxid.Zero, leader.Peer.Configuration.Members.Skip(1));
        Assert.Null(gate.Admit(Vote(1, "pg.a"), leader.Peer.NextZxid, 0));
        if (isApplied)
        {
            leader.Write(Vote(1, "pg.a"));
            leader.Ensemble.Run();
        }

        Assert.True(gate.MustWait(next, mayWait: true, 0));

        Expect.Refusal("most of the acceptors 1 leave", gate.Admit(Vote(2, "pg.b"), leader.Peer.NextZxid, 1_999));
        Assert.Null(gate.Admit(Vote(1, "pg.b"), leader.Peer.NextZxid, 1_999));
        Assert.Null(gate.Admit(Vote(2, "pg.b"), leader.Peer.NextZxid, 2_000));

        // The first request was abandoned, so the next one waits for the whole time.
        long[] times = [4_000, 5_999, 6_000];
        Assert.Equal([true, true, false], Array.ConvertAll(times, now => gate.MustWait(next, mayWait: true, now)));
    }

    private static KeyedTransactionRecord Vote(long number, string participant)
    {
        var key = TransactionLogProbe.Key(number, participant);
        var terms = new TransactionDescriptor(CommitProtocol.PaxosCommit, [new("pg.a"), new("pg.b")], 1);
        return new(key.Id, key.Role, new TransactionRecord.Prepared(terms with { Sites = [1] }, default, default));
    }
}
