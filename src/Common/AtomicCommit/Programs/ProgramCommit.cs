using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// The commit that a program runs over its own databases, grains and services. Its record in the tree has an ephemeral
/// child <c>owner</c>. docs/inside/program-commit.md explains the rules:
/// <list type="number">
/// <item>The record names a database, and each changed state of a grain, before it is prepared.</item>
/// <item>Only the write that deletes <c>owner</c> decides, or delegates that to a last database whose open transaction
/// holds the marker. A branch votes only when it is prepared.</item>
/// <item>A participant commits only after that write. It rolls back only if no such write can follow. After a
/// delegation, the others wait for the outcome of the local commit, or for a probe.</item>
/// <item>A missing record or marker proves an abort only if nothing can have gone back in time.</item>
/// <item>Ordering participants commit last. The record and the barriers stay until all have finished.</item>
/// <item>A marker stays while any record of its transaction says <c>last</c>.</item>
/// </list>
/// </summary>
/// <param name="isPreparedByDriver">Whether a driver may prepare the participants before the commit begins.</param>
internal sealed class ProgramCommit(bool isPreparedByDriver)
{
    private CommitInput.Commit _request = new(Decider.Program, [], []);
    private IReadOnlyList<NamedStates> _states = [];
    private CommitInput.Recorded? _recorded;
    private DecidingWrite? _write;
    private CommitRounds? _rounds;
    private Delegation? _delegation;
    private IReadOnlyList<int> _versions = [];
    private bool _hasLastCommitted;
    private bool _mayBePrepared = isPreparedByDriver;
    private bool _isAbandoned;
    private bool _isLeftToWorkers;
    private Epoch _decidedIn;
    private long _decidedAt;

    public ProgramCommitState State { get; private set; }

    /// <summary>The outcome, once it is known. It never changes.</summary>
    public Decision? Outcome { get; private set; }

    /// <summary>Whether the outcome can no longer be read, because workers have deleted the record.</summary>
    public bool IsForgotten { get; private set; }

    /// <summary>
    /// In doubt: whether the last read has found no record that an operator could decide. A worker creates one only if
    /// a participant is still prepared.
    /// </summary>
    public bool MayStayInDoubt { get; private set; }

    /// <summary>In doubt: whether the record states an abort, although the last database has committed.</summary>
    public bool IsContradicted { get; private set; }

    /// <summary>Whether all participants of this program have committed.</summary>
    public bool HaveAllCommitted => _rounds?.HaveAllCommitted == true;

