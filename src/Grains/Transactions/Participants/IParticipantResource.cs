using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>
/// The resource of a participant: a tree, a user's grain or a database. Every call may be repeated, also after a crash. A call that throws is repeated, except <see cref="PrepareAsync"/>: the participant then votes No.
/// </summary>
/// <remarks>
/// Every call contains the incarnation of the calling host, which is the epoch of the log's leader and increases with each incarnation. A call of an
/// earlier incarnation may arrive after a call of a later incarnation. Such a late call must not release what the later incarnation has prepared.
/// </remarks>
internal interface IParticipantResource
{
    /// <summary>Locks the data and executes the operations without making changes visible. After a No vote or an exception the resource holds no locks.</summary>
    Task<TransactionInput.ResourcePrepared> PrepareAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> operations, int lockWait);

    /// <summary>Makes the changes visible and durable, and releases the locks.</summary>
    Task ApplyAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> redo);

    /// <summary>Undoes the changes durably, and releases the locks. Also called for transactions that were not prepared.</summary>
    Task UndoAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> undo);

    /// <summary>The same for a Yes vote of a transaction that may be prepared again.</summary>
    Task WithdrawAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> redo, ReadOnlyMemory<byte> undo) =>
        UndoAsync(id, incarnation, undo);
}

/// <summary>A user's grain as a resource of transactions.</summary>
/// <param name="participant">The participant.</param>
/// <param name="find">Finds the grain.</param>
/// <param name="signer">Proves to the grain that a server calls it.</param>
/// <param name="claimOf">Returns the participant's last claim. Called in the host's executor.</param>
/// <param name="callTimeout">The timeout of a call.</param>
internal sealed class GrainResource(
    ParticipantId participant, GrainFinder find, ParticipantCallSigner signer, Func<Guid> claimOf, TimeSpan callTimeout)
    : IParticipantResource
{
    /// <summary>Converts a grain's vote.</summary>
    public static TransactionVote VoteOf(VoteKind kind, string reason, NoCause cause) => kind switch
    {
        VoteKind.Yes => TransactionVote.Yes,
        VoteKind.ReadOnly => TransactionVote.ReadOnly,
        _ => TransactionVote.No(reason) with { Cause = Enum.IsDefined(cause) ? cause : NoCause.Other },
    };

    /// <inheritdoc/>
    public async Task<TransactionInput.ResourcePrepared> PrepareAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> operations, int lockWait)
    {
        var answer = await find(operations)!
            .PrepareTransaction(Call(id, incarnation, claimOf()), operations.ToArray(), lockWait)
            .WaitAsync(callTimeout + TimeSpan.FromMilliseconds(lockWait));
        return new(VoteOf((VoteKind)answer.Vote, answer.Reason, (NoCause)answer.Cause), answer.Redo, answer.Undo)
        {
            Claim = answer.Activation,
        };
    }

    /// <inheritdoc/>
    public Task ApplyAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> redo) =>
        find(redo)!.ApplyTransaction(Call(id, incarnation, claimOf()), redo.ToArray()).WaitAsync(callTimeout);

    /// <inheritdoc/>
    public Task UndoAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> undo) =>
        find(null)?.UndoTransaction(Call(id, incarnation), undo.ToArray()).WaitAsync(callTimeout) ?? Task.CompletedTask;

    /// <inheritdoc/>
    public Task WithdrawAsync(
        TransactionId id, long incarnation, ReadOnlyMemory<byte> redo, ReadOnlyMemory<byte> undo) => find(redo)!
        .UndoTransaction(Call(id, incarnation) with { IsWithdrawal = true }, undo.ToArray()).WaitAsync(callTimeout);

    private ParticipantCall Call(TransactionId id, long incarnation, Guid claim = default) =>
        signer.Call(participant.Name, id.ToString(), incarnation, claim);
}

/// <summary>Returns a participant's grain; null if only a payload would show its key.</summary>
/// <param name="payload">The operations or the redo data, if the caller has them.</param>
internal delegate ITransactionParticipant? GrainFinder(ReadOnlyMemory<byte>? payload);

/// <summary>A resource that stores prepared transactions itself, such as a database. Only the server releases them, so the log must contain their ids before the resource prepares them.</summary>
internal interface IDurableResource : IParticipantResource
{
    /// <summary>Creates the id under which the resource stores the prepared transaction.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="incarnation">The epoch of the calling leader.</param>
    ReadOnlyMemory<byte> CreatePreparedTransactionId(TransactionId id, long incarnation);

    /// <summary>Same as <see cref="IParticipantResource.PrepareAsync"/>, with an id that is already in the log. Whatever the vote, the transaction is undone later unless it is committed.</summary>
    Task<TransactionInput.ResourcePrepared> PrepareAsync(TransactionId id, ReadOnlyMemory<byte> mark, ReadOnlyMemory<byte> operations, int lockWait);
}

/// <summary>Finds the resources of participants.</summary>
internal interface IParticipantResourceResolver
{
    /// <summary>Returns the resource of a participant, or null if this server does not know the name.</summary>
    IParticipantResource? Find(ParticipantId participant);
}
