using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Copies the history of this tree from the other ensemble. It runs on the standby's leader and proposes the transactions with their original zxids, so each transaction crosses the link between the ensembles once,
/// and ZAB replicates it to the other servers. Each leadership creates a new instance.
/// </summary>
/// <remarks>
/// A transaction of 64 MiB or more, which only a standalone server can commit, causes a full copy. After a full copy
/// the leader replaces its files atomically, and is elected again, so a promotion in that moment may have to be
/// repeated. The copier continues to request positions over a slow link, so that the active leader keeps its log and an
/// unfinished copy.
/// <para>For the bound of a loss, it requests the last zxid that may be committed, and the active leader answers after
/// a quorum has confirmed its leadership. Once the standby has that zxid, it has every write acknowledged before the
/// request.</para>
/// </remarks>
internal sealed class StandbyCopier(
    PairContext pair, int rangeBytes, ReplicaState state, ZabPeer peer, RemoteCalls calls)
{
    /// <summary>Milliseconds between two attempts after a refusal.</summary>
    private const int RetryDelay = 100;

    /// <summary>Milliseconds before the copier tries to fetch again while the leader cannot propose.</summary>
    private const int ProposalDelay = 5;

    /// <summary>Milliseconds between two attempts to save transactions.</summary>
    private const int SaveDelay = 5_000;

    /// <summary>Milliseconds between requests for the position of the active ensemble.</summary>
    private const int PositionInterval = 250;

    /// <summary>The maximum number of tracked positions that the standby has not reached yet. Beyond that, the standby is so far behind that newer positions add no information.</summary>
    private const int MaxPositions = 1_000;

    /// <summary>The number of lost responses without progress after which a copy of the state is abandoned.</summary>
    private const int MaxLostSlices = 100;

    /// <summary>The maximum number of state slices in flight, 4 MiB in total.</summary>
    private const int SliceWindow = 16;

    /// <summary>Milliseconds without any part of a transaction for an inexact copy, until it is abandoned.</summary>
    private const int MaxStagedStandstill = 20_000;

    private readonly Queue<(Zxid Zxid, Now AskedAt)> _positions = new();
    private readonly Dictionary<int, StandbyAnswer.Slice> _early = [];
    private readonly Queue<int> _postponed = new();
    private readonly Queue<(Txn Txn, long At)> _received = new();
    private readonly TransactionFetcher _fetcher = new(rangeBytes);
    private TransactionRecordTable? _records;
    private Zxid _committedAtAnswer;
    private Zxid _lastReceived;
    private Zxid _cleared;
    private long _awaitTicket;
    private Now _now;
    private List<Effect> _effects = [];
    private StandbyRecord? _record;
    private int _generation;
    private int _server;
    private long _notBefore;
    private long _nextPosition;
    private (long Id, int Requested, int Taken)? _copy;
    private StagedCopy? _staged;
    private long _stagedUntil;
    private long _aloneTicket;
    private Zxid _saved;
    private int _lostSlices;
    private int _copyAttempts;
    private bool _isConnected;
    private long _delay = -1;

    /// <summary>The latest time, in monotonic ms, such that the standby has all writes that the active ensemble acknowledged before it; null if unknown.</summary>
    public long? CompleteAt { get; private set; }

    /// <summary>The last measured replication lag: the time in ms from a position request until the standby had all writes acknowledged before that request; −1 if unknown.</summary>
    /// <remarks>A position that is not reached for longer counts too, so the lag of a stalled copy grows.</remarks>
    public long Delay => _delay >= 0 && _positions.TryPeek(out var oldest)
        ? Math.Max(_delay, _now.Monotonic - oldest.AskedAt.Monotonic)
        : _delay;

    /// <summary>Monotonic ms of the last response; null before the first.</summary>
    public long? ContactAt { get; private set; }

    /// <summary>Monotonic ms at which a part of a large response has last arrived; null before the first.</summary>
    public long? ReceivingAt { get; private set; }

    /// <summary>The last transaction that the active ensemble has reported as committed.</summary>
    public Zxid RemoteCommitted { get; private set; }

    /// <summary>Why copying has stopped for now; empty if no problem exists.</summary>
    public string Problem { get; private set; } = string.Empty;

    /// <summary>See <see cref="CopyAges.IsAbandoned"/>; null until a response shows it.</summary>
    public bool? IsAbandoned { get; private set; }

    /// <summary>Why this server must step down; null if it need not.</summary>
    public EpochDemand? Demand { get; private set; }

    /// <summary>
    /// See <see cref="CopyAges.CopiedAt"/>. It is also set when a wait for another tree is abandoned (<see cref="DependencyResult.Abandoned"/>).
    /// </summary>
    public long? CopiedAt { get; private set; }

    /// <summary>See <see cref="CopyAges.PassedAt"/>.</summary>
    public long? PassedAt { get; private set; }

    /// <summary>A generation reported by the other ensemble that is higher than the known generation; otherwise 0.</summary>
    public int HigherGeneration { get; private set; }

    /// <summary>Whether this leader has logged all transactions that were committed at the time of the last response.</summary>
    public bool IsCaughtUp => _committedAtAnswer > Zxid.Zero && _received.Count == 0 && peer.LastLogged >= _committedAtAnswer;

    /// <summary>Monotonic ms at which <see cref="Continue"/> is due.</summary>
    public long NextDeadline => IsCopyingState || _aloneTicket != 0
        ? long.MaxValue
        : _staged is { IsExact: true } ? _now.Monotonic + ProposalDelay
        : Math.Min(
            Math.Max(_fetcher.NextDeadline ?? _notBefore, _now.Monotonic + ProposalDelay),
            _positions.Count >= MaxPositions ? long.MaxValue : _nextPosition);

    private bool IsCopyingState => _copy is not null || Demand is not null;

    private Zxid LastReceived => _staged?.Last ?? (_received.Count > 0 ? _lastReceived : peer.LastLogged);

    /// <summary>Requests the missing transactions or state. Call it at the end of each step.</summary>
    /// <param name="record">The pair.</param>
    /// <param name="generation">The highest known generation.</param>
    /// <param name="isComplete">Whether all trees have a complete copy.</param>
    /// <param name="now">The time.</param>
    /// <param name="effects">Receives the effects.</param>
    public void Continue(StandbyRecord record, int generation, bool isComplete, Now now, List<Effect> effects)
    {
        (_record, _generation, _now, _effects) = (record, generation, now, effects);

        // The active ensemble may have removed a server.
        _server = IndexIn(record, _server);
        while (_copy is not null && _postponed.Count > 0 && !calls.IsReceiving)
        {
            AskForSlice(_postponed.Dequeue());
        }

        if (IsCopyingState || _aloneTicket != 0 || record.Remote.Servers.Count == 0)
        {
            return;
        }

        if (_staged is not null)
        {
            ContinueStaged(record, _staged);
            return;
        }

        if (record.NeedsCopy || (peer.LastLogged > Zxid.Zero && state.Standby?.Pair != record.Pair))
        {
            // This tree's data is not part of the other ensemble's history.
            _nextPosition = now.Monotonic + PositionInterval;
            if (now.Monotonic >= _notBefore && peer.CanPropose)
            {
                // A non-root tree may have received its copy before the root tree. Then, as in an empty tree, there are no transactions of its own to
                // save.
                var isCopy = state.Standby is { NeedsCopy: false } copied && copied.Pair == record.Pair;
                Replace(isCopy || !state.HasNodes ? peer.LastLogged : Zxid.Zero);
            }

            return;
        }

        while (_isConnected && _positions.TryPeek(out var reached) && reached.Zxid <= peer.LastCommitted)
        {
            CompleteAt = Math.Max(CompleteAt ?? 0, _positions.Dequeue().AskedAt.Monotonic);
            _delay = now.Monotonic - reached.AskedAt.Monotonic;
        }

        if (_positions.Count < MaxPositions && now.Monotonic >= _nextPosition)
        {
            _nextPosition = now.Monotonic + PositionInterval;
            var server = _server;
            calls.Ask(server, new StandbyQuestion.Position(record.Pair, generation), now.Monotonic, answer => OnPosition(answer, server, now));
        }

        if (now.Monotonic >= _notBefore && peer.CanPropose)
        {
            Fetch(record, isComplete);
        }
    }

    private static int IndexIn(StandbyRecord record, int server) =>
        server == RemoteCalls.UnlistedIndex ? server : server % Math.Max(1, record.Remote.Servers.Count);

    private void ContinueStaged(StandbyRecord record, StagedCopy staged)
    {
        KeepContact(staged);
        if (!staged.IsExact && _now.Monotonic >= _notBefore)
        {
            Fetch(record, isComplete: false);
        }
    }

    /// <summary>The other ensemble keeps its log and an unfinished copy only while it receives requests.</summary>
    private void KeepContact(StagedCopy? staged)
    {
        if (_now.Monotonic >= _nextPosition)
        {
            _nextPosition = _now.Monotonic + PositionInterval;
            calls.Ask(_server, new StandbyQuestion.Position(_record!.Pair, _generation), _now.Monotonic, answer =>
                ContactAt = answer is StandbyAnswer.Reached && staged?.IsExact != true ? _now.Monotonic : ContactAt);
        }
    }

    /// <summary>Handles a part of a large response.</summary>
    /// <param name="range">The requested transactions; null for a slice.</param>
    private void OnReceiving(TransactionFetcher.Range? range)
    {
        ReceivingAt = _now.Monotonic;
        if (range is not null && _fetcher.IsPending(range))
        {
            TransactionFetcher.OnReceiving(range, _now.Monotonic);
            (_stagedUntil, Problem) = (_now.Monotonic + MaxStagedStandstill, string.Empty);
        }

        if (_copy is not null || _positions.Count >= MaxPositions)
        {
            // No other request is sent until this response is complete.
            KeepContact(_staged);
        }
    }

    /// <summary>Requests transactions. A request without a response is retried over another connection, then on another server. The first response is used.</summary>
    private void Fetch(StandbyRecord record, bool isComplete)
    {
        // The log that a copy will replace may belong to another history.
        var committed = _staged is null ? peer.LastCommitted : Zxid.Zero;
        foreach (var range in _fetcher.Plan(LastReceived, RemoteCommitted, _now.Monotonic, ContactAt))
        {
            _server = IndexIn(record, _server + (range.Attempts > 2 ? 1 : 0));
            calls.Ask(
                _server,
                new StandbyQuestion.Fetch(
                    record.Pair, _generation, range.After, committed, isComplete, rangeBytes, range.MaxTxns),
                _now.Monotonic,
                answer => OnFetched(answer, range),
                () => OnReceiving(range));
        }
    }

    /// <summary>Sets the current time and the effect list for the responses that arrive in this step.</summary>
    public void Begin(Now now, List<Effect> effects) => (_now, _effects) = (now, effects);

    /// <summary>Proposes received transactions that had to wait, or stores the next part of a copy.</summary>
    public void ContinueProposing()
    {
        if (IsCopyingState)
        {
            return;
        }

        if (_staged is null)
        {
            Propose();
        }
        else if (_staged.IsExact)
        {
            Store(_staged);
        }
        else if (_now.Monotonic > _stagedUntil)
        {
            AbandonCopy();
        }
    }

    /// <summary>Handles the end of the wait for records of other trees.</summary>
    public void OnTransactionsReached(long ticket, DependencyResult result)
    {
        if (ticket == _awaitTicket && _received.TryPeek(out var next))
        {
            // An abandoned wait counts as a full copy of the tree. So no further transaction waits until all trees have caught up (see
            // DependencyWait.AreConsistent).
            CopiedAt = result == DependencyResult.Abandoned ? _now.Monotonic : CopiedAt;
            PassedAt = result == DependencyResult.Reached ? PassedAt : _now.Monotonic;
            (_awaitTicket, _cleared) = (0, next.Txn.Zxid);
        }
    }

    /// <summary>Handles the result of saving the transactions that exist only in this ensemble.</summary>
    public void OnAloneSaved(long ticket, string? problem)
    {
        if (ticket != _aloneTicket)
        {
            return;
        }

        _aloneTicket = 0;
        if (problem is null)
        {
            _saved = peer.LastLogged;
            BeginCopy();
        }
        else
        {
            Problem = problem;
            _notBefore = _now.Monotonic + SaveDelay;
        }
    }

    private void OnPosition(StandbyAnswer? answer, int server, Now askedAt)
    {
        if (answer is StandbyAnswer.Reached(var zxid))
        {
            ContactAt = _now.Monotonic;
            _positions.Enqueue((zxid, askedAt));
        }
        else if (_awaitTicket != 0 && server == _server && (answer is not null || !calls.IsReceiving))
        {
            // While a transaction waits for another tree, the copier may be unable to fetch more. The wait ends only if the active ensemble responds, so the position requests must find its new leader.
            ChooseServer(answer);
        }
    }

    private void OnFetched(StandbyAnswer? answer, TransactionFetcher.Range range)
    {
        if (IsCopyingState || _aloneTicket != 0 || !_fetcher.IsPending(range))
        {
            // Another response arrived first, or fetching has restarted from another zxid.
            return;
        }

        switch (answer)
        {
            case StandbyAnswer.Transactions transactions when _staged is not null:
                Stage(_staged, transactions, range);
                break;
            case StandbyAnswer.Diverged when _staged is not null:
                AbandonCopy();
                break;
            case StandbyAnswer.Transactions transactions:
                Receive(transactions, range);
                break;
            case StandbyAnswer.Diverged when range.After != peer.LastLogged || _received.Count > 0:
                _fetcher.Reset();
                break;
            case StandbyAnswer.Diverged(var forks, var isUnknown):
                ContactAt = _now.Monotonic;
                _fetcher.Reset();
                _committedAtAnswer = Zxid.Zero;
                _isConnected = false;

                // If no promotion explains the divergence, all transactions are saved.
                var fork = StandbyRecord.FindFork(state.Standby?.Forks ?? [], forks) ?? (isUnknown ? Zxid.Zero : (Zxid?)null);
                Replace(fork ?? peer.LastLogged);
                break;
            case null when calls.IsReceiving:
                // A reset would discard the large response that is arriving. This range is retried after its timeout.
                break;
            case StandbyAnswer.Refused when calls.IsReceiving:
                // The same, but the retry must go to the leader that the refusal names.
                range.Attempts = 1;
                OnRefused(answer);
                break;
            default:
                _fetcher.Reset();
                OnRefused(answer);
                break;
        }
    }

    private void OnRefused(StandbyAnswer? answer)
    {
        _notBefore = _now.Monotonic + RetryDelay;
        if (answer is StandbyAnswer.Refused { Kind: RefusalKind.NotInPair })
        {
            IsAbandoned = true;
            Problem = $"{_record!.Remote.Name} does not know this pair: "
                + "if it has left, run 'gk standby detach --closed'. If it has lost its data, stop it and promote";
        }
        else if (answer is StandbyAnswer.Refused refused)
        {
            Problem = refused.Reason;
            HigherGeneration = refused.Generation > _generation ? refused.Generation : HigherGeneration;
        }
        else
        {
            var isUnlisted = _server == RemoteCalls.UnlistedIndex;
            Problem = $"{(isUnlisted ? calls.Unlisted : _record!.Remote.Servers[_server])?.Address} does not answer";
        }

        ChooseServer(answer);
    }

    /// <summary>Directs further requests to the leader that a refusal names, or else to the next server.</summary>
    private void ChooseServer(StandbyAnswer? answer)
    {
        var servers = _record!.Remote.Servers;
        var leader = -1;
        for (var i = 0; i < servers.Count && answer is StandbyAnswer.Refused { Leader: { } named }; i++)
        {
            leader = servers[i].Id == named ? i : leader;
        }

        if (leader < 0 && answer is StandbyAnswer.Refused { Leader: { } added } && TryChooseUnlisted(added))
        {
            return;
        }

        // An unlisted server that does not answer may have another address by now.
        calls.Unlisted = answer is null && _server == RemoteCalls.UnlistedIndex ? null : calls.Unlisted;
        _server = leader >= 0 ? leader : (_server + 1) % servers.Count;
    }

    /// <summary>Chooses a leader that the record lacks. If its address is unknown, this asks for it instead.</summary>
    private bool TryChooseUnlisted(ServerId leader)
    {
        if (calls.Unlisted?.Id == leader)
        {
            _server = RemoteCalls.UnlistedIndex;
            return true;
        }

        calls.Ask(_server, new StandbyQuestion.FindServer(_record!.Pair, _generation, leader), _now.Monotonic, answer =>
            calls.Unlisted = answer is StandbyAnswer.Found(var address) ? new(leader, address) : calls.Unlisted);
        return false;
    }

    private void Receive(StandbyAnswer.Transactions answer, TransactionFetcher.Range range)
    {
        ContactAt = _now.Monotonic;
        Problem = string.Empty;
        IsAbandoned = false;
        _isConnected = true;
        RemoteCommitted = answer.Committed > RemoteCommitted ? answer.Committed : RemoteCommitted;
        _committedAtAnswer = answer.Committed > _committedAtAnswer ? answer.Committed : _committedAtAnswer;
        var last = LastReceived;
        foreach (var txn in _fetcher.Take(range, answer.Txns, last, _now.Monotonic))
        {
            if (!last.IsDirectlyBefore(txn.Zxid))
            {
                Fail($"the other ensemble has sent transaction {txn.Zxid} after {last}");
                return;
            }

            last = _lastReceived = txn.Zxid;
            _received.Enqueue((txn, _now.Monotonic));
        }

        Propose();
    }

    /// <summary>Proposes the received transactions, until one must wait.</summary>
    private void Propose()
    {
        while (_awaitTicket == 0 && peer.CanPropose && _received.TryPeek(out var next))
        {
            var txn = next.Txn;
            if (txn.Zxid.Epoch >= peer.AcceptedEpoch)
            {
                // An equal epoch could log it. But after a switch this leader serves in its epoch, and would allocate
                // the ids of the other ensemble's transactions again.
                StepDownForEpoch(txn.Zxid.Epoch);
                return;
            }

            try
            {
                if (TransactionDependencies.IsCommitRecord(txn))
                {
                    // Track the records in a separate copy, because the replica's state lacks the proposals that are not committed yet.
                    _records ??= state.TransactionRecordTable.Copy();
                    if (txn.Zxid > _cleared
                        && TransactionDependencies.Of(pair.Tree, txn, _records) is { Count: > 0 } dependencies)
                    {
                        _awaitTicket = calls.NewTicket();
                        _effects.Add(new ReplicaEffect.AwaitTransactions(_awaitTicket, dependencies, next.At));
                        return;
                    }

                    TransactionDependencies.Apply(txn, _records);
                }

                peer.ProposeCopied(StandbyTranslation.Of(txn));
                _fetcher.Release(_received.Dequeue().Txn);
            }
            catch (FormatException e)
            {
                Fail($"transaction {txn.Zxid} cannot be read: {e.Message}");
                return;
            }
        }
    }

    private void Fail(string problem)
    {
        Problem = problem;
        DiscardReceived();
        _notBefore = _now.Monotonic + RetryDelay;
    }

    /// <summary>Discards the received transactions that are not proposed yet, and cancels the first transaction's wait for other trees.</summary>
    private void DiscardReceived()
    {
        _received.Clear();
        _fetcher.Restart();
        _awaitTicket = 0;
    }

    private void StepDownForEpoch(Epoch epoch) => Demand =
        new(epoch.Next(), $"the other ensemble is in epoch {epoch}: a later epoch is needed to log its transactions");

    /// <summary>Saves the transactions that exist only in this ensemble, then replaces this tree with a copy from the other ensemble.</summary>
    /// <param name="last">The last transaction that both ensembles have.</param>
    private void Replace(Zxid last)
    {
        if (last < peer.LastLogged && _saved < peer.LastLogged)
        {
            _aloneTicket = calls.NewTicket();
            _effects.Add(new ReplicaEffect.SaveAlone(_aloneTicket, last, peer.LastLogged));
        }
        else
        {
            BeginCopy();
        }
    }

    private void BeginCopy()
    {
        DiscardReceived();
        _copy = (0, 1, 0);
        _copyAttempts++;
        _lostSlices = 0;
        _early.Clear();
        _postponed.Clear();
        AskForSlice(0);
    }

    private void AskForSlice(int index)
    {
        var attempt = _copyAttempts;
        calls.Ask(
            _server,
            new StandbyQuestion.Copy(_record!.Pair, _generation, _copy!.Value.Id, index, peer.LastLogged),
            _now.Monotonic,
            answer => OnSlice(answer, attempt, index),
            () => OnReceiving(null));
    }

    private void OnSlice(StandbyAnswer? answer, int attempt, int index)
    {
        // The id does not identify a late slice of an earlier attempt, because each leader numbers its copies from 1.
        if (_copy is not { } copy || attempt != _copyAttempts)
        {
            return;
        }

        if (answer is null && copy.Id != 0 && calls.IsReceiving)
        {
            // The other server may have no memory for this slice until it has sent the others.
            _postponed.Enqueue(index);
            return;
        }

        if (answer is null && copy.Id != 0 && ++_lostSlices <= MaxLostSlices)
        {
            AskForSlice(index);
            return;
        }

        if (answer is StandbyAnswer.Slice { IsLast: true } last && last.Index < index)
        {
            // The copy ends before this slice.
            return;
        }

        if (answer is not StandbyAnswer.Slice slice || (copy.Id != 0 && slice.CopyId != copy.Id) || slice.Index != index || (copy.Id == 0 && slice.Zxid <= peer.LastLogged))
        {
            AbandonCopy();
            OnRefused(answer);
            return;
        }

        ContactAt = _now.Monotonic;
        _early[index] = slice;
        if (copy.Id == 0)
        {
            if (slice.Zxid.Epoch > peer.AcceptedEpoch)
            {
                _copy = null;
                StepDownForEpoch(slice.Zxid.Epoch);
                return;
            }

            copy.Id = slice.CopyId;
            peer.BeginCopiedState(_effects);
            _staged = new StagedCopy();
            foreach (var own in StandbyTranslation.OwnSlices(state))
            {
                _staged.AddSlice(own);
            }
        }

        Take(copy);
    }

    private void Take((long Id, int Requested, int Taken) copy)
    {
        try
        {
            while (_early.Remove(copy.Taken, out var next))
            {
                copy.Taken++;
                _lostSlices = 0;
                if (StandbyTranslation.Of(next.Data) is { } data)
                {
                    _staged!.AddSlice(data);
                }

                if (next.IsLast)
                {
                    (_copy, _stagedUntil) = (null, _now.Monotonic + MaxStagedStandstill);
                    _staged!.EndSlices(next.Zxid);
                    return;
                }
            }
        }
        catch (FormatException e)
        {
            AbandonCopy();
            Fail("the state of the other ensemble cannot be read: " + e.Message);
            return;
        }

        _copy = copy;
        while (copy.Requested < copy.Taken + SliceWindow)
        {
            _copy = copy = copy with { Requested = copy.Requested + 1 };
            AskForSlice(copy.Requested - 1);
        }
    }

    /// <summary>Applies transactions to the copy until it is exact. Later ones are requested again.</summary>
    private void Stage(StagedCopy staged, StandbyAnswer.Transactions answer, TransactionFetcher.Range range)
    {
        (ContactAt, Problem) = (_now.Monotonic, string.Empty);
        RemoteCommitted = answer.Committed > RemoteCommitted ? answer.Committed : RemoteCommitted;
        try
        {
            foreach (var txn in _fetcher.Take(range, answer.Txns, staged.Last, _now.Monotonic))
            {
                staged.Apply(StandbyTranslation.Of(txn));
                _fetcher.Release(txn);
                _stagedUntil = _now.Monotonic + MaxStagedStandstill;
                if (staged.IsExact)
                {
                    _fetcher.Restart();
                    return;
                }
            }
        }
        catch (FormatException e)
        {
            AbandonCopy();
            Fail("the writes during the copy of the other ensemble cannot be read: " + e.Message);
        }
    }

    private void Store(StagedCopy staged)
    {
        if (staged.Last.Epoch > peer.AcceptedEpoch)
        {
            StepDownForEpoch(staged.Last.Epoch);
        }
        else if (staged.Last <= peer.LastProposed)
        {
            AbandonCopy();
        }
        else if (staged.Store(peer, state, _effects))
        {
            (_staged, CopiedAt) = (null, _now.Monotonic);
            Demand = new(
                peer.CurrentEpoch.Next(),
                "this server has copied the state of the other ensemble, and will send it to the other servers "
                + "as their next leader");
        }
    }

    private void AbandonCopy()
    {
        (_copy, _staged) = (null, null);
        _fetcher.Restart();
        peer.AbandonCopiedState(_effects);
    }
}

