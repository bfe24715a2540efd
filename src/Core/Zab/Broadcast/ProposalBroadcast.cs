using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>Phase 3 on the leader: numbers the transactions that it proposes, appends them to its log and sends them to the learners.</summary>
/// <remarks>
/// <para>Proposals are queued until <see cref="Flush"/>, which makes them one disk effect and one message to each learner. The number and the size of uncommitted proposals are limited.</para>
/// <para>
/// <b>Deferred replication.</b> A server without clients does not need each write immediately. So while only a few transactions are waiting, the leader sends
/// them immediately only to a quorum and to learners with clients. The other learners get them later in one message, which saves work on those learners. The
/// leader sends that message after <see cref="ZabOptions.ThriftyDelay"/>, after half of that if the transactions are committed, or before any other
/// message that may refer to them. If the quorum does not commit in time, all learners get everything immediately for a while.
/// </para>
/// </remarks>
internal sealed class ProposalBroadcast(ZabPeer peer, LearnerTable learners)
{
    private const int MaxDeferredTxns = 32;
    private const int MaxDeferredBytes = 32 * 1024;

    /// <summary>
    /// The minimum time in ms for which deferred replication is suspended after a commit needed a learner outside the chosen quorum. If that soon happens
    /// again, the time doubles, up to <see cref="MaxSuspension"/>.
    /// </summary>
    private const int MinSuspension = 50;
    private const int MaxSuspension = 1_600;

    private readonly List<Txn> _queue = [];
    private readonly Queue<(Zxid Last, long Bytes)> _uncommitted = new();
    private readonly List<ZabMessage.Proposals> _messages = [];
    private readonly List<ServerId> _quorum = [];
    private readonly List<ServerId> _withClients = [];
    private readonly List<ServerId> _withClientsBefore = [];
    private long _queuedBytes;
    private long _uncommittedBytes;
    private (Zxid From, Zxid To, Zxid Committed) _messageRange;
    private (QuorumConfiguration? Configuration, int Serving) _quorumBasis;
    private long _suspendedUntil;
    private int _suspension;
    private Zxid _late;

    /// <summary>The number of uncommitted proposals, including queued ones.</summary>
    public int OutstandingCount => _queue.Count + (peer.Phase == ZabPhase.Broadcast ? History.UncommittedCount : 0);

    /// <summary>Whether another transaction may be proposed.</summary>
    public bool HasCapacity =>
        peer.Phase == ZabPhase.Broadcast
        && OutstandingCount < peer.Options.MaxOutstanding
        && _queuedBytes + _uncommittedBytes < peer.Options.MaxOutstandingBytes
        && !IsCounterUsedUp;

    /// <summary>The zxid of the next proposal.</summary>
    public Zxid NextZxid
    {
        get
        {
            var last = LastProposed;
            return last.Epoch == History.AcceptedEpoch ? last.Next() : Zxid.Of(History.AcceptedEpoch, 1);
        }
    }

    /// <summary>Whether a reconfiguration is queued.</summary>
    public bool HasReconfiguration { get; private set; }

    /// <summary>Whether this epoch has no further zxid.</summary>
    public bool IsCounterUsedUp => LastProposed.Epoch == History.AcceptedEpoch && LastProposed.Counter >= peer.Options.LastCounter;

    /// <summary>Monotonic ms at which deferred transactions are sent; long.MaxValue when none are deferred.</summary>
    public long Due { get; private set; } = long.MaxValue;

    /// <summary>The last transaction that was sent to all learners, or null if none are deferred. Later transactions must stay in memory.</summary>
    public Zxid? MinSentToDeferred
    {
        get
        {
            Zxid? earliest = null;
            for (var i = 0; i < learners.Count && Due != long.MaxValue; i++)
            {
                if (learners[i] is { DeferredSince: not null } link && (earliest is null || link.Sent < earliest))
                {
                    earliest = link.Sent;
                }
            }

            return earliest;
        }
    }

    private ZabHistory History => peer.History;

    /// <summary>The last proposal, including queued ones.</summary>
    public Zxid LastProposed => _queue.Count > 0 ? _queue[^1].Zxid : History.LastLogged;

    /// <summary>Queues a transaction with <see cref="NextZxid"/>.</summary>
    /// <exception cref="FormatException">A reconfiguration contains no valid configuration.</exception>
    public void Add(Txn txn)
    {
        if (txn.Kind == TxnKind.Reconfiguration)
        {
            ActiveConfigurations.Read(txn);
            HasReconfiguration = true;
        }

        _queue.Add(txn);
        _queuedBytes += txn.Payload.Length;
    }

