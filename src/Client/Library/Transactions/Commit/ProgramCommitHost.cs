using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Hosts the <see cref="ProgramCommit"/> of one transaction over the program's own connections, grains and calls. An
/// <see cref="IDecider"/> sends its decision, and an <see cref="IFinisher"/> carries that out. Databases that it cannot
/// finish remain in the record for a worker (<see cref="RecoveryWorker"/>). Not thread-safe.
/// </summary>
internal sealed class ProgramCommitHost : IAsyncDisposable
{
    // How long the commit of an IOrderingResource waits for the servers' participants.
    private static readonly TimeSpan OrderingWait = TimeSpan.FromSeconds(1);

    private readonly ProgramCommit _core;
    private readonly IFinisher _finisher;
    private readonly CancellationTokenSource _disposing = new();
    private readonly TimeProvider _time;
    private readonly long _began;

    // The disposal, and a failed rollback, may step the core while another request runs.
    private readonly Lock _stepping = new();
    private Task<TransactionOutcome>? _committing;
    private OutgoingCalls? _calls;
    private DecidingWrite? _committed;
    private Answer _explained = new(new CommitInput.Abandon()) { Votes = [] };

    /// <param name="client">The session.</param>
    /// <param name="transaction">The id in the outcome; null for a <c>TransactionScope</c>.</param>
    /// <param name="timeout">The maximum duration of each phase.</param>
    public ProgramCommitHost(GrainKeeperClient client, string? transaction, TimeSpan timeout)
    {
        (Client, Timeout, _time) = (client, timeout, BootTimeProvider.For(client.Time));
        _began = _time.GetTimestamp();
        _finisher = transaction is null ? new DriverFinisher(this) : new HostFinisher(this, transaction);
        _core = new ProgramCommit(_finisher.IsPreparedByDriver);
        Record = new RecordWriter(this, transaction);
        Participants = new EnlistedResources(this);
    }

    public GrainKeeperClient Client { get; }

    /// <summary>The maximum duration of each phase.</summary>
    public TimeSpan Timeout { get; }

    public RecordWriter Record { get; }

    public EnlistedResources Participants { get; }

    /// <summary>The id that the program receives with the outcome.</summary>
    public string Id => _finisher.Id;

    /// <inheritdoc cref="IFinisher.Groups"/>
    public RecordWriteGroups? Groups => _finisher.Groups;

    /// <summary>Cancelled when the disposal begins.</summary>
    public CancellationToken Disposing => _disposing.Token;

    /// <inheritdoc cref="ProgramCommit.IsForgotten"/>
    public bool IsForgotten => _core.IsForgotten;

    /// <inheritdoc cref="ProgramCommit.MayStayInDoubt"/>
    public bool MayStayInDoubt => _core.MayStayInDoubt;

    /// <inheritdoc cref="ProgramCommit.Outcome"/>
    public Decision? Outcome => _core.Outcome;

    /// <inheritdoc cref="ProgramCommit.HaveAllCommitted"/>
    public bool HaveAllCommitted => _core.HaveAllCommitted;

    /// <summary>Whether a round of commits has begun.</summary>
    public bool HasBegunToCommit { get; private set; }

    /// <summary>Whether the last wait has seen the commit everywhere but in a called service.</summary>
    public bool IsOnlyServiceLate { get; set; }

    /// <summary>The number of enlisted connections.</summary>
    public int Count => Resources.Count;

    /// <summary>The enlisted resources.</summary>
    public IReadOnlyList<ITransactionResource> Resources => Participants.All;

    /// <summary>Set when the commit begins with a connection that cannot prepare.</summary>
    public LastCommit? Last { get; private set; }

    /// <summary>The client's logger.</summary>
    public ILogger? Logger => Client.Logger;

    /// <summary>The holdings on which the commit depends.</summary>
    public RequiredHoldings Required { get; init; } = new();

    /// <inheritdoc cref="TransactionSettings.WaitForParticipants"/>
    /// <remarks>False in a branch, because the outermost caller waits for all branches.</remarks>
    public bool WaitsForParticipants { get => field && Caller is null; init; }

    /// <inheritdoc cref="GrainKeeperClientOptions.DetectRollbacks"/>
    public bool DetectsRollbacks { get; init; }

    /// <summary>The exception that has caused an abort, preferably that of a database; null without one.</summary>
    public Exception? Cause { get; private set; }

    /// <inheritdoc cref="IDatabaseResource.MayHaveCommitted"/>
    public bool MayHaveCommittedPart => Resources.Any(r => r is IDatabaseResource { MayHaveCommitted: true });

