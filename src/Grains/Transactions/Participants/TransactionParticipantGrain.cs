using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>
/// The base class of a user's grain that takes part in transactions. Implement <see cref="Validate"/>, <see cref="Apply"/>
/// and, if validating changes something, <see cref="Undo"/>. The grain's <see cref="Kind"/> is registered with a log tree. The
/// leader of that tree calls the grain, and stores the grain's votes, redo and undo data, and decisions in the tree's log. The
/// host's grain storage contains the grain's state and the ids of the transactions that the state includes. One transaction at
/// a time locks the grain. Other transactions wait, and after a timeout receive the id of the transaction that holds the lock.
/// </summary>
/// <remarks>
/// An activation claims the participant at the leader before it votes. If the grain has two activations, only the one that
/// claimed last is valid: it holds the locks of all prepared transactions, and has read the state after its claim. Writes of the
/// other activation fail because of the storage's etag. The storage must therefore check etags, as Orleans' own providers do.
/// </remarks>
/// <typeparam name="TState">The type of the state.</typeparam>
/// <param name="storage">The grain's storage.</param>
public abstract class TransactionParticipantGrain<TState>(IPersistentState<ParticipantRecord<TState>> storage) : Grain, ITransactionParticipant
    where TState : class, new()
{
    private const int MaxFinished = 1_000;
    private const int MaxEnded = 10_000;
    private static readonly TimeSpan RefreshInterval = TimeSpan.FromSeconds(1);

    private readonly Guid _activation = Guid.NewGuid();
    private readonly Dictionary<string, (ParticipantAnswer Answer, long Life)> _held = new(StringComparer.Ordinal);
    private readonly HashSet<string> _ended = new(StringComparer.Ordinal);
    private readonly Queue<string> _endedOrder = new();
    private readonly SerialTaskQueue _storing = new();
    private readonly SerialTaskQueue _claiming = new();
    private TaskCompletionSource _freed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private TransactionHosts _servers = null!;
    private ParticipantCallSigner _signer = null!;
    private IGrainTimer? _refresh;
    private ParticipantId _participant;
    private bool _claimed;

    /// <summary>
    /// The transaction that holds the lock, if it was prepared again after the last claim was sent. The answer to that
    /// claim is out of date for this transaction, and must not release its lock.
    /// </summary>
    private string? _preparedAgain;
    private bool _hasFailedWrite;

    /// <summary>The kind under which the host has registered this class. The participant's name is <c>kind.key</c>.</summary>
    protected abstract string Kind { get; }

    /// <summary>The committed state. Change it only in <see cref="Apply"/>.</summary>
    protected TState State => storage.State.State;

    /// <summary>The transaction that has locked the grain, or null.</summary>
    protected string? Holder => _held.Keys.FirstOrDefault();

    /// <summary>
    /// The redo data that marks a ReadOnly vote. A marker is needed because 3PC and Paxos Commit log such a vote like a
    /// Yes, and a user's own redo data may be empty.
    /// </summary>
    private static ReadOnlySpan<byte> ReadOnlyRedo => "\0GrainKeeper: read only\0"u8;

    /// <inheritdoc/>
    public override Task OnActivateAsync(CancellationToken cancellationToken)
    {
        _servers = ServiceProvider.GetRequiredService<TransactionHosts>();
        _signer = ServiceProvider.GetRequiredService<ParticipantCallSigner>();
        _participant = new ParticipantId($"{Kind}.{this.GetPrimaryKeyString()}");
        return _participant.IsValid
            ? Task.CompletedTask
            : throw new FormatException($"'{_participant}' cannot name a participant: kind and key have at most {ParticipantId.MaxLength} characters of a-z A-Z 0-9 . _ - together");
    }

    /// <inheritdoc/>
    public async Task<ParticipantAnswer> PrepareTransaction(ParticipantCall call, byte[] operations, int lockWaitMilliseconds)
    {
        var id = Check(call);
        if (operations is null || operations.Length > TransactionRequest.MaxPayload)
        {
            return No("the operations are missing or too long");
        }

        if ((!_claimed || call.Claimed != _activation) && await ClaimAsync() is { } problem)
        {
            return No(problem);
        }

        var until = Environment.TickCount64 + Math.Clamp(lockWaitMilliseconds, 0, 3_600_000);
        while (Holder is { } holder && !_held.ContainsKey(id))
        {
            var left = until - Environment.TickCount64;
            if (left <= 0)
            {
                return No($"{id} waits for {holder}, which has locked {_participant}");
            }

            await Task.WhenAny(_freed.Task, Task.Delay(TimeSpan.FromMilliseconds(left)));
        }

        if (_held.TryGetValue(id, out var held))
        {
            _held[id] = (held.Answer, Math.Max(held.Life, call.Life));
            _preparedAgain = id;
            return held.Answer;
        }

        if (!_claimed || _ended.Contains(id) || storage.State.Finished.Contains(id))
        {
            return No($"{id} has ended, or another activation has claimed {_participant} in the meantime");
        }

        var vote = Validate(id, State, operations);
        var answer = new ParticipantAnswer((int)vote.Kind, vote.Reason, (vote.Kind == VoteKind.ReadOnly ? ReadOnlyRedo : vote.Redo.Span).ToArray(), vote.Undo.ToArray(), _activation);
        if (vote.Kind == VoteKind.Yes)
        {
            Hold(id, answer, call.Life);
        }

        return answer;
    }

    /// <inheritdoc/>
    public Task ApplyTransaction(ParticipantCall call, byte[] redo)
    {
        var id = Check(call);
        return ReadOnlyRedo.SequenceEqual(redo) ? Task.CompletedTask : FinishAsync(id, state => Apply(state, redo));
    }

    /// <inheritdoc/>
    public Task UndoTransaction(ParticipantCall call, byte[] undo)
    {
        var id = Check(call);
        if (_held.TryGetValue(id, out var held) && call.Life < held.Life)
        {
            // The call comes from a replaced leader. Its successor has prepared the same transaction, and may have the vote in its log.
            return Task.CompletedTask;
        }

        if (undo is { Length: > 0 })
        {
            return FinishAsync(id, state => Undo(state, undo));
        }

        Free(id);
        return Task.CompletedTask;
    }

    /// <summary>Returns whether the operations are possible, and the data to commit them. Must not change the state.</summary>
    /// <param name="transaction">The transaction.</param>
    /// <param name="state">The state.</param>
    /// <param name="operations">The operations.</param>
    protected abstract ParticipantVote Validate(string transaction, TState state, ReadOnlyMemory<byte> operations);

    /// <summary>Applies the transaction to the state, which is stored after this method returns.</summary>
    /// <param name="state">The state.</param>
    /// <param name="redo">The data returned by <see cref="Validate"/>.</param>
    protected abstract void Apply(TState state, ReadOnlyMemory<byte> redo);

    /// <summary>Reverts the changes of <see cref="Validate"/>. Called only if the undo data is not empty.</summary>
    /// <param name="state">The state.</param>
    /// <param name="undo">The undo data returned by <see cref="Validate"/>.</param>
    protected virtual void Undo(TState state, ReadOnlyMemory<byte> undo)
    {
    }

    private string Check(ParticipantCall call) =>
        _signer.IsProven(call) && call.Participant == _participant.Name && TransactionId.TryParse(call.Transaction, out _)
            ? call.Transaction
            : throw new UnauthorizedAccessException($"the call has no proof that a server of this ensemble sent it to {_participant}: clients submit transactions instead");

    private async Task FinishAsync(string id, Action<TState> change)
    {
        await _storing.RunAsync(async () =>
        {
            if (_hasFailedWrite)
            {
                // The state in memory may list this transaction as finished although the storage does not have it.
                throw new InvalidOperationException($"{_participant} could not store its state, and is being deactivated: the call is repeated at its next activation");
            }

            if (storage.State.Finished.Contains(id))
            {
                return false;
            }

            try
            {
                change(State);
                storage.State.Finished.Add(id);
                if (storage.State.Finished.Count > MaxFinished)
                {
                    storage.State.Finished.RemoveAt(0);
                }

                await storage.WriteStateAsync();
                return true;
            }
            catch
            {
                // The stored state is unknown now, because another activation may have written it. The next activation reads it; the server repeats the call.
                _hasFailedWrite = true;
                _claimed = false;
                DeactivateOnIdle();
                throw;
            }
        });
        Free(id);
    }

    /// <returns>Why the claim failed; null if it succeeded.</returns>
    private Task<string?> ClaimAsync() => _claiming.RunAsync(async () =>
    {
        if (_servers.ParticipantRegistry.LogTreeOf(_participant) is not { } tree || _servers.LeaderOf(tree) is not { } leader)
        {
            return $"{_participant}: its kind is not registered on this server, or the tree that keeps its records has no leader";
        }

        try
        {
            _preparedAgain = null;
            var claim = new ParticipantClaim(_signer.Call(_participant.Name, string.Empty), _activation, !_claimed, [.. _held.Keys]);
            var holdings = await GrainFactory.GetGrain<ITransactionGrain>(ServerGrainKey.Format(tree, leader)).HoldTransactions(claim).WaitAsync(_servers.CallTimeout);
            if (holdings.Status == TransactionStatus.Refused)
            {
                _claimed = false;
                DeactivateOnIdle();
            }

            if (holdings.Status != TransactionStatus.Done)
            {
                return holdings.Reason;
            }

            await _storing.RunAsync(() => TakeAsync(holdings));
            _claimed = true;
            return null;
        }
        catch (Exception e) when (e is TimeoutException or OrleansException or ServerUnavailableException)
        {
            return $"{_participant} cannot be claimed: {e.Message}";
        }
    });

    private async Task<bool> TakeAsync(ParticipantClaimResult holdings)
    {
        // Another activation may have stored a newer state, including transactions that have ended.
        await storage.ReadStateAsync();
        foreach (var prepared in holdings.PreparedTransactions)
        {
            if (!storage.State.Finished.Contains(prepared.Transaction) && !ReadOnlyRedo.SequenceEqual(prepared.Redo))
            {
                Hold(prepared.Transaction, new ParticipantAnswer((int)VoteKind.Yes, string.Empty, prepared.Redo, prepared.Undo, _activation), holdings.LeaderEpoch);
            }
        }

        foreach (var over in holdings.FinishedTransactions.Where(id => id != _preparedAgain))
        {
            Free(over);
        }

        return true;
    }

    private void Hold(string id, ParticipantAnswer answer, long incarnation)
    {
        if (!_ended.Contains(id))
        {
            _held[id] = (answer, incarnation);
            _refresh ??= this.RegisterGrainTimer(
                static (grain, _) => grain.RefreshAsync(), this, new GrainTimerCreationOptions(RefreshInterval, RefreshInterval) { KeepAlive = true, Interleave = true });
        }
    }

    private void Free(string id)
    {
        if (_ended.Add(id))
        {
            _endedOrder.Enqueue(id);
            if (_endedOrder.Count > MaxEnded)
            {
                _ended.Remove(_endedOrder.Dequeue());
            }
        }

        if (_held.Remove(id) && _held.Count == 0)
        {
            _refresh?.Dispose();
            _refresh = null;
            _freed.TrySetResult();
            _freed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        }
    }

    // Repeats the claim to learn which transactions have ended. A server may stop after it has asked this grain to
    // prepare, and before it has logged the vote. Only this refresh releases the lock in that case.
    private async Task RefreshAsync()
    {
        if (_held.Count > 0)
        {
            await ClaimAsync();
        }
    }

    private ParticipantAnswer No(string reason) => new((int)VoteKind.No, reason, [], [], _activation);
}

