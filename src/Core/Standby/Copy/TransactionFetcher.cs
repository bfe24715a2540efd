using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Plans the requests for transactions of the other ensemble. A standby that is far behind requests several consecutive ranges in parallel, because a single connection is slow on a long-distance link with packet loss.
/// </summary>
/// <param name="rangeBytes">The approximate size of a range in bytes.</param>
internal sealed class TransactionFetcher(int rangeBytes)
{
    /// <summary>The maximum number of requests in flight.</summary>
    private const int Window = 8;

    /// <summary>The bounds of the timeout, in ms, after which a request is retried because the server or the connection may have failed.</summary>
    private const int MinRetryTimeout = 1_000;
    private const int MaxRetryTimeout = RemoteCalls.Timeout;

    private readonly List<Range> _pending = [];
    private readonly Dictionary<Zxid, IReadOnlyList<Txn>> _early = [];
    private Zxid? _next;
    private long _buffered;
    private long _bytesOfTxn = 1_000;
    private long _answerTime;
    private long _minTimeout = MinRetryTimeout;

    /// <summary>Monotonic ms at which a request must be retried; null if no request is in flight.</summary>
    public long? NextDeadline
    {
        get
        {
            if (_pending.Count == 0)
            {
                return null;
            }

            var next = long.MaxValue;
            foreach (var range in _pending)
            {
                next = Math.Min(next, RetryAt(range));
            }

            return next;
        }
    }

    private long RetryTimeout => Math.Clamp(_answerTime * 4, _minTimeout, MaxRetryTimeout);

    /// <summary>Returns the ranges to request now, in order.</summary>
    /// <param name="last">The last transaction that has arrived.</param>
    /// <param name="committed">The last transaction that the other ensemble has reported as committed.</param>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="contactAt">Monotonic ms of the last response to any request, if there was one.</param>
    public IReadOnlyList<Range> Plan(Zxid last, Zxid committed, long now, long? contactAt = null)
    {
        List<Range>? wanted = null;
        foreach (var range in _pending)
        {
            if (now >= RetryAt(range))
            {
                (range.AskedAt, range.Attempts, range.Received) = (now, range.Attempts + 1, null);
                (wanted ??= []).Add(range);
            }
        }

        if (wanted?.Exists(range => range.Attempts > 1) == true && now - contactAt < RetryTimeout / 2)
        {
            // The leader answers other requests, so this response may be large and the link slow. Without a longer
            // timeout, each attempt would be given up before its response arrives.
            _minTimeout = Math.Min(2 * RetryTimeout, MaxRetryTimeout);
        }

        var ofRange = (int)Math.Clamp(rangeBytes / _bytesOfTxn, 1, 100_000);
        while (_pending.Count < Window && _buffered < (long)Window * rangeBytes)
        {
            // Zxids within an epoch have no gaps, so the start of each further range is known.
            var isFirst = _pending.Count == 0 && _early.Count == 0;
            if ((isFirst ? last : _next) is not { } begin || (!isFirst && (begin.Epoch != committed.Epoch || begin >= committed)))
            {
                break;
            }

            var isLast = begin.Epoch != committed.Epoch || committed.Value - begin.Value <= ofRange;
            var range = new Range(begin, isLast ? 0 : ofRange) { AskedAt = now, Attempts = 1 };
            _pending.Add(range);
            _next = range.End;
            (wanted ??= []).Add(range);
        }

        return wanted ?? (IReadOnlyList<Range>)[];
    }

    /// <summary>Whether the response to this request is still needed.</summary>
    public bool IsPending(Range range) => _pending.Contains(range);

    /// <summary>Delays the retry of a request, because a part of its response has arrived.</summary>
    public static void OnReceiving(Range range, long now) => range.Received = (range.Received?.First ?? now, now);

    /// <summary>Processes a response.</summary>
    /// <param name="range">The range that was requested.</param>
    /// <param name="txns">The received transactions. The rest of an incomplete range is requested later.</param>
    /// <param name="last">The last transaction that has arrived in order.</param>
    /// <param name="now">Monotonic ms.</param>
    /// <returns>The transactions that can be used now, in order.</returns>
    public IReadOnlyList<Txn> Take(Range range, IReadOnlyList<Txn> txns, Zxid last, long now)
    {
        _answerTime = ((_answerTime * 7) + ((range.Received?.First ?? now) - range.AskedAt)) / 8;
        _minTimeout = range.After == last ? MinRetryTimeout : _minTimeout;
        var index = _pending.IndexOf(range);
        _pending.RemoveAt(index);
        if (txns.Count > 0)
        {
            var bytes = txns.Sum(RecentTxnLog.CostOf);
            _buffered += bytes;
            _bytesOfTxn = Math.Max(1, bytes / txns.Count);
            _early[range.After] = txns;
        }

        if (range.MaxTxns == 0)
        {
            _next = txns.Count > 0 ? txns[^1].Zxid : range.After;
        }

        if (range.MaxTxns > txns.Count)
        {
            // The response was truncated by the size limit.
            _pending.Insert(index, new Range(txns.Count > 0 ? txns[^1].Zxid : range.After, range.MaxTxns - txns.Count) { AskedAt = now - MaxRetryTimeout });
        }

        var found = new List<Txn>();
        while (_early.Remove(last, out var next))
        {
            found.AddRange(next);
            last = next[^1].Zxid;
        }

        return found;
    }

    /// <summary>Subtracts a proposed transaction from the buffered bytes.</summary>
    public void Release(Txn txn) => _buffered = Math.Max(0, _buffered - RecentTxnLog.CostOf(txn));

    /// <summary>Discards all pending requests, and the buffered responses that arrived out of order.</summary>
    public void Reset()
    {
        foreach (var txns in _early.Values)
        {
            _buffered = Math.Max(0, _buffered - txns.Sum(RecentTxnLog.CostOf));
        }

        _early.Clear();
        _pending.Clear();
    }

    /// <summary>Like <see cref="Reset"/>, but also stops counting the transactions that were returned and not yet proposed. The caller discards them, so they must be requested again.</summary>
    public void Restart()
    {
        Reset();
        _buffered = 0;
    }

    /// <summary>A retry sends the whole response again, so a longer transfer may pause for longer.</summary>
    private long RetryAt(Range range) => range.Received is var (first, last)
        ? last + Math.Clamp(last - first, RetryTimeout, MaxRetryTimeout)
        : range.AskedAt + RetryTimeout;

    /// <summary>A request for consecutive transactions.</summary>
    /// <param name="after">The transaction that precedes the range.</param>
    /// <param name="maxTxns">The number of transactions; 0 for all that follow.</param>
    internal sealed class Range(Zxid after, int maxTxns)
    {
        public Zxid After => after;

        public int MaxTxns => maxTxns;

        /// <summary>The last transaction of the range; null if it has no limit.</summary>
        public Zxid? End => maxTxns == 0 ? null : new Zxid(after.Value + maxTxns);

        public long AskedAt { get; set; }

        public int Attempts { get; set; }

        /// <summary>Monotonic ms at which parts of a response have arrived since <see cref="AskedAt"/>.</summary>
        public (long First, long Last)? Received { get; set; }
    }
}
