using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Serves the history of this tree to the other ensemble: committed transactions, copies of the state, and confirmed positions. It runs only on the leader. Each leadership creates a new instance.
/// </summary>
internal sealed class StandbySource(ReplicaState state, ZabPeer peer)
{
    /// <summary>The log reads of this class have negative ids below this value. <see cref="Core.Replica.Events.WatchResumption"/> uses the other negative ids.</summary>
    private const long FirstRead = long.MinValue / 2;

    /// <summary>Milliseconds for which a fetch request waits for the next transaction.</summary>
    private const int Wait = 400;

    private const int MaxWaiting = 64;
    private const int MaxAnswerBytes = 1024 * 1024;
    private const int SliceBytes = 256 * 1024;

    /// <summary>Milliseconds after which an unfinished copy of the state is abandoned, and the log is no longer kept for the standby.</summary>
    private const int CopyTimeout = 60_000;

    /// <summary>Milliseconds between updates of the log range that is retained for the standby.</summary>
    private const int KeepInterval = 10_000;

    /// <summary>The maximum time in ms for which the log is retained while the standby makes no progress.</summary>
    private const int MaxStandstill = 3_600_000;

    /// <summary>The number of slices that are kept so that they can be requested again.</summary>
    private const int KeptSlices = 64;

    private readonly List<(long Ticket, StandbyQuestion.Fetch Question, long Until)> _waiting = [];
    private readonly List<(long Ticket, long Round, Zxid Zxid)> _positions = [];
    private readonly Dictionary<long, (long Ticket, StandbyQuestion.Fetch Question, bool IsSearch)> _reads = [];
    private readonly List<Effect> _effects = [];
    private StateCopy? _copy;
    private long _copyUsedAt;
    private bool _isSendingSlices;
    private Zxid _lastSent;
    private long _lastRead = FirstRead;
    private long _copies;
    private Zxid? _kept;
    private long _keptAt;
    private long _advancedAt;

    /// <summary>The last transaction of this history that a quorum of the standby has, as reported in the standby's requests.</summary>
    public Zxid StandbyCommitted { get; private set; }

    /// <summary>Monotonic ms of the standby's last request; null before the first.</summary>
    public long? LastQuestionAt { get; private set; }

    /// <summary>Whether the standby has reported a complete copy of all trees.</summary>
    public bool IsStandbyComplete { get; private set; }

    /// <summary>The need for a later epoch, if the standby's own transactions may have the same zxids.</summary>
    public EpochDemand? Demand { get; private set; }

    /// <summary>Monotonic ms at which <see cref="Flush"/> is due.</summary>
    public long NextDeadline => Math.Min(_waiting.Count == 0 ? long.MaxValue : _waiting[0].Until, _kept is null ? long.MaxValue : LastQuestionAt!.Value + CopyTimeout + 1);

    /// <summary>Whether this class requested the given log read.</summary>
    public static bool IsOwnRead(ZabInput.LogRead read) => read.RequestId < FirstRead;

    /// <summary>Handles a request for transactions.</summary>
    public void Fetch(long ticket, StandbyQuestion.Fetch question, long now)
    {
        (LastQuestionAt, _isSendingSlices) = (now, false);
        if (_waiting.Count + _reads.Count >= MaxWaiting)
        {
            Answer(ticket, new StandbyAnswer.Refused(0, null, $"{MaxWaiting} requests are waiting: try again later"));
        }
        else if (!TryAnswer(ticket, question, now))
        {
            _waiting.Add((ticket, question, now + Wait));
        }
    }

    /// <summary>Answers a request for the last transaction, once a quorum has confirmed that this server is the leader.</summary>
    public void Position(long ticket, long now)
    {
        // While a large slice arrives, the standby requests only positions.
        (LastQuestionAt, _copyUsedAt) = (now, _isSendingSlices ? now : _copyUsedAt);
        _positions.Add((ticket, peer.RequestConfirmation(), peer.CommitUpperBound));
    }

    /// <summary>Answers a request for a slice of the state.</summary>
    public void Copy(long ticket, StandbyQuestion.Copy question, StandbyRecord record, long now)
    {
        (LastQuestionAt, _copyUsedAt, _isSendingSlices) = (now, now, true);
        if (question.CopyId == 0)
        {
            if (question.Last != Zxid.Zero && state.LastApplied.Epoch < record.ActiveEpoch(1))
            {
                // The standby's own transactions may have the same zxids as this ensemble's transactions, so begin a new epoch before the copy.
                Demand = new(record.ActiveEpoch(1), "the standby has used the same epochs: a new epoch is needed");
                Answer(ticket, new StandbyAnswer.Refused(0, null, $"the standby has used the same epochs as this ensemble: a new one begins after {state.LastApplied}"));
                return;
            }

            var reader = state.OpenState();
            _copy = new StateCopy(++_copies, reader);
            _lastSent = reader.Zxid;
            Keep(reader.Zxid, now);
        }

        Answer(
            ticket,
            _copy is not null && (question.CopyId == 0 || _copy.Id == question.CopyId) && _copy.Read(question.Index) is { } slice
                ? slice
                : new StandbyAnswer.Refused(0, null, "this copy has ended: begin another one"));
    }

