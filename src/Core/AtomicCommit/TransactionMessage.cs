using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>
/// A message between the roles of a transaction (see docs/inside/atomic-commit.md). Messages may be lost, duplicated, delayed and
/// reordered, within the limits that the guarantees of a protocol state.
/// </summary>
internal abstract record TransactionMessage
{
    private TransactionMessage()
    {
    }

    /// <summary>2PC and Paxos Commit: requests the participant to execute, store undo and redo, and vote.</summary>
    /// <param name="Descriptor">The participants and the protocol.</param>
    /// <param name="Payload">The operations.</param>
    public sealed record Prepare(TransactionDescriptor Descriptor, ReadOnlyMemory<byte> Payload) : TransactionMessage
    {
        /// <summary>The maximum time to wait for locks, in ms, limited by <see cref="CommitOptions.LockWait"/>; 0 for that option's value.</summary>
        public int LockWait { get; init; }

        /// <summary>How the participant gets its locks.</summary>
        internal LockTurn Turn { get; init; }
    }

    /// <summary>The same request in the first phase of 3PC.</summary>
    /// <param name="Descriptor">The participants and the protocol.</param>
    /// <param name="Payload">The operations.</param>
    public sealed record CanCommit(TransactionDescriptor Descriptor, ReadOnlyMemory<byte> Payload) : TransactionMessage
    {
        /// <summary>The same as <see cref="Prepare.LockWait"/>.</summary>
        public int LockWait { get; init; }

        /// <summary>How the participant gets its locks.</summary>
        internal LockTurn Turn { get; init; }
    }

    /// <summary>The vote of a participant, to the coordinator.</summary>
    /// <param name="Vote">The vote.</param>
    public sealed record Voted(TransactionVote Vote) : TransactionMessage;

    /// <summary>The second phase of 3PC, from the coordinator or its substitute: all participants have voted Yes.</summary>
    public sealed record PreCommit : TransactionMessage;

    /// <summary>3PC: PreCommit is in the sender's log.</summary>
    public sealed record PreCommitAck : TransactionMessage;

    /// <summary>The decision: Commit or Rollback; 3PC's DoCommit.</summary>
    /// <param name="Decision">The decision.</param>
    public sealed record Decide(Decision Decision) : TransactionMessage;

    /// <summary>The participant has carried out the decision. From an acceptor to a leader: the acceptor has stored the decision.</summary>
    public sealed record Ack : TransactionMessage;

    /// <summary>The sender is in doubt, and asks for the decision.</summary>
    /// <param name="Descriptor">The participants and the protocol, for a receiver without records of the transaction.</param>
    public sealed record Inquiry(TransactionDescriptor Descriptor) : TransactionMessage;

    /// <summary>There is no decision yet. The receiver must wait.</summary>
    public sealed record Undecided : TransactionMessage;

    /// <summary>3PC, to the preceding participants: the coordinator is silent, and one of them must become its substitute.</summary>
    public sealed record Elect : TransactionMessage;

    /// <summary>3PC: the sender is the substitute.</summary>
    public sealed record StandingIn : TransactionMessage;

    /// <summary>3PC: the substitute asks for the receiver's state.</summary>
    public sealed record StateRequest : TransactionMessage;

    /// <summary>3PC: the sender's state, without a decision.</summary>
    /// <param name="PreCommitted">Whether PreCommit is in the sender's log.</param>
    /// <param name="Recovered">Whether the sender has restarted since it voted, and so may not take part in a decision by timeout.</param>
    public sealed record StateReport(bool PreCommitted, bool Recovered) : TransactionMessage;

    /// <summary>All participants have decided. Participants of 3PC no longer need to remember the decision for others. Acceptors must store the decision instead of votes.</summary>
    /// <param name="Decision">The decision.</param>
    /// <param name="Descriptor">The participants and the protocol.</param>
    public sealed record Done(Decision Decision, TransactionDescriptor Descriptor) : TransactionMessage;

    /// <summary>To acceptors: all acceptors have stored the decision.</summary>
    public sealed record Forget : TransactionMessage;

