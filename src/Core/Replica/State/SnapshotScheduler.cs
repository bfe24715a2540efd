using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.State;

/// <summary>
/// Decides when a snapshot is due, and takes it, one slice per step. A snapshot begins only in ZAB's broadcast phase, because after a start the state may
/// contain uncommitted transactions. A snapshot continues across changes of role, because once the server has reached that phase, it applies only
/// committed transactions.
/// </summary>
/// <remarks>
/// A snapshot that pauses works for 3 % of the time.
/// </remarks>
/// <param name="state">The state to copy.</param>
/// <param name="every">The number of transactions after which a snapshot is due. If null, the interval grows with the size of the tree, so the snapshot cost per write does not depend on that size.</param>
/// <param name="sliceBytes">The approximate number of bytes that are copied in a step.</param>
/// <param name="random">Randomizes the interval, so that not all servers write snapshots at the same time.</param>
internal sealed class SnapshotScheduler(ReplicaState state, int? every, int sliceBytes, Random random)
{
    private const int Whole = 1_000;

    /// <summary>Below this replay cost no snapshot is due, however small the tree is. It is the cost of about 100,000 small transactions.</summary>
    private const long MinReplayCost = 128 * 1024 * 1024;

    /// <summary>
    /// The minimum time between two snapshots in ms, less a random part of up to half. Without this interval, small trees would write snapshots
    /// continuously under full load. The interval ends early when the log reaches <see cref="MaxLogOfInterval"/>.
    /// Does not apply to witnesses, whose snapshots are tiny and limit the log on their disk.
    /// </summary>
    private const int Interval = 10_000;

    /// <summary>
    /// The size of the log in bytes at which a snapshot does not wait for <see cref="Interval"/>. A log of small transactions
    /// does not reach this size within the interval, and a log of this size fits on a small disk.
    /// </summary>
    private const long MaxLogOfInterval = MinReplayCost;

    /// <summary>
    /// The time in ms after a snapshot, less a random part of up to half, during which a longer log is tolerated. After this time, a snapshot is due as
    /// soon as replaying the log takes as long as reading the tree. Before this time, the log may grow <see cref="LongLogFactor"/> times as large. So a
    /// restart is fast under ordinary load, and snapshots cost little under full load.
    /// </summary>
    private const int LongInterval = 600_000;

    /// <summary>
    /// The approximate ratio of the time to replay a transaction (1.6 µs) to the time to read a node (0.35 µs), measured with 10,000,000 nodes.
    /// </summary>
    private const int LongLogFactor = 5;

    /// <summary>
    /// The number of bytes at the start of a snapshot that are written without pauses. Writing them takes only milliseconds, and the snapshot of a small
    /// tree fits into them.
    /// </summary>
    private const int UnpacedBytes = 4 * 1024 * 1024;

    private IStateReader? _reader;
    private ArrayBufferWriter<byte>? _slice;
    private int _applied;
    private int _due = Draw(every, random);
    private long _intervalEnds = long.MinValue;
    private long _longIntervalEnds = long.MinValue;
    private long _copiedBytes;
    private bool _isUrgent;
    private bool _isRepeated;
    private int _restores;

    /// <summary>The replay cost at which a snapshot is due at the latest, unless a fixed number of transactions is configured.</summary>
    private long MaxReplayCost => Math.Max(MinReplayCost, state.ReadingCost);

    /// <summary>
    /// Whether the snapshot progresses fast enough, compared to the growth of the log, that it may pause. A snapshot must be complete within half of the
    /// longest interval between snapshots. This limits the disk space and the time for a restart under any load.
    /// </summary>
    private bool IsAheadOfLog => (double)_copiedBytes / TreeStateReader.SizeOf(state.Tree) > (every is { } count ? 2.0 * _applied / count : 2.0 * state.ReplayCost / MaxReplayCost);

    /// <summary>Whether a snapshot is due.</summary>
    /// <param name="now">Monotonic ms.</param>
    public bool IsDue(long now) => _slice is null
        && (_isRepeated || (every is null ? state.ReplayCost >= Part(DueReplayCost(now)) && MayFollow(now) : _applied >= _due));

    /// <summary>Records that a transaction is applied.</summary>
    public void CountApplied() => _applied++;

    /// <summary>Begins a snapshot, unless one is in progress. A snapshot is in progress until its last slice is durable.</summary>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="effects">Receives the first slice.</param>
    /// <param name="isUrgent">
    /// Whether an operator has requested the snapshot, or a full disk needs it. An urgent snapshot does not pause, even if it is already in progress.
    /// </param>
    public void Begin(long now, List<Effect> effects, bool isUrgent = false)
    {
        _isUrgent |= isUrgent;
        if (_slice is null && !state.IsReleased)
        {
            // After a very long log the snapshot does not pause. Otherwise a server that keeps restarting before a paced snapshot can finish would never
            // complete one.
            _isUrgent = isUrgent || _isRepeated || (state.ReplayCost > 1.5 * MaxReplayCost && every is null);
            (_copiedBytes, _isRepeated, _restores) = (0, false, state.Restores);
            _reader = state.OpenSnapshot();
            _slice = RetryingAllocator.Allocate(() => new ArrayBufferWriter<byte>(sliceBytes + (sliceBytes / 16)));
            state.SnapshotBegun();
            _applied = 0;
            _due = Draw(every, random);
            _intervalEnds = now + Part(Interval);
            _longIntervalEnds = now + Part(LongInterval);
            Continue(effects);
        }
    }

    /// <summary>Copies the next slice. Call it when the previous one is written. After the last slice the snapshot is durable, and the next one may begin.</summary>
    /// <param name="effects">Receives the slice.</param>
    /// <param name="isAbandoned">Whether storage has abandoned the snapshot.</param>
    public void Continue(List<Effect> effects, bool isAbandoned = false)
    {
        if (_slice is null || _reader is null)
        {
            // A snapshot with pauses takes so long that an election may truncate the log during every attempt. So an abandoned snapshot is repeated once, without pauses.
            _isRepeated |= isAbandoned && !_isUrgent && _copiedBytes > UnpacedBytes && _restores == state.Restores;
            _slice = null;
            return;
        }

        // The bytes of the previous slice are written. Its array is reused, because large arrays are expensive to collect.
        _slice.ResetWrittenCount();
        var more = _reader.ReadNext(_slice, sliceBytes);
        var zxid = _reader.Zxid;
        if (!more)
        {
            _reader = null;
        }

        _copiedBytes += Math.Max(sliceBytes, _slice.WrittenCount);
        effects.Add(new ReplicaEffect.SnapshotChunk(zxid, _slice.WrittenMemory, !more) { MayPause = more && !_isUrgent && _copiedBytes > UnpacedBytes && IsAheadOfLog });
    }

    private long DueReplayCost(long now) => now < _longIntervalEnds ? MaxReplayCost : Math.Max(MinReplayCost, state.ReadingCost / LongLogFactor);

    private bool MayFollow(long now) => now >= _intervalEnds || state.IsWitness || state.ReplayBytes >= Part(MaxLogOfInterval);

    private long Part(long limit) => limit / Whole * _due;

    private static int Draw(int? every, Random random) => random.Next(((every ?? Whole) / 2) + 1, (every ?? Whole) + 1);
}
