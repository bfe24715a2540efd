using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using GrainKeeper.Lab.Running;
using GrainKeeper.Lab.Traces;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Transactions;

/// <summary>A host of parties that records its events in the trace, and crashes when the scenario says so.</summary>
internal sealed class LabTransactionHost : VirtualTransactionHost
{
    /// <summary>The prefixes of notes that the trace omits, because they are unimportant or another effect already shows them.</summary>
    private static readonly string[] OmittedNotes = ["ignored", "reply to the caller", "CONTRADICTION"];

    private readonly LabContext _context;
    private readonly LabTransactionCluster _cluster;
    private readonly SimRandom _random;
    private readonly List<KeyedTransactionRecord> _log = [];
    private readonly List<KeyedTransactionRecord> _unforced = [];
    private string _action = string.Empty;

    internal LabTransactionHost(LabContext context, LabTransactionCluster cluster, string name)
        : this(context, cluster, name, context.ForkRandom(), new LabResource(context, cluster, context.ForkRandom(), name))
    {
    }

    private LabTransactionHost(LabContext context, LabTransactionCluster cluster, string name, SimRandom random, LabResource resource)
        : base(name, context.Loop, random, resource, LabTransactionCluster.Options) =>
        (_context, _cluster, _random, Resource) = (context, cluster, random, resource);

    internal LabResource Resource { get; }

    /// <summary>The participant's state machine for the newest transaction; null if none exists.</summary>
    internal ParticipantStateMachine? Participant => Machines.OfType<ParticipantStateMachine>().MaxBy(m => m.Id);

    /// <summary>The coordinator's state machine for the newest transaction; null if none exists.</summary>
    internal CoordinatorStateMachine? Coordinator => Machines.OfType<CoordinatorStateMachine>().MaxBy(m => m.Id);

    protected override IReadOnlyList<KeyedTransactionRecord> Log => _log;

    internal void Start() => Begin();

    internal void Crash(string text)
    {
        _context.Trace.Crash(Name, text);
        End();
        _unforced.Clear();
        Resource.Restart(null);
        _context.Network.Ended(this);
    }

    protected override void Starting()
    {
        var prepared = _log.FindLast(e => e.Record is TransactionRecord.Prepared && !_log.Exists(o => o.Id == e.Id && o.Record is TransactionRecord.Decided { Decision: Decision.Abort }));
        Resource.Restart(prepared is not null && Resource.Value != _cluster[prepared.Id].Name ? prepared.Id : null);
        if (Incarnation > 1)
        {
            _context.Trace.Start(Name, _log.Count == 0 ? "restarts, its log is empty" : $"restarts from its log: {string.Join("; ", _log.Select(e => TransactionMessageFormatter.Of(e.Record, _cluster[e.Id].Descriptor)))}");
        }
    }

    protected override CommitProtocol ProtocolOf(TransactionId id) => _cluster[id].Descriptor.Protocol;

    protected override TransactionVote GetPlannedVote(TransactionStateMachine participant) => _cluster[participant.Id].No.Contains(Name) ? TransactionVote.No("it cannot execute the transaction") : TransactionVote.Yes;

    protected override void Before(TransactionStateMachine machine, TransactionEffect effect)
    {
        _action = ActionOf(machine, effect);
        if (CrashIfPlanned(before: true))
        {
            return;
        }

        var transaction = _cluster[machine.Id];
        switch (effect)
        {
            case TransactionEffect.ForceLog:
                AddNote(transaction, NoteKind.Log, _action);
                break;
            case TransactionEffect.Decided decided:
                AddNote(transaction, NoteKind.Decision, $"decides {decided.Decision}");
                _cluster.Decided(transaction, decided.Decision, Name);
                break;
            case TransactionEffect.Contradiction contradiction:
                AddNote(transaction, NoteKind.Alarm, $"{Name} has {contradiction.Own}, but {contradiction.From} reports {contradiction.Other}: an operator must resolve this");
                break;
            case TransactionEffect.Trace { Entry: { Kind: TimelineKind.Noted, Note: { } note } } when !OmittedNotes.Any(t => note.StartsWith(t, StringComparison.Ordinal)):
                AddNote(transaction, NoteKind.Plain, note);
                break;
            default:
                break;
        }
    }

    protected override void After(TransactionStateMachine machine, TransactionEffect effect) => CrashIfPlanned(before: false);

    protected override void Stepped(TransactionStateMachine machine) => RecordState(machine);