    /// <summary>Runs when all connections are prepared. Returns the reason for an abort, or null.</summary>
    public Func<CancellationToken, Task<string?>>? CheckPrepared { get; set; }

    public BuilderRole Role { get; init; } = BuilderRole.Outermost.Instance;

    /// <inheritdoc cref="BuilderRole.Caller"/>
    public CallToken? Caller => Role.Caller;

    /// <summary>The calls to other services; null before the first.</summary>
    public OutgoingCalls? Calls => _calls;

    /// <summary>Whether a scope may have a prepared transaction in a database that was not enlisted.</summary>
    public bool HasUnlistedDatabases { get; set; }

    /// <summary>The commit or rollback of the databases, once the outcome is known.</summary>
    public Task Finishing { get; private set; } = Task.CompletedTask;

    /// <summary>Returns the name of the transaction's record when it has been created.</summary>
    public Task<string> GetIdAsync() =>
        Record.Creating ?? throw new InvalidOperationException("no connection is enlisted");

    /// <summary>Adds a connection. The program continues while the record is written.</summary>
    public void Enlist(ITransactionResource resource)
    {
        ThrowIfDisposed();
        Record.Add(new EnlistedDatabase(resource.Name, resource.DatabaseId), resource);
    }

    /// <summary>Begins to add a database to the record.</summary>
    public void AddDatabase(EnlistedDatabase database) => Record.Add(database);

    /// <inheritdoc cref="RecordWriter.Ensure"/>
    public void EnsureRecord() => Record.Ensure();

    /// <summary>Prepares a call to a service, which the calling async method makes. Thread-safe.</summary>
    public OutgoingCalls BeginCall()
    {
        Record.Ensure();
        Record.Trace?.Adopt();
        return LazyInitializer.EnsureInitialized(ref _calls, () => new OutgoingCalls(Client, Record.GetForCallAsync));
    }

    /// <summary>Returns the name under which the connection that was added last will be prepared.</summary>
    public async Task<string> GetLastBranchAsync(CancellationToken cancellationToken)
    {
        var index = Count - 1;
        Record.SendAtOnce();
        return EnlistedResources.NameOf(await GetIdAsync().WaitSharedAsync(cancellationToken).OnPool(), index);
    }

    /// <summary>Waits for the creation of the record.</summary>
    public async Task<RecordReference> GetReferenceAsync(CancellationToken cancellationToken)
    {
        Record.NoteAwaited();
        var id = await GetIdAsync().WaitSharedAsync(cancellationToken).OnPool();
        return new RecordReference(id, Record.Created);
    }

    /// <summary>Commits, or continues a commit whose outcome is in doubt.</summary>
    /// <param name="decider">Sends the decision. It is of the same kind in each call.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public Task<TransactionOutcome> CommitAsync(IDecider decider, CancellationToken cancellationToken)
    {
        ThrowIfDisposed();
        _committing = _committing switch
        {
            null => BeginCommitAsync(decider),
            { IsCompletedSuccessfully: true, Result: TransactionOutcome.InDoubt }
                when !cancellationToken.IsCancellationRequested => RunAsync(new CommitInput.Retry(), decider),
            _ => _committing,
        };
        return _finisher.WaitAsync(_committing, cancellationToken);
    }

    /// <summary>Stores all that must exist before a connection is prepared: the record and the barriers.</summary>
    public Task StoreAsync() => Record.StoreAsync([]);

    /// <inheritdoc cref="RequiredHoldings.NoteWaitEnded"/>
    public void NoteIfUnfinished() => Required.NoteWaitEnded();

    /// <inheritdoc cref="OutcomeInquiry.RefreshReads"/>
    public void RefreshReads() => Client.Session.FreshReads.MarkAll();

    public void ThrowIfDisposed() =>
        ObjectDisposedException.ThrowIf(_disposing.IsCancellationRequested, typeof(TransactionBuilder));

    /// <summary>Rolls back what is not committed.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_disposing.IsCancellationRequested)
        {
            return;
        }

