namespace GrainKeeper.Core.AtomicCommit.Grains;

/// <summary>
/// The grain's side of atomic commit, for one activation. It claims the participant at the leader of the log tree,
/// then reads its state, and takes the locks of the prepared transactions. Only then is it valid: it votes, carries out
/// decisions and answers reads, until another claim or another leadership replaces its claim.
/// </summary>
/// <remarks>
/// The leader accepts only votes under the last claim, and the storage's ETag rejects writes that are based on an old
/// state. Each claim has a new id, so a replaced claim never becomes valid again.
/// <para>A read renews the claim behind a barrier, and waits for the transactions that the answer lists as prepared. A
/// withdrawn vote may still be listed there. If the leader asks for it again, the activation claims again, and so does
/// not repeat it. A manual decision does not change a grain that has already finished the transaction.</para>
/// <para>Outside a pair, a typed grain votes on the next transaction while it stores a commit. That vote names its
/// predecessor, so another activation applies both in order. The ETag does not protect it yet, so an activation stores
/// a commit only under the leader's present claim.</para>
/// </remarks>
/// <param name="name">The participant, for messages.</param>
/// <param name="state">The grain.</param>
/// <param name="callTimeout">The time for which a leader waits for a call, besides the lock wait.</param>
internal sealed class ParticipantActivation(string name, IParticipantState state, int callTimeout)
{
    /// <summary>The maximum duration of a read in milliseconds.</summary>
    public const int ReadTimeout = 10_000;

    /// <summary>The activation ends if its storage does not answer for this many milliseconds.</summary>
    public const int StorageTimeout = 60_000;

    /// <summary>A locked grain renews its claim at this interval, to find locks that no leader will release.</summary>
    public const int RenewalInterval = 1_000;

    /// <summary>The maximum number of waiting calls of each kind.</summary>
    public const int MaxWaiting = 10_000;

    private const int ClaimPause = 50;
    private const int MaxAborted = 256;
    private const long Never = long.MaxValue;

    private static readonly byte[] ReadOnlyMarker = "\0GrainKeeper: read only\0"u8.ToArray();

    private readonly List<HeldVote> _held = [];
    private readonly LinkedList<Waiting> _prepares = [];
    private readonly LinkedList<Waiting> _finishes = [];
    private readonly LinkedList<Waiting> _reads = [];

    /// <summary>Aborts since the claim was sent. They may overtake its answer, or their own Prepare.</summary>
    private readonly Queue<(string Id, long Epoch)> _aborted = new();

    private List<ActivationEffect> _effects = [];
    private long _now;
    private Phase _phase;
    private bool _isDeactivating;
    private Guid _claim;
    private ClaimAnswer _grant = new(ClaimStatus.Unavailable);
    private ClaimRequest? _asking;
    private ActivationEffect.Store? _storing;
    private string _problem = string.Empty;

    // While a commit is being stored: whether any activation would store the same, and whether the memory has it.
    private bool _isReproducible;
    private bool _isChanged;

    // Claims and renewals are numbered. An answer is up to date for the calls that arrived before its request.
    private long _lastAsked;
    private long _lastGranted;
    private long _lastClaimed;
    private long _asksFrom = long.MinValue;
    private long _renewsAt = Never;
    private long _storageDeadline = Never;

    private enum Phase
    {
        Unclaimed,
        Loading,
        Valid,
        Ended,
    }

    /// <summary>The transaction that has locked the grain, or null.</summary>
    public string? Holder => _held.Count > 0 ? _held[0].Id : null;

    /// <summary>The monotonic time of the next tick; <see cref="long.MaxValue"/> for none.</summary>
    public long NextDeadline { get; private set; } = Never;

    private FinishedTransactions Finished => new(state.Finished);

    private bool HasCalls => _prepares.Count + _finishes.Count + _reads.Count > 0;

    private bool IsReady => _phase == Phase.Valid && _storing is null;

