using GrainKeeper.Common;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Server;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// Connects the tree's election with its replica: passes events between the two as <see cref="QuorumPeer"/> decides. Asks other servers for the leader while the replica has lost its history and must not take
/// part in elections.
/// </summary>
/// <param name="context">The tree.</param>
/// <param name="election">Elects the leader.</param>
/// <param name="loader">Is notified of the replica's condition.</param>
/// <param name="queue">Receives the answers of other servers.</param>
/// <param name="step">Passes an input to the replica, for example an elected leader.</param>
/// <param name="logger">The logger.</param>
/// <param name="stopping">Cancelled when the replica ends.</param>
internal sealed class LeadershipCoordinator(
    TreeContext context, IReplicaElection election, ReplicaLoader loader, InputQueue<object> queue, Action<ZabInput> step, ILogger logger, CancellationToken stopping)
{
    private const int NoLeader = -1;

    private readonly QuorumPeer _member = new();
    private volatile int _leader = NoLeader;

    /// <summary>The leader that this server follows, or this server itself if it leads; null while no leader is established. From any thread.</summary>
    public ServerId? Leader => _leader is >= 0 and var leader ? new ServerId(leader) : null;

    /// <summary>Updates <see cref="Leader"/> after a change of the replica's role or phase. Must precede <see cref="HandleInput"/>, because other servers may ask for the leader immediately.</summary>
    public void UpdateLeader(ZabEffect.RoleChanged change) => _leader = change.Phase == ZabPhase.Broadcast ? change.Leader?.Value ?? NoLeader : NoLeader;

    /// <summary>Clears <see cref="Leader"/> when the replica no longer serves.</summary>
    public void End() => _leader = NoLeader;

    /// <summary>Passes an event to the <see cref="QuorumPeer"/>, and carries out the effects.</summary>
    public void HandleInput(QuorumPeerInput input)
    {
        if (input is QuorumPeerInput.RoleChanged { Change: var change })
        {
            loader.OnRoleChanged(change);
        }

        List<Effect> effects = [];
        _member.Step(input, effects);
        foreach (var effect in effects)
        {
            switch (effect)
            {
                case QuorumPeerEffect.ToReplica(var zabInput):
                    step(zabInput);
                    break;
                case QuorumPeerEffect.ToElection(var electionInput, var ticket):
                    election.Post(electionInput, ticket);
                    break;
                case QuorumPeerEffect.FindLeader(var ticket):
                    _ = AskAsync(ticket, () => FindLeaderAsync(ticket));
                    break;
                case QuorumPeerEffect.RequestLeaderVote(var leader, var ticket):
                    logger.Log(
                        context.Options.Replica.Zab.IsWitness ? LogLevel.Information : LogLevel.Warning,
                        "Tree {Tree}: this server's replica has recovered its whole history from server {Leader}",
                        context.Tree,
                        leader);
                    _ = AskAsync(ticket, async () => await EnsembleStatusPoll.GetVoteAsync(context, leader, stopping) is var (vote, round) ? new QuorumPeerInput.LeaderVoteReceived(vote, round, ticket) : null);
                    break;
                default:
                    throw new InvariantViolationException($"unknown effect {effect.GetType().Name} of a tree's member");
            }
        }
    }

    private async Task<QuorumPeerInput?> FindLeaderAsync(long ticket)
    {
        if (context.OutsideLeader is { IsActive: true } outside)
        {
            // While the outside leader (ZooKeeper, during a migration) is active, the replica would refuse all clients if it followed another leader.
            outside.ReportLostHistory();
            return null;
        }

        return await EnsembleStatusPoll.RunAsync(context, stopping) is { Leader: { } leader }
            ? new QuorumPeerInput.LeaderFound(leader.Server, leader.CurrentEpoch, ticket)
            : null;
    }

    /// <summary>Asks other servers repeatedly until one has answered, or the answer is no longer needed.</summary>
    private async Task AskAsync(long ticket, Func<Task<QuorumPeerInput?>> ask)
    {
        try
        {
            while (ticket == _member.Ticket)
            {
                if (await ask() is { } answer)
                {
                    queue.Add(new ReplicaEvent.LeadershipInput(answer));
                    return;
                }

                await Task.Delay(ReplicaLoader.RetryInterval, stopping);
            }
        }
        catch (OperationCanceledException)
        {
            // The replica ends.
        }
    }
}

/// <summary>A tree's election, as its replica uses it. Thread-safe.</summary>
internal interface IReplicaElection
{
    /// <summary>Passes an input to the election. The answer to a request carries the ticket of that request.</summary>
    void Post(ElectionInput input, long ticket);
}