    /// <summary>Paxos, from a leader to an acceptor: the acceptor must take part in no lower ballot, in any instance of the transaction.</summary>
    /// <param name="Ballot">The ballot.</param>
    /// <param name="Descriptor">The participants and the protocol.</param>
    public sealed record Phase1A(Ballot Ballot, TransactionDescriptor Descriptor) : TransactionMessage;

    /// <summary>Paxos, from an acceptor to a leader: the promise, with the values accepted so far.</summary>
    /// <param name="Ballot">The ballot.</param>
    /// <param name="Accepted">The accepted values, by instance.</param>
    public sealed record Phase1B(Ballot Ballot, IReadOnlyList<AcceptedVote> Accepted) : TransactionMessage;

    /// <summary>Paxos, to acceptors: a request to accept values. In ballot 0 a participant sends its own value, in later ballots a leader sends the values of all participants.</summary>
    /// <param name="Descriptor">The participants and the protocol.</param>
    /// <param name="Ballot">The ballot.</param>
    /// <param name="Votes">The values, all in this ballot.</param>
    public sealed record Phase2A(TransactionDescriptor Descriptor, Ballot Ballot, IReadOnlyList<AcceptedVote> Votes) : TransactionMessage;

    /// <summary>Paxos, from an acceptor to a leader: the values are accepted.</summary>
    /// <param name="Ballot">The ballot.</param>
    /// <param name="Votes">The values, all in this ballot.</param>
    /// <param name="Descriptor">The participants and the protocol.</param>
    public sealed record Phase2B(Ballot Ballot, IReadOnlyList<AcceptedVote> Votes, TransactionDescriptor Descriptor) : TransactionMessage;

    /// <summary>Paxos, from an acceptor to a leader: the acceptor has promised a higher ballot.</summary>
    /// <param name="Promised">That ballot.</param>
    public sealed record Nack(Ballot Promised) : TransactionMessage;

    /// <summary>To the coordinator: the state of a participant's locks, see <see cref="LockOrder"/>.</summary>
    internal sealed record LockReport(LockStatus Status) : TransactionMessage;

    /// <summary>To a participant: its Yes does not count, and it must release its locks until its turn.</summary>
    internal sealed record Withdraw : TransactionMessage;

    /// <summary>Formats the message as one line for a timeline.</summary>
    public string Describe() => this switch
    {
        Prepare m => $"Prepare ({m.Descriptor.Participants.Count} participants, {m.Payload.Length} bytes)",
        CanCommit m => $"CanCommit ({m.Descriptor.Participants.Count} participants, {m.Payload.Length} bytes)",
        Voted m => $"Vote {m.Vote}",
        LockReport m => m.Status.ToString(),
        Decide m => m.Decision == Decision.Commit ? "Commit" : "Rollback",
        StateReport m => $"StateReport ({(m.PreCommitted ? "pre-committed" : "prepared")}{(m.Recovered ? ", recovered" : "")})",
        Done m => $"Done ({m.Decision})",
        Phase1A m => $"Phase1a {m.Ballot}",
        Phase1B m => $"Phase1b {m.Ballot} [{string.Join(' ', m.Accepted)}]",
        Phase2A m => $"Phase2a {m.Ballot} [{string.Join(' ', m.Votes)}]",
        Phase2B m => $"Phase2b {m.Ballot} [{string.Join(' ', m.Votes)}]",
        Nack m => $"Nack (promised {m.Promised})",
        _ => GetType().Name,
    };

    /// <summary>The same without the reason of a No vote, which contains names of nodes, keys and values.</summary>
    internal string DescribeForOthers() => this is Voted m ? $"Vote {m.Vote.Kind}" : Describe();
}

/// <summary>A message with its sender and receiver.</summary>
/// <param name="Id">The transaction.</param>
/// <param name="From">The sender.</param>
/// <param name="To">The receiver.</param>
/// <param name="Message">The message.</param>
internal sealed record TransactionEnvelope(TransactionId Id, TransactionRole From, TransactionRole To, TransactionMessage Message);