    /// <summary>Handles an input at a monotonic time, and appends the effects.</summary>
    public void Step(ActivationInput input, long now, List<ActivationEffect> effects)
    {
        (_now, _effects) = (now, effects);
        switch (input)
        {
            case ActivationInput.Call call:
                OnCall(call);
                break;
            case not null when _phase == Phase.Ended:
                break;
            case ActivationInput.ClaimAnswered answered:
                OnClaimAnswered(answered.Answer);
                break;
            case ActivationInput.StorageAnswered answered:
                OnStorageAnswered(answered.Problem);
                break;
            case ActivationInput.Changed:
                _isChanged = true;
                break;
            case ActivationInput.Deactivating:
                _isDeactivating = true;
                break;
            case ActivationInput.End end:
                End(end.Reason);
                break;
            default:
                OnTick();
                break;
        }

        if (_phase != Phase.Ended)
        {
            AnswerReads();
            CarryOutDecisions();
            Vote();
            VoteDuringWrite();
            AskLeader();
            if (_isDeactivating && IsReady && _asking is null && _held.Count > 0)
            {
                FailAll($"{name} is being deactivated while {Holder} has locked it: try again", NoCause.Conflict);
            }
        }
    }

    // 3PC and Paxos Commit log a ReadOnly vote like a Yes, and a user's own redo data may be empty.
    private static bool IsReadOnly(ReadOnlyMemory<byte> redo) => redo.Span.SequenceEqual(ReadOnlyMarker);

    private void OnCall(ActivationInput.Call call)
    {
        switch (call)
        {
            case ActivationInput.Finish { Decision: Decision.Commit } commit when IsReadOnly(commit.Data):
                _effects.Add(new ActivationEffect.Answer(call));
                break;
            case ActivationInput.Finish { Decision: Decision.Abort, Data.IsEmpty: true } abort:
                Release(abort);
                _effects.Add(new ActivationEffect.Answer(call));
                break;
            case ActivationInput.Finish:
                Enqueue(_finishes, call, callTimeout, Never);
                break;
            case ActivationInput.Prepare prepare:
                Enqueue(_prepares, call, prepare.LockWait + callTimeout, _now + prepare.LockWait);
                break;
            default:
                Enqueue(_reads, call, ReadTimeout, Never);
                break;
        }
    }

    private void Enqueue(LinkedList<Waiting> calls, ActivationInput.Call call, int timeout, long lockDeadline)
    {
        if (_phase == Phase.Ended)
        {
            Fail(call, _problem);
        }
        else if (calls.Count >= MaxWaiting)
        {
            Fail(call, $"{MaxWaiting} calls wait for {name}, which is the maximum: try again later");
        }
        else
        {
            calls.AddLast(new Waiting(call, _lastAsked, _now + timeout, lockDeadline));
            WakeAt(Math.Min(_now + timeout, lockDeadline));
        }
    }

    private void Release(ActivationInput.Finish abort)
    {
        if (!abort.IsWithdrawal)
        {
            _aborted.Enqueue((abort.Id, abort.Epoch));
        }

        if (_aborted.Count > MaxAborted)
        {
            _aborted.Dequeue();
        }

        // The successor of a replaced leader may have prepared the same transaction.
        if (abort.Epoch == _grant.Epoch)
        {
            _held.RemoveAll(held => held.Id == abort.Id);
        }

        FailWhere(_prepares, w =>
            w.Call is ActivationInput.Prepare p && (p.Id, p.Epoch) == (abort.Id, abort.Epoch) ? "aborted" : null);
    }

    private void AskLeader()
    {
        if (_asking is not null || _phase == Phase.Loading || (_phase == Phase.Unclaimed && _storing is not null))
        {
            return;
        }

        var isNew = _phase == Phase.Unclaimed;
        var needsBarrier = _reads.Last is { } read && (isNew || !IsConfirmed(read.Value));
        var hasNewDecision = _finishes.Last is { } finish && !IsConfirmed(finish.Value);
        var isNeeded = isNew ? HasCalls : needsBarrier || (IsReady && (hasNewDecision
            || (_prepares.First is { } first && !MayVote(first.Value))));
        var due = Math.Max(_asksFrom, isNeeded ? _now : _held.Count > 0 ? _renewsAt : Never);
        if (due > _now)
        {
            WakeAt(due);
            return;
        }

        if (isNew)
        {
            _claim = state.CreateClaim();
            _aborted.Clear();
        }

        (_lastAsked, _renewsAt) = (_lastAsked + 1, _now + RenewalInterval);
        _asking = new(_claim, isNew ? ClaimKind.New : ClaimKind.Renewal, _held.ConvertAll(h => h.Id), needsBarrier);
        _effects.Add(new ActivationEffect.SendClaim(_asking));
    }