    /// <summary>Appends the queued transactions to the log and sends them to the learners.</summary>
    public void Flush(Now now, List<Effect> effects)
    {
        if (!TryAppend(effects))
        {
            return;
        }

        for (var i = 0; i < learners.Count; i++)
        {
            if (learners[i].IsLive)
            {
                Advance(learners[i], isCommitted: false, now, effects);
            }
        }
    }

    /// <summary>Releases the capacity of proposals that are committed, up to a zxid.</summary>
    public void OnCommitted(Zxid upTo)
    {
        while (_uncommitted.TryPeek(out var oldest) && oldest.Last <= upTo)
        {
            _uncommittedBytes -= _uncommitted.Dequeue().Bytes;
        }
    }

    /// <summary>Whether a learner receives proposals. An observer receives only committed transactions.</summary>
    public bool ReceivesUncommitted(LearnerProgress link) => !link.JoinedAsObserver || History.Configurations.IsParticipant(link.Id);

    /// <summary>Sends a live learner the transactions that it lacks, or defers them.</summary>
    /// <param name="link">The learner.</param>
    /// <param name="isCommitted">Whether the learner must be notified of a commit. The message with the transactions carries the commit, so no separate COMMIT
    /// is needed.</param>
    /// <param name="now">The time.</param>
    /// <param name="effects">Receives the effects.</param>
    public void Advance(LearnerProgress link, bool isCommitted, Now now, List<Effect> effects)
    {
        var delay = isCommitted ? peer.Options.ThriftyDelay / 2 : peer.Options.ThriftyDelay;
        if (now.Monotonic - (link.DeferredSince ?? now.Monotonic) < delay && CanDefer(link, now) && IsSmallBacklog(link))
        {
            link.DeferredSince ??= now.Monotonic;
            Due = Math.Min(Due, link.DeferredSince.Value + peer.Options.ThriftyDelay);
        }
        else
        {
            SendAll(link, effects);
        }
    }

    /// <summary>Sends a learner the transactions after the last one that was sent to it.</summary>
    /// <param name="link">The learner.</param>
    /// <param name="effects">Receives the messages.</param>
    /// <param name="withHeartbeats">Whether heartbeats separate the messages. A learner that is synchronizing answers nothing else, and would seem silent on a slow link.</param>
    public void SendNewTransactions(LearnerProgress link, List<Effect> effects, bool withHeartbeats = false)
    {
        var limit = ReceivesUncommitted(link) ? History.LastLogged : History.LastCommitted;
        if (link.Sent < limit)
        {
            if (_messageRange != (link.Sent, limit, History.LastCommitted) || _messages.Count == 0)
            {
                CreateMessages(link.Sent, limit);
            }

            for (var i = 0; i < _messages.Count; i++)
            {
                if (withHeartbeats && i > 0)
                {
                    link.SendPing(History.LastCommitted, effects);
                }

                link.Channel.Send(_messages[i], effects);
            }

            link.Sent = limit;
        }
    }

    /// <summary>Sends a learner its deferred transactions, before any message that may refer to them.</summary>
    public void SendDeferred(LearnerProgress link, List<Effect> effects)
    {
        if (link.DeferredSince is not null)
        {
            SendAll(link, effects);
        }
    }

    /// <summary>Sends all learners their deferred transactions.</summary>
    public void SendDeferred(List<Effect> effects)
    {
        for (var i = 0; i < learners.Count && Due != long.MaxValue; i++)
        {
            SendDeferred(learners[i], effects);
        }

        // Deferred transactions of a lost learner need no message.
        Due = long.MaxValue;
    }

    /// <summary>Sends deferred transactions that are due.</summary>
    public void Tick(Now now, List<Effect> effects)
    {
        if (now.Monotonic < Due)
        {
            return;
        }

        if (History.LastCommitted < History.LastLogged)
        {
            _late = History.LastLogged;
        }

        SendDeferred(effects);
    }

    /// <summary>
    /// Handles a commit caused by a learner's acknowledgement. If the chosen quorum did not commit in time and the learner is outside that quorum, deferred
    /// replication is suspended.
    /// </summary>
    /// <param name="by">The learner.</param>
    /// <param name="after">The last committed zxid before this commit.</param>
    /// <param name="now">The time.</param>
    public void OnCommitted(LearnerProgress by, Zxid after, Now now)
    {
        if (after < _late && !_quorum.Contains(by.Id))
        {
            _suspension = now.Monotonic - _suspendedUntil > MaxSuspension ? MinSuspension : Math.Min(Math.Max(2 * _suspension, MinSuspension), MaxSuspension);
            _suspendedUntil = now.Monotonic + _suspension;
        }
    }

    /// <summary>Releases the cached messages. Learners that lack the same transactions share these messages.</summary>
    public void ClearMessages() => _messages.Clear();