    protected override void Send(TransactionEnvelope envelope)
    {
        var (transaction, target) = (_cluster[envelope.Id], _cluster.GetHost(envelope.To));
        if (target == this)
        {
            InThisIncarnation(1, () => Receive(envelope));
            return;
        }

        var label = _cluster.Label(transaction, TransactionMessageFormatter.Of(envelope.Message, transaction.Descriptor));
        _context.Network.Send(this, target, MessageFamily.Commit, label, false, () => target.Receive(envelope));
    }

    protected override void Write(KeyedTransactionRecord entry, Action<bool>? done)
    {
        _unforced.Add(entry);
        if (done is not null)
        {
            InThisIncarnation(_random.Between(500, 2_000), () =>
            {
                _log.AddRange(_unforced);
                _unforced.Clear();
                done(true);
            });
        }
    }

    protected override void Forget(TransactionRoleKey key) => _log.RemoveAll(e => e.Id == key.Id && e.Role == key.Role);

    protected override void Complete(TransactionId id, SubmissionOutcome outcome)
    {
        var transaction = _cluster[id];
        if (transaction.Outcome is null or SubmissionOutcome.InDoubt && transaction.Outcome?.GetType() != outcome.GetType())
        {
            AddNote(transaction, NoteKind.Decision, outcome switch
            {
                SubmissionOutcome.Committed => "reports to the caller: committed",
                SubmissionOutcome.Aborted aborted => $"reports to the caller: aborted, {aborted.Reason}",
                _ => "reports to the caller: in doubt",
            });
            transaction.Outcome = outcome;
        }
    }

    private void InThisIncarnation(long delay, Action action)
    {
        var incarnation = Incarnation;
        _context.Loop.After(delay, () =>
        {
            if (Running && Incarnation == incarnation)
            {
                action();
            }
        });
    }

    private bool CrashIfPlanned(bool before)
    {
        if (Running && _action.Length > 0 && _context.Crashes.ShouldCrash(Name, before, _action))
        {
            Crash($"crashes {(before ? "before" : "after")}: {_action}");
        }

        return !Running;
    }

    private string ActionOf(TransactionStateMachine machine, TransactionEffect effect)
    {
        var terms = _cluster[machine.Id].Descriptor;
        return effect switch
        {
            TransactionEffect.Send send => $"{TransactionMessageFormatter.Of(send.Envelope.Message, terms)} to {_cluster.GetHost(send.Envelope.To).Name}",
            TransactionEffect.ForceLog force => $"forces {TransactionMessageFormatter.Of(force.Entry.Record, terms)}",
            _ => string.Empty,
        };
    }

    private void AddNote(LabTransaction transaction, NoteKind kind, string text) => _context.Trace.Note(Name, kind, _cluster.Label(transaction, text));

    private void RecordState(TransactionStateMachine machine)
    {
        var name = _cluster[machine.Id].Name;
        switch (machine)
        {
            case ParticipantStateMachine participant when participant == Participant && participant.State is not (ParticipantState.Initial or ParticipantState.Finishing):
                var detail = participant.State == ParticipantState.Preparing ? name
                    : Resource.HolderName is { } holder ? $"{holder} holds the lock"
                    : $"value {Resource.Value ?? "none"}";
                _context.Trace.State(Name, Words(participant.State), detail, Mood(participant.State));
                break;
            case CoordinatorStateMachine coordinator when coordinator == Coordinator && coordinator.State is not (CoordinatorState.Initial or CoordinatorState.WithoutRecords):
                _context.Trace.State(Name, Words(coordinator.State), name, Mood(coordinator.State));
                break;
            default:
                break;
        }
    }

    private static string Words(ParticipantState state) => state switch
    {
        ParticipantState.Prepared => "IN DOUBT",
        ParticipantState.PreCommitted => "PRE-COMMITTED",
        ParticipantState.ReadOnly => "READ ONLY",
        _ => state.ToString().ToUpperInvariant(),
    };

    private static string Words(CoordinatorState state) => state switch
    {
        CoordinatorState.Preparing => "ASKING",
        CoordinatorState.PreCommitting => "PRE-COMMITTING",
        _ => state.ToString().ToUpperInvariant(),
    };

    private static StateMood Mood(ParticipantState state) => state switch
    {
        ParticipantState.Committed => StateMood.Good,
        ParticipantState.Prepared or ParticipantState.Aborted => StateMood.Bad,
        ParticipantState.Initial or ParticipantState.ReadOnly => StateMood.Calm,
        _ => StateMood.Busy,
    };

