using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;

namespace GrainKeeper.Simulation.AtomicCommit;

/// <summary>
/// Checks every effect before it is executed, against the durable records and the earlier messages. It does not know how the parties decide. It checks the
/// properties AC1 to AC3 of atomic commit. AC4 and AC5 need the end of the run, and are checked by <see cref="CommitSimulationWorld"/>.
/// </summary>
/// <remarks>
/// Yes, PreCommitAck, promises, acceptances and a logged commit must be durable before they are sent. A ballot proposes
/// one value for each instance.
/// </remarks>
internal sealed class CommitOutcomeChecker(CommitSimulationWorld world)
{
    private readonly Dictionary<TransactionId, (Decision Decision, string By)> _decisions = [];
    private readonly Dictionary<(TransactionId Id, string Node, TransactionRole Party), Decision> _own = [];
    private readonly Dictionary<TransactionId, HashSet<ParticipantId>> _yes = [];
    private readonly HashSet<(TransactionId Id, ParticipantId Participant)> _no = [];

    // 2PC participants with ReadOnly votes: they leave after their vote and keep no record, so their answers to repeated requests are ignored.
    private readonly HashSet<(TransactionId Id, ParticipantId Participant)> _left = [];
    private readonly Dictionary<(TransactionId Id, Ballot Ballot, int Instance), bool> _proposed = [];

    /// <summary>The decisions, by transaction.</summary>
    public IReadOnlyDictionary<TransactionId, (Decision Decision, string By)> Decisions => _decisions;

    /// <summary>Checks an effect.</summary>
    public void Observe(CommitSimulationNode node, TransactionStateMachine machine, TransactionEffect effect)
    {
        switch (effect)
        {
            case TransactionEffect.Decided when _left.Contains((machine.Id, machine.Self.Participant)):
                break;
            case TransactionEffect.Decided decided:
                var key = (machine.Id, node.Name, machine.Self);
                if (_own.TryGetValue(key, out var before) && before != decided.Decision)
                {
                    throw new PropertyViolatedException("AC2 no reversal", $"{machine.Self} of {machine.Id} decided {before} and then {decided.Decision}");
                }

                _own[key] = decided.Decision;
                Decide(machine.Id, decided.Decision, machine.Self.ToString());
                break;
            case TransactionEffect.Completed { Outcome: SubmissionOutcome.Committed }:
                Decide(machine.Id, Decision.Commit, "the caller");
                break;
            case TransactionEffect.Completed { Outcome: SubmissionOutcome.Aborted }:
                Decide(machine.Id, Decision.Abort, "the caller");
                break;
            case TransactionEffect.Contradiction contradiction:
                throw new PropertyViolatedException("AC1 agreement", $"{machine.Self} of {machine.Id} has {contradiction.Own}, {contradiction.From} reports {contradiction.Other}");
            case TransactionEffect.Apply when _decisions.GetValueOrDefault(machine.Id).Decision != Decision.Commit:
                throw new PropertyViolatedException("AC1 agreement", $"{machine.Self} applies {machine.Id}, which is not committed");
            case TransactionEffect.Prepare prepare when world.Profile.Announces:
                Demand(
                    !prepare.Mark.IsEmpty && node.Disk.RecordsOf(machine.Id, machine.Self).Exists(r => r is TransactionRecord.Announced a && a.Mark.Span.SequenceEqual(prepare.Mark.Span)),
                    "the id of a prepared transaction is durable before the resource prepares it",
                    machine);
                break;
            case TransactionEffect.Undo when node.Resource.Applied.Contains(machine.Id):
                throw new PropertyViolatedException("AC2 no reversal", $"{machine.Self} undoes {machine.Id} after it was applied");
            case TransactionEffect.Erase when !_left.Contains((machine.Id, machine.Self.Participant)):
                var isCommitted = _decisions.GetValueOrDefault(machine.Id).Decision == Decision.Commit;
                Demand(!isCommitted, "no vote is withdrawn after the commit", machine);
                _yes.GetValueOrDefault(machine.Id)?.Remove(machine.Self.Participant);
                break;
            case TransactionEffect.Send send:
                JudgeMessage(node, machine, send.Envelope);
                break;
            default:
                break;
        }
    }

    private void Decide(TransactionId id, Decision decision, string by)
    {
        if (_decisions.TryGetValue(id, out var before))
        {
            if (before.Decision != decision)
            {
                throw new PropertyViolatedException("AC1 agreement", $"{id}: {before.By} has {before.Decision}, {by} has {decision}");
            }

            return;
        }

        _decisions[id] = (decision, by);
        if (decision == Decision.Commit)
        {
            var yes = _yes.GetValueOrDefault(id) ?? [];
            var missing = world.Participants.Where(p => !yes.Contains(p)).ToList();
            if (missing.Count > 0)
            {
                throw new PropertyViolatedException("AC3 commit needs all Yes", $"{id} commits by {by} without a Yes of {string.Join(", ", missing)}");
            }
        }
    }

