using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using static GrainKeeper.Core.Tests.Election.ElectionProbe;

namespace GrainKeeper.Core.Tests.Election;

/// <summary>Tests server 1 in a round whose best candidate, server 3, does not reach all servers.</summary>
public sealed class UndecidedRoundTests
{
    private static readonly Vote Second = VoteFor(2, epoch: 1);
    private static readonly Vote Best = VoteFor(3, epoch: 1);
    private readonly ElectionProbe _server = new ElectionProbe(1, ElectionNetwork.Ensemble(3)).StartLooking(epoch: 1);

    [Fact]
    public void Vote_is_adopted_only_after_a_message_of_its_candidate()
    {
        Assert.Equal(new ServerId(1), _server.Receive(2, Best, round: 1).Election.CurrentVote.Leader);
        Assert.Equal(Best, _server.Receive(3, Best, round: 1).Election.CurrentVote);
    }

    [Fact]
    public void Candidate_that_no_quorum_adopts_is_rejected_in_the_next_round()
    {
        _server.Receive(3, Best, round: 1).Receive(2, Second, round: 1).Wait((3 * new ElectionOptions().ResendMin) - 1);
        Assert.Equal((1, Best), (_server.Election.Round, _server.Election.CurrentVote));

        Assert.Equal(2, _server.Wait(1).Election.Round);
        Assert.Equal(Second, _server.Receive(3, Best, round: 2).Receive(2, Second, round: 2).Election.CurrentVote);
    }

    [Fact]
    public void Server_that_withdraws_from_an_undecided_round_has_no_deadline()
    {
        _server.Receive(3, Best, round: 1).Receive(2, Second, round: 1).Step(new ElectionInput.Withdraw());

        Assert.Null(_server.Election.NextDeadline);
    }
}
