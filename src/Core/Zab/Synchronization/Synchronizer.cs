using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Phase 2 on the leader: brings each learner to the leader's history. If the leader has the last transaction of the learner's log, the learner gets the
/// missing ones (DIFF). If the leader has only earlier transactions of the same epoch, the learner first truncates its log after them (TRUNC). If the
/// leader has none of that epoch, the last common transaction is unknown, and the learner gets the whole state (SNAP). The learner also gets the state if the
/// leader's log does not reach back far enough, if the learner cannot truncate its log far enough, or if the missing transactions are too large.
/// </summary>
/// <remarks>
/// At most 16 MiB from log files are in transit to a learner. A start applies the whole log, committed or not, so a
/// learner reloads its tree if TRUNC removes applied transactions.
/// </remarks>
internal sealed class Synchronizer(ZabPeer peer, LearnerTable learners, ProposalBroadcast broadcast)
{
    private const int MaxChunkSize = 256 * 1024;

    private ZabHistory History => peer.History;

    private ZabOptions Options => peer.Options;

    /// <summary>The last zxid of the history with which this leader has entered its epoch.</summary>
    public Zxid InitialEnd { get; set; } = peer.History.LastLogged;

    /// <summary>
    /// Whether the history up to <see cref="InitialEnd"/> is committed. Observers are synchronized only after that, because they
    /// must not receive uncommitted transactions.
    /// </summary>
    public bool IsEstablished { get; set; }

    /// <summary>Starts to synchronize a learner. If the learner has to wait, <see cref="StartWaiting"/> tries again.</summary>
    public void Start(LearnerProgress link, Now now, List<Effect> effects)
    {
        Invariant.That(link.State == LearnerProgress.Stage.HistoryKnown);
        if (!broadcast.ReceivesUncommitted(link) && !IsEstablished)
        {
            return;
        }

        if (link.AdmissionRound is not null)
        {
            return;
        }

        var last = link.LastZxid;
        if (last < History.RecentLog.Before)
        {
            StartBelowWindow(link, now, effects);
            return;
        }

        var common = History.RecentLog.FloorOf(last);
        if (common == last)
        {
            Continue(link, common, new ZabMessage.SyncDiff(History.LastLogged), now, effects);
        }
        else
        {
            Cut(link, common, now, effects);
        }
    }

    /// <summary>Starts to synchronize the learners that had to wait.</summary>
    public void StartWaiting(Now now, List<Effect> effects)
    {
        for (var i = 0; i < learners.Count; i++)
        {
            if (learners[i].State == LearnerProgress.Stage.HistoryKnown)
            {
                Start(learners[i], now, effects);
            }
        }
    }

    public void OnLogRead(LearnerProgress link, IReadOnlyList<Txn>? txns, Now now, List<Effect> effects)
    {
        link.ReadId = 0;
        if (link.State == LearnerProgress.Stage.Searching)
        {
            OnSearched(link, txns, now, effects);
        }
        else
        {
            OnRead(link, txns, now, effects);
        }
    }

    public void OnChunkReceived(LearnerProgress link, Now now, List<Effect> effects)
    {
        link.Chunks!.Receive(now.Monotonic);
        SendChunks(link, link.Chunks, now, effects);
    }

    /// <summary>Continues to read the log for a learner, if the window was full and the learner has now received enough.</summary>
    public void OnPong(LearnerProgress link, List<Effect> effects)
    {
        link.Batches.Receive(link.Pongs);
        if (link is { State: LearnerProgress.Stage.ReadingLog, ReadId: 0 })
        {
            ReadOn(link, effects);
        }
    }

    private void StartBelowWindow(LearnerProgress link, Now now, List<Effect> effects)
    {
        var last = link.LastZxid;
        var before = History.RecentLog.Before;
        if (last < History.OldestLogged)
        {
            SendState(link, now, effects);
        }
        else if (last == History.OldestLogged || (last.Epoch == before.Epoch && last.Counter > 0))
        {
            // Within one epoch the leader's log has no gaps, so it contains the learner's last transaction.
            Continue(link, last, new ZabMessage.SyncDiff(History.LastLogged), now, effects);
        }
        else
        {
            link.State = LearnerProgress.Stage.Searching;
            link.Search = new LogSearch(last);
            SearchLog(link, link.Search, effects);
        }
    }

