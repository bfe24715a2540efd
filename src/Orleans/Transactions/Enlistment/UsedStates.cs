using System.Runtime.InteropServices;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// The states that the calls of one transaction have used, and whether they can still commit. The calls of
/// <c>EnlistAsync</c> are enlisted; those that join the work by themselves are joined. Not thread-safe.
/// </summary>
internal sealed class UsedStates
{
    private readonly Dictionary<ParticipantId, AccessCounter> _counts = new(ParticipantId.Comparer);
    private readonly HashSet<ParticipantId> _enlisted = new(ParticipantId.Comparer);
    private readonly Dictionary<ParticipantId, Exception> _undone = new(ParticipantId.Comparer);
    private readonly Dictionary<ParticipantId, HashSet<ReadReport>> _reads = new(ParticipantId.Comparer);
    private Exception? _failure;
    private Exception? _lostRead;
    private bool _hasJoinedWriter;

    /// <summary>The accesses of each state. It votes No unless its lock has the same counts.</summary>
    public IReadOnlyDictionary<ParticipantId, AccessCounter> Counts => _counts;

    /// <summary>The highest timestamp that a call has returned.</summary>
    public DateTime Time { get; private set; }

    /// <summary>Whether the program has called <c>EnlistAsync</c>.</summary>
    public bool HasEnlisted { get; set; }

    /// <summary>Whether all calls are joined, and have only read, without an exclusive lock.</summary>
    public bool HasOnlyRead => !HasEnlisted && !_hasJoinedWriter;

    /// <summary>The failure of a joined call after which the states no longer match <see cref="Counts"/>.</summary>
    public Exception? Loss { get; private set; }

    /// <summary>Why the transaction cannot commit, or null. A loss of plain reads leaves no change behind.</summary>
    public Exception? Failure => _failure ?? (HasOnlyRead ? null : Loss) ?? (_hasJoinedWriter ? _lostRead : null);

    /// <summary>Whether the transaction holds the lock of a state only for reads that it may release.</summary>
    public bool IsPlainRead(ParticipantId state) =>
        !_hasJoinedWriter && !_enlisted.Contains(state) && _counts.ContainsKey(state);

    /// <summary>
    /// Removes a plain read, whose state the caller must then abort. A later access begins with new counts. If it
    /// overtakes the abort, the counts differ from those of the lock, and the state votes No.
    /// </summary>
    /// <param name="state">The state.</param>
    /// <param name="loss">Why no joined call may write afterwards; null if the work itself changes the state.</param>
    /// <returns>False if the read must stay.</returns>
    public bool TryRelease(ParticipantId state, Exception? loss)
    {
        if (!IsPlainRead(state))
        {
            return false;
        }

        _lostRead ??= loss;
        _reads.Remove(state);
        return _counts.Remove(state);
    }

    /// <summary>Lets later calls use undone states. Their aborts must have ended, and no other call may run.</summary>
    public void Reopen(List<ParticipantId> states) => states.ForEach(state => _undone.Remove(state));

    /// <summary>Prevents the commit.</summary>
    public void Fail(Exception failure) => _failure ??= failure;

    /// <summary>Notes the reads of a joined call that was added or undone.</summary>
    public void AddReads(List<ReadReport> reads, bool hasSucceeded)
    {
        foreach (var read in reads.Where(r => _counts.ContainsKey(r.State)))
        {
            _hasJoinedWriter |= hasSucceeded && read.IsExclusive;
            (CollectionsMarshal.GetValueRefOrAddDefault(_reads, read.State, out _) ??= []).Add(read);
        }
    }

    /// <summary>Adds the accesses of enlisted calls, or of a joined call that has succeeded.</summary>
    public void Add(TransactionInfo call, bool isEnlisted, bool isExclusive = false)
    {
        foreach (var (state, count) in call.Participants)
        {
            Count(state, count);
            _hasJoinedWriter |= !isEnlisted && (isExclusive || count.Writes > 0);
        }

        _enlisted.UnionWith(isEnlisted ? call.Participants.Keys : []);
        Time = Time > call.TimeStamp ? Time : call.TimeStamp;
    }

    /// <summary>
    /// Adds a joined call that must have no effect. Orleans has no savepoints, so the states that it has written leave
    /// the transaction. That is a loss if another call uses one of them before <see cref="Reopen"/>, except for an
    /// earlier plain read.
    /// </summary>
    /// <param name="call">Its accesses.</param>
    /// <param name="cause">Why it must have no effect.</param>
    /// <param name="isComplete">Whether it has certainly ended, and reported all its accesses.</param>
    /// <returns>The states to abort, and the earlier reads that lose their locks by that.</returns>
    public (List<ParticipantId> Written, List<ReadReport> Dropped) Undo(
        TransactionInfo call, Exception cause, bool isComplete)
    {
        Loss ??= isComplete ? null : cause;
        List<ParticipantId> written = [];
        List<ReadReport> dropped = [];
        foreach (var (state, count) in call.Participants)
        {
            if (count.Writes == 0)
            {
                Count(state, count);
                continue;
            }

            written.Add(state);
            _undone.TryAdd(state, cause);
            var reads = _reads.GetValueOrDefault(state) ?? [];
            if (TryRelease(state, loss: null))
            {
                dropped.AddRange(reads);
            }

            Loss ??= _counts.ContainsKey(state) ? cause : null;
        }

        Time = Time > call.TimeStamp ? Time : call.TimeStamp;
        return (written, dropped);
    }

    /// <summary>
    /// Adds the call that has locked dropped reads again. The work may still use their values, so no joined call may
    /// write unless the states have the same versions.
    /// </summary>
    /// <param name="call">Its accesses.</param>
    /// <param name="dropped">The reads that <see cref="Undo"/> has returned.</param>
    /// <param name="hasSucceeded">Whether the call has reported all its accesses.</param>
    /// <param name="conflict">Why the transaction cannot commit otherwise.</param>
    public void Regain(TransactionInfo call, List<ReadReport> dropped, bool hasSucceeded, Exception conflict)
    {
        var reads = ReadReport.TakeFrom(call);
        foreach (var (state, count) in call.Participants)
        {
            _counts[state] = _counts.GetValueOrDefault(state) + count;
        }

        AddReads(reads, hasSucceeded);
        Loss ??= hasSucceeded ? null : conflict;
        _lostRead ??= dropped.All(old => reads.Any(read => read.Version == old.Version)) ? null : conflict;
        Time = Time > call.TimeStamp ? Time : call.TimeStamp;
    }

    private void Count(ParticipantId state, AccessCounter count)
    {
        _counts[state] = _counts.GetValueOrDefault(state) + count;
        Loss ??= _undone.GetValueOrDefault(state);
    }
}