    /// <summary>Handles an input, and appends its effects. Only the last one may be a request.</summary>
    /// <param name="input">The input.</param>
    /// <param name="now">Milliseconds of a clock that continues while the machine is suspended.</param>
    /// <param name="effects">Receives the effects.</param>
    public void Step(CommitInput input, long now, List<CommitEffect> effects)
    {
        switch (State, input)
        {
            case (_, CommitInput.Abandon):
                Abandon(effects);
                break;
            case (ProgramCommitState.Working, CommitInput.Commit { HasMissedCall: true }):
            case (ProgramCommitState.Working, CommitInput.Commit { MisusesLast: true }):
                Abort(effects);
                break;
            case (ProgramCommitState.Working, CommitInput.Commit request):
                (_request, State) = (request, ProgramCommitState.Recording);
                var hasStates = request.Participants.Any(p => p.NamesStates);
                effects.Add(hasStates ? new CommitEffect.NameStates() : new CommitEffect.Record());
                break;
            case (ProgramCommitState.Recording, CommitInput.Named named):
                _states = named.States;
                effects.Add(new CommitEffect.Record { States = _states });
                break;
            case (ProgramCommitState.Recording, CommitInput.Recorded recorded):
                Prepare(recorded, effects);
                break;
            case (ProgramCommitState.Preparing, CommitInput.Prepared prepared):
                Decide(prepared, now, effects);
                break;
            case (ProgramCommitState.Recording or ProgramCommitState.Preparing, CommitInput.Refused):
            case (ProgramCommitState.Deciding, CommitInput.Refused):
                Abort(effects);
                break;
            case (ProgramCommitState.Deciding, CommitInput.Decided delegated) when _delegation is not null:
                (_versions, State) = (delegated.Versions, ProgramCommitState.CommittingLast);
                effects.Add(new CommitEffect.CommitLast());
                break;
            case (ProgramCommitState.CommittingLast, CommitInput.Decided):
                Publish(now, effects);
                break;
            case (ProgramCommitState.CommittingLast, CommitInput.Unanswered):
            case (ProgramCommitState.Deciding, CommitInput.Unanswered) when _delegation is not null:
                State = ProgramCommitState.EndingLast;
                effects.Add(new CommitEffect.EndLast());
                break;
            case (ProgramCommitState.EndingLast, CommitInput.LastEnded):
            case (ProgramCommitState.Publishing, CommitInput.Unanswered):
            case (ProgramCommitState.Resolving, CommitInput.Settled):
                Resolve(mayBeLocked: false, effects);
                break;
            case (ProgramCommitState.Deciding or ProgramCommitState.Publishing, CommitInput.Decided):
                Commit(effects);
                break;
            case (ProgramCommitState.Deciding, CommitInput.Unanswered unanswered):
                Resolve(unanswered.MayBeLocked, effects);
                break;
            case (ProgramCommitState.Resolving, CommitInput.Resolved resolved):
                Follow(resolved, now, effects);
                break;
            case (ProgramCommitState.Deciding or ProgramCommitState.Resolving, CommitInput.TimedOut):
                Doubt(effects);
                break;
            case (ProgramCommitState.InDoubt, CommitInput.Retry) when _request.Decider == Decider.Servers:
                // The servers run a transaction once, however often it is submitted.
                State = ProgramCommitState.Deciding;
                effects.Add(new CommitEffect.Decide(_write!, IsRepeated: true));
                break;
            case (ProgramCommitState.InDoubt, CommitInput.Retry):
                Resolve(mayBeLocked: false, effects);
                break;
            case (_, CommitInput.Retry) when Outcome == Decision.Commit:
                effects.Add(new CommitEffect.Committed(_write!));
                break;
            case (ProgramCommitState.RollingBack, _):
                RollBack(input, effects);
                break;
            default:
                Invariant.That(Outcome == Decision.Commit, $"a program's commit is {State}, and receives {input}");
                _rounds!.Step(input, effects);
                State = _rounds.IsFinished ? ProgramCommitState.Finished : ProgramCommitState.Committing;
                break;
        }
    }

    // Rule 1.
    private void Prepare(CommitInput.Recorded recorded, List<CommitEffect> effects)
    {
        Invariant.That(
            _request.Participants.All(p => p.IsLast || recorded.Record.Databases.Any(d => d.Id == p.DatabaseId)));
        Invariant.That(_states.All(s => s.IsIn(recorded.Record)));
        (_recorded, _mayBePrepared, State) = (recorded, true, ProgramCommitState.Preparing);
        effects.Add(new CommitEffect.Prepare(recorded.Id) { Open = _request.Open });
    }

    // Rule 2. The write that commits a branch is its caller's, so the branch sends its part of it as the vote.
    private void Decide(CommitInput.Prepared prepared, long now, List<CommitEffect> effects)
    {
        if (_isAbandoned || !_request.Open.All(open => prepared.Votes.Any(vote => vote.Id == open.Record)))
        {
            Abort(effects);
            return;
        }

        var record = _recorded!.Record.WithRequest(null) with
        {
            Decision = EnlistedTransactionRecord.Commit,
            DecidedBy = prepared.MarkedIn,
            HasUnlistedDatabases = prepared.HasUnlistedDatabases,
            Read = SecondCalls.FindRead(_recorded.Record, _request.Participants, prepared.Readers),
            Databases = [.. _recorded.Record.Databases.Select(d => d with { Xids = [.. XidsIn(d)] })],
        };
        CommittedRecord[] parts = [new(_recorded.Id, record.Encode()), .. _request.Branches, .. prepared.Votes];
        _write = new(_recorded.Id, record, _request.Decider == Decider.Caller ? VoteSize.Limit(parts) : parts);
        var sent = _request.Participants.Any(p => p.IsLast) ? Delegate(prepared.MarkedIn) : _write;

        // The caller of a branch may decide in any ensemble that has the branch's record.
        _decidedIn = _request.Decider == Decider.Caller ? _recorded.CreatedIn : prepared.Epoch;
        (_decidedAt, State) = (now, ProgramCommitState.Deciding);
        effects.Add(new CommitEffect.Decide(sent, IsRepeated: false));

        IEnumerable<string> XidsIn(EnlistedDatabase database) => _request.Participants.Zip(prepared.Xids)
            .Where(p => p.First.DatabaseId == database.Id).SelectMany(p => p.Second)
            .Distinct().Take(EnlistedTransactionRecord.MaxDatabases);
    }