    private bool TryAppend(List<Effect> effects)
    {
        if (_queue.Count == 0)
        {
            return false;
        }

        var batch = _queue.ToArray();
        _queue.Clear();
        _uncommitted.Enqueue((batch[^1].Zxid, _queuedBytes));
        _uncommittedBytes += _queuedBytes;
        _queuedBytes = 0;
        HasReconfiguration = false;
        History.Append(batch, effects);
        return true;
    }

    /// <summary>Creates the messages with the transactions of a range, which must be in memory.</summary>
    private void CreateMessages(Zxid from, Zxid to)
    {
        _messages.Clear();
        var committed = History.LastCommitted;
        _messageRange = (from, to, committed);
        var log = History.RecentLog;
        Invariant.That(from >= log.Before, $"transactions after {from} are no longer in memory, which begins after {log.Before}");
        var end = log.IndexAfter(to);
        for (var start = log.IndexAfter(from); start < end;)
        {
            var next = start;
            for (var bytes = 0L; next < end && (next == start || bytes + RecentTxnLog.CostOf(log[next]) <= peer.Options.MaxBatchBytes); next++)
            {
                bytes += RecentTxnLog.CostOf(log[next]);
            }

            var txns = new Txn[next - start];
            for (var i = 0; i < txns.Length; i++)
            {
                txns[i] = log[start + i];
            }

            // The committed zxid in a message must not exceed the message's last transaction, because the range may take several messages.
            var last = txns[^1].Zxid;
            _messages.Add(new ZabMessage.Proposals(txns, committed < last ? committed : last));
            start = next;
        }
    }

    private void SendAll(LearnerProgress link, List<Effect> effects)
    {
        SendNewTransactions(link, effects);
        if (link.DeferredSince is null)
        {
            return;
        }

        link.DeferredSince = null;
        Due = long.MaxValue;
        for (var i = 0; i < learners.Count; i++)
        {
            if (learners[i].DeferredSince is { } since)
            {
                Due = Math.Min(Due, since + peer.Options.ThriftyDelay);
            }
        }
    }

    private bool IsSmallBacklog(LearnerProgress link)
    {
        var log = History.RecentLog;
        var first = log.IndexAfter(link.Sent);
        if (log.Count - first > MaxDeferredTxns)
        {
            return false;
        }

        long bytes = 0;
        for (var i = first; i < log.Count; i++)
        {
            bytes += RecentTxnLog.CostOf(log[i]);
        }

        return bytes <= MaxDeferredBytes;
    }

    /// <summary>Whether a quorum without this learner receives everything immediately, and the learner has no clients.</summary>
    private bool CanDefer(LearnerProgress link, Now now)
    {
        if (link.State != LearnerProgress.Stage.UpToDate || peer.Phase != ZabPhase.Broadcast || peer.IsLeaving || now.Monotonic < _suspendedUntil
            || History.Configurations.IsAnyPending || peer.Application.HasClientsAt(link.Id))
        {
            return false;
        }

        var serving = 0;
        _withClients.Clear();
        for (var i = 0; i < learners.Count; i++)
        {
            if (learners[i].State != LearnerProgress.Stage.UpToDate)
            {
                continue;
            }

            serving++;
            if (peer.Application.HasClientsAt(learners[i].Id))
            {
                _withClients.Add(learners[i].Id);
            }
        }

        if (!ReferenceEquals(_quorumBasis.Configuration, peer.Configuration) || _quorumBasis.Serving != serving || !_withClients.SequenceEqual(_withClientsBefore))
        {
            ChooseQuorum(serving);
        }

        return !_quorum.Contains(link.Id);
    }

    /// <summary>
    /// Chooses the servers that receive everything immediately: the leader, the learners with clients, and as many others as a quorum needs, those
    /// with the most durable transactions first.
    /// </summary>
    private void ChooseQuorum(int serving)
    {
        _quorumBasis = (peer.Configuration, serving);
        _withClientsBefore.Clear();
        _withClientsBefore.AddRange(_withClients);
        _quorum.Clear();
        _quorum.Add(peer.Self);
        _quorum.AddRange(_withClients);
        var others = new List<LearnerProgress>();
        for (var i = 0; i < learners.Count; i++)
        {
            if (learners[i].State == LearnerProgress.Stage.UpToDate && !_quorum.Contains(learners[i].Id))
            {
                others.Add(learners[i]);
            }
        }

        foreach (var other in others.OrderByDescending(l => learners.Durable[l.ServerIndex]))
        {
            if (peer.Configuration.IsQuorum(_quorum))
            {
                return;
            }

            _quorum.Add(other.Id);
        }
    }
}