    /// <summary>Handles the result of a log read.</summary>
    /// <param name="read">The result.</param>
    /// <param name="now">Monotonic ms.</param>
    public void OnLogRead(ZabInput.LogRead read, long now)
    {
        if (!_reads.Remove(read.RequestId, out var reading))
        {
            // The read belongs to an earlier leadership.
            return;
        }

        var (ticket, question, isSearch) = reading;
        if (read.Txns is null || (isSearch && read.Txns.Count == 0))
        {
            AnswerDiverged(ticket, isUnknown: read.Txns is not null);
        }
        else if (isSearch)
        {
            OnFound(question, now);
            ReadLog(ticket, question, isSearch: false);
        }
        else
        {
            AnswerFetch(ticket, question, question.MaxTxns > 0 ? [.. read.Txns.Take(question.MaxTxns)] : read.Txns);
        }
    }

    /// <summary>Answers the requests that no longer need to wait, and appends the effects of this step.</summary>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="isHolding">Whether writes are held until the standby confirms that it has caught up. The standby confirms that in its next request, so the waiting request is answered at once.</param>
    /// <param name="effects">Receives the effects.</param>
    public void Flush(long now, bool isHolding, List<Effect> effects)
    {
        _copy = now - _copyUsedAt > CopyTimeout ? null : _copy;
        if (_kept is not null && now - LastQuestionAt > CopyTimeout)
        {
            Release();
        }

        for (var i = 0; i < _waiting.Count;)
        {
            var (ticket, question, until) = _waiting[i];
            if (question.After < peer.LastCommitted ? TryAnswer(ticket, question, now) : (now >= until || (isHolding && question.Committed < peer.LastLogged)) && TryAnswerNothing(ticket))
            {
                _waiting.RemoveAt(i);
            }
            else
            {
                i++;
            }
        }

        if (_positions.Count > 0)
        {
            peer.BeginConfirmation(effects);
            for (; _positions.Count > 0 && _positions[0].Round <= peer.ConfirmedRound; _positions.RemoveAt(0))
            {
                Answer(_positions[0].Ticket, new StandbyAnswer.Reached(_positions[0].Zxid));
            }
        }

        effects.AddRange(_effects);
        _effects.Clear();
    }

    /// <summary>Stops retaining the log for the standby, because this leadership or the pair ends.</summary>
    public void End(List<Effect> effects)
    {
        if (_kept is not null)
        {
            effects.Add(new ReplicaEffect.KeepLog(null));
        }
    }

    /// <returns>False if the request must wait for the next transaction.</returns>
    private bool TryAnswer(long ticket, StandbyQuestion.Fetch question, long now)
    {
        var log = peer.History.RecentLog;
        if (question.After == Zxid.Zero)
        {
            if (peer.LastCommitted == Zxid.Zero)
            {
                return false;
            }

            // The standby is empty. Make it copy the state, which is smaller than the whole log.
            AnswerDiverged(ticket, isUnknown: false);
            return true;
        }

        if (question.After < log.Before)
        {
            // The last transaction sent to the standby is known to be in this history, so the log need not be searched for it.
            var isKnown = question.After == _lastSent;
            if (isKnown)
            {
                OnFound(question, now);
            }

            ReadLog(ticket, question, isSearch: !isKnown);
            return true;
        }

        if (question.After.Epoch > peer.CurrentEpoch)
        {
            if (state.Standby is { AwaitsReturn: true, IsActive: true } record
                && record.GenerationOf(question.After.Epoch) > record.GenerationOf(peer.CurrentEpoch))
            {
                // The replaced ensemble has written in the epochs of a failed promotion. A copy must be newer.
                Demand = new(question.After.Epoch.Next(), "the standby has used greater epochs: a new epoch is needed");
            }

            // The standby has copied from a later leader, so its history has not diverged.
            Answer(ticket, new StandbyAnswer.Refused(0, null, $"the standby has transaction {question.After}, but this leader is in epoch {peer.CurrentEpoch}"));
            return true;
        }

        if (question.After > peer.LastLogged || log.FloorOf(question.After) != question.After)
        {
            AnswerDiverged(ticket, isUnknown: true);
            return true;
        }

        OnFound(question, now);
        if (question.After >= peer.LastCommitted)
        {
            return false;
        }

        var txns = new List<Txn>();
        var limit = Math.Clamp(question.MaxBytes, 1, MaxAnswerBytes);
        for (var i = log.IndexAfter(question.After); i < log.Count && log[i].Zxid <= peer.LastCommitted && limit > 0 && (question.MaxTxns == 0 || txns.Count < question.MaxTxns); i++)
        {
            txns.Add(log[i]);
            limit -= (int)Math.Min(RecentTxnLog.CostOf(log[i]), int.MaxValue);
        }

        AnswerFetch(ticket, question, txns);
        return true;
    }

