namespace GrainKeeper.Core.AtomicCommit.Grains;

/// <summary>An input of <see cref="ParticipantActivation"/>.</summary>
internal abstract record ActivationInput
{
    /// <summary>A call of the grain. It gets exactly one <see cref="ActivationEffect.Answer"/>.</summary>
    /// <param name="Caller">The host's handle for the answer.</param>
    public abstract record Call(object Caller) : ActivationInput;

    /// <summary>The leader of an epoch asks for a vote, and names the claim that it knows.</summary>
    public sealed record Prepare(
        object Caller, string Id, long Epoch, Guid Claim, ReadOnlyMemory<byte> Operations, int LockWait) : Call(Caller);

    /// <summary>The leader of an epoch sends a decision, with the redo or undo data of the vote.</summary>
    public sealed record Finish(object Caller, string Id, long Epoch, Decision Decision, ReadOnlyMemory<byte> Data)
        : Call(Caller)
    {
        /// <summary>Whether an abort only withdraws the vote, so that the leader may ask for another one.</summary>
        public bool IsWithdrawal { get; init; }

        /// <summary>The claim that the leader knew when it sent a commit.</summary>
        public Guid Claim { get; init; }
    }

    /// <summary>Is answered when the state includes all transactions that were committed before this call.</summary>
    public sealed record Read(object Caller) : Call(Caller);

    /// <summary>The result of <see cref="ActivationEffect.SendClaim"/>, also after a timeout.</summary>
    public sealed record ClaimAnswered(ClaimAnswer Answer) : ActivationInput;

    /// <summary>The state in memory includes the decision that is being stored.</summary>
    public sealed record Changed : ActivationInput;

    /// <summary>A read or write of the storage has ended; with a problem if it has failed.</summary>
    public sealed record StorageAnswered(string? Problem) : ActivationInput;

    /// <summary><see cref="ParticipantActivation.NextDeadline"/> may have passed.</summary>
    public sealed record Tick : ActivationInput;

    /// <summary>No further call will arrive, so none may wait for a decision.</summary>
    public sealed record Deactivating : ActivationInput;

    /// <summary>The activation must end.</summary>
    public sealed record End(string Reason) : ActivationInput;
}

/// <summary>An effect of <see cref="ParticipantActivation"/>. The host starts effects in their order.</summary>
internal abstract record ActivationEffect
{
    /// <summary>Ends a call. A Prepare always gets a vote; other calls get a problem if they have failed.</summary>
    public sealed record Answer(
        ActivationInput.Call Call, string? Problem = null, TransactionInput.ResourcePrepared? Vote = null)
        : ActivationEffect;

    /// <summary>Sends a claim to the leader of the log tree.</summary>
    public sealed record SendClaim(ClaimRequest Request) : ActivationEffect;

    /// <summary>Reads the state and its ETag from the storage.</summary>
    public sealed record Load : ActivationEffect;

    /// <summary>Carries out a decision, if there is one, and writes the state under its ETag.</summary>
    /// <param name="Change">The decision.</param>
    /// <param name="Undo">The undo data of the vote, in which a typed grain has its <see cref="StateChange"/>.</param>
    public sealed record Store(ActivationInput.Finish? Change, ReadOnlyMemory<byte> Undo = default) : ActivationEffect;

    /// <summary>Deactivates the grain.</summary>
    public sealed record Deactivate : ActivationEffect;
}

/// <summary>The memory and the code of a grain. No member waits or throws.</summary>
internal interface IParticipantState
{
    /// <summary>The list that is stored with the state, see <see cref="FinishedTransactions"/>.</summary>
    List<string> Finished { get; }

    /// <summary>Whether a write must show, before a Yes, that the storage accepts the grain's key.</summary>
    bool MustProveKey => false;

    /// <summary>Whether the undo data of its votes is a <see cref="StateChange"/>.</summary>
    bool IsTyped => false;

    /// <summary>Whether it may vote while the commit of the vote's predecessor is being stored.</summary>
    bool OrdersVotes => false;

    /// <summary>Returns an id that no claim has had.</summary>
    Guid CreateClaim();

    /// <summary>Returns the user's vote on the present state.</summary>
    TransactionInput.ResourcePrepared Validate(string id, ReadOnlyMemory<byte> operations);
}

/// <summary>An activation asks the leader to accept only its votes.</summary>
/// <param name="Claim">The id of the claim.</param>
/// <param name="Kind">Which other claims it replaces.</param>
/// <param name="Held">The transactions for which the activation holds the lock.</param>
/// <param name="NeedsBarrier">Whether a quorum must confirm the leader first.</param>
internal sealed record ClaimRequest(Guid Claim, ClaimKind Kind, IReadOnlyList<string> Held, bool NeedsBarrier = false);

/// <summary>Which other claims a claim replaces.</summary>
internal enum ClaimKind
{
    /// <summary>Replaces any claim.</summary>
    New,

    /// <summary>Changes nothing, and succeeds only if the claim has been valid without interruption.</summary>
    Renewal,
}

/// <summary>The result of a claim.</summary>
internal enum ClaimStatus
{
    /// <summary>The claim is valid.</summary>
    Granted,

    /// <summary>Another claim or another leadership has replaced it.</summary>
    Replaced,

    /// <summary>No leader has answered. A new claim may still take effect.</summary>
    Unavailable,

    /// <summary>The leader has too many claims.</summary>
    Overloaded,
}

/// <summary>The leader's answer to a claim.</summary>
internal sealed record ClaimAnswer(ClaimStatus Status, string Reason = "", long Epoch = 0)
{
    /// <summary>The transactions that may have a Yes vote in the log, and are not finished.</summary>
    public IReadOnlyList<HeldVote> Prepared { get; init; } = [];

    /// <summary>Those of <see cref="ClaimRequest.Held"/> that have finished, or are unknown.</summary>
    public IReadOnlyList<string> Finished { get; init; } = [];
}

/// <summary>A Yes vote that locks a grain.</summary>
internal sealed record HeldVote(string Id, ReadOnlyMemory<byte> Redo, ReadOnlyMemory<byte> Undo)
{
    /// <summary>Whether the activation has taken the lock from the answer to its claim.</summary>
    public bool IsInherited { get; init; }
}