    // Each record names the database, because a branch may outlast the record of its caller.
    private DecidingWrite Delegate(DecidingDatabase? database)
    {
        Invariant.That(database is { Name: not null });
        var (id, record, parts) = _write!;
        _delegation = new(database!, new(id, _recorded!.CreatedIn.Value), [.. parts.Select(p => p.Id)]);
        _write = new(id, record, With(EnlistedTransactionRecord.Commit));
        return new(id, record with { Decision = EnlistedTransactionRecord.Last }, With(EnlistedTransactionRecord.Last));

        CommittedRecord[] With(string decision) => [.. parts.Select(
            p => p with { Data = EnlistedTransactionRecord.WithDecision(p.Data, decision, database) })];
    }

    // The local commit is the decision, so the participants need not wait for its copy in the records. But after a
    // slow one, a worker with a copy of the database may have written an abort, which the program must learn.
    private void Publish(long now, List<CommitEffect> effects)
    {
        var isSlow = now - _decidedAt >= WorkerDecision.Grace.TotalMilliseconds;
        var epoch = _delegation!.Marker.Epoch;
        var writes = _write!.Parts.Zip(_versions, (part, at) => new VersionedRecord(part.Id, part.Data, at, epoch));
        (_hasLastCommitted, State) = (true, ProgramCommitState.Publishing);
        effects.Add(new CommitEffect.Publish(_delegation, [.. writes], IsRequest: isSlow));
        if (!isSlow)
        {
            Commit(effects);
        }
    }

    // Rule 3: the write may still be applied, until someone else has deleted the owner.
    private void Resolve(bool mayBeLocked, List<CommitEffect> effects)
    {
        State = ProgramCommitState.Resolving;
        effects.Add(new CommitEffect.Resolve(mayBeLocked));
    }

    // Rule 4. Workers delete the record of a commit too, but not before its lifetime has passed.
    private void Follow(CommitInput.Resolved resolved, long now, List<CommitEffect> effects)
    {
        var mayBeLost = resolved.Lineage.MayHaveLost(_decidedIn.Value);
        var isMissing = resolved.State is null && !mayBeLost && !resolved.IsRolledBack;
        IsForgotten = isMissing && now - _decidedAt >= RecordLifetime.OfOutcome.TotalMilliseconds / 2;
        MayStayInDoubt = resolved.State is null or EnlistedTransactionState.Aborted;
        var isAborted = (resolved.State == EnlistedTransactionState.Aborted && !mayBeLost)
            || (isMissing && !IsForgotten) || resolved.IsAbortedByOperator;
        IsContradicted = isAborted && _hasLastCommitted;
        if (resolved.State == EnlistedTransactionState.Committed)
        {
            Commit(effects);
        }
        else if (resolved.State == EnlistedTransactionState.Deciding && _delegation is not null)
        {
            effects.Add(new CommitEffect.Settle(_delegation, _hasLastCommitted));
        }
        else if (isAborted && !IsContradicted)
        {
            Abort(effects);
        }
        else
        {
            Doubt(effects);
        }
    }

    private void Commit(List<CommitEffect> effects)
    {
        _rounds = new CommitRounds(_request.Participants, hasServers: _request.Decider == Decider.Servers)
        {
            IsBranch = _request.Decider == Decider.Caller,
        };
        (Outcome, State) = (Decision.Commit, ProgramCommitState.Committing);
        effects.Add(new CommitEffect.Committed(_write!));
    }

    private void Abort(List<CommitEffect> effects)
    {
        (Outcome, State) = (Decision.Abort, ProgramCommitState.RollingBack);
        effects.Add(new CommitEffect.Aborted(_mayBePrepared));
    }

    private void Doubt(List<CommitEffect> effects)
    {
        State = ProgramCommitState.InDoubt;
        if (_isAbandoned)
        {
            Abandon(effects);
        }

        effects.Add(new CommitEffect.InDoubt());
    }

    private void Abandon(List<CommitEffect> effects)
    {
        _isAbandoned = true;
        if (State == ProgramCommitState.Working)
        {
            Abort(effects);
        }
        else if (State == ProgramCommitState.InDoubt)
        {
            // Workers finish the databases as soon as the owner is deleted. The servers may still lock it.
            effects.Add(new CommitEffect.DeleteOwner(MayBeLocked: true));
        }
    }

