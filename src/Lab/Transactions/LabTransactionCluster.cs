using System.Globalization;
using System.Text;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Lab.Running;
using GrainKeeper.Lab.Traces;

namespace GrainKeeper.Lab.Transactions;

/// <summary>The transactions of a scenario, and the processes that take part in them.</summary>
internal sealed class LabTransactionCluster
{
    internal const string CoordinatorName = "coordinator";

    private readonly Dictionary<TransactionId, LabTransaction> _transactions = [];
    private readonly Dictionary<TransactionId, (Decision Decision, string By)> _decisions = [];
    private readonly Dictionary<TransactionRole, LabTransactionHost> _places = [];
    private readonly LabContext _context;
    private readonly int _acceptors;
    private readonly ParticipantId[] _participants;

    internal LabTransactionCluster(LabContext context, IReadOnlyList<string> participants, int acceptors)
    {
        _context = context;
        _acceptors = acceptors;
        _participants = [.. participants.Select(p => new ParticipantId(p))];
        var coordinator = Add(CoordinatorName, TransactionRole.Coordinator);
        foreach (var participant in _participants)
        {
            Add(participant.Name, TransactionRole.Of(participant));
        }

        for (var i = 1; i <= acceptors; i++)
        {
            // The process of each acceptor also hosts a leader of Paxos Commit, for recovery.
            _places[TransactionRole.Leader(i)] = Add(AcceptorName(i), TransactionRole.Acceptor(i));
        }

        Coordinator = coordinator;
    }

    /// <summary>Timeouts that are short enough for a scenario, in the proportions of the product's defaults.</summary>
    internal static CommitOptions Options { get; } = new()
    {
        VoteTimeout = 2_000,
        LockWait = 1_000,
        ResourcePatience = 1_000,
        ResendInterval = 500,
        MaxResendInterval = 8_000,
        InquiryInterval = 1_000,
        RoundTrip = 250,
        BundleWait = 10,
        AcceptorPatience = 20_000,
    };

    internal LabTransactionHost Coordinator { get; }

    internal IReadOnlyList<LabTransactionHost> Processes => [.. _places.Values.Distinct()];

    internal IEnumerable<LabTransaction> Transactions => _transactions.Values;

    internal static string AcceptorName(int number) => string.Create(CultureInfo.InvariantCulture, $"acceptor{number}");

    internal LabTransaction this[TransactionId id] => _transactions[id];

    internal LabTransactionHost GetHost(TransactionRole transactionRole) => _places[transactionRole];

    internal LabTransaction? Find(string name) => _transactions.Values.FirstOrDefault(t => t.Name == name);

    /// <summary>Submits a transaction to the coordinator.</summary>
    internal void Begin(string name, CommitProtocol protocol, IReadOnlyList<string> no)
    {
        var operations = _participants.ToDictionary(p => p, _ => (ReadOnlyMemory<byte>)Encoding.UTF8.GetBytes(name));
        var request = new TransactionRequest(protocol, operations, protocol == CommitProtocol.PaxosCommit ? _acceptors : 0);
        var transaction = new LabTransaction(name, Coordinator.AllocateId()!.Value, request, no);
        _transactions.Add(transaction.Id, transaction);
        Coordinator.Submit(transaction.Id, request);
    }

    /// <summary>Returns a label, which includes the transaction's name if there are several.</summary>
    internal string Label(LabTransaction transaction, string text) => _transactions.Count > 1 ? $"{transaction.Name}: {text}" : text;

    /// <summary>Records a decision that a participant has applied or a caller has received. All of them must be equal.</summary>
    internal void Decided(LabTransaction transaction, Decision decision, string by)
    {
        if (_decisions.TryGetValue(transaction.Id, out var before) && before.Decision != decision)
        {
            _context.Trace.Note(by, NoteKind.Alarm, $"SPLIT: {by} decides {decision}, {before.By} has decided {before.Decision}");
            IsSplit = true;
        }

        _decisions.TryAdd(transaction.Id, (decision, by));
    }

    /// <summary>Whether two parties have decided differently.</summary>
    internal bool IsSplit { get; private set; }

    private LabTransactionHost Add(string name, TransactionRole transactionRole)
    {
        var process = new LabTransactionHost(_context, this, name);
        _places[transactionRole] = process;
        _context.Network.Attach(process);
        return process;
    }
}

/// <summary>A transaction of a scenario: each participant sets its value to the transaction's name.</summary>
/// <param name="Name">Its name in the scenario.</param>
/// <param name="Id">Its id.</param>
/// <param name="Request">The submitted request.</param>
/// <param name="No">The participants that vote No.</param>
internal sealed record LabTransaction(string Name, TransactionId Id, TransactionRequest Request, IReadOnlyList<string> No)
{
    internal TransactionDescriptor Descriptor => Request.Descriptor;

    /// <summary>The last outcome that the caller has received; null before the first.</summary>
    internal SubmissionOutcome? Outcome { get; set; }
}