/// <summary>A participant's vote on a transaction's operations.</summary>
public sealed record ParticipantVote
{
    private ParticipantVote(VoteKind kind, string reason, ReadOnlyMemory<byte> redo, ReadOnlyMemory<byte> undo) => (Kind, Reason, Redo, Undo) = (kind, reason, redo, undo);

    /// <summary>The operations only read: the grain holds no locks, and with 2PC it does not take part in the second phase.</summary>
    public static ParticipantVote ReadOnly { get; } = new(VoteKind.ReadOnly, string.Empty, default, default);

    /// <summary>The vote.</summary>
    public VoteKind Kind { get; }

    /// <summary>The reason of a No vote.</summary>
    public string Reason { get; }

    /// <summary>With Yes: the data to commit.</summary>
    public ReadOnlyMemory<byte> Redo { get; }

    /// <summary>With Yes: the data to abort.</summary>
    public ReadOnlyMemory<byte> Undo { get; }

    /// <summary>Votes Yes.</summary>
    /// <param name="redo">The data for <c>Apply</c>, at most <see cref="TransactionRequest.MaxPayload"/> bytes.</param>
    /// <param name="undo">The data for <c>Undo</c>; empty if validating changed nothing, as it should.</param>
    public static ParticipantVote Yes(ReadOnlyMemory<byte> redo, ReadOnlyMemory<byte> undo = default) => new(VoteKind.Yes, string.Empty, redo, undo);