    /// <summary>Records the standby's progress after its last transaction was found in this log. Only then is the standby's log known to be part of this history, so that its zxids are comparable with the local zxids.</summary>
    private void OnFound(StandbyQuestion.Fetch question, long now)
    {
        IsStandbyComplete = question.IsComplete;
        if (question.Committed == Zxid.Zero)
        {
            // The standby completes a copy in memory, and needs the log that is kept for that copy.
            return;
        }

        if (question.Committed > StandbyCommitted)
        {
            (StandbyCommitted, _advancedAt) = (question.Committed, now);
        }

        if (_copy is { IsDone: true } copy && question.Committed >= copy.Zxid)
        {
            _copy = null;
        }

        if (question.Committed >= peer.History.RecentLog.Before || now - _advancedAt > MaxStandstill)
        {
            Release();
        }
        else if (_kept is null || now - _keptAt > KeepInterval)
        {
            Keep(question.Committed, now);
        }
    }

    private void Keep(Zxid after, long now)
    {
        _advancedAt = _kept is null ? now : _advancedAt;
        (_kept, _keptAt) = (after, now);
        _effects.Add(new ReplicaEffect.KeepLog(after));
    }

    private void Release()
    {
        if (_kept is not null)
        {
            _kept = null;
            _effects.Add(new ReplicaEffect.KeepLog(null));
        }
    }

    private bool TryAnswerNothing(long ticket)
    {
        AnswerTransactions(ticket, []);
        return true;
    }

    private void ReadLog(long ticket, StandbyQuestion.Fetch question, bool isSearch)
    {
        _reads.Add(--_lastRead, (ticket, question, isSearch));
        _effects.Add(isSearch
            ? new ZabEffect.ReadLog(_lastRead, new Zxid(question.After.Value - 1), question.After, 1)
            : new ZabEffect.ReadLog(_lastRead, question.After, peer.History.RecentLog.Before, Math.Clamp(question.MaxBytes, 1, MaxAnswerBytes)));
    }

    /// <summary>Sends transactions. Only the last one can be too large; the standby then copies the state.</summary>
    private void AnswerFetch(long ticket, StandbyQuestion.Fetch question, IReadOnlyList<Txn> txns)
    {
        if (txns is not [.., { Payload.Length: > ZabEnvelopeCodec.MaxTxnPayload }])
        {
            AnswerTransactions(ticket, txns);
        }
        else if (question.Committed == question.After || question.Committed == Zxid.Zero)
        {
            AnswerDiverged(ticket, isUnknown: false);
        }
        else
        {
            // A divergence would make the standby discard its requests for earlier ranges, and ask the same again.
            AnswerTransactions(ticket, [.. txns.SkipLast(1)]);
        }
    }

    private void AnswerTransactions(long ticket, IReadOnlyList<Txn> txns)
    {
        _lastSent = txns.Count > 0 ? txns[^1].Zxid : _lastSent;
        Answer(ticket, new StandbyAnswer.Transactions(peer.LastCommitted, txns));
    }

    private void AnswerDiverged(long ticket, bool isUnknown) => Answer(ticket, new StandbyAnswer.Diverged(state.Standby?.Forks ?? [], isUnknown));

    private void Answer(long ticket, StandbyAnswer answer) => _effects.Add(new ReplicaEffect.AnswerRemote(ticket, answer.Encode()));

    /// <summary>A copy of the state in progress, with its most recent slices.</summary>
    private sealed class StateCopy(long id, IStateReader reader)
    {
        private readonly Queue<StandbyAnswer.Slice> _slices = new();
        private int _next;

        public long Id { get; } = id;

        public Zxid Zxid => reader.Zxid;

        public bool IsDone { get; private set; }

        /// <summary>Returns the requested slice, or the final slice if the copy ends before the index; null if the slice is no longer kept, or is too far ahead.</summary>
        public StandbyAnswer.Slice? Read(int index)
        {
            while (_next <= index && !IsDone && index - _next < KeptSlices)
            {
                var data = new ArrayBufferWriter<byte>(SliceBytes);
                IsDone = !reader.ReadNext(data, SliceBytes);
                _slices.Enqueue(new StandbyAnswer.Slice(Id, _next++, reader.Zxid, IsDone, data.WrittenMemory));
                if (_slices.Count > KeptSlices)
                {
                    _slices.Dequeue();
                }
            }

            // The standby requests several slices beyond the end, and does not use their data, which may be large.
            var slice = _slices.FirstOrDefault(s => s.Index == index || (s.IsLast && s.Index < index));
            return slice?.Index < index ? slice with { Data = default } : slice;
        }
    }
}
