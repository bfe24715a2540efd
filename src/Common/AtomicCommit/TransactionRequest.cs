using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Common.AtomicCommit;

/// <summary>A transaction that a caller submits.</summary>
internal sealed class TransactionRequest
{
    /// <summary>The maximum size of one participant's operations in bytes.</summary>
    public const int MaxPayload = 1024 * 1024;

    /// <summary>The maximum of <see cref="LockWait"/> and <see cref="VoteTimeout"/>, in ms: 1 h.</summary>
    public const int MaxTimeout = 3_600_000;

    /// <summary>Creates a request.</summary>
    /// <param name="protocol">The commit protocol.</param>
    /// <param name="operations">The operations of each participant, which only that participant interprets.</param>
    /// <param name="acceptors">The number of acceptors for Paxos Commit.</param>
    /// <param name="sites">The servers that host the acceptors, see <see cref="TransactionDescriptor.Sites"/>; null for none.</param>
    /// <exception cref="FormatException">A value is out of range.</exception>
    public TransactionRequest(CommitProtocol protocol, IReadOnlyDictionary<ParticipantId, ReadOnlyMemory<byte>> operations, int acceptors = 0, IReadOnlyList<int>? sites = null)
    {
        Descriptor = new TransactionDescriptor(protocol, [.. operations.Keys.Order()], acceptors) { Sites = sites ?? [] }.Demand();
        Payloads = [.. Descriptor.Participants.Select(p => operations[p])];
        foreach (var (participant, payload) in operations)
        {
            if (payload.Length > MaxPayload)
            {
                throw new FormatException($"the operations for {participant} take {payload.Length} bytes, at most {MaxPayload}: split the transaction");
            }
        }
    }

    /// <summary>The participants and the protocol.</summary>
    public TransactionDescriptor Descriptor { get; }

    /// <summary>
    /// The maximum time in ms for which the participants may wait for locks. Each participant limits it to its own
    /// <c>CommitOptions.LockWait</c>. 0 (default) for that option's value; at most <see cref="MaxTimeout"/>.
    /// </summary>
    /// <exception cref="FormatException">The value is out of range.</exception>
    public int LockWait
    {
        get;
        init => field = Demand(nameof(LockWait), value);
    }

    /// <summary>
    /// The maximum time in ms to wait for all votes. The coordinator limits it to its own <c>CommitOptions.VoteTimeout</c>. 0 (default) for
    /// that option's value; at most <see cref="MaxTimeout"/>.
    /// </summary>
    /// <exception cref="FormatException">The value is out of range.</exception>
    public int VoteTimeout
    {
        get;
        init => field = Demand(nameof(VoteTimeout), value);
    }

    /// <summary>The operations of each participant, in the order of the descriptor.</summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> Payloads { get; }

    /// <summary>The names of the participants whose commit the caller awaits.</summary>
    internal IReadOnlyList<string> Awaited { get; init; } = [];

    private static int Demand(string name, int value) =>
        value is >= 0 and <= MaxTimeout ? value : throw new FormatException($"{name} is {value} ms: give 1 to {MaxTimeout}, or 0 for the servers' own");
}

/// <summary>A No vote and its reason.</summary>
/// <param name="Participant">The participant.</param>
/// <param name="Reason">The reason.</param>
internal readonly record struct AbortVote(ParticipantId Participant, string Reason)
{
    /// <summary>The kind of reason.</summary>
    internal NoCause Cause { get; init; }
}

/// <summary>The outcome of a transaction, as reported to the caller.</summary>
internal abstract record SubmissionOutcome
{
    private SubmissionOutcome()
    {
    }

    /// <summary>All participants have committed or will commit.</summary>
    public sealed record Committed : SubmissionOutcome;

    /// <summary>All participants have aborted or will abort.</summary>
    /// <param name="Votes">The No votes. Empty if no participant voted No: one did not answer, or the coordinator crashed before it decided.</param>
    /// <param name="Reason">A human-readable reason.</param>
    public sealed record Aborted(IReadOnlyList<AbortVote> Votes, string Reason) : SubmissionOutcome;

    /// <summary>The outcome is unknown. The caller must ask again with the id. All participants will either commit or abort.</summary>
    /// <param name="Id">The id of the transaction.</param>
    /// <param name="Reason">A human-readable reason.</param>
    public sealed record InDoubt(TransactionId Id, string Reason) : SubmissionOutcome;
}
