using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Checking;

/// <summary>
/// Checks trees as participants: a transaction that is decided to commit is applied once and completely, others are never applied. Paths locked by a prepared transaction do not change. No lock outlives its transaction.
/// This class also acts as the coordinator and decides each transaction once.
/// </summary>
internal sealed class TreeTransactionChecker
{
    private readonly Dictionary<TransactionId, Transaction> _all = [];
    private readonly Dictionary<string, TransactionId> _locked = new(StringComparer.Ordinal);
    private long _sequence;

    /// <summary>The party of a tree.</summary>
    public static TransactionRole Tree { get; } = TransactionRole.Of(new ParticipantId("tree.root"));

    /// <summary>The number of started transactions.</summary>
    public int Begun => _all.Count;

    /// <summary>The number of applied transactions.</summary>
    public int CarriedOut { get; private set; }

    /// <summary>The number of aborted transactions that were prepared.</summary>
    public int GivenUp { get; private set; }

    /// <summary>The number of client requests that timed out while waiting for a lock.</summary>
    public int TimedOut { get; private set; }

    /// <summary>A transaction that is prepared and not finished, or null.</summary>
    public TransactionId? InDoubt => _all.FirstOrDefault(t => t.Value is { IsPrepared: true, IsFinished: false }) is { Value: not null } found ? found.Key : null;

    /// <summary>The facts that every server's state must contain about the tree's records as a participant.</summary>
    public IEnumerable<StateFact> Facts() =>
        _all.Where(t => t.Value.Records.Count > 0).Select(t => StateFact.OfPart(t.Key, t.Value.Records, t.Value.IsFinished));

    /// <summary>Starts a transaction.</summary>
    public TransactionId Begin(ClientRequest operations)
    {
        var id = new TransactionId("root", 2, ++_sequence);
        _all.Add(id, new Transaction(operations));
        return id;
    }

    /// <summary>Aborts a transaction before its vote.</summary>
    public void Abort(TransactionId id) => _all[id].Decision = Decision.Abort;

    /// <summary>Decides a transaction, once.</summary>
    public Decision Decide(TransactionId id, SimRandom random)
    {
        var transaction = _all[id];
        Require(transaction.IsPrepared, "a vote follows its record", $"{id} is decided before its record is committed");
        transaction.Decision ??= random.Chance(0.7) ? Decision.Commit : Decision.Abort;
        return transaction.Decision.Value;
    }

    /// <summary>Checks a committed record that the tree has written as a participant.</summary>
    public void Committed(Zxid zxid, KeyedTransactionRecord entry)
    {
        var transaction = _all[entry.Id];
        transaction.Records.Add(entry.Record.GetType().Name);
        if (entry.Record is not TransactionRecord.Prepared)
        {
            return;
        }

        Require(!transaction.IsPrepared && !transaction.IsFinished, "prepared once", $"{zxid} prepares {entry.Id} again");
        transaction.IsPrepared = true;
        foreach (var part in transaction.Operations.Parts)
        {
            if (part.Flags == 0 && part.Type != OpCode.Check)
            {
                Require(!_locked.TryGetValue(part.Path, out var other) || other == entry.Id, "one lock on a path", $"{entry.Id} and {other} are both prepared on {part.Path}");
                _locked[part.Path] = entry.Id;
            }
        }
    }

    /// <summary>Checks the log entry with which the tree finishes a prepared transaction, by applying or aborting it.</summary>
    /// <returns>The operations that the tree must apply; null if it must apply nothing.</returns>
    public ClientRequest? Finished(Zxid zxid, TransactionId id, bool hasOperations)
    {
        var transaction = _all[id];
        Require(transaction is { IsPrepared: true, IsFinished: false }, "finished once", $"{zxid} finishes {id} again, or before it was prepared");
        Require(
            hasOperations == (transaction.Decision == Decision.Commit), "decided transactions are completed", $"{zxid} {(hasOperations ? "applies" : "aborts")} {id}, but the decision is {transaction.Decision}");
        transaction.IsFinished = true;
        foreach (var path in _locked.Where(l => l.Value == id).Select(l => l.Key).ToArray())
        {
            _locked.Remove(path);
        }

        CarriedOut += hasOperations ? 1 : 0;
        GivenUp += hasOperations ? 0 : 1;
        return hasOperations ? transaction.Operations : null;
    }

    /// <summary>Checks the paths changed by a client's request or by the end of a session.</summary>
    public void Changes(Zxid zxid, IEnumerable<string> paths)
    {
        if (_locked.Count == 0)
        {
            return;
        }

        foreach (var path in paths)
        {
            Require(!_locked.TryGetValue(path, out var id), "locked paths do not change", $"{zxid} changes {path}, which {id} has locked");
        }
    }

    /// <summary>Checks the timeout of a client's request that waited for a lock.</summary>
    public void TimeOut(Zxid zxid)
    {
        Require(_all.Count > 0, "requests wait only for locks", $"{zxid} reports that a request waited for a lock, but there was no transaction");
        TimedOut++;
    }

    private static void Require(bool condition, string property, string problem)
    {
        if (!condition)
        {
            throw new PropertyViolatedException(property, problem);
        }
    }

    private sealed class Transaction(ClientRequest operations)
    {
        public ClientRequest Operations { get; } = operations;

        public List<string> Records { get; } = [];

        public Decision? Decision { get; set; }

        public bool IsPrepared { get; set; }

        public bool IsFinished { get; set; }
    }
}
