using GrainKeeper.Common.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Keeps spare ids of one coordinator tree for a client that begins many transactions concurrently, so that most of
/// them need no call. An id of a former leader aborts its transaction, so spare ids expire quickly. Thread-safe.
/// </summary>
internal sealed class TicketSupply(TimeProvider time)
{
    /// <summary>A client that begins fewer transactions within <see cref="Lifetime"/> is not busy.</summary>
    public const int MinDemand = 12;

    private static readonly TimeSpan Lifetime = TimeSpan.FromMilliseconds(TransactionAnswer.SpareIdLifetime);
    private readonly Lock _lock = new();
    private readonly Queue<(TransactionAnswer Answer, long At)> _spare = new();
    private long _periodStart;
    private int _demand;
    private int _lastDemand;
    private int _calls;
    private bool _isBusy;
    private int _requested;
    private volatile bool _needsCoordinator = true;

    /// <summary>
    /// Notes the kind of the latest commit. Without a coordinator on the servers an id is only a name, and that of a
    /// former leader does no harm. So a single caller with such transactions gets spare ids too.
    /// </summary>
    public void NoteCommit(bool needsCoordinator) => _needsCoordinator = needsCoordinator;

    /// <summary>Returns a spare id, or null if the caller must allocate one and call <see cref="EndCall"/>.</summary>
    /// <param name="wanted">The number of spare ids to request.</param>
    public TransactionAnswer? Take(out int wanted)
    {
        lock (_lock)
        {
            var now = time.GetTimestamp();
            if (time.GetElapsedTime(_periodStart, now) is var age && age >= Lifetime)
            {
                (_lastDemand, _demand, _periodStart) = (age < Lifetime * 2 ? _demand : 0, 0, now);
            }

            _demand++;
            while (_spare.TryPeek(out var oldest) && time.GetElapsedTime(oldest.At, now) >= Lifetime)
            {
                _spare.Dequeue();
            }

            // Callers begin in bursts, so a very busy client needs more ids than one call returns.
            var stock = _lastDemand / 2;
            _isBusy = _lastDemand >= MinDemand && (_isBusy || _calls > 0);
            var isLow = _isBusy && _spare.Count + _requested <= stock / 2;
            wanted = isLow ? Math.Min(stock, TransactionAnswer.MaxSpareIds) : 0;
            if (!_needsCoordinator && !_isBusy && _spare.Count + _requested == 0)
            {
                wanted = Math.Min(_lastDemand, TransactionAnswer.MaxSpareIds);
            }

            if (wanted == 0 && _spare.TryDequeue(out var next))
            {
                return next.Answer;
            }

            _requested += wanted;
            _calls++;
            return null;
        }
    }

    /// <summary>Stores the spare ids of an answer.</summary>
    /// <param name="answer">The answer; null if the call has failed.</param>
    /// <param name="askedAt">The timestamp at which the call began.</param>
    /// <param name="wanted">The number that <see cref="Take"/> has returned.</param>
    public void EndCall(TransactionAnswer? answer, long askedAt, int wanted)
    {
        lock (_lock)
        {
            _calls--;
            _requested -= wanted;
            foreach (var (id, seal) in answer?.SpareIds.Zip(answer.SpareSeals).Take(wanted) ?? [])
            {
                _spare.Enqueue((answer! with { Transaction = id, Seal = seal }, askedAt));
            }
        }
    }
}