    /// <summary>Votes No.</summary>
    /// <param name="reason">The reason, for people; at most <see cref="TransactionVote.MaxReasonLength"/> characters are kept.</param>
    public static ParticipantVote No(string reason) => new(VoteKind.No, reason, default, default);
}

/// <summary>The stored data of a participant's grain: its state, and the ids of the transactions that the state includes, so that none is applied twice.</summary>
/// <typeparam name="TState">The user's state.</typeparam>
[GenerateSerializer, Alias("gk.ParticipantRecord`1")]
public sealed class ParticipantRecord<TState>
    where TState : class, new()
{
    /// <summary>The user's state.</summary>
    [Id(0)] public TState State { get; set; } = new();

    /// <summary>The last transactions that were applied or undone, oldest first.</summary>
    public List<string> Finished { get => SerializedFinished.List!; set => SerializedFinished = new(value); }

    /// <summary><see cref="Finished"/> for Orleans' serializer, in the format of the list.</summary>
    [Id(1)] internal FinishedIds SerializedFinished { get; set; } = new([]);
}

/// <summary>Runs asynchronous functions one after the other, in the order of the calls. Use it only on one activation's scheduler.</summary>
internal sealed class SerialTaskQueue
{
    private Task _last = Task.CompletedTask;

    /// <summary>Runs a function after all earlier ones have ended.</summary>
    public async Task<T> RunAsync<T>(Func<Task<T>> act)
    {
        var before = _last;
        var done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        _last = done.Task;
        await before;
        try
        {
            return await act();
        }
        finally
        {
            done.SetResult();
        }
    }
}
