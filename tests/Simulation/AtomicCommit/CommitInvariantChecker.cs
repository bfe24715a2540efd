using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using GrainKeeper.Core.AtomicCommit.ThreePhase;

namespace GrainKeeper.Simulation.AtomicCommit;

/// <summary>
/// Checks the conditions under which each protocol may decide. They fail at once, whereas a wrong decision often needs
/// further faults before <see cref="CommitOutcomeChecker"/> sees a disagreement.
/// </summary>
/// <remarks>
/// At PreCommit and at the first commit, each Yes is on its participant's disk. In 3PC, no role commits while a
/// participant that has not restarted lacks PreCommit.
/// </remarks>
internal sealed class CommitInvariantChecker(CommitSimulationWorld world)
{
    private readonly Dictionary<TransactionId, PaxosChecker?> _paxos = [];
    private readonly HashSet<TransactionId> _committed = [];
    private (TransactionStateMachine? By, TransactionMessage? Message) _received;

    /// <summary>Checks a record that has become durable.</summary>
    public void Stored(KeyedTransactionRecord entry) => PaxosOf(entry.Id)?.Stored(entry.Role, entry.Record);

    /// <summary>Checks an effect before it is executed.</summary>
    public void Observe(TransactionStateMachine machine, TransactionEffect effect)
    {
        switch (effect)
        {
            case TransactionEffect.Trace({ Kind: TimelineKind.Received, Peer: { } from, Message: { } message }):
                _received = (machine, message);
                PaxosOf(machine.Id)?.Received(from, message);
                break;
            case TransactionEffect.Send { Envelope.Message: TransactionMessage.PreCommit }:
                RequireVotes(machine, "PreCommit has all durable Yes votes");
                break;
            case TransactionEffect.Send send:
                PaxosOf(machine.Id)?.Sent(machine.Self, send.Envelope.Message);
                break;
            case TransactionEffect.ForceLog { Entry.Record: TransactionRecord.Decided { Decision: Decision.Commit } }:
                CheckCommit(machine);
                break;
            case TransactionEffect.Decided(var decision) when machine is PaxosLeader:
                var cause = _received.By == machine ? _received.Message : null;
                PaxosOf(machine.Id)?.Decided(machine.Self, decision, cause);
                if (decision == Decision.Commit)
                {
                    CheckCommit(machine);
                }

                break;
            case TransactionEffect.Forget when machine is PaxosAcceptor:
                // The instances end here. A late request may begin them again, and only the outcome must be the same.
                _paxos[machine.Id] = null;
                break;
        }
    }

    private PaxosChecker? PaxosOf(TransactionId id) =>
        _paxos.TryGetValue(id, out var known) || world.Profile.Acceptors == 0
            ? known
            : _paxos[id] = new PaxosChecker(id, world.Profile.Participants, world.Profile.Acceptors);

    private void CheckCommit(TransactionStateMachine machine)
    {
        RequireVotes(machine, "a commit has all durable Yes votes");
        if (_committed.Add(machine.Id) && world.Profile.Protocol == CommitProtocol.ThreePhase && world.IsTimely()
            && world.Nodes.SelectMany(n => n.Machines).FirstOrDefault(IsUncertain) is { } uncertain)
        {
            throw new PropertyViolatedException(
                "no commit while a living participant is uncertain",
                $"{machine.Self} commits {machine.Id}, but {uncertain.Self} has not pre-committed");
        }

        bool IsUncertain(TransactionStateMachine other) => other.Id == machine.Id
            && other is ThreePhaseParticipant { State: ParticipantState.Prepared, IsRecovered: false };
    }

    private void RequireVotes(TransactionStateMachine machine, string property)
    {
        // After the first commit, participants may finish and remove their records.
        foreach (var participant in _committed.Contains(machine.Id) ? [] : world.Participants)
        {
            var role = TransactionRole.Of(participant);
            var records = world.NodeOf(role).Disk.RecordsOf(machine.Id, role);
            if (!records.Exists(r => r is TransactionRecord.Prepared) && !world.MayForgetVotes(machine.Id, participant))
            {
                throw new PropertyViolatedException(property, $"{machine.Self} of {machine.Id} lacks that of {role}");
            }
        }
    }
}
