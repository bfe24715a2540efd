using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Simulation.AtomicCommit;

namespace GrainKeeper.Simulation.Tests.AtomicCommit;

/// <summary>Parameters for tests of a single schedule: the only faults are those of the test. The options are the product's defaults.</summary>
internal static class AtomicCommitScenarios
{
    public const long Minute = 60 * EventLoop.Second;

    public static CommitSimulationWorld World(CommitProtocol protocol, int participants = 3)
    {
        var world = new CommitSimulationWorld(
            new CommitSimulationProfile
            {
                Protocol = protocol,
                Participants = participants,
                Acceptors = protocol == CommitProtocol.PaxosCommit ? 3 : 0,
                Options = new CommitOptions(),
            },
            seed: 1);
        world.StartAll();
        return world;
    }

    public static TransactionId BeginAllYes(this CommitSimulationWorld world) =>
        world.Begin(Enumerable.Repeat(VoteKind.Yes, world.Participants.Count).ToArray())!.Value;

    public static CommitSimulationNode Node(this CommitSimulationWorld world, string participant) => world.NodeOf(TransactionRole.Of(new ParticipantId(participant)));

    public static ParticipantStateMachine Participant(this CommitSimulationWorld world, string participant) =>
        world.Node(participant).Machines.OfType<ParticipantStateMachine>().Single();

    public static ParticipantState? StateOf(this CommitSimulationWorld world, string participant) =>
        world.Node(participant).Machines.OfType<ParticipantStateMachine>().SingleOrDefault()?.State;

    public static IEnumerable<ParticipantStateMachine> AllParticipants(this CommitSimulationWorld world) =>
        world.Participants.Select(p => world.Participant(p.Name));
}
