using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Lab.Traces;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Programs;

/// <summary>
/// Hosts a <see cref="ProgramCommit"/>. It makes the requests of the client's <c>ProgramCommitHost</c>, with
/// <c>HostFinisher</c> and connections of Npgsql, in the same order.
/// </summary>
internal sealed partial class ModelCommit
{
    /// <summary>The default of <c>TransactionSettings.Timeout</c> and <c>BranchOptions.Timeout</c>.</summary>
    public const long Timeout = 30 * EventLoop.Second;

    // The client repeats sooner, which would only add equal runs.
    private const long RetryPause = 8 * EventLoop.Second;

    private readonly ProgramCommit _core = new(isPreparedByDriver: false);
    private readonly ModelProgram _program;
    private readonly ModelSession _session;
    private readonly TransactionPlan _plan;
    private readonly ModelCalls _calls;
    private readonly HashSet<ModelPart> _broken = [];
    private EnlistedTransactionRecord _record;
    private Func<DecidingWrite, Pending<CommitInput>>? _decide;
    private Pending<bool>? _writing;
    private Zxid? _created;
    private bool _hasBarrier;

    public ModelCommit(ModelProgram program, ModelSession session, ModelTransaction transaction, TransactionPlan plan)
    {
        (_program, _session, Transaction, _plan) = (program, session, transaction, plan);
        Store = new ModelStore(program, session);
        _calls = new ModelCalls(program, Store, transaction);
        _record = new EnlistedTransactionRecord
        {
            Program = program.Name,
            Caller = transaction.Caller?.Id,
            Continues = transaction.Continues,
            Databases = [.. plan.Databases.Where(d => d != Last).Select(d => new EnlistedDatabase(d.Name, d.Name))],
            DecidedBy = Last is { } last ? new(last.Name) : null,
        }.WithRequest(transaction.Request);
    }

    public ModelTransaction Transaction { get; }

    public ModelStore Store { get; }

    public ProgramCommitState State => _core.State;

    public Decision? Outcome => _core.Outcome;

    /// <summary>After the work has begun: whether its record is stored.</summary>
    public Pending<bool> Recording => _writing!;

    private string Id => Transaction.Id;

    private ProgramWorld World => _program.World;

    private ModelTree Tree => World.Tree;

    private List<ModelPart> Parts => Transaction.Parts;

