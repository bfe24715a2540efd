using System.Diagnostics;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;
using TransactionInfo = Orleans.Transactions.TransactionInfo;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>The caller's side: one transaction of Orleans as a resource of a GrainKeeper transaction.</summary>
internal sealed class ClusterResource(TransactionBuilder transaction, GrainTransactions grains)
    : IConflictingResource, IOrderingResource
{
    // A deactivating grain receives no calls. After this time the coordinator ends the record, which the grain reads.
    private static readonly TimeSpan RollbackTimeout = TimeSpan.FromSeconds(2);

    private TransactionInfo? _info;
    private string _record = string.Empty;
    private volatile KeyValuePair<ParticipantId, AccessCounter>[] _participants = [];
    private volatile Exception? _failure;
    private WrittenStates? _written;
    private WrittenState[] _readers = [];
    private CallingGrain? _caller;
    private int _running;
    private int _size;

    public string Name => grains.Name;

    public string DatabaseId => grains.Name;

    /// <summary>As in Orleans' own transactions. A lock lasts this long even if a silo's option is shorter.</summary>
    public static TimeSpan LockTimeout => Debugger.IsAttached ? TimeSpan.FromMinutes(30) : TimeSpan.FromSeconds(10);

    /// <summary>Returns the transaction's resource for a service, and enlists it at the first call.</summary>
    public static ClusterResource Of(TransactionBuilder transaction, GrainTransactions grains)
    {
        if (transaction.Flow.Ended.IsCompleted)
        {
            throw new InvalidOperationException($"transaction {transaction.Id} has ended: begin another one");
        }

        var resource = AllOf(transaction).FirstOrDefault(r => r.Name == grains.Name);
        if (resource is null)
        {
            transaction.Enlist(resource = new ClusterResource(transaction, grains));
        }

        return resource;
    }

    /// <summary>Runs calls on the caller's scheduler. After any failure the transaction cannot commit.</summary>
    public async Task RunAsync(Func<Task> calls, CancellationToken token)
    {
        var others = Interlocked.Increment(ref _running) - 1;
        try
        {
            RequireUsable(others);
            if (TransactionContext.GetTransactionInfo() is not null)
            {
                throw new NotSupportedException(
                    "EnlistAsync was called in a transaction of Orleans, which would commit separately: call it from "
                    + "a method without [Transaction], and outside of RunTransaction");
            }

            if (grains.Services.GetService<IGrainContextAccessor>()?.GrainContext is { } context
                && context.GetComponent<StateDrivers>() is { } states && TaskScheduler.Current != TaskScheduler.Default)
            {
                _caller ??= new CallingGrain(context, states);
            }

            // Grains watch the record while they are locked, so it must exist first.
            token.ThrowIfCancellationRequested();
            _record = (await transaction.Enlisted!.GetReferenceAsync(token)).ToString();
            _info ??= await grains.Agent.StartTransaction(readOnly: false, LockTimeout);
            await JoinAsync(_info, calls);
            RequireSupported();
        }
        catch (Exception e)
        {
            _failure ??= e;
            MarkIfTransient(e);
            throw;
        }
        finally
        {
            Interlocked.Decrement(ref _running);
        }
    }

    public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
    {
        RequireUsable(Volatile.Read(ref _running));
        if (transaction.Enlisted is { DetectsRollbacks: false } all && all.Resources.Any(r => r.DatabaseId != Name))
        {
            throw new NotSupportedException(
                "a database could abort alone after a rollback of the servers: set the client option DetectRollbacks");
        }

        // Without participants, the agent only assigns the timestamp.
        var stamped = new TransactionInfo(_info!);
        await grains.Agent.Resolve(stamped).ConfigureAwait(false);
        var votes = Task.WhenAll(_participants.Select(p => PrepareAsync(p.Key, p.Value, stamped)));
        var states = await votes.WaitAsync(cancellationToken).ConfigureAwait(false);
        _readers = [.. states.Where(s => s.Sequence == IEnlistedGrain.RememberedReader)];
        _written = new WrittenStates(stamped.TransactionId, stamped.TimeStamp, [.. states.Where(s => s.Sequence > 0)]);
        return _written.ToString();
    }

    public Task CommitAsync(string branch, CancellationToken cancellationToken) =>
        CommitAsync(branch, isApplied: false, cancellationToken);

    public async Task CommitAsync(string branch, bool isApplied, CancellationToken cancellationToken)
    {
        foreach (var reader in isApplied ? _readers : [])
        {
            ReleaseAsync(reader).Ignore();
        }

        if (await _written!.CommitAsync(Find, isApplied).WaitAsync(cancellationToken).ConfigureAwait(false) is { } why)
        {
            throw new InvalidOperationException(why);
        }
    }

    public Task RollbackAsync(string? branch, CancellationToken cancellationToken) =>
        Task.WhenAll(_participants.Select(p => AbortAsync(p.Key))).WaitAsync(RollbackTimeout, cancellationToken);

    public bool IsConflict(Exception failure) => (_failure ?? failure) is OrleansCascadingAbortException
        or OrleansBrokenTransactionLockException or OrleansTransactionLockUpgradeException;

    private static IEnumerable<ClusterResource> AllOf(TransactionBuilder transaction) =>
        transaction.Enlisted?.Resources.OfType<ClusterResource>() ?? [];

    // The exceptions keep their types, which programs for Orleans already catch.
    private static void MarkIfTransient(Exception e)
    {
        if (e is OrleansTransactionTransientFailureException or OrleansStartTransactionFailedException
            or OrleansMessageRejectionException or TimeoutException or OrleansException { IsTransient: true })
        {
            e.Data[ExceptionOutcomes.Transient] = e.Data[ExceptionOutcomes.NotApplied] = true;
        }
    }

    private IEnlistedGrain Find(GrainId grain) =>
        _caller?.Serves(grain) == true ? _caller : grains.Factory.GetGrain(grain).AsReference<IEnlistedGrain>();

    private async Task JoinAsync(TransactionInfo info, Func<Task> calls)
    {
        try
        {
            using var joined = new JoinedCalls(grains, calls);
            await EnlistmentFilter.RunMarkedAsync(info, _record, transaction.Enlisted!, () => joined.RunAsync(info));
        }
        finally
        {
            _participants = [.. info.Participants];
        }
    }

    private void RequireUsable(int running)
    {
        if (running > 0)
        {
            throw new InvalidOperationException("EnlistAsync is still running for these grains: await it first");
        }

        if (_failure is { } failure)
        {
            throw new InvalidOperationException($"the calls of its grains have failed: {failure.Message}", failure);
        }
    }

    private void RequireSupported()
    {
        if (Array.Find(_participants, p => p.Key.IsPriorityManager()).Key.Reference is { } committer)
        {
            throw new NotSupportedException(
                $"{committer.GrainId} uses an ITransactionCommitter, which must decide the outcome itself: write an "
                + "outbox row instead");
        }

        _size = _participants.Where(p => p.Value.Writes > 0)
            .Sum(p => WrittenStates.SizeOf(p.Key.Reference.GrainId, p.Key.Name));
        if (AllOf(transaction).Sum(r => r._size) is > WrittenStates.MaxBytes and var size)
        {
            throw new InvalidOperationException(
                $"the names of the changed grains take {size} bytes, at most {WrittenStates.MaxBytes}: split the "
                + "transaction");
        }
    }

    private async Task<WrittenState> PrepareAsync(ParticipantId state, AccessCounter access, TransactionInfo info)
    {
        try
        {
            var sequence = await Find(state.Reference.GrainId)
                .PrepareAsync(state.Name, info.TransactionId, info.TimeStamp, access, _record, Name)
                .ConfigureAwait(false);
            return new WrittenState(state.Reference.GrainId, state.Name, sequence);
        }
        catch (GrainExtensionNotInstalledException e)
        {
            throw new NotSupportedException(
                $"{state.Reference.GrainId} cannot take part: call UseGrainKeeperTransactions in every silo, after "
                + $"any registration of an {nameof(INamedTransactionalStateStorageFactory)}",
                e);
        }
        catch (Exception e)
        {
            MarkIfTransient(e);
            throw;
        }
    }

    private async Task ReleaseAsync(WrittenState reader) =>
        await Find(reader.Grain).Release(reader.Name, _info!.TransactionId).ConfigureAwait(false);

    private async Task AbortAsync(ParticipantId state)
    {
        var (grain, id) = (state.Reference, _info!.TransactionId);
        try
        {
            await Find(grain.GrainId).AbortAsync(state.Name, id).ConfigureAwait(false);
        }
        catch (GrainExtensionNotInstalledException)
        {
            await grain.AsReference<ITransactionalResourceExtension>().Abort(state.Name, id).ConfigureAwait(false);
        }
    }
}