    private void SearchLog(LearnerProgress link, LogSearch search, List<Effect> effects)
    {
        link.ReadId = peer.NextRequest();
        effects.Add(search.Next(link.ReadId));
    }

    private void OnSearched(LearnerProgress link, IReadOnlyList<Txn>? txns, Now now, List<Effect> effects)
    {
        if (txns is null)
        {
            SendState(link, now, effects);
        }
        else if (link.Search!.Continue(txns) is not { } common)
        {
            SearchLog(link, link.Search, effects);
        }
        else if (common == link.LastZxid && common.Counter > 0)
        {
            Continue(link, common, new ZabMessage.SyncDiff(History.LastLogged), now, effects);
        }
        else
        {
            Cut(link, common, now, effects);
        }
    }

    private void Cut(LearnerProgress link, Zxid common, Now now, List<Effect> effects)
    {
        // The common zxid may have counter 0, because a state copied from ZooKeeper may end there. No transaction has such a zxid, so the learner's log may
        // lack it, and the learner gets the whole state.
        if (common.Counter == 0 || common.Epoch != link.LastZxid.Epoch || common < link.OldestZxid)
        {
            SendState(link, now, effects);
        }
        else
        {
            Continue(link, common, new ZabMessage.SyncTruncate(common, History.LastLogged), now, effects);
        }
    }

    /// <summary>
    /// Sends a learner the transactions after <paramref name="from"/>. The learner's log equals the leader's up to that zxid. The header may ask the learner to
    /// truncate its log there first.
    /// </summary>
    private void Continue(LearnerProgress link, Zxid from, ZabMessage header, Now now, List<Effect> effects)
    {
        if (!broadcast.ReceivesUncommitted(link) && from > History.LastCommitted)
        {
            // The observer is ahead of the last committed transaction. It waits until the leader has committed as much.
            link.State = LearnerProgress.Stage.HistoryKnown;
            return;
        }

        if (from < History.RecentLog.Before && IsDiffTooLarge(from))
        {
            SendState(link, now, effects);
            return;
        }

        link.Sent = from;
        link.PendingHeader = header;
        link.State = LearnerProgress.Stage.ReadingLog;
        ReadOn(link, effects);
    }

    /// <summary>Estimates whether a DIFF would exceed the limit, to avoid sending much of the log in vain. An estimate is possible only within one epoch.</summary>
    private bool IsDiffTooLarge(Zxid from)
    {
        var window = History.RecentLog;
        if (from.Epoch != window.Before.Epoch || window.Count == 0)
        {
            return false;
        }

        return (window.Before.Value - from.Value) * (window.Bytes / window.Count) > Options.MaxDiffBytes;
    }

    private void ReadOn(LearnerProgress link, List<Effect> effects)
    {
        if (link.Sent >= History.RecentLog.Before)
        {
            GoLive(link, effects);
        }
        else if (link.Batches.HasCapacity)
        {
            link.ReadId = peer.NextRequest();
            effects.Add(new ZabEffect.ReadLog(link.ReadId, link.Sent, History.RecentLog.Before, Options.MaxBatchBytes));
        }
    }

