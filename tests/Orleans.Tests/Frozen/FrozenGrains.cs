using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Transactions.Participants;
using Orleans.Concurrency;
using Orleans.GrainDirectory;
using Orleans.Transactions.Abstractions;

// The fixtures contain the names of this namespace and of its types.
namespace GrainKeeper.Orleans.Tests.Frozen;

[GenerateSerializer]
public sealed class Savings
{
    [Id(0)] public int Balance { get; set; }
}

public sealed record Saving(int Amount);

public sealed class FrozenTypedGrain : ParticipantGrain<Savings, Saving>
{
    protected override OperationVote Apply(Savings state, Saving operation)
    {
        state.Balance += operation.Amount;
        return OperationVote.Yes;
    }
}

public interface IFrozenBytesGrain : ITransactionParticipant
{
    Task<int> Read();
}

[PlacedAtLeader("root")]
[GrainDirectory(NullGrainDirectory.Name)]
public sealed class FrozenBytesGrain([PersistentState("savings")] IPersistentState<ParticipantRecord<Savings>> storage)
    : TransactionParticipantGrain<Savings>(storage), IFrozenBytesGrain
{
    protected override string Kind => "bytes";

    public Task<int> Read() => Task.FromResult(State.Balance);

    protected override ParticipantVote Validate(string transaction, Savings state, ReadOnlyMemory<byte> operations) =>
        ParticipantVote.Yes(operations);

    protected override void Apply(Savings state, ReadOnlyMemory<byte> redo) => state.Balance += redo.Span[0];
}

public interface IFrozenEnlistedGrain : IGrainWithStringKey
{
    [Transaction(TransactionOption.CreateOrJoin)]
    Task<int> Add(int amount);
}

[Reentrant]
public sealed class FrozenEnlistedGrain([TransactionalState("savings")] ITransactionalState<Savings> state)
    : Grain, IFrozenEnlistedGrain
{
    public Task<int> Add(int amount) => state.PerformUpdate(savings => savings.Balance += amount);
}