    /// <summary>Runs the statements while the record is written, and the calls. A call has two attempts.</summary>
    /// <returns>Whether all calls have succeeded.</returns>
    public async Pending<bool> WorkAsync()
    {
        ShowState();
        if (_plan.IsAhead && !await CreateAsync(EnlistedTransactionRecord.Unused))
        {
            return false;
        }

        foreach (var database in _plan.Databases)
        {
            database.Begin(Transaction);
        }

        _writing = WriteRecordAsync();
        if (_plan.Calls is [{ Other: not null }, ..])
        {
            return await _writing && await ContinueAsync();
        }

        foreach (var call in _plan.Calls)
        {
            if (!(_plan.IsAhead || await _writing) || !(await _calls.RunAsync(call) || await _calls.RunAsync(call)))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Commits. Returns null if the outcome is in doubt.</summary>
    /// <param name="decider">The sender of the deciding write.</param>
    /// <param name="decide">Sends the deciding write, or passes it on.</param>
    public Pending<Decision?> CommitAsync(Decider decider, Func<DecidingWrite, Pending<CommitInput>> decide)
    {
        _decide = decide;
        var participants = _plan.Databases
            .Select(d => new CommitParticipant(d.Name, d is ModelGrains)
            {
                NamesStates = d is ModelGrains,
                IsLast = d is ModelLastDatabase,
            });
        return RunAsync(_calls.Close(decider, [.. participants]));
    }

    public Pending<Decision?> RetryAsync() => RunAsync(new CommitInput.Retry());

    /// <summary>Abandons the transaction, also while it commits.</summary>
    public async Pending<bool> DisposeAsync() =>
        Step(new CommitInput.Abandon()) is CommitEffect.Aborted && Report("aborted") && await FinishAsync();

    private static async Pending<T[]> AllAsync<T>(IEnumerable<Pending<T>> requests)
    {
        List<T> results = [];
        foreach (var request in requests.ToArray())
        {
            results.Add(await request);
        }

        return [.. results];
    }

    // The program continues after a call has failed twice, so only the protocol prevents a wrong commit.
    private async Pending<bool> ContinueAsync()
    {
        List<Pending<bool>> calls = [];
        foreach (var call in _plan.Calls)
        {
            calls.Add(CallAsync(call));
            _ = (calls.Count < _plan.Calls.Count && World.Environment.Has(CallFault.Overlap, _program))
                || await calls[^1];
        }

        await AllAsync(calls);
        return true;

        async Pending<bool> CallAsync(PlannedCall call) =>
            await _calls.RunAsync(call) || await _calls.RunAsync(call);
    }

    private async Pending<Decision?> RunAsync(CommitInput? input)
    {
        while (input is not null)
        {
            input = Step(input) switch
            {
                CommitEffect.NameStates => new CommitInput.Named([.. Parts.Where(p => p.Database is ModelGrains)
                    .Select(p => new NamedStates(p.Database.Name, p.Name))]),
                CommitEffect.Record record => await StoreAsync(record.States),
                CommitEffect.Prepare prepare => await PrepareAsync(prepare),
                CommitEffect.Decide decide => await _decide!(decide.Write),
                CommitEffect.CommitLast => await CommitLastAsync(),
                CommitEffect.EndLast => await EndLastAsync(),
                CommitEffect.Publish publish => await PublishAsync(publish),
                CommitEffect.Settle settle => await SettleAsync(settle),
                CommitEffect.Resolve resolve => await ResolveAsync(resolve.MayBeLocked),
                _ => null,
            };
        }

        Report(Outcome switch { Decision.Commit => "committed", Decision.Abort => "aborted", _ => "in-doubt" });
        var deadline = World.Loop.Now + Timeout;
        _ = Outcome is not null && await FinishAsync();

        // Under a lock, the program itself repeats the commits that have failed.
        while (Outcome == Decision.Commit && _plan.RequiresLock && !_core.HaveAllCommitted
            && World.Loop.Now + RetryPause < deadline)
        {
            await _program.SleepAsync(RetryPause);
            await FinishAsync();
        }

        return Outcome;
    }

    private async Pending<bool> FinishAsync()
    {
        for (CommitInput? input = new CommitInput.Finish(); input is not null;)
        {
            input = Step(input) switch
            {
                CommitEffect.Commit commit => await CommitPartsAsync(commit),
                CommitEffect.RollBack all => await RollBackAsync(all.MayBePrepared),
                _ => null,
            };
        }

        return true;
    }

    /// <summary>Steps the core, and begins the changes that it asks for. Returns its request or outcome.</summary>
    private CommitEffect? Step(CommitInput input)
    {
        List<CommitEffect> effects = [];
        _core.Step(input, World.Loop.Now / EventLoop.Millisecond, effects);
        ShowState();
        CommitEffect? request = null;
        foreach (var effect in effects)
        {
            if (effect is CommitEffect.DeleteBarriers or CommitEffect.RemoveRecord && _hasBarrier)
            {
                Change(Tree.DeleteBarrier(Id));
            }

            switch (effect)
            {
                case CommitEffect.DeleteOwner:
                    _ = RepeatAsync(async () => (await Store.EndAsync(Id)).IsAnswered);
                    break;
                case CommitEffect.Publish { IsRequest: false } publish:
                    _ = PublishLaterAsync(publish);
                    break;
                case CommitEffect.MarkFinished finished:
                    _ = RepeatAsync(() => Store.MarkFinishedAsync(Id, finished.Databases));
                    break;
                case CommitEffect.DeleteRecord deletion:
                    World.Checker.OnDeleting(Transaction, deletion);
                    Change(Tree.Delete(Id, null));
                    break;
                case CommitEffect.RemoveRecord when _created is not null:
                    Change(Tree.Remove(Id));
                    break;
                case not (CommitEffect.DeleteBarriers or CommitEffect.RemoveRecord):
                    request = effect;
                    break;
            }
        }

        return request;
    }

    private void Change(Request<bool> request) =>
        _ = RepeatAsync(async () => (await Store.CallAsync(request)).IsAnswered);

    // As EnlistedTransactionCleaner.
    private async Pending<bool> RepeatAsync(Func<Pending<bool>> change)
    {
        while (!await change())
        {
            if (!_session.IsOpen)
            {
                return false;
            }
        }

        return true;
    }

    // As RecordWriter: the record begins with the first database.
    private async Pending<bool> WriteRecordAsync()
    {
        var first = _record with { Databases = [.. _record.Databases.Take(1)] };
        return _plan.IsAhead
            ? (await Store.CallAsync(Tree.Amend(Id, _record))).Value
            : await CreateAsync(first) && (_record.Databases.Count < 2
                || (await Store.CallAsync(Tree.Write($"write {Id}: all databases", Id, _record, 0))).Value);
    }

    private async Pending<bool> CreateAsync(EnlistedTransactionRecord content)
    {
        _created = (await Store.CallAsync(Tree.Create(Id, content, _session))).Value;
        if (_created is null)
        {
            Change(Tree.Remove(Id));
        }

        return _created is not null;
    }

    private async Pending<CommitInput> StoreAsync(IReadOnlyList<NamedStates> states)
    {
        var isStored = await _writing!;
        if (isStored && _plan.RequiresLock)
        {
            (_record, _hasBarrier) = (states.Aggregate(_record, NamedStates.Add) with { Barriers = [Id] }, true);
            isStored = (await Store.CallAsync(Tree.CreateBarrier(Id, _record))).Value;
        }
        else if (isStored && states is not [])
        {
            _record = states.Aggregate(_record, NamedStates.Add);
            isStored = (await Store.CallAsync(Tree.Amend(Id, _record))).Value;
        }

        return isStored ? new CommitInput.Recorded(Id, _record, _created!.Value.Epoch) : new CommitInput.Refused();
    }

    private async Pending<CommitInput> PrepareAsync(CommitEffect.Prepare request)
    {
        var asking = AllAsync(request.Open.Select(_calls.PrepareAsync));
        var replies = await AllAsync(Parts.Select(p => UseAsync(p, Vote(p, request.Id))));
        CommittedRecord[] votes = [.. (await asking).SelectMany(each => each)];
        return replies.All(reply => reply.Value)
            ? new CommitInput.Prepared([.. Parts.Select(p => new[] { p.Name })], false, _session.Epoch)
            {
                Votes = votes,
                MarkedIn = Last?.Identity,
            }
            : new CommitInput.Refused();
    }

    // As OwnerDeletion.
    private async Pending<CommitInput> ResolveAsync(bool mayBeLocked)
    {
        for (var deadline = World.Loop.Now + Timeout; World.Loop.Now < deadline;)
        {
            var store = mayBeLocked || !_session.IsOpen ? new ModelStore(_program, null) : Store;
            var reads = new OutcomeReads(_plan.IsAhead);
            while (await AnswerAsync(store, reads.State) is { } answer)
            {
                reads.Step(answer);
            }

            if (reads.Result is { } resolved)
            {
                return resolved;
            }
        }

        return new CommitInput.TimedOut();
    }

    /// <summary>Returns null after a failure, and if no request remains.</summary>
    private async Pending<OutcomeAnswer?> AnswerAsync(ModelStore store, OutcomeRead request) => request switch
    {
        OutcomeRead.DeletingOwner when await store.CallAsync(Tree.DeleteOwner(Id)) is (true, var hasExisted) =>
            new OutcomeAnswer.OwnerDeleted(hasExisted),
        OutcomeRead.ReadingRecord when await store.ReadAsync([Id]) is { } found =>
            new OutcomeAnswer.RecordRead(found.FirstOrDefault()?.State, found.FirstOrDefault()?.Record.Decision),
        OutcomeRead.ReadingLineage when await store.CallAsync(Tree.ReadLineage()) is (true, var lineage) =>
            new OutcomeAnswer.LineageRead(lineage),
        OutcomeRead.AskingHistory when await store.CallAsync(Tree.AskIfRolledBack(_created!.Value)) is (true, var lacks)
            => new OutcomeAnswer.HistoryAnswered(lacks),
        _ => null,
    };

    private async Pending<CommitInput> CommitPartsAsync(CommitEffect.Commit commit)
    {
        var results = await AllAsync(commit.Participants.Select(i => CommitOneAsync(Parts[i])));
        return new CommitInput.Applied([.. commit.Participants.Where((_, i) => results[i])]);

        // If the connection breaks, another one repeats the commit.
        async Pending<bool> CommitOneAsync(ModelPart part)
        {
            if (part.Database == Last)
            {
                return true;
            }

            var isConnected = !_broken.Contains(part);
            var request = part.Database.Commit(part);
            World.Checker.OnOrdering(part, commit.AreOthersApplied);
            var reply = await UseAsync(part, request);
            return (isConnected && _broken.Contains(part) ? await UseAsync(part, request) : reply).Value;
        }
    }

    private async Pending<CommitInput?> RollBackAsync(bool mayBePrepared)
    {
        return (await AllAsync(Parts.Select(RollBackOneAsync))).Contains(false) ? null : new CommitInput.RolledBack();

        async Pending<bool> RollBackOneAsync(ModelPart part)
        {
            var isDone = part.Database == Last ? _hasEndedLast || await EndLastAsync() is CommitInput.LastEnded
                : _broken.Contains(part) ? !mayBePrepared
                : (await UseAsync(part, part.Database.RollBack(part))).IsAnswered;
            _ = isDone ? null : Step(new CommitInput.Delayed());
            return isDone;
        }
    }

    private async Pending<Reply<bool>> UseAsync(ModelPart part, Request<bool> request)
    {
        var reply = await _program.CallAsync(request);
        if (!reply.IsAnswered)
        {
            part.Database.Disconnect(part);
            _ = part.Database is not ModelGrains && _broken.Add(part);
        }

        return reply;
    }

    private bool Report(string outcome)
    {
        if (_program.Running && Transaction.Reported != outcome)
        {
            Transaction.Reported = outcome;
            _program.Note(NoteKind.Plain, $"learns the outcome of {Id}: {outcome}");
            World.Checker.OnReported(Transaction);
        }

        return true;
    }

    private void ShowState()
    {
        var (word, mood) = State switch
        {
            ProgramCommitState.InDoubt => ("IN DOUBT", StateMood.Bad),
            ProgramCommitState.RollingBack => ("ROLLING BACK", StateMood.Bad),
            ProgramCommitState.Finished => ("FINISHED", Outcome == Decision.Commit ? StateMood.Good : StateMood.Bad),
            _ => (State.ToString().ToUpperInvariant(), StateMood.Busy),
        };
        if (_program.Running)
        {
            World.Environment.ShowState(_program, word, Id, mood);
        }
    }
}
