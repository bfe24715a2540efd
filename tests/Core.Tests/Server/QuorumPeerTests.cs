using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Server;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Server;

/// <summary>Tests how the election and the replica of one server are connected. The tests create the events of both.</summary>
public sealed class QuorumPeerTests
{
    private static readonly ServerId Other = new(2);
    private static readonly Zxid Last = Zxid.Of(new Epoch(3), 7);
    private static readonly ElectionInput NextElection = new ElectionInput.StartLooking(Last, new Epoch(3));

    private static readonly ElectionInput FirstElection = new ElectionInput.StartLooking(Last, new Epoch(3), IsAfterLoad: true);

    private readonly QuorumPeer _member = new();

    [Fact]
    public void Peer_starts_an_election_follows_its_result_and_reports_the_established_epoch()
    {
        Assert.Equal([new QuorumPeerEffect.ToElection(FirstElection, 1)], Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false)));
        Assert.Equal([new QuorumPeerEffect.ToReplica(new ZabInput.Elected(Other))], Step(new QuorumPeerInput.Elected(Other, 1)));
        Assert.Empty(Step(Now(ReplicaRole.Following, ZabPhase.Discovery)));
        Assert.Equal([new QuorumPeerEffect.ToElection(new ElectionInput.EpochEstablished(new Epoch(3)), 1)], Step(Now(ReplicaRole.Following, ZabPhase.Broadcast)));
        Assert.Equal([new QuorumPeerEffect.ToElection(NextElection, 2)], Step(Now(ReplicaRole.Looking, ZabPhase.Election)));
    }

    [Fact]
    public void Unloaded_replica_leaves_the_election_until_it_is_loaded_with_its_history()
    {
        Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false));

        Assert.Equal([new QuorumPeerEffect.ToElection(new ElectionInput.Withdraw(), 2)], Step(new QuorumPeerInput.Unloaded()));
        Assert.Empty(Step(new QuorumPeerInput.Elected(Other, 1)));
        Assert.Equal([new QuorumPeerEffect.ToElection(FirstElection, 3)], Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false)));
    }

    [Fact]
    public void Outdated_and_duplicate_election_results_are_ignored()
    {
        Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false));
        Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false));
        Assert.Equal(2, _member.Ticket);
        Assert.Empty(Step(new QuorumPeerInput.Elected(Other, 1)));
        Assert.NotEmpty(Step(new QuorumPeerInput.Elected(Other, 2)));
        Step(Now(ReplicaRole.Following, ZabPhase.Discovery));
        Assert.Empty(Step(new QuorumPeerInput.Elected(Other, 2)));
    }

    [Fact]
    public void Peer_with_lost_history_joins_elections_only_after_following_a_serving_leader()
    {
        Assert.Equal([new QuorumPeerEffect.FindLeader(1)], Step(new QuorumPeerInput.Loaded(Zxid.Zero, Epoch.None, true)));
        Assert.Equal([new QuorumPeerEffect.ToReplica(new ZabInput.EstablishedLeaderFound(Other, new Epoch(4)))], Step(new QuorumPeerInput.LeaderFound(Other, new Epoch(4), 1)));
        Assert.Equal([new QuorumPeerEffect.RequestLeaderVote(Other, 1)], Step(Now(ReplicaRole.Following, ZabPhase.Broadcast)));
        var vote = new Vote(Other, Last, new Epoch(4));
        Assert.Equal([new QuorumPeerEffect.ToElection(new ElectionInput.FollowEstablishedLeader(vote, 9), 1)], Step(new QuorumPeerInput.LeaderVoteReceived(vote, 9, 1)));
        Assert.Equal([new QuorumPeerEffect.ToElection(NextElection, 2)], Step(Now(ReplicaRole.Looking, ZabPhase.Election)));
        Assert.Empty(Step(new QuorumPeerInput.LeaderVoteReceived(vote, 9, 1)));
    }

    [Fact]
    public void Only_a_serving_leader_transfers_leadership_and_it_names_the_successor_once()
    {
        Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false));
        Assert.Empty(Step(new QuorumPeerInput.TransferLeadership(Other)));
        Step(Now(ReplicaRole.Leading, ZabPhase.Broadcast));
        Assert.Equal([new QuorumPeerEffect.ToReplica(new ZabInput.StepDown("it transfers the leadership to server 2"))], Step(new QuorumPeerInput.TransferLeadership(Other)));
        Assert.Equal([new QuorumPeerEffect.ToElection(new ElectionInput.StartLooking(Last, new Epoch(3), Other), 2)], Step(Now(ReplicaRole.Looking, ZabPhase.Election)));
        Assert.Equal([new QuorumPeerEffect.ToElection(NextElection, 3)], Step(Now(ReplicaRole.Looking, ZabPhase.Election)));
    }

    [Fact]
    public void Peer_reports_failed_leadership_without_quorum_or_after_three_failures_in_a_row()
    {
        var failedToLead = new ElectionInput.StartLooking(Last, new Epoch(3), FailedToLead: true);
        Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false));
        var looking = Now(ReplicaRole.Looking, ZabPhase.Election);
        Assert.Equal([new QuorumPeerEffect.ToElection(failedToLead, 2)], Step(looking with { Change = looking.Change with { FailedToLead = true } }));

        Assert.Equal([NextElection, NextElection, failedToLead, failedToLead], FailLeadership(4));
        Step(Now(ReplicaRole.Following, ZabPhase.Broadcast));
        Assert.Equal([NextElection, NextElection, failedToLead], FailLeadership(3));
    }

    [Fact]
    public void Server_that_has_abstained_competes_again_after_following_in_vain()
    {
        Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false));
        Assert.Equal(new ElectionInput.StartLooking(Last, new Epoch(3), FailedToLead: true), FailLeadership(3)[^1]);

        Step(Now(ReplicaRole.Following, ZabPhase.Discovery));

        var effects = Step(Now(ReplicaRole.Looking, ZabPhase.Election));
        Assert.Equal([new QuorumPeerEffect.ToElection(NextElection, 5)], effects);
    }

    [Fact]
    public void Superseded_winner_steps_down_unless_it_serves_or_the_report_is_outdated()
    {
        Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false));
        Step(Now(ReplicaRole.Leading, ZabPhase.Discovery));

        Assert.Empty(Step(new QuorumPeerInput.Superseded(Other, 0)));
        Assert.Equal(
            [new QuorumPeerEffect.ToReplica(new ZabInput.StepDown("server 2 has a later epoch"))],
            Step(new QuorumPeerInput.Superseded(Other, 1)));
        Step(Now(ReplicaRole.Leading, ZabPhase.Broadcast));
        Assert.Empty(Step(new QuorumPeerInput.Superseded(Other, 1)));
    }

    [Fact]
    public void Stopping_leader_abstains_from_the_next_election()
    {
        var leader = new TestEnsemble(3).Leader;

        leader.Step(new ReplicaInput.ShutDown());

        var effect = Assert.Single(Step(new QuorumPeerInput.RoleChanged(leader.Roles[^1], false)));
        Assert.True(effect is QuorumPeerEffect.ToElection { Input: ElectionInput.StartLooking { FailedToLead: true } });
    }

    [Fact]
    public void Leader_that_waited_for_voters_stays_a_candidate()
    {
        Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false));
        FailLeadership(3);
        var looking = Now(ReplicaRole.Looking, ZabPhase.Election);
        var waited = looking with { Change = looking.Change with { FailedToLead = true, AwaitedVoters = true } };
        Assert.Equal([new QuorumPeerEffect.ToElection(NextElection, 5)], Step(waited));
    }

    [Fact]
    public void Leader_that_a_pending_configuration_needs_abstains_only_once()
    {
        Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false));
        var looking = Now(ReplicaRole.Looking, ZabPhase.Election);
        var failed = looking with { Change = looking.Change with { FailedToLead = true, IsNeeded = true } };
        var abstention = new ElectionInput.StartLooking(Last, new Epoch(3), FailedToLead: true);

        Assert.Equal([new QuorumPeerEffect.ToElection(abstention, 2)], Step(failed));
        Assert.Equal([new QuorumPeerEffect.ToElection(NextElection, 3)], Step(failed));
        Step(Now(ReplicaRole.Following, ZabPhase.Broadcast));
        Assert.Equal([new QuorumPeerEffect.ToElection(abstention, 4)], Step(failed));
    }

    [Fact]
    public void Peer_with_data_of_another_origin_leaves_the_election()
    {
        Step(new QuorumPeerInput.Loaded(Last, new Epoch(3), false));
        var looking = Now(ReplicaRole.Looking, ZabPhase.Election);
        var excluded = looking with { Change = looking.Change with { Condition = ReplicaCondition.Foreign } };
        Assert.Equal([new QuorumPeerEffect.ToElection(new ElectionInput.Withdraw(), 2)], Step(excluded));
    }

    private List<ElectionInput> FailLeadership(int times) => [.. Enumerable.Range(0, times).Select(_ =>
    {
        Step(Now(ReplicaRole.Leading, ZabPhase.Discovery));
        Step(Now(ReplicaRole.Leading, ZabPhase.Synchronization));
        return Assert.IsType<QuorumPeerEffect.ToElection>(Assert.Single(Step(Now(ReplicaRole.Looking, ZabPhase.Election)))).Input;
    })];

    private static QuorumPeerInput.RoleChanged Now(ReplicaRole role, ZabPhase phase) =>
        new(new ZabEffect.RoleChanged(role, phase, role == ReplicaRole.Looking ? null : Other, new Epoch(3), Last, "test"), false);

    private List<Effect> Step(QuorumPeerInput input)
    {
        List<Effect> effects = [];
        _member.Step(input, effects);
        return effects;
    }
}
