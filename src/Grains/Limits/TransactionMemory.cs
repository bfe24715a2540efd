using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Transactions;

namespace GrainKeeper.Grains.Limits;

/// <summary>
/// Counts the memory of all transactions on a server: roles, records, timelines and queued messages. Decides whether a
/// transaction may take more. Later stages have higher limits, so that overload stops transactions before they hold
/// locks, and lets the running ones end. Thread-safe.
/// </summary>
/// <remarks>
/// At the limit, or when records alone take half of it, coordinators begin no transaction. At 5/4 of it participants
/// vote No without locking, at 11/8 new transactions create no participants and acceptors, and at 3/2 running
/// transactions create no roles. Timelines take up to an eighth of the limit.
/// <para>Paxos Commit may hold a quarter of the limit, or 4 MB in an ensemble with a witness. An acceptor also reports
/// in each answer whether it is nearly full. In both cases new Paxos Commits use 2PC; those that set Acceptors, or have
/// just begun, wait or are refused before they lock anything.</para>
/// </remarks>
internal sealed class TransactionMemory
{
    private const int Eighths = 8;
    private readonly MemoryCapacity? _heap;
    private readonly long _precision;
    private long _used;
    private long _records;
    private long _paxos;

    /// <param name="limit">See <see cref="Limit"/>.</param>
    /// <param name="heap">The heap, which the trees use too; null if only the limit applies.</param>
    public TransactionMemory(long limit, MemoryCapacity? heap = null)
    {
        (Limit, _heap, _precision) = (limit, heap, Math.Min(limit / 1_024, 16 * 1_024));
        Timelines = new TimelineBlocks(limit / Eighths, Add);
    }

    /// <summary>The bytes at which no new transaction begins.</summary>
    public long Limit { get; }

    /// <summary>The bytes in use.</summary>
    public long Used => Volatile.Read(ref _used);

    /// <summary>Further limits of the records; null if there are none.</summary>
    public RecordLimits? Records { get; init; }

    /// <summary>The memory of timelines.</summary>
    public TimelineBlocks Timelines { get; }

    /// <summary>Counts bytes; negative ones when they are released.</summary>
    public void Add(long bytes)
    {
        Interlocked.Add(ref _used, bytes);
        _heap?.AddTreeBytes(bytes);
    }

    /// <summary>Returns an account for memory of varying size.</summary>
    public Account Open() => new(Add, _precision);

    /// <summary>Returns an account for the records of a tree.</summary>
    public Account OpenRecords() => new(
        bytes =>
        {
            Interlocked.Add(ref _records, bytes);
            Add(bytes);
        },
        _precision);

    /// <summary>Returns an account for the part of another one that Paxos Commit cannot release yet.</summary>
    public Account OpenPaxos() => new(bytes => Interlocked.Add(ref _paxos, bytes), _precision);

    /// <summary>Whether transactions have reached their limit for a stage.</summary>
    public bool IsFull(TransactionStage stage) => GetDemand(stage) >= GetLimit(stage);

    /// <summary>Returns why a transaction must not enter a stage, with the remedy; null if it may.</summary>
    public string? FindShortage(TransactionStage stage)
    {
        if (IsFull(stage))
        {
            return $"transactions take {GetDemand(stage)} bytes of memory, the limit is {GetLimit(stage)}: "
                + "try again later, add memory, or lower transactions.retention";
        }

        // A quarter of the heap's reserve is available, so that transactions can still delete data when it is full.
        return stage <= TransactionStage.Vote
            && _heap?.GetAvailable(MonotonicClock.Milliseconds) is var (persistent, ephemeral)
            && persistent + ephemeral <= 0
            ? $"the heap of {_heap.Limit} bytes is full: try again later, delete data, or add memory"
            : Records?.FindShortage(stage);
    }

    /// <summary>
    /// Returns why no Paxos Commit may begin; null if one may. While a server is down, such transactions cannot be
    /// forgotten. They have a lower limit, so that the other protocols continue.
    /// </summary>
    /// <param name="hasWitness">Whether a witness must be able to keep the same transactions.</param>
    public string? FindPaxosShortage(bool hasWitness)
    {
        var limit = Math.Min(Limit / 4, hasWitness ? ServerLimits.WitnessTransactionMemory / 2 : long.MaxValue);
        var used = Volatile.Read(ref _paxos);
        return used < limit
            ? null
            : $"Paxos Commit holds {used} bytes of memory for transactions that a participant or acceptor has not "
                + $"finished, the limit is {limit}: start or repair the other servers, or use 2PC";
    }

    private long GetLimit(TransactionStage stage) => Limit / Eighths * (int)stage;

    // A server that leads all trees needs their records twice. Every server reserves this, because it may become such
    // a leader, and so that a coordinator stops before the servers of its participants are full.
    private long GetDemand(TransactionStage stage) =>
        stage == TransactionStage.Begin ? Math.Max(Used, 2 * Volatile.Read(ref _records)) : Used;

    /// <summary>A size that one owner keeps up to date. Small changes are counted later. Not thread-safe.</summary>
    /// <param name="count">Receives the changes.</param>
    /// <param name="precision">The smallest change that is counted at once.</param>
    public sealed class Account(Action<long> count, long precision)
    {
        private long _counted;

        /// <summary>Sets the size.</summary>
        public void Set(long bytes)
        {
            if (bytes != _counted && (bytes == 0 || Math.Abs(bytes - _counted) >= precision))
            {
                count(bytes - _counted);
                _counted = bytes;
            }
        }
    }
}
