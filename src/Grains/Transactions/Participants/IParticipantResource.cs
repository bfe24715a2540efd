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
}

/// <summary>A user's grain as a resource of transactions.</summary>
/// <param name="participant">The participant.</param>
/// <param name="grain">The grain.</param>
/// <param name="signer">Proves to the grain that a server calls it.</param>
/// <param name="claimOf">Returns the activation of the grain that claimed the participant last.</param>
/// <param name="callTimeout">The timeout of a call.</param>
internal sealed class GrainResource(ParticipantId participant, ITransactionParticipant grain, ParticipantCallSigner signer, Func<Task<Guid>> claimOf, TimeSpan callTimeout) : IParticipantResource
{
    /// <inheritdoc/>
    public async Task<TransactionInput.ResourcePrepared> PrepareAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> operations, int lockWait)
    {
        var call = signer.Call(participant.Name, id.ToString(), incarnation, await claimOf());
        var answer = await grain.PrepareTransaction(call, operations.ToArray(), lockWait).WaitAsync(callTimeout + TimeSpan.FromMilliseconds(lockWait));
        var vote = (VoteKind)answer.Vote switch
        {
            VoteKind.Yes => TransactionVote.Yes,
            VoteKind.ReadOnly => TransactionVote.ReadOnly,
            _ => TransactionVote.No(answer.Reason),
        };
        if (vote.Kind != VoteKind.No && answer.Activation != await claimOf())
        {
            await UndoAsync(id, incarnation, answer.Undo);
            vote = TransactionVote.No($"{participant} has two activations, and the other one has claimed it: try again");
        }

        return new TransactionInput.ResourcePrepared(vote, answer.Redo, answer.Undo);
    }

    /// <inheritdoc/>
    public Task ApplyAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> redo) => grain.ApplyTransaction(signer.Call(participant.Name, id.ToString(), incarnation), redo.ToArray()).WaitAsync(callTimeout);

    /// <inheritdoc/>
    public Task UndoAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> undo) => grain.UndoTransaction(signer.Call(participant.Name, id.ToString(), incarnation), undo.ToArray()).WaitAsync(callTimeout);
}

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