    private void OnRead(LearnerProgress link, IReadOnlyList<Txn>? txns, Now now, List<Effect> effects)
    {
        if (txns is null && link.SnapshotSent)
        {
            var problem = $"the log no longer reaches back to {link.Sent}, where the state sent to server {link.Id} began";
            if (IsEstablished)
            {
                // Snapshots have purged the log during the transfer. The leader has a quorum without this learner.
                learners.Drop(link, problem + ": if this repeats, raise snapCount or autopurge.snapRetainCount", now, effects);
                return;
            }

            link.State = LearnerProgress.Stage.HistoryKnown;
            peer.Leave(problem);
            return;
        }

        if (txns is null)
        {
            SendState(link, now, effects);
            return;
        }

        Invariant.That(txns.Count > 0, $"the log returned nothing after {link.Sent}, but transactions up to {History.RecentLog.Before} are durable");
        var last = link.Sent;
        long bytes = 0;
        for (var i = 0; i < txns.Count; i++)
        {
            Invariant.That(last.IsDirectlyBefore(txns[i].Zxid), $"the log has a gap between {last} and {txns[i].Zxid}");
            last = txns[i].Zxid;
            bytes += RecentTxnLog.CostOf(txns[i]);
        }

        link.BytesRead += bytes;
        if ((link.BytesRead > Options.MaxDiffBytes || txns[0].Payload.Length > ZabEnvelopeCodec.MaxTxnPayload)
            && !link.SnapshotSent)
        {
            SendState(link, now, effects);
            return;
        }

        SendHeader(link, effects);
        link.Channel.Send(new ZabMessage.Proposals(txns, History.LastCommitted < last ? History.LastCommitted : last), effects);
        link.Sent = last;
        if (last < History.RecentLog.Before)
        {
            link.SendPing(History.LastCommitted, effects);
            link.Batches.Send(link.Pings, bytes);
        }

        ReadOn(link, effects);
    }

    private static void SendHeader(LearnerProgress link, List<Effect> effects)
    {
        if (link.PendingHeader is { } header)
        {
            link.Channel.Send(header, effects);
            link.PendingHeader = null;
        }
    }

    /// <summary>
    /// Sends the whole state. The state replaces the learner's log immediately, before the later transactions have arrived. So the state must contain everything
    /// that the learner may have acknowledged: all of the learner's log, or all of the history with which this leader began its epoch. If the leader has
    /// not applied that yet, the learner waits until the epoch is established.
    /// </summary>
    private void SendState(LearnerProgress link, Now now, List<Effect> effects)
    {
        if (peer.Application.IsStateReleased)
        {
            // This leader copies another ensemble, and steps down afterwards.
            link.State = LearnerProgress.Stage.HistoryKnown;
            return;
        }

        if (History.LastApplied < link.LastZxid && History.LastApplied < InitialEnd)
        {
            link.State = LearnerProgress.Stage.HistoryKnown;
            link.SnapshotAwaitedSince ??= now.Monotonic;
            return;
        }

        link.SnapshotAwaitedSince = null;
        link.PendingHeader = null;
        link.Reader = link.IsWitness ? peer.Application.OpenWitnessState() : peer.Application.OpenState();
        Invariant.That(
            link.Reader.Zxid == History.LastApplied, $"the state begins at {link.Reader.Zxid}, but {History.LastApplied} is applied");
        link.Sent = link.Reader.Zxid;
        link.State = LearnerProgress.Stage.SendingState;
        link.SnapshotSent = true;
        link.Chunks = new SnapshotChunkWindow(Options.SnapshotWindow);
        link.Channel.Send(new ZabMessage.SyncSnapshot(link.Reader.Zxid, History.LastLogged), effects);
        SendChunks(link, link.Chunks, now, effects);
    }

    private void SendChunks(LearnerProgress link, SnapshotChunkWindow chunks, Now now, List<Effect> effects)
    {
        var size = Math.Min(MaxChunkSize, Options.MaxBatchBytes);
        while (link.Reader is { } reader && chunks.HasCapacity)
        {
            var chunk = RetryingAllocator.Allocate(() => new ArrayBufferWriter<byte>(size));
            var more = reader.ReadNext(chunk, size);
            link.Channel.Send(new ZabMessage.SnapshotChunk(chunks.Send(now.Monotonic), !more, chunk.WrittenMemory), effects);
            if (!more)
            {
                link.Reader = null;
                link.State = LearnerProgress.Stage.ReadingLog;
                ReadOn(link, effects);
            }
        }
    }