    private void RollBack(CommitInput input, List<CommitEffect> effects)
    {
        switch (input)
        {
            case CommitInput.Finish:
                effects.Add(new CommitEffect.RollBack(_mayBePrepared));
                break;
            case CommitInput.RolledBack:
                // Rule 5.
                State = ProgramCommitState.Finished;
                effects.Add(new CommitEffect.RemoveRecord());
                break;
            default:
                Invariant.That(input is CommitInput.Delayed, $"a program's commit rolls back, and receives {input}");
                if (!_isLeftToWorkers)
                {
                    _isLeftToWorkers = true;
                    effects.Add(new CommitEffect.DeleteOwner(MayBeLocked: false));
                }

                break;
        }
    }
}

/// <summary>The states of a <see cref="ProgramCommit"/>.</summary>
internal enum ProgramCommitState
{
    /// <summary>The program runs its statements and calls.</summary>
    Working,

    /// <summary>It waits until the record names all databases and states, and the barriers exist.</summary>
    Recording,

    /// <summary>It waits for the votes of its participants.</summary>
    Preparing,

    /// <summary>The deciding write, or a branch's vote, is on its way.</summary>
    Deciding,

    /// <summary>It has delegated the decision, and the last database commits.</summary>
    CommittingLast,

    /// <summary>The delegation or that commit has no answer, so it ends the local transaction.</summary>
    EndingLast,

    /// <summary>The last database has committed late. It writes that outcome to the records.</summary>
    Publishing,

    /// <summary>It deletes the owner, and reads whether the deciding write came first.</summary>
    Resolving,

    /// <summary>The outcome is unknown, and the participants stay prepared.</summary>
    InDoubt,

    /// <summary>It has committed, and some participants may not show that yet.</summary>
    Committing,

    /// <summary>It has aborted, and some participants may still hold locks.</summary>
    RollingBack,

    /// <summary>All participants of this program have carried out the outcome.</summary>
    Finished,
}

/// <summary>The sender of the write that decides a <see cref="ProgramCommit"/>.</summary>
internal enum Decider
{
    /// <summary>The program, in one multi.</summary>
    Program,

    /// <summary>The servers, as the tree's part of a transaction that they coordinate.</summary>
    Servers,

    /// <summary>The outermost caller of a branch.</summary>
    Caller,
}

/// <summary>A connection, or the grains of a cluster.</summary>
/// <param name="DatabaseId">Its database in the record.</param>
/// <param name="IsOrdering">Whether its next transaction must see all changes of this one.</param>
internal readonly record struct CommitParticipant(string DatabaseId, bool IsOrdering)
{
    /// <summary>Whether no worker can list what it has prepared, so that the record must name that.</summary>
    public bool NamesStates { get; init; }

    /// <summary>Whether it cannot prepare. Its vote is the insert of a marker, and its local commit decides.</summary>
    public bool IsLast { get; init; }
}

/// <summary>The states of grains that a participant is about to prepare.</summary>
/// <param name="DatabaseId">Its database in the record.</param>
/// <param name="Xid">Names them, until the decision replaces it.</param>
internal sealed record NamedStates(string DatabaseId, string Xid)
{
    public bool IsIn(EnlistedTransactionRecord record) =>
        record.Databases.Any(d => d.Id == DatabaseId && d.Xids.Contains(Xid));

    /// <summary>Returns a record that also names these states.</summary>
    public static EnlistedTransactionRecord Add(EnlistedTransactionRecord record, NamedStates states) => record with
    {
        Databases = [.. record.Databases
            .Select(d => d.Id == states.DatabaseId ? d with { Xids = [.. d.Xids, states.Xid] } : d)],
    };
}

/// <summary>The part of a deciding write for one record: it deletes the owner, and stores the data.</summary>
internal sealed record CommittedRecord(string Id, byte[] Data);

/// <summary>The write that commits a transaction with its branches, all or none.</summary>
/// <param name="Id">The transaction's own record.</param>
/// <param name="Record">Its content after the commit.</param>
/// <param name="Parts">The part for that record, and then those of the branches that count.</param>
internal sealed record DecidingWrite(string Id, EnlistedTransactionRecord Record, IReadOnlyList<CommittedRecord> Parts)
{
    /// <summary>Whether it only passes the decision to a last database.</summary>
    public bool Delegates => Record.Decision == EnlistedTransactionRecord.Last;
}
