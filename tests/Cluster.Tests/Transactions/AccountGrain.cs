using System.Globalization;
using System.Text;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Transactions.Participants;
using Orleans.GrainDirectory;
using Orleans.Runtime;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>A bank account, implemented like a user's grain. An operation is an amount to add; the balance must not become negative.</summary>
[PlacedAtLeader]
[GrainDirectory(NullGrainDirectory.Name)]
internal sealed class AccountGrain([PersistentState("account", SharedGrainStorage.Name)] IPersistentState<ParticipantRecord<Account>> storage)
    : TransactionParticipantGrain<Account>(storage), IAccountGrain
{
    protected override string Kind => "account";

    public Task<int> GetBalance() => Task.FromResult(State.Balance);

    protected override ParticipantVote Validate(string transaction, Account state, ReadOnlyMemory<byte> operations) =>
        Amount(operations) == 0 ? ParticipantVote.ReadOnly
        : state.Balance + Amount(operations) >= 0 ? ParticipantVote.Yes(operations) : ParticipantVote.No($"balance {state.Balance} is too low for {Amount(operations)}");

    protected override void Apply(Account state, ReadOnlyMemory<byte> redo) => state.Balance += Amount(redo);

    private static int Amount(ReadOnlyMemory<byte> text) => int.Parse(Encoding.ASCII.GetString(text.Span), CultureInfo.InvariantCulture);
}
