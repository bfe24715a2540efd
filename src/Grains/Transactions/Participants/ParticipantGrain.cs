using GrainKeeper.Common.Transactions;
using GrainKeeper.Common.Values;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Core;
using Orleans.Serialization;

namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>
/// The base class of a grain whose state is changed by transactions. Implement <see cref="Apply"/>, and register the
/// class with <see cref="TransactionParticipantExtensions.AddParticipantGrain"/>. One transaction at a time locks the
/// grain, which runs on the leader of its log tree.
/// </summary>
/// <remarks>
/// The vote contains the next state, so a deployment may change the code of Apply. If a member lacks its Id, the silo
/// does not start, or the grain votes No as soon as a value would be lost. A new grain is stored once before its first
/// Yes, so a key that the storage rejects gets a No. If the grain is deactivated, waiting transactions abort with
/// Conflict, and a waiting read throws. One further commit may wait behind a commit that cannot be stored. A silo that
/// registers the class, but hosts no server or lacks the storage, does not start.
/// </remarks>
/// <typeparam name="TState">The state, with <c>[GenerateSerializer]</c> and an <c>[Id]</c> on each member.</typeparam>
/// <typeparam name="TOperation">The operation, which clients send as JSON.</typeparam>
public abstract class ParticipantGrain<TState, TOperation>
    : Grain, IGrainBase, IParticipantGrain<TState>, ITransactionParticipant, IParticipantCode
    where TState : class, new()
    where TOperation : notnull
{
    private const string StateName = "state";

    private static readonly OperationFormat Format = OperationFormat.Of(typeof(TOperation));

    private ParticipantDriver<EncodedState>? _driver;
    private StateStorageBridge<ParticipantRecord<EncodedState>> _storage = null!;
    private Serializer<TState> _serializer = null!;
    private string _name = string.Empty;
    private bool _isActivating;
    private bool _isDeactivating;

    /// <summary>The last vote, if its change was too large for the log.</summary>
    private (string Transaction, EncodedState Before, EncodedState After)? _unlogged;

    /// <inheritdoc/>
    bool IParticipantCode.IsTyped => true;

    private ParticipantDriver<EncodedState> Driver => _driver ??= CreateDriver();

    /// <inheritdoc/>
    public async Task<TState> ReadAsync() => !_isActivating
        ? Decode(await Driver.ReadAsync())
        : throw new InvalidOperationException(
            "ReadAsync may wait for a commit, which Orleans does not deliver during OnActivateAsync: call it in the "
            + "grain's methods instead");

    /// <inheritdoc/>
    public Task<ParticipantAnswer> PrepareTransaction(
        ParticipantCall call, byte[] operations, int lockWaitMilliseconds) =>
        Driver.PrepareAsync(call, operations, lockWaitMilliseconds);

    /// <inheritdoc/>
    public Task ApplyTransaction(ParticipantCall call, byte[] redo) => Driver.FinishAsync(call, Decision.Commit, redo);

    /// <inheritdoc/>
    public Task UndoTransaction(ParticipantCall call, byte[] undo) => Driver.FinishAsync(call, Decision.Abort, []);

    /// <inheritdoc/>
    async Task IGrainBase.OnActivateAsync(CancellationToken token)
    {
        // The deactivation may begin before the first call that needs the driver.
        GrainContext.SetComponent(new DeactivationNotice(() =>
        {
            _isDeactivating = true;
            _driver?.OnDeactivating();
        }));
        _isActivating = true;
        await OnActivateAsync(token);
        _isActivating = false;
    }

    /// <inheritdoc/>
    ParticipantVote IParticipantCode.Vote(string transaction, ReadOnlyMemory<byte> operations)
    {
        if (Run(operations, out var state) is { } refusal)
        {
            return ParticipantVote.No(refusal);
        }

        var next = Encode(state);
        if (ValueComparison.FindLoss(state, Decode(next), StateMembers.Shapes) is { } loss)
        {
            throw new InvalidOperationException($"{loss}: give the member an [Id], or mark it [field: NonSerialized]");
        }

        Driver.VerifyStorable(transaction, next);
        var change = StateChange.Encode(_storage.State.State.Data, next.Data);
        _unlogged = change is null ? (transaction, _storage.State.State, next) : null;

        // The operation is the redo data. It runs again if the logged change does not fit the stored state.
        return ParticipantVote.Yes(operations, change);
    }

    /// <inheritdoc/>
    void IParticipantCode.CarryOut(
        string transaction, Decision decision, ReadOnlyMemory<byte> data, ReadOnlyMemory<byte> undo)
    {
        var (id, before, next) = _unlogged.GetValueOrDefault();
        if (StateChange.Apply(_storage.State.State.Data, undo.Span) is { } logged)
        {
            next = new() { Data = logged };
        }
        else if (id != transaction || before != _storage.State.State)
        {
            next = Run(data, out var state) is not { } refusal ? Encode(state) : throw new InvalidOperationException(
                $"{GetType().Name}.Apply refuses an operation that it has accepted before ({refusal}), and the log "
                + "lacks its result for this state: deploy code that accepts it");
        }

        (_storage.State.State, _unlogged) = (next, null);
    }

    /// <summary>
    /// Changes the state, or refuses the operation. It runs on a copy, which becomes the grain's state if the
    /// transaction commits. It may run more than once for a transaction, so it must have no other effects. An exception
    /// is logged, and aborts the transaction.
    /// </summary>
    /// <param name="state">The state.</param>
    /// <param name="operation">The operation.</param>
    protected abstract OperationVote Apply(TState state, TOperation operation);

    /// <summary>Applies an operation to a copy of the state, and returns the refusal or null.</summary>
    private string? Run(ReadOnlyMemory<byte> payload, out TState state)
    {
        state = Decode(_storage.State.State);
        return Apply(state, (TOperation)Format.Decode(GrainKeys.Split(_name, payload).Operation.Span)).Refusal;
    }

    private EncodedState Encode(TState state) => new() { Data = _serializer.SerializeToArray(state) };

    private TState Decode(EncodedState state) => state.Data is { } data ? _serializer.Deserialize(data)! : new();

    private ParticipantDriver<EncodedState> CreateDriver()
    {
        var registration = ServiceProvider.GetKeyedService<ParticipantGrainRegistration>(GetType())
            ?? throw new InvalidOperationException(
                $"{GetType().Name} is not registered: call AddParticipantGrain<{GetType().Name}>() on every silo");
        _name = GrainKeys.NameOf(GrainContext.GrainId.Key.ToString() ?? string.Empty);
        _serializer = ServiceProvider.GetRequiredService<Serializer<TState>>();
        _storage = new(StateName, GrainContext, registration.FindStorage(ServiceProvider));
        ParticipantDriver<EncodedState> driver = new(GrainContext, new($"{Format.Kind}.{_name}"), _storage, this);
        if (_isDeactivating)
        {
            driver.OnDeactivating();
        }

        return driver;
    }
}

/// <summary>
/// A typed participant's state in Orleans' binary format, so that every storage returns what the grain has voted on.
/// Orleans' default JSON omits zeros and nulls: a member with an initializer would return to its initial value.
/// </summary>
[GenerateSerializer, Alias("gk.EncodedState")]
internal sealed class EncodedState
{
    /// <summary>The state; null before the first commit.</summary>
    [Id(0)]
    public byte[]? Data { get; set; }
}

/// <summary>Whether a <see cref="ParticipantGrain{TState, TOperation}"/> accepts an operation.</summary>
public sealed class OperationVote
{
    private OperationVote(string? refusal) => Refusal = refusal;

    /// <summary>Accepts the operation. The changes are kept if all participants accept.</summary>
    public static OperationVote Yes { get; } = new(null);

    /// <summary>The reason of a refusal; null if the operation is accepted.</summary>
    public string? Refusal { get; }

    /// <summary>Refuses the operation. The transaction aborts, and the changes are discarded.</summary>
    /// <param name="reason">The reason, which the client receives.</param>
    public static OperationVote No(string reason) => new(reason ?? throw new ArgumentNullException(nameof(reason)));
}