        AmbientWork.Leave();
        var aborted = Step(new CommitInput.Abandon()) as CommitEffect.Aborted;
        await ProgramContext.CancelAsync(_disposing).OnPool();
        Participants.Gate.Open();
        Calls?.Close();
        await (aborted is null ? (_committing ?? Task.CompletedTask).EndedOnPool() : RollBackAsync(aborted).OnPool());
    }

    /// <summary>Runs one round of commits, or the rollback, as soon as the connections may be used.</summary>
    /// <param name="decider">Knows the servers' participants of a commit.</param>
    /// <param name="token">Cancels the attempts.</param>
    public Task FinishAsync(IDecider? decider, CancellationToken token = default) =>
        Finishing = Participants.Gate.RunAsync(async () =>
        {
            await Client.TransactionCleaner.TrackAsync(() => RunRoundAsync(decider, token)).OnPool();
            return true;
        });

    /// <summary>Steps the core, and begins the changes that it asks for.</summary>
    /// <returns>Its request or outcome; null if it has none.</returns>
    public CommitEffect? Step(CommitInput input)
    {
        List<CommitEffect> effects = [];
        lock (_stepping)
        {
            _core.Step(input, (long)_time.GetElapsedTime(_began).TotalMilliseconds, effects);
        }

        CommitEffect? request = null;
        foreach (var effect in effects)
        {
            request = TryChange(effect) ? request : effect;
        }

        return request;
    }

    private bool TryChange(CommitEffect effect)
    {
        (effect is CommitEffect.MarkFinished or CommitEffect.DeleteRecord ? Last : null)?.PublishNow();
        switch (effect)
        {
            case CommitEffect.DeleteOwner owner:
                Record.DeleteOwner(owner.MayBeLocked);
                return true;
            case CommitEffect.MarkFinished finished:
                Record.Change((store, id, token) => store.MarkFinishedAsync(id, [.. finished.Databases], token));
                return true;
            case CommitEffect.Publish { IsRequest: false } publish:
                _ = Last!.PublishLaterAsync(publish);
                return true;
            case CommitEffect.DeleteBarriers:
                Required.NoteFinished();
                Required.DeleteBarriers(Client);
                return true;
            case CommitEffect.DeleteRecord deletion when deletion.Reports && Caller?.ReportsTo is { } receiver:
                _ = Client.BranchReports.ReportAndDeleteAsync(receiver, _committed!.Id, deletion.MayWait);
                return true;
            case CommitEffect.DeleteRecord:
                _ = _finisher.DeleteRecordAsync(_committed!);
                return true;
            case CommitEffect.RemoveRecord:
                Required.DeleteBarriers(Client);
                Record.Change((store, id, token) => store.RemoveAsync(id, token), after: Record.Reported);
                return true;
            default:
                return false;
        }
    }

    private async Task<TransactionOutcome> BeginCommitAsync(IDecider decider)
    {
        Record.Close();
        var request = new CommitInput.Commit(
            decider.Kind,
            [.. Resources.Select(r => new CommitParticipant(r.DatabaseId, r is IOrderingResource)
            {
                NamesStates = r is INamingResource,
                IsLast = EnlistedResources.IsLast(r),
            })],
            [.. (Calls?.Close() ?? []).Select(vote => new CommittedRecord(vote.Record, vote.Committed))]);
        if (Calls?.CloseOpenBranches(Caller?.Record ?? Record.Id!) is var (open, hasMissed))
        {
            request = request with { Open = open, HasMissedCall = hasMissed || Calls.HasUnseenCall(FindOwnKeys()) };
            if (request.HasMissedCall)
            {
                var missed = new JoinFailedException(hasMissed ? JoinFailure.Misdirected : JoinFailure.Separate);
                Explain(Answer.Refused([new TransactionNo("a called service", missed.Message)], missed));
            }
        }

        if (Resources.FirstOrDefault(EnlistedResources.IsLast) is ILastResource last)
        {
            Last = new(this, last);
            request = request with { UsesNodes = decider.MayChangeNodes || Required.Paths.Count > 0 };
            _ = request.MisusesLast ? Explain(Last.Refuse()) : null;
        }

        Groups?.BeginCommit();
        try
        {
            return await RunAsync(request, decider).OnPool();
        }
        catch (Exception) when (_core.State is ProgramCommitState.Recording or ProgramCommitState.Preparing)
        {
            await RunAsync(new CommitInput.Refused(), decider).OnPool();
            throw;
        }
        finally
        {
            Groups?.EndCommit();
            Last?.Resource.NoteApplied();
        }
    }

    private IEnumerable<string> FindOwnKeys() => Role.IsIndependent
        ? []
        : Resources.OfType<IConnectionResource>().Select(each => OpenCall.KeyOf(Client.Program, each.DatabaseId));

    /// <summary>Answers the requests of the core until it has an outcome, and has that carried out.</summary>
    private async Task<TransactionOutcome> RunAsync(CommitInput input, IDecider decider)
    {
        AmbientWork.Leave();
        while (true)
        {
            var request = Step(input);
            if (request is CommitEffect.Decide { Write.Delegates: true } delegation)
            {
                request = await Participants.Gate.RunAsync(() => DelegateAsync(decider, delegation)).OnPool();
            }

            switch (request)
            {
                case CommitEffect.NameStates:
                    input = Explain(await Participants.NameStatesAsync().OnPool());
                    break;
                case CommitEffect.Record record:
                    Record.Trace?.Enter("Prepare");
                    input = Explain(await Record.StoreAsync(record.States).OnPool());
                    break;
                case CommitEffect.Prepare prepare:
                    input = Explain(await Preparation.RunAsync(this, prepare, decider).OnPool());
                    break;
                case CommitEffect.Decide decide:
                    input = Explain(await DecideAsync(decider, decide).OnPool());
                    break;
                case CommitEffect.Resolve resolve:
                    input = await OwnerDeletion.ResolveAsync(this, resolve.MayBeLocked).OnPool();
                    break;
                case CommitEffect.Publish publish:
                    input = await Last!.PublishAsync(publish).OnPool();
                    break;
                case CommitEffect.Settle settle:
                    input = await Last!.SettleAsync(settle).OnPool();
                    break;
                case CommitEffect.Committed committed:
                    Record.Trace?.Enter("Commit");
                    _committed = committed.Write;
                    return await _finisher.CommitAsync(decider).OnPool();
                case CommitEffect.Aborted aborted:
                    await RollBackAsync(aborted).OnPool();
                    return _explained.AsAbort(this);
                default:
                    (_core.IsContradicted ? Last : null)?.ReportContradiction();
                    EndTrace(nameof(TransactionOutcome.InDoubt));
                    return _explained.AsDoubt(this);
            }
        }
    }

    /// <summary>
    /// Runs the steps from a delegation to the end of the local transaction. The other participants wait for that, so a
    /// cancellation must not separate them. Returns the next request or the outcome.
    /// </summary>
    private async Task<CommitEffect?> DelegateAsync(IDecider decider, CommitEffect.Decide delegation)
    {
        var request = Step(Explain(await DecideAsync(decider, delegation).OnPool()));
        if (request is CommitEffect.CommitLast)
        {
            request = Step(Explain(await Last!.CommitAsync().OnPool()));
        }

        if (request is not CommitEffect.EndLast)
        {
            return request;
        }

        await Last!.EndAsync().OnPool();
        return Step(new CommitInput.LastEnded());
    }

    private async Task<Answer> DecideAsync(IDecider decider, CommitEffect.Decide request)
    {
        try
        {
            Record.Trace?.Enter("Decide");
            return await decider.DecideAsync(this, request).OnPool();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return new(new CommitInput.Unanswered(MayBeLocked: true), e.Message) { Cause = e };
        }
    }

    private CommitInput Explain(Answer answer)
    {
        (_explained, Cause) = (answer, answer.Cause ?? Cause);
        return answer.Input;
    }

    private async Task RollBackAsync(CommitEffect.Aborted aborted)
    {
        Record.Trace?.Enter("Rollback");
        Required.NoteFinished();
        if (aborted.MayBePrepared && Participants.Gate.IsClosed)
        {
            // The program no longer waits, so a worker may roll back.
            Step(new CommitInput.Delayed());
        }

        await _finisher.RollBackAsync().OnPool();
    }

    private async Task RunRoundAsync(IDecider? decider, CancellationToken token)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        ProgramContext.CancelAfter(limit, Timeout);
        HasBegunToCommit = _core.Outcome == Decision.Commit;
        for (CommitInput? input = new CommitInput.Finish(); input is not null;)
        {
            input = Step(input) switch
            {
                CommitEffect.Commit commit =>
                    await Participants.CommitAsync(_committed!.Id, commit, limit.Token).OnPool(),
                CommitEffect.AwaitServers => await AwaitServersAsync(decider!).OnPool(),
                CommitEffect.RollBack all => await Participants.RollBackAsync(all.MayBePrepared, limit.Token).OnPool(),
                _ => null,
            };
        }

        EndTrace(HasBegunToCommit ? nameof(TransactionOutcome.Committed) : nameof(TransactionOutcome.Aborted));
    }

    private static async Task<CommitInput> AwaitServersAsync(IDecider decider)
    {
        using var limit = new CancellationTokenSource();
        ProgramContext.CancelAfter(limit, OrderingWait);
        var waiting = decider.WaitForServersAsync(limit.Token);
        await waiting.EndedOnPool();
        return new CommitInput.ServersAnswered(waiting is { IsCompletedSuccessfully: true, Result: true });
    }

    private void EndTrace(string outcome) => Record.Trace?.End(Id, Count, outcome);
}