/// <summary>Translates the ensemble-specific parts of a copied history: the list of servers, and the ensemble's side of the pair.</summary>
internal static class StandbyTranslation
{
    /// <summary>Translates a transaction.</summary>
    /// <exception cref="FormatException">The payload is malformed.</exception>
    public static Txn Of(Txn txn)
    {
        var reader = new TxnReader(Membership.ChangeOf(txn));
        var header = reader.Header;
        if (txn.Kind != TxnKind.Reconfiguration && header.Type != OpCode.StandbyChange)
        {
            return txn;
        }

        var record = header.Type == OpCode.StandbyChange && reader.MoveNext(out var change) ? StandbyRecord.Decode(change.Data) : null;
        return txn with { Kind = TxnKind.Application, Payload = record is null ? Nothing(header.Time) : Encode(record with { IsSecond = !record.IsSecond }, header.Time) };
    }

    /// <summary>Translates a slice of a state; null if it is omitted.</summary>
    /// <exception cref="FormatException">The slice is malformed.</exception>
    public static ReadOnlyMemory<byte>? Of(ReadOnlyMemory<byte> slice)
    {
        if (slice.IsEmpty)
        {
            throw new FormatException("an empty slice of a state");
        }

        if (slice.Span[0] == ReplicaStateReader.MembershipSection)
        {
            return null;
        }

        if (slice.Span[0] != ReplicaStateReader.StandbySection)
        {
            return slice;
        }

        var (record, sessionKey) = ReplicaStateReader.ReadStandby(slice.Span);
        var translated = new ArrayBufferWriter<byte>();
        ReplicaStateReader.WriteStandby(translated, record is null ? null : record with { IsSecond = !record.IsSecond }, sessionKey.Span);
        return translated.WrittenMemory;
    }