    private void OnClaimAnswered(ClaimAnswer answer)
    {
        var isNew = _asking!.Kind == ClaimKind.New;
        (_asking, _problem) = (null, answer.Reason);
        if (answer.Status == ClaimStatus.Unavailable)
        {
            _asksFrom = _now + ClaimPause;
        }
        else if (isNew && answer.Status != ClaimStatus.Granted)
        {
            FailAll($"{name} cannot be claimed: {answer.Reason}");
        }
        else if (isNew)
        {
            // Other activations may have changed the state until the leader granted this claim.
            (_grant, _lastGranted, _lastClaimed, _phase) = (answer, _lastAsked, _lastAsked, Phase.Loading);
            UseStorage(new ActivationEffect.Load());
        }
        else if (answer.Status != ClaimStatus.Granted || answer.Epoch != _grant.Epoch)
        {
            DropClaim();
            if (!HasCalls)
            {
                End($"another activation or leader has replaced the claim of {name}: try again");
            }
        }
        else if (answer.Finished.Any(id => FindHeld(id) is not null))
        {
            // The transaction may have been prepared again since this answer. A new claim settles that.
            DropClaim();
        }
        else
        {
            (_grant, _lastGranted) = (answer, _lastAsked);
        }
    }

    private void DropClaim()
    {
        _phase = Phase.Unclaimed;
        _held.Clear();
    }

    private void UseStorage(ActivationEffect effect)
    {
        _storing = effect as ActivationEffect.Store;
        WakeAt(_storageDeadline = _now + StorageTimeout);
        _effects.Add(effect);
    }

    private void OnStorageAnswered(string? problem)
    {
        var stored = _storing;
        (_storing, _storageDeadline, _isReproducible, _isChanged) = (null, Never, false, false);
        if (problem is not null)
        {
            // The state in memory may differ from the stored one. The leader repeats decisions at the next activation.
            End($"{name} could not {(stored is null ? "read" : "change")} its state: {problem}");
        }
        else if (stored is null)
        {
            _phase = Phase.Valid;
            _held.AddRange(_grant.Prepared.Where(
                p => !IsReadOnly(p.Redo) && !Finished.Covers(p.Id) && !_aborted.Contains((p.Id, _grant.Epoch)))
                .Select(p => p with { IsInherited = true }));
        }
        else if (stored.Change is { } change)
        {
            _held.RemoveAll(held => held.Id == change.Id);
        }
    }

    private void AnswerReads()
    {
        while (IsReady && _reads.First?.Value is { } read && IsConfirmed(read))
        {
            // A transaction has its vote in the log before it commits, so the leader has listed it.
            read.Awaited ??= _grant.Prepared;
            if (read.Awaited.Any(p => FindHeld(p.Id) is not null))
            {
                return;
            }

            _reads.RemoveFirst();
            _effects.Add(new ActivationEffect.Answer(read.Call));
        }
    }

    private void CarryOutDecisions()
    {
        for (var node = _finishes.First; node is not null && IsReady;)
        {
            var (current, call) = (node, (ActivationInput.Finish)node.Value.Call);
            node = node.Next;
            var isCommit = call.Decision == Decision.Commit;
            var isHeld = FindHeld(call.Id) is not null && (isCommit || call.Epoch == _grant.Epoch);
            var isKnown = isHeld || Finished.Names(call.Id);

            // Another activation may have voted, and may have stored an exemption that this one has not read.
            if (!isKnown && !IsConfirmed(current.Value))
            {
                continue;
            }

            // Another activation may have replaced an inherited vote, so that its next state is outdated.
            if (isCommit && FindHeld(call.Id) is { IsInherited: true } && !IsConfirmed(current.Value))
            {
                continue;
            }

            // The valid vote may be that of another activation, on a state that the storage and its ETag still lack.
            if (isHeld && state.IsTyped && call.Claim != _claim && !IsConfirmed(current.Value))
            {
                continue;
            }

            if (AwaitsPredecessor(call.Id))
            {
                continue;
            }

            if (!isKnown && call.Epoch != _grant.Epoch)
            {
                Fail(call, DescribeOtherLeader(call.Epoch));
            }
            else if (!Finished.Includes(call.Id, call.Decision)
                && (isHeld || !isCommit || _grant.Prepared.Any(p => p.Id == call.Id)))
            {
                // The call stays in the queue, and finds its decision included after the write.
                Store(call, holdsOnlyLock: isHeld && _held.Count == 1);
                return;
            }
            else
            {
                _held.RemoveAll(held => held.Id == call.Id);
                _effects.Add(new ActivationEffect.Answer(call));
            }

            _finishes.Remove(current);
        }

        AnswerReads();
    }

