using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>All roles of one transaction with a perfect network, log and resources, for runs without failures.</summary>
internal sealed class FailureFreeTransaction
{
    private readonly EventLoop _loop = new();
    private readonly Dictionary<TransactionRole, FailureFreeHost> _places = [];
    private readonly Dictionary<TransactionRole, TransactionStateMachine> _machines = [];
    private readonly Dictionary<ParticipantId, TransactionVote> _votes;
    private readonly CommitProtocol _protocol;
    private readonly int _acceptors;

    public FailureFreeTransaction(CommitProtocol protocol, int participants, int acceptors = 0, Dictionary<int, TransactionVote>? votes = null)
    {
        _protocol = protocol;
        _acceptors = acceptors;
        Participants = [.. Enumerable.Range(1, participants).Select(i => new ParticipantId($"p{i:D2}"))];
        _votes = Participants.Select((p, i) => (p, Vote: votes?.GetValueOrDefault(i + 1, TransactionVote.Yes) ?? TransactionVote.Yes)).ToDictionary(v => v.p, v => v.Vote);
        var others = Enumerable.Range(1, acceptors).SelectMany(i => new[] { TransactionRole.Acceptor(i), TransactionRole.Leader(i) });
        foreach (var transactionRole in Participants.Select(TransactionRole.Of).Concat(others).Prepend(TransactionRole.Coordinator))
        {
            _places[transactionRole] = new FailureFreeHost(this);
        }
    }

    public static TransactionId Id { get; } = new("root", 7, 42);

    public static CommitOptions Options { get; } = new();

    public IReadOnlyList<ParticipantId> Participants { get; }

    public List<TimelineEntry> Timeline { get; } = [];

    public List<TransactionEnvelope> Messages { get; } = [];

    public List<KeyedTransactionRecord> Forced { get; } = [];

    public SubmissionOutcome? Outcome { get; private set; }

    /// <summary>The number of messages and forced writes before the caller received the outcome.</summary>
    public (int Messages, int Forced) CountsAtOutcome { get; private set; }

    public IEnumerable<TransactionStateMachine> Machines => _machines.Values;

    public IEnumerable<ParticipantStateMachine> ParticipantMachines => _machines.Values.OfType<ParticipantStateMachine>();

    /// <summary>Runs until no event is left at the present time.</summary>
    public void Run()
    {
        var request = new TransactionRequest(_protocol, Participants.ToDictionary(p => p, p => (ReadOnlyMemory<byte>)new byte[] { 9 }), _acceptors);
        var coordinator = _places[TransactionRole.Coordinator];
        coordinator.Submit(coordinator.AllocateId()!.Value, request);
        while (_loop.RunNext(_loop.Now))
        {
            // Records all events.
        }
    }

    private sealed class FailureFreeHost : VirtualTransactionHost
    {
        private readonly FailureFreeTransaction _transaction;

        public FailureFreeHost(FailureFreeTransaction transaction)
            : base("root", transaction._loop, new SimRandom(1), new QuickResource(transaction._loop), Options)
        {
            _transaction = transaction;
            Begin();
        }

        protected override IReadOnlyList<KeyedTransactionRecord> Log => [];

        protected override CommitProtocol ProtocolOf(TransactionId id) => _transaction._protocol;

        protected override TransactionVote GetPlannedVote(TransactionStateMachine participant) => _transaction._votes[participant.Self.Participant];

        protected override void Before(TransactionStateMachine machine, TransactionEffect effect)
        {
            if (effect is TransactionEffect.Trace trace)
            {
                _transaction.Timeline.Add(trace.Entry);
            }
        }

        protected override void Stepped(TransactionStateMachine machine) => _transaction._machines[machine.Self] = machine;

        protected override void Send(TransactionEnvelope envelope)
        {
            _transaction.Messages.Add(envelope);
            _transaction._loop.After(0, () => _transaction._places[envelope.To].Receive(envelope));
        }

        protected override void Write(KeyedTransactionRecord entry, Action<bool>? done)
        {
            if (done is not null)
            {
                _transaction.Forced.Add(entry);
                _transaction._loop.After(0, () => done(true));
            }
        }

        protected override void Forget(TransactionRoleKey key)
        {
            // The resource stores nothing.
        }

        protected override void Complete(TransactionId id, SubmissionOutcome outcome)
        {
            _transaction.Outcome = outcome;
            _transaction.CountsAtOutcome = (_transaction.Messages.Count, _transaction.Forced.Count);
        }
    }

    private sealed class QuickResource(EventLoop loop) : VirtualResource(loop, new SimRandom(1))
    {
        protected override long? TimeToPrepare() => 0;

        protected override long TimeToFinish() => 0;
    }
}