    private void JudgeMessage(CommitSimulationNode node, TransactionStateMachine machine, TransactionEnvelope envelope)
    {
        bool Durable(Func<TransactionRecord, bool> matches) => node.Disk.RecordsOf(envelope.Id, machine.Self).Exists(r => matches(r));
        switch (envelope.Message)
        {
            case TransactionMessage.Voted { Vote.Kind: VoteKind.No }:
                _no.Add((envelope.Id, machine.Self.Participant));
                break;
            case TransactionMessage.Voted m:
                if (m.Vote.Kind == VoteKind.ReadOnly)
                {
                    _left.Add((envelope.Id, machine.Self.Participant));
                }

                Yes(envelope.Id, machine.Self.Participant);
                Demand(m.Vote.Kind == VoteKind.ReadOnly || Durable(r => r is TransactionRecord.Prepared), "undo and redo are durable before Yes", machine);
                break;
            case TransactionMessage.Phase2A m when m.Ballot == Ballot.Zero:
                Yes(envelope.Id, machine.Self.Participant);
                Demand(Durable(r => r is TransactionRecord.Prepared), "undo and redo are durable before Yes", machine);
                Propose(envelope.Id, m);
                break;
            case TransactionMessage.Phase2A m:
                Propose(envelope.Id, m);
                break;
            case TransactionMessage.PreCommitAck:
                Demand(Durable(r => r is TransactionRecord.PreCommitted), "PreCommit is durable before its acknowledgement", machine);
                break;
            case TransactionMessage.Decide m:
                JudgeDecide(node, machine, m.Decision);
                break;
            case TransactionMessage.Ack when machine is ParticipantStateMachine { Decision: Decision.Commit }:
                Demand(Durable(r => r is TransactionRecord.Decided { Decision: Decision.Commit }), "the commit is durable before it is acknowledged", machine);
                Demand(node.Resource.Applied.Contains(envelope.Id), "the commit is applied before it is acknowledged", machine);
                break;
            case TransactionMessage.Phase1B m:
                Demand(
                    Durable(r => (r is TransactionRecord.Promised p && p.Ballot == m.Ballot) || (r is TransactionRecord.Accepted a && a.Votes[0].Ballot == m.Ballot)),
                    "a promise is durable before it is sent",
                    machine);
                break;
            case TransactionMessage.Phase2B m:
                Demand(
                    m.Votes.All(v => Durable(r => r is TransactionRecord.Accepted a && a.Votes.Contains(v))), "an accepted value is durable before it is sent", machine);
                break;
            default:
                break;
        }
    }

    private void JudgeDecide(CommitSimulationNode node, TransactionStateMachine machine, Decision decision)
    {
        if (decision == Decision.Commit && machine is not PaxosLeader and not PaxosAcceptor)
        {
            Demand(
                node.Disk.RecordsOf(machine.Id, machine.Self).Exists(r => r is TransactionRecord.Decided { Decision: Decision.Commit }),
                "the decision to commit is durable before it is sent",
                machine);
        }

        if (decision == Decision.Abort && _decisions.TryGetValue(machine.Id, out var made) && made.Decision != decision)
        {
            throw new PropertyViolatedException("AC1 agreement", $"{machine.Self} sends {decision} for {machine.Id}, {made.By} has {made.Decision}");
        }
    }

    private void Yes(TransactionId id, ParticipantId participant)
    {
        if (!_yes.TryGetValue(id, out var yes))
        {
            _yes[id] = yes = [];
        }

        yes.Add(participant);
        if (_no.Contains((id, participant)) && !world.MayForgetVotes(id, participant))
        {
            throw new PropertyViolatedException("one vote", $"{participant} votes Yes on {id} after No");
        }
    }

    private void Propose(TransactionId id, TransactionMessage.Phase2A message)
    {
        foreach (var vote in message.Votes)
        {
            var key = (id, message.Ballot, vote.Participant);
            if (_proposed.TryGetValue(key, out var before) && before != vote.Prepared)
            {
                throw new PropertyViolatedException("one value in a ballot", $"{id}: ballot {message.Ballot} proposes two values for participant {vote.Participant}");
            }

            _proposed[key] = vote.Prepared;
        }
    }

    private static void Demand(bool holds, string property, TransactionStateMachine machine)
    {
        if (!holds)
        {
            throw new PropertyViolatedException(property, $"{machine.Self} of {machine.Id}");
        }
    }
}
