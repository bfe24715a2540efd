using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Tests.Replica;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests submissions that are repeated when their coordinator no longer exists.</summary>
public sealed class SubmissionRulesTests
{
    [Theory]
    [InlineData(-1, CommitProtocol.PaxosCommit)]
    [InlineData(0, CommitProtocol.TwoPhase)]
    public void Repeated_submission_uses_2PC_only_if_it_began_in_the_pair(int epochOffset, CommitProtocol expected)
    {
        var pair = new TestEnsemble(1).Leader.CreateRecord();
        var id = new TransactionId("root", pair.ActiveEpoch(1).Value + epochOffset, 1);

        var adapted = SubmissionRules.AdaptToPair(id, Request(CommitProtocol.PaxosCommit), null, isNew: false, pair);

        Assert.Equal(expected, adapted.Descriptor.Protocol);
    }

    [Theory]
    [InlineData(CommitProtocol.PaxosCommit, 8, true)]
    [InlineData(CommitProtocol.PaxosCommit, 9, false)]
    [InlineData(CommitProtocol.ThreePhase, 8, true)]
    [InlineData(CommitProtocol.TwoPhase, 8, false)]
    public void Votes_from_the_epochs_of_the_other_ensemble_may_be_missing(
        CommitProtocol protocol, int epoch, bool expected)
    {
        var lineage = new Lineage(Epoch.None, AcceptorsFrom: new Epoch(9), Copy: 0);

        Assert.Equal(expected, SubmissionRules.MayLackVotes(new("root", epoch, 1), Request(protocol), lineage));
    }

    private static TransactionRequest Request(CommitProtocol protocol) => new(
        protocol,
        new Dictionary<ParticipantId, ReadOnlyMemory<byte>> { [new("p")] = new byte[] { 1 } },
        acceptors: protocol == CommitProtocol.PaxosCommit ? 3 : 0);
}