    private static StateMood Mood(CoordinatorState state) => state switch
    {
        CoordinatorState.Committed => StateMood.Good,
        CoordinatorState.Aborted => StateMood.Bad,
        _ => StateMood.Busy,
    };
}

/// <summary>A value that transactions set. It survives crashes; recovery takes the lock again if the log contains a prepared record.</summary>
internal sealed class LabResource(LabContext context, LabTransactionCluster cluster, SimRandom random, string name) : VirtualResource(context.Loop, random)
{
    private readonly HashSet<TransactionId> _applied = [];

    /// <summary>The value: the name of the last committed transaction; null before the first.</summary>
    internal string? Value { get; private set; }

    /// <summary>The name of the transaction that holds the lock.</summary>
    internal string? HolderName => Holder is { } holder ? NameOf(holder) : null;

    protected override string NameOf(TransactionId id) => cluster[id].Name;

    protected override void Executed(TransactionId id) => AddNote($"locks its value for {NameOf(id)} and executes, {Value ?? "none"} → {NameOf(id)}");

    protected override void Waits(TransactionId id) => AddNote($"{NameOf(id)} waits for the lock of {HolderName}");

    protected override void Finished(TransactionId id, bool apply, bool freed)
    {
        // After a restart, the commits in the log are applied again, in any order. So only the first application of a transaction sets the value.
        Value = apply && _applied.Add(id) ? NameOf(id) : Value;
        if (apply || freed)
        {
            AddNote($"{(apply ? "applies" : "undoes")} {NameOf(id)}{(freed ? " and releases its lock" : "")}");
        }
    }

    private void AddNote(string text) => context.Trace.Note(name, NoteKind.Lock, text);
}

/// <summary>Formats messages and records of atomic commit.</summary>
internal static class TransactionMessageFormatter
{
    internal static string Of(TransactionMessage message, TransactionDescriptor terms) => message switch
    {
        TransactionMessage.Prepare => "Prepare",
        TransactionMessage.CanCommit => "CanCommit?",
        TransactionMessage.Voted m => $"Vote {m.Vote}",
        TransactionMessage.Decide m => m.Decision == Decision.Commit ? (terms.Protocol == CommitProtocol.ThreePhase ? "DoCommit" : "Commit") : "Rollback",
        TransactionMessage.Inquiry => "Inquiry: what is the decision?",
        TransactionMessage.Undecided => "Undecided: wait",
        TransactionMessage.Elect => "Elect: request for a substitute",
        TransactionMessage.StandingIn => "StandingIn: I am the substitute",
        TransactionMessage.StateRequest => "StateRequest",
        TransactionMessage.StateReport m => m.PreCommitted ? "StateReport: pre-committed" : "StateReport: prepared",
        TransactionMessage.Phase1A m => $"Phase1a, ballot {Of(m.Ballot)}",
        TransactionMessage.Phase1B m => $"Phase1b, ballot {Of(m.Ballot)}: {Of(m.Accepted, terms)}",
        TransactionMessage.Phase2A m => $"Phase2a, ballot {Of(m.Ballot)}: {Of(m.Votes, terms)}",
        TransactionMessage.Phase2B m => $"Phase2b, ballot {Of(m.Ballot)}: {Of(m.Votes, terms)}",
        TransactionMessage.Nack m => $"Nack: promised ballot {Of(m.Promised)}",
        TransactionMessage.Done m => $"Done: all have decided {m.Decision}",
        _ => message.Describe(),
    };

    internal static string Of(TransactionRecord record, TransactionDescriptor terms) => record switch
    {
        TransactionRecord.Prepared => "prepared, with undo and redo",
        TransactionRecord.Promised r => $"promised ballot {Of(r.Ballot)}",
        TransactionRecord.Accepted r => $"accepted {Of(r.Votes, terms)}",
        _ => record.Describe(),
    };

    // Omits the number of the leader's state machine, which only matters internally.
    private static string Of(Ballot ballot) => ballot == Ballot.Zero ? "0" : $"{ballot.Round}.{ballot.Leader}";

    private static string Of(IReadOnlyList<AcceptedVote> votes, TransactionDescriptor terms) =>
        votes.Count == 0 ? "nothing accepted" : string.Join(", ", votes.Select(v => $"{terms.Participants[v.Participant]} {(v.Prepared ? "prepared" : "aborted")}"));
}
