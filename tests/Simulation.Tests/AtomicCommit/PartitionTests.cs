using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Simulation.AtomicCommit;
using static GrainKeeper.Simulation.Tests.AtomicCommit.AtomicCommitScenarios;

namespace GrainKeeper.Simulation.Tests.AtomicCommit;

/// <summary>Shows why 3PC must not be used in networks that can be partitioned, and that Paxos Commit stays consistent there.</summary>
public sealed class PartitionTests
{
    [Fact]
    public void Three_phase_commit_violates_agreement_in_partition_after_one_PreCommit()
    {
        var world = World(CommitProtocol.ThreePhase);
        world.CrashBefore = (node, _, effect) => node.Number == 0
            && effect is TransactionEffect.Send { Envelope: { Message: TransactionMessage.PreCommit } envelope }
            && envelope.To != TransactionRole.Of(new ParticipantId("p1"));
        world.BeginAllYes();
        Assert.True(world.RunUntil(() => world.StateOf("p1") == ParticipantState.PreCommitted, EventLoop.Second), "p1 has pre-committed");
        Assert.False(world.Nodes[0].Running);
        world.Network.Partition([world.Node("p1")], [world.Node("p2"), world.Node("p3")]);

        // p1 assumes that the others have crashed, and commits. They assume that p1 has crashed, and abort.
        var split = Assert.Throws<PropertyViolatedException>(() => world.RunUntil(Minute));
        Assert.Equal("AC1 agreement", split.Property);
        Assert.Contains(world.AllParticipants(), p => p.Decision == Decision.Commit);
        Assert.Contains(world.AllParticipants(), p => p.Decision == Decision.Abort);
    }

    [Fact]
    public void Three_phase_participants_all_commit_after_same_crash_without_partition()
    {
        var world = World(CommitProtocol.ThreePhase);
        world.CrashBefore = (node, _, effect) => node.Number == 0
            && effect is TransactionEffect.Send { Envelope: { Message: TransactionMessage.PreCommit } envelope }
            && envelope.To != TransactionRole.Of(new ParticipantId("p1"));
        var id = world.BeginAllYes();
        Assert.True(world.RunUntil(() => world.Outcomes.Count == 0 && world.Judge.Decisions.ContainsKey(id), Minute), "decided");
        Assert.True(world.RunUntil(() => world.AllParticipants().All(p => p.State == ParticipantState.Committed), Minute), "all commit");
    }

    [Fact]
    public void Paxos_Commit_majority_decides_and_minority_waits_during_partition()
    {
        var world = World(CommitProtocol.PaxosCommit);
        var id = world.BeginAllYes();
        Assert.True(
            world.RunUntil(
                () => world.Participants.All(p => world.StateOf(p.Name) == ParticipantState.Prepared),
                EventLoop.Second),
            "all vote");
        var alone = world.Node("p1");
        var acceptor = world.NodeOf(TransactionRole.Acceptor(1));
        world.Nodes[0].Crash();
        world.Network.Partition([alone, acceptor], [.. world.Nodes.Where(n => n != alone && n != acceptor)]);
        world.RunUntil(2 * Minute);
        Assert.True(world.Participant("p1").IsInDoubt, "the minority waits");
        Assert.NotNull(world.Participant("p2").Decision);
        Assert.Equal(world.Participant("p2").Decision, world.Participant("p3").Decision);

        world.Network.Heal();
        world.Nodes[0].Start();
        Assert.True(world.RunUntil(() => world.Unfinished() is null, 2 * Minute), world.Unfinished());
        Assert.Equal(world.Judge.Decisions[id].Decision, world.Participant("p1").Decision);
    }
}
