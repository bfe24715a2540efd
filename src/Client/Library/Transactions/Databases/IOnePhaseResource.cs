using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A connection that commits without a prepare and without a record if it is the only participant of a work. Unless
/// that commit succeeds, <see cref="ITransactionResource.RollbackAsync"/> follows, without a name.
/// </summary>
internal interface IOnePhaseResource : ITransactionResource
{
    /// <summary>Throws unless the enlisted transaction is open and usable. Makes its commit durable.</summary>
    /// <returns>See <see cref="OnePhaseInput.Checked"/>. After null, <see cref="AskAsync"/> is not called.</returns>
    Task<string?> CheckAsync(CancellationToken token);

    /// <summary>Sends COMMIT.</summary>
    /// <returns>False if a wait for the synchronous standby was interrupted.</returns>
    Task<bool> CommitAloneAsync(CancellationToken token);

    /// <summary>Whether an exception of <see cref="CommitAloneAsync"/> proves that it has not committed.</summary>
    bool IsRefusal(Exception failure);

    /// <summary>Reads the status of the transaction on another connection. It is repeated if it throws.</summary>
    /// <param name="confirms">Whether to throw unless the synchronous standby has all earlier commits.</param>
    /// <param name="token">Cancels the attempt.</param>
    Task<OnePhaseInput.Reported> AskAsync(bool confirms, CancellationToken token) =>
        throw new NotSupportedException($"{Name} does not report the status of a transaction");
}