    private void Store(ActivationInput.Finish call, bool holdsOnlyLock)
    {
        if (call.Decision == Decision.Abort)
        {
            Finished.AddUndone(call.Id);
        }
        else
        {
            Finished.Add(call.Id);
            if (holdsOnlyLock)
            {
                Finished.Compact();
            }
        }

        // No other activation can then store a higher watermark with this commit, which might cover the next vote.
        var vote = FindVote(call.Id);
        _isReproducible = state.IsTyped && holdsOnlyLock && StateChange.HasState(vote!.Undo.Span)
            && !vote.IsInherited;
        UseStorage(new ActivationEffect.Store(call, vote?.Undo ?? default));
    }

    private void Vote()
    {
        // A request for a vote that the claim has listed shows that it was withdrawn, and others may have voted since.
        if (IsReady && _held.Exists(held => held.IsInherited) && _prepares.Any(IsAskedAgain))
        {
            if (_asking is null)
            {
                DropClaim();
            }

            return;
        }

        while (IsReady && _prepares.First?.Value is { Call: ActivationInput.Prepare call } first && MayVote(first))
        {
            if (call.Epoch != _grant.Epoch)
            {
                Fail(call, DescribeOtherLeader(call.Epoch));
            }
            else if (_held.TrueForAll(h => h.Id == call.Id) && Finished.RemoveUndone(call.Id))
            {
                // The next vote of this transaction may have to be undone too.
                _held.Clear();
                UseStorage(new ActivationEffect.Store(null));
                return;
            }
            else if (FindHeld(call.Id) is { } held)
            {
                SendVote(call, new(TransactionVote.Yes, held.Redo, held.Undo));
            }
            else if (Finished.Names(call.Id) || _aborted.Contains((call.Id, call.Epoch)))
            {
                Fail(call, $"{call.Id} has ended");
            }
            else if (_held.Count > 0)
            {
                WakeAt(first.LockDeadline);
                return;
            }
            else if (Finished.Covers(call.Id))
            {
                Finished.Exempt(call.Id);
                UseStorage(new ActivationEffect.Store(null));
                return;
            }
            else if (!Validate(call))
            {
                // The call stays in the queue, and finds its vote after the write.
                UseStorage(new ActivationEffect.Store(null));
                return;
            }

            _prepares.RemoveFirst();
        }
    }

    /// <summary>Votes on a committed state that is being stored. If the write fails, the log has that state.</summary>
    private void VoteDuringWrite()
    {
        while (_isReproducible && _isChanged && _held is [var last] && last.Id == _storing!.Change!.Id
            && _prepares.First?.Value.Call is ActivationInput.Prepare call
            && (call.Claim, call.Epoch) == (_claim, _grant.Epoch) && state is { OrdersVotes: true, MustProveKey: false }
            && !Finished.Includes(call.Id, Decision.Abort) && !_aborted.Contains((call.Id, call.Epoch)))
        {
            Validate(call, predecessor: last.Id);
            _prepares.RemoveFirst();
        }
    }

    /// <summary>Returns false if the vote must wait for a write.</summary>
    private bool Validate(ActivationInput.Prepare call, string? predecessor = null)
    {
        var vote = state.Validate(call.Id, call.Operations);
        if (vote.Vote.Kind == VoteKind.Yes)
        {
            vote = predecessor is null ? vote : vote with { Undo = StateChange.After(predecessor, vote.Undo.Span) };
            _held.Add(new HeldVote(call.Id, vote.Redo, vote.Undo));
            _renewsAt = _now + RenewalInterval;
            if (state.MustProveKey)
            {
                return false;
            }
        }

        SendVote(call, vote.Vote.Kind == VoteKind.ReadOnly ? vote with { Redo = ReadOnlyMarker } : vote);
        return true;
    }

