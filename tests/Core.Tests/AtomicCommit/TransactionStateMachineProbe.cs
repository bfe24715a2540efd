using System.Globalization;
using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Drives one state machine step by step and returns its effects, one short line each, without the timeline.</summary>
internal sealed class TransactionStateMachineProbe
{
    private readonly TransactionStateMachine _machine;
    private long _token;
    private long _now = 10_000;

    public TransactionStateMachineProbe(TransactionStateMachine machine, bool starts = true)
    {
        _machine = machine;
        StartEffects = starts ? Step(new TransactionInput.Start()) : [];
    }

    public TransactionStateMachine Machine => _machine;

    public CoordinatorStateMachine Coordinator => (CoordinatorStateMachine)_machine;

    public ParticipantStateMachine Participant => (ParticipantStateMachine)_machine;

    /// <summary>The effects of the last input, with the timeline.</summary>
    public List<Effect> Effects { get; private set; } = [];

    /// <summary>The effects of the start.</summary>
    public string[] StartEffects { get; }

    /// <summary>The last record forced.</summary>
    public TransactionRecord? LastForcedRecord { get; private set; }

    /// <summary>The plan of submissions.</summary>
    public LockPlan Plan { get; init; }

    public static ParticipantId A { get; } = new("a");

    public static ParticipantId B { get; } = new("b");

    public static ParticipantId C { get; } = new("c");

    public static TransactionDescriptor CreateDescriptor(CommitProtocol protocol, params ParticipantId[] participants) =>
        new(protocol, participants.Length == 0 ? [A, B, C] : participants, protocol == CommitProtocol.PaxosCommit ? 3 : 0);

    public static TransactionRole ParseRole(string name) => name switch
    {
        "coordinator" => TransactionRole.Coordinator,
        _ when name.StartsWith("acceptor", StringComparison.Ordinal) => TransactionRole.Acceptor(name[^1] - '0'),
        _ when name.StartsWith("leader", StringComparison.Ordinal) => TransactionRole.Leader(name[^1] - '0'),
        _ => TransactionRole.Of(new ParticipantId(name)),
    };

    public string[] Submit(CommitProtocol protocol, params ParticipantId[] participants)
    {
        var terms = CreateDescriptor(protocol, participants);
        var operations = terms.Participants.ToDictionary(p => p, _ => (ReadOnlyMemory<byte>)new byte[] { 1 });
        return Step(new TransactionInput.Submit(new(protocol, operations, terms.Acceptors)) { Plan = Plan });
    }

    public string[] Receive(string from, TransactionMessage message) => Step(new TransactionInput.MessageReceived(ParseRole(from), message));

    public string[] RequestVote(CommitProtocol protocol) => Receive(
        "coordinator",
        protocol == CommitProtocol.ThreePhase ? new TransactionMessage.CanCommit(CreateDescriptor(protocol), new byte[] { 1 }) : new TransactionMessage.Prepare(CreateDescriptor(protocol), new byte[] { 1 }));

    public string[] ReceiveResourceVote(TransactionVote vote) => Step(new TransactionInput.ResourcePrepared(vote, new byte[] { 1, 2 }, new byte[] { 3 }));

    public string[] FinishResource() => Step(new TransactionInput.ResourceFinished());

    /// <summary>Makes the last forced record durable.</summary>
    public string[] CompleteForcedWrite() => Step(new TransactionInput.Logged(_token));

    public string[] FailForcedWrite() => Step(new TransactionInput.LogOutcomeUnknown(_token));

    public string[] CompleteForcedWriteWithToken(long token) => Step(new TransactionInput.Logged(token));

    public string[] Resolve(Decision decision) => Step(new TransactionInput.Resolve(decision));

    public string[] RemoveParticipant(string participant, string reason = "its tree was deleted") => Step(new TransactionInput.ParticipantRemoved(new ParticipantId(participant), reason));

    /// <summary>Reports a new leader, after which unanswered messages are repeated.</summary>
    public string[] ReportLeaderAvailable() => Step(new TransactionInput.LeaderAvailable());

    /// <summary>Advances the time to the next deadline.</summary>
    public string[] Wait()
    {
        Assert.NotNull(_machine.NextDeadline);
        _now = _machine.NextDeadline!.Value;
        return Step(new TransactionInput.Tick());
    }

    /// <summary>Advances the time by a number of milliseconds, deadline by deadline.</summary>
    public string[] Wait(int milliseconds)
    {
        var until = _now + milliseconds;
        var all = new List<string>();
        while (_machine.NextDeadline is { } deadline && deadline <= until)
        {
            _now = deadline;
            all.AddRange(Step(new TransactionInput.Tick()));
        }

        _now = until;
        return [.. all];
    }

    public long? TimeUntilDeadline => _machine.NextDeadline - _now;

    /// <summary>Advances the time without a tick.</summary>
    public void Stall(int milliseconds) => _now += milliseconds;

    public string[] Step(TransactionInput input)
    {
        var effects = Effects = [];
        _machine.Step(input, new Common.Now(_now, _now), effects);
        return [.. effects.Where(e => e is not TransactionEffect.Trace).Select(Describe)];
    }

    private string Describe(Effect effect)
    {
        switch (effect)
        {
            case TransactionEffect.Send { Envelope.Message: TransactionMessage.Prepare { Turn: > 0 and var turn } } e:
                return $"{e.Envelope.To} ← {turn}";
            case TransactionEffect.Erase e:
                _token = e.Token;
                return e.Before is null ? "erase" : "undo and erase";
            case TransactionEffect.Send e:
                Assert.Equal(_machine.Self, e.Envelope.From);
                Assert.Equal(_machine.Id, e.Envelope.Id);
                return $"{e.Envelope.To} ← {e.Envelope.Message.Describe()}";
            case TransactionEffect.ForceLog e:
                Assert.True(e.Token > _token, "tokens grow");
                _token = e.Token;
                LastForcedRecord = e.Entry.Record;
                return $"force {e.Entry.Record.Describe()}";
            case TransactionEffect.AppendLog e:
                return $"append {e.Entry.Record.Describe()}";
            case TransactionEffect.Prepare e:
                return string.Create(CultureInfo.InvariantCulture, $"prepare {e.Payload.Length} bytes, locks {e.LockWait} ms");
            case TransactionEffect.Apply e:
                return $"apply {e.Redo.Length} bytes";
            case TransactionEffect.Undo e:
                return $"undo {e.Before.Length} bytes";
            case TransactionEffect.Decided e:
                return $"decided {e.Decision}";
            case TransactionEffect.Completed { Outcome: SubmissionOutcome.Committed }:
                return "reply committed";
            case TransactionEffect.Completed { Outcome: SubmissionOutcome.Aborted a }:
                return $"reply aborted [{string.Join(' ', a.Votes.Select(v => $"{v.Participant}: {v.Reason}"))}] {a.Reason}";
            case TransactionEffect.Completed { Outcome: SubmissionOutcome.InDoubt d }:
                return $"reply in doubt {d.Id}";
            case TransactionEffect.Contradiction e:
                return $"contradiction: {e.From} has {e.Other}, not {e.Own}";
            case TransactionEffect.Restart:
                return "restart";
            case TransactionEffect.CheckParticipants e:
                return $"check {string.Join(' ', e.Participants)}";
            case TransactionEffect.Forget:
                return "forget";
            default:
                throw new InvalidOperationException($"unknown effect {effect}");
        }
    }
}
