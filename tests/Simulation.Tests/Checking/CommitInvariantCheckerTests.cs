using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Simulation.Tests.AtomicCommit.AtomicCommitScenarios;

namespace GrainKeeper.Simulation.Tests.Checking;

public sealed class CommitInvariantCheckerTests
{
    [Theory]
    [InlineData(CommitProtocol.TwoPhase, "a commit has all durable Yes votes")]
    [InlineData(CommitProtocol.ThreePhase, "PreCommit has all durable Yes votes")]
    [InlineData(CommitProtocol.PaxosCommit, "a commit has all durable Yes votes")]
    public void Checker_detects_vote_that_is_no_longer_on_disk(CommitProtocol protocol, string property)
    {
        var world = World(protocol);
        var id = world.BeginAllYes();
        Assert.True(world.RunUntil(() => world.StateOf("p1") == ParticipantState.Prepared, Minute));
        world.Node("p1").Disk.Remove(id, world.Participant("p1").Self);
        Assert.Equal(property, Assert.Throws<PropertyViolatedException>(() => world.RunUntil(Minute)).Property);
    }

    [Fact]
    public void Checker_detects_commit_without_the_PreCommit_of_a_living_participant()
    {
        var world = World(CommitProtocol.ThreePhase);
        world.IsTimely = () => true;
        world.BeginAllYes();
        world.Network.Cut(world.Nodes[0], world.Node("p1"));
        var violation = Assert.Throws<PropertyViolatedException>(() => world.RunUntil(Minute));
        Assert.Equal("no commit while a living participant is uncertain", violation.Property);
    }
}
