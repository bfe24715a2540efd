using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Tests.AtomicCommit;

public sealed class AcceptorCountTests
{
    [Theory]
    [InlineData(2, false, 2, 1)]
    [InlineData(5, false, 5, 3)]
    [InlineData(3, true, 2, 3)]
    [InlineData(5, true, 5, 5)]
    [InlineData(5, true, 4, 3)]
    [InlineData(7, true, 6, 5)]
    public void Only_ensembles_with_a_witness_use_more_than_three(int voters, bool witness, int up, int expected)
    {
        var members = Enumerable.Range(1, voters)
            .Select(i => new Member(new ServerId(i), witness && i == 1 ? MemberRole.Witness : MemberRole.Participant));
        var ensemble = new QuorumConfiguration(Zxid.Zero, members);
        Assert.Equal(expected, AcceptorCount.DefaultFor(ensemble, s => s.Value <= up));
    }
}
