using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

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
public abstract class TransactionParticipantGrain<TState>(IPersistentState<ParticipantRecord<TState>> storage)
    : Grain, ITransactionParticipant, IParticipantCode
    where TState : class, new()
{
    private ParticipantDriver<TState>? _driver;

    /// <summary>The kind under which the host has registered this class. The participant's name is <c>kind.key</c>.</summary>
    protected abstract string Kind { get; }

    /// <summary>The committed state. Change it only in <see cref="Apply"/>.</summary>
    protected TState State => storage.State.State;

    /// <summary>The transaction that has locked the grain, or null.</summary>
    protected string? Holder => _driver?.Holder;

    /// <summary>
    /// Whether a Yes vote first runs <see cref="Apply"/> on a copy of the state. The vote is No if that throws, or if
    /// the result is too large for GrainKeeper's grain storage. Return true if <see cref="Apply"/> changes only its
    /// argument. Default false.
    /// </summary>
    protected virtual bool TriesApplyBeforeVote => false;

    private ParticipantDriver<TState> Driver => _driver ??= CreateDriver();

    /// <inheritdoc/>
    public override Task OnActivateAsync(CancellationToken cancellationToken)
    {
        _driver ??= CreateDriver();
        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public Task<ParticipantAnswer> PrepareTransaction(
        ParticipantCall call, byte[] operations, int lockWaitMilliseconds) =>
        Driver.PrepareAsync(call, operations, lockWaitMilliseconds);

    /// <inheritdoc/>
    public Task ApplyTransaction(ParticipantCall call, byte[] redo) => Driver.FinishAsync(call, Decision.Commit, redo);

    /// <inheritdoc/>
    public Task UndoTransaction(ParticipantCall call, byte[] undo) => Driver.FinishAsync(call, Decision.Abort, undo);

    /// <inheritdoc/>
    ParticipantVote IParticipantCode.Vote(string transaction, ReadOnlyMemory<byte> operations)
    {
        var vote = Validate(transaction, State, operations);
        if (vote.Kind == VoteKind.Yes && TriesApplyBeforeVote)
        {
            try
            {
                var copy = Driver.CopyState();
                Apply(copy, vote.Redo);
                Driver.VerifyStorable(transaction, copy);
            }
            catch when (!vote.Undo.IsEmpty)
            {
                Undo(State, vote.Undo);
                throw;
            }
        }

        return vote;
    }

    /// <inheritdoc/>
    void IParticipantCode.CarryOut(
        string transaction, Decision decision, ReadOnlyMemory<byte> data, ReadOnlyMemory<byte> undo)
    {
        if (decision == Decision.Commit)
        {
            Apply(State, data);
        }
        else
        {
            Undo(State, data);
        }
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

    private ParticipantDriver<TState> CreateDriver()
    {
        var participant = new ParticipantId($"{Kind}.{this.GetPrimaryKeyString()}");
        return participant.IsValid
            ? new(GrainContext, participant, storage, this)
            : throw new FormatException(
                $"'{participant}' cannot name a participant: kind and key have at most {ParticipantId.MaxLength} "
                + "characters of a-z A-Z 0-9 . _ - together");
    }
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

    /// <summary>The last finished transactions, after entries that stand for earlier ones. Keep their order.</summary>
    public List<string> Finished { get => SerializedFinished.List!; set => SerializedFinished = new(value); }

    /// <summary><see cref="Finished"/> for Orleans' serializer, in the format of the list.</summary>
    [Id(1)] internal FinishedIds SerializedFinished { get; set; } = new([]);
}