    /// <summary>The slices of this ensemble's own state that a copy does not replace.</summary>
    public static IEnumerable<ReadOnlyMemory<byte>> OwnSlices(ReplicaState state)
    {
        if (state.LatestMembership is not null)
        {
            var own = new ArrayBufferWriter<byte>();
            ReplicaStateReader.WriteMembership(own, state.CommittedMembership, state.LatestMembership);
            yield return own.WrittenMemory;
        }
    }

    /// <summary>Encodes the transaction that replaces the record.</summary>
    /// <param name="record">The record; null ends the pair.</param>
    /// <param name="time">The wall-clock time.</param>
    public static byte[] Encode(StandbyRecord? record, long time)
    {
        var bytes = new ArrayBufferWriter<byte>();
        StandbyRecord.Encode(bytes, record);
        var output = new ArrayBufferWriter<byte>(bytes.WrittenCount + 32);
        var writer = new TxnWriter(output);
        writer.Begin(new TxnHeader(0, 0, time, OpCode.StandbyChange));
        writer.StandbyChange(bytes.WrittenSpan);
        writer.End();
        return output.WrittenSpan.ToArray();
    }

    /// <summary>Returns the highest generation of the standby records in the given transactions; 0 if they contain no record.</summary>
    public static int LastGenerationOf(IEnumerable<Txn> txns)
    {
        var generation = 0;
        foreach (var txn in txns)
        {
            generation = Math.Max(generation, RecordOf(txn)?.Generation ?? 0);
        }

        return generation;
    }

    /// <summary>Returns the standby record that a transaction stores, or null.</summary>
    /// <exception cref="FormatException">The payload is malformed.</exception>
    public static StandbyRecord? RecordOf(Txn txn)
    {
        var reader = new TxnReader(Membership.ChangeOf(txn));
        return reader.Header.Type == OpCode.StandbyChange && reader.MoveNext(out var change)
            ? StandbyRecord.Decode(change.Data)
            : null;
    }

    /// <summary>Creates an empty transaction, which replaces a transaction that applies only to the other ensemble.</summary>
    private static byte[] Nothing(long time)
    {
        var output = new ArrayBufferWriter<byte>(32);
        var writer = new TxnWriter(output);
        writer.Begin(new TxnHeader(0, 0, time, OpCode.Multi));
        writer.End();
        return output.WrittenSpan.ToArray();
    }
}
