using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Transactions.Participants;
using Orleans.Concurrency;
using Orleans.GrainDirectory;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Benchmarks.Ratios;

/// <summary>An account in GrainKeeper's transactions.</summary>
internal interface IAccountGrain : ITransactionParticipant;

/// <summary>An account in Orleans' transactions.</summary>
internal interface IOrleansAccountGrain : IGrainWithStringKey
{
    [Transaction(TransactionOption.Join)]
    Task Add(int amount);
}

/// <summary>Begins Orleans' transactions.</summary>
internal interface IOrleansTellerGrain : IGrainWithIntegerKey
{
    [Transaction(TransactionOption.Create)]
    Task Transfer(string from, string to);

    /// <summary>Uses the accounts in the order of their keys, which avoids deadlocks.</summary>
    [Transaction(TransactionOption.Create)]
    Task TransferInOrder(string from, string to);
}

[GenerateSerializer, Alias("bench.Account")]
internal sealed class Account
{
    [Id(0)]
    public long Balance { get; set; }
}

[PlacedAtLeader]
[GrainDirectory(NullGrainDirectory.Name)]
internal sealed class AccountGrain : TransactionParticipantGrain<Account>, IAccountGrain
{
    public const string Name = "account";
    public const string NewPrefix = "new";

    /// <summary>Such accounts begin with the transaction ids of one that version 0.5.0 has used for long.</summary>
    public const string OldPrefix = "old";

    private const int StoredIds = 1_000;
    private readonly IPersistentState<ParticipantRecord<Account>> _storage;

    public AccountGrain([PersistentState(Name)] IPersistentState<ParticipantRecord<Account>> storage)
        : base(storage) => _storage = storage;

    protected override string Kind => Name;

    protected override ParticipantVote Validate(string transaction, Account state, ReadOnlyMemory<byte> operations) =>
        ParticipantVote.Yes(operations);

    protected override void Apply(Account state, ReadOnlyMemory<byte> redo)
    {
        state.Balance += BitConverter.ToInt32(redo.Span);
        if (_storage.State.Finished.Count == 1
            && this.GetPrimaryKeyString().StartsWith(OldPrefix, StringComparison.Ordinal))
        {
            var ids = Enumerable.Range(0, StoredIds).Select(i => $"past:1:{100_000 + (i * 251)}");
            _storage.State.Finished.InsertRange(0, ids);
        }
    }
}

internal sealed record Payment(int Amount);

internal sealed class TypedAccountGrain : ParticipantGrain<Account, Payment>
{
    protected override OperationVote Apply(Account state, Payment operation)
    {
        state.Balance += operation.Amount;
        return OperationVote.Yes;
    }
}

[Reentrant]
internal sealed class OrleansAccountGrain([TransactionalState(AccountGrain.Name)] ITransactionalState<Account> state)
    : Grain, IOrleansAccountGrain
{
    public Task Add(int amount) => state.PerformUpdate(account => account.Balance += amount);
}

[StatelessWorker]
[Reentrant]
internal sealed class OrleansTellerGrain : Grain, IOrleansTellerGrain
{
    public Task Transfer(string from, string to) => Task.WhenAll(
        GrainFactory.GetGrain<IOrleansAccountGrain>(from).Add(-1),
        GrainFactory.GetGrain<IOrleansAccountGrain>(to).Add(1));

    public async Task TransferInOrder(string from, string to)
    {
        var (first, second, amount) = string.CompareOrdinal(from, to) < 0 ? (from, to, -1) : (to, from, 1);
        await GrainFactory.GetGrain<IOrleansAccountGrain>(first).Add(amount);
        await GrainFactory.GetGrain<IOrleansAccountGrain>(second).Add(-amount);
    }
}