    /// <summary>Sends the remaining transactions, which are in memory. From now on the learner receives every new proposal.</summary>
    private void GoLive(LearnerProgress link, List<Effect> effects)
    {
        SendHeader(link, effects);
        link.State = LearnerProgress.Stage.NewLeaderSent;
        broadcast.SendNewTransactions(link, effects, withHeartbeats: true);
        link.HistoryEnd = link.Sent;
        link.Channel.Send(new ZabMessage.NewLeader(History.AcceptedEpoch, link.Sent), effects);
    }
}

/// <summary>
/// Limits the batches from the log that are in transit to a learner, because the log is read faster than a slow link can send it. A heartbeat follows each
/// batch, so the answer to that heartbeat is the receipt.
/// </summary>
internal sealed class LogBatchWindow
{
    private const int MaxBatches = 16;
    private const int MaxBytes = 16 * 1024 * 1024;

    private readonly Queue<(long Ping, long Bytes)> _batches = new();
    private long _bytes;

    /// <summary>Whether another batch may be sent now.</summary>
    public bool HasCapacity => _batches.Count < MaxBatches && _bytes < MaxBytes;

    /// <summary>Records a batch, and the number of the heartbeat that follows it.</summary>
    public void Send(long ping, long bytes)
    {
        _batches.Enqueue((ping, bytes));
        _bytes += bytes;
    }

    /// <summary>Records the number of heartbeats that the learner has answered.</summary>
    public void Receive(long pongs)
    {
        while (_batches.TryPeek(out var batch) && batch.Ping <= pongs)
        {
            _bytes -= _batches.Dequeue().Bytes;
        }
    }
}

/// <summary>
/// Limits the snapshot chunks in transit to a learner. A few are enough when receipts return within milliseconds. For a distant server the window
/// grows to twice the number of chunks that arrive within a round trip. It stops growing when additional chunks would only wait in queues.
/// </summary>
/// <param name="min">The number of chunks that may always be in transit.</param>
internal sealed class SnapshotChunkWindow(int min)
{
    /// <summary>
    /// The maximum number of chunks in transit. They take up to 16 MiB, which the leader holds in memory for each learner to which it sends its state.
    /// </summary>
    private const int MaxWindow = 64;

    /// <summary>
    /// The round trip time in ms below which the window stays at its minimum, because even the smallest window does not delay the transfer then.
    /// </summary>
    private const int ShortRoundTrip = 5;

    /// <summary>
    /// The number of chunks sent for each receipt. So the chunks in transit can double in one round trip, and no single step has to prepare a whole window of
    /// chunks.
    /// </summary>
    private const int ChunksPerReceipt = 2;

    private int _size;
    private int _received;
    private int _credit;
    private long _shortest = long.MaxValue;
    private (int Index, long SentAt, int ReceivedThen)? _mark;

    /// <summary>The index of the next chunk, from 0.</summary>
    public int Next { get; private set; }

    /// <summary>Whether receipts are outstanding.</summary>
    public bool IsAwaited => Next > _received;

    /// <summary>Whether another chunk may be sent now.</summary>
    public bool HasCapacity => Next - _received < min || (Next - _received < _size && _credit > 0);

    /// <summary>Records that a chunk is sent.</summary>
    /// <param name="now">Monotonic ms.</param>
    /// <returns>The index of the chunk.</returns>
    public int Send(long now)
    {
        _mark ??= (Next, now, _received);
        _credit--;
        return Next++;
    }

    /// <summary>Records the receipt for the oldest chunk in transit.</summary>
    /// <param name="now">Monotonic ms.</param>
    public void Receive(long now)
    {
        _received++;
        _credit = ChunksPerReceipt;
        if (_mark is { } mark && _received > mark.Index)
        {
            var took = Math.Max(now - mark.SentAt, 1);
            _shortest = Math.Min(_shortest, took);
            _size = took < ShortRoundTrip ? min : Math.Clamp((int)(2 * (_received - mark.ReceivedThen) * _shortest / took), min, Math.Max(min, MaxWindow));
            _mark = null;
        }
    }
}
