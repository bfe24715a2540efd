using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Core;

namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>
/// The base class of a grain whose state is changed by transactions. Implement <see cref="Apply"/>, and register the
/// class with <see cref="TransactionParticipantExtensions.AddParticipantGrain"/>. One transaction at a time locks the
/// grain, which runs on the leader of its log tree.
/// </summary>
/// <typeparam name="TState">The state, with <c>[GenerateSerializer]</c> and an <c>[Id]</c> on each member.</typeparam>
/// <typeparam name="TOperation">The operation, which clients send as JSON.</typeparam>
public abstract class ParticipantGrain<TState, TOperation>
    : Grain, IParticipantGrain<TState>, ITransactionParticipant, IParticipantCode
    where TState : class, new()
    where TOperation : notnull
{
    private const string StateName = "state";

    private static readonly OperationFormat Format = OperationFormat.Of(typeof(TOperation));

    private ParticipantDriver<TState>? _driver;
    private StateStorageBridge<ParticipantRecord<TState>> _storage = null!;
    private string _name = string.Empty;
    private (string Transaction, TState Before, TState After)? _trial;

    private ParticipantDriver<TState> Driver => _driver ??= CreateDriver();

    /// <inheritdoc/>
    public Task<TState> ReadAsync() => Driver.ReadAsync();

    /// <inheritdoc/>
    public Task<ParticipantAnswer> PrepareTransaction(
        ParticipantCall call, byte[] operations, int lockWaitMilliseconds) =>
        Driver.PrepareAsync(call, operations, lockWaitMilliseconds);

    /// <inheritdoc/>
    public Task ApplyTransaction(ParticipantCall call, byte[] redo) => Driver.FinishAsync(call, Decision.Commit, redo);

    /// <inheritdoc/>
    public Task UndoTransaction(ParticipantCall call, byte[] undo) => Driver.FinishAsync(call, Decision.Abort, []);

    /// <inheritdoc/>
    ParticipantVote IParticipantCode.Vote(string transaction, ReadOnlyMemory<byte> operations)
    {
        var copy = Driver.CopyState();
        if (Run(copy, operations) is { } refusal)
        {
            return ParticipantVote.No(refusal);
        }

        Driver.VerifyStorable(transaction, copy);
        _trial = (transaction, _storage.State.State, copy);
        return ParticipantVote.Yes(operations);
    }

    /// <inheritdoc/>
    void IParticipantCode.CarryOut(string transaction, Decision decision, ReadOnlyMemory<byte> data)
    {
        (var record, var trial, _trial) = (_storage.State, _trial, null);
        if (trial is var (id, before, after) && id == transaction && ReferenceEquals(before, record.State))
        {
            record.State = after;
        }
        else if (Run(record.State, data) is { } refusal)
        {
            throw new InvalidOperationException(
                $"{GetType().Name}.Apply refuses an operation that it has accepted before ({refusal}): its result may "
                + "depend only on the state and the operation");
        }
    }

    /// <summary>
    /// Changes the state, or refuses the operation. It runs on a copy, which becomes the grain's state if the
    /// transaction commits. After a failover it may run again, and must then give the same result. So it must not use
    /// the clock or have other effects. An exception aborts the transaction.
    /// </summary>
    /// <param name="state">The state.</param>
    /// <param name="operation">The operation.</param>
    protected abstract OperationVote Apply(TState state, TOperation operation);

    private string? Run(TState state, ReadOnlyMemory<byte> payload) =>
        Apply(state, (TOperation)Format.Decode(GrainKeys.Split(_name, payload).Operation.Span)).Refusal;

    private ParticipantDriver<TState> CreateDriver()
    {
        var registration = ServiceProvider.GetKeyedService<ParticipantGrainRegistration>(GetType())
            ?? throw new InvalidOperationException(
                $"{GetType().Name} is not registered: call AddParticipantGrain<{GetType().Name}>() on every silo");
        _name = GrainKeys.NameOf(GrainContext.GrainId.Key.ToString() ?? string.Empty);
        _storage = new(StateName, GrainContext, registration.FindStorage(ServiceProvider));
        return new(GrainContext, new ParticipantId($"{Format.Kind}.{_name}"), _storage, this);
    }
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