    private void SendVote(ActivationInput.Prepare call, TransactionInput.ResourcePrepared vote) =>
        _effects.Add(new ActivationEffect.Answer(call, null, vote with { Claim = _claim }));

    private void OnTick()
    {
        NextDeadline = _storageDeadline;
        if (_now >= _storageDeadline)
        {
            End($"the storage of {name} has not answered within {StorageTimeout} ms");
            return;
        }

        FailWhere(_prepares, FindConflict, NoCause.Conflict);
        FailWhere(_prepares, FindTimeout);
        FailWhere(_finishes, FindTimeout);
        FailWhere(_reads, FindTimeout);
    }

    private string? FindConflict(Waiting waiting) => _now >= waiting.LockDeadline
        && Holder is { } holder && waiting.Call is ActivationInput.Prepare prepare && prepare.Id != holder
        ? $"{prepare.Id} waits for {holder}, which has locked {name}"
        : null;

    /// <summary>Returns why a call has waited too long, or schedules its next deadline.</summary>
    private string? FindTimeout(Waiting waiting)
    {
        if (_now < waiting.Deadline)
        {
            WakeAt(_now < waiting.LockDeadline ? Math.Min(waiting.LockDeadline, waiting.Deadline) : waiting.Deadline);
            return null;
        }

        return _storageDeadline != Never ? $"the storage of {name} has not answered in time: try again"
            : IsConfirmed(waiting) && Holder is { } open ? $"{open} has locked {name}, and has not finished in time"
            : $"no leader has confirmed the claim of {name} in time: try again. {_problem}".TrimEnd();
    }

    private void End(string reason)
    {
        (_phase, _problem, NextDeadline) = (Phase.Ended, reason, Never);
        _held.Clear();
        _effects.Add(new ActivationEffect.Deactivate());
        FailAll(reason);
    }

    private void FailAll(string problem, NoCause cause = NoCause.Other)
    {
        FailWhere(_prepares, _ => problem, cause);
        FailWhere(_finishes, _ => problem);
        FailWhere(_reads, _ => problem);
    }

    private void FailWhere(LinkedList<Waiting> calls, Func<Waiting, string?> findProblem, NoCause cause = NoCause.Other)
    {
        for (var node = calls.First; node is not null;)
        {
            (var current, node) = (node, node.Next);
            if (findProblem(current.Value) is { } problem)
            {
                calls.Remove(current);
                Fail(current.Value.Call, problem, cause);
            }
        }
    }

    private void Fail(ActivationInput.Call call, string problem, NoCause cause = NoCause.Other)
    {
        var vote = TransactionVote.No(problem) with { Cause = cause };
        _effects.Add(call is ActivationInput.Prepare
            ? new ActivationEffect.Answer(call, null, new(vote, default, default))
            : new ActivationEffect.Answer(call, problem));
    }

    private string DescribeOtherLeader(long epoch) =>
        $"{name} was called by the leader of epoch {epoch}, but knows that of epoch {_grant.Epoch}: try again";

    private HeldVote? FindHeld(string id) => _held.Find(held => held.Id == id);

    private HeldVote? FindVote(string id) => FindHeld(id) ?? _grant.Prepared.FirstOrDefault(p => p.Id == id);

    private bool AwaitsPredecessor(string id) => state.IsTyped && FindVote(id) is { } vote
        && StateChange.FindPredecessor(vote.Undo.Span) is { } predecessor && FindHeld(predecessor) is not null;

    private bool IsAskedAgain(Waiting waiting) => waiting.AskedBefore >= _lastClaimed
        && FindHeld(((ActivationInput.Prepare)waiting.Call).Id) is { IsInherited: true };

    private bool IsConfirmed(Waiting waiting) => _lastGranted > waiting.AskedBefore;

    private bool MayVote(Waiting waiting) =>
        ((ActivationInput.Prepare)waiting.Call).Claim == _claim || IsConfirmed(waiting);

    private void WakeAt(long deadline) => NextDeadline = Math.Min(NextDeadline, deadline);

    private sealed record Waiting(ActivationInput.Call Call, long AskedBefore, long Deadline, long LockDeadline)
    {
        /// <summary>For a read: the transactions that may have committed before it.</summary>
        public IReadOnlyList<HeldVote>? Awaited { get; set; }
    }
}
