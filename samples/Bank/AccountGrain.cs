using GrainKeeper.Grains.Transactions.Participants;

namespace GrainKeeper.Samples.Bank;

/// <summary>The state of an account.</summary>
[GenerateSerializer, Alias("bank.Account")]
public sealed class Account
{
    /// <summary>The balance, which is never negative.</summary>
    [Id(0)]
    public long Balance { get; set; }
}

/// <summary>The operation of an account.</summary>
/// <param name="Amount">The amount to add; negative for a withdrawal.</param>
public sealed record Payment(long Amount);

/// <summary>An account that refuses an overdraft.</summary>
public sealed class AccountGrain : ParticipantGrain<Account, Payment>
{
    /// <inheritdoc/>
    protected override OperationVote Apply(Account state, Payment operation)
    {
        state.Balance += operation.Amount;
        return state.Balance >= 0 ? OperationVote.Yes : OperationVote.No("the balance is too low");
    }
}
