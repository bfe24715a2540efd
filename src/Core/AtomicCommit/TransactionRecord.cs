using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>A log record of a role. After a restart the role is rebuilt from its records, in their order.</summary>
internal abstract record TransactionRecord
{
    private TransactionRecord()
    {
    }

    /// <summary>
    /// Forced by a participant whose resource stores its prepared transactions itself, as a database does. The record is durable before the resource receives
    /// the request, so the mark identifies everything that the resource holds afterwards.
    /// </summary>
    /// <param name="Descriptor">The participants and the protocol.</param>
    /// <param name="Mark">The data by which the resource finds the transaction.</param>
    public sealed record Announced(TransactionDescriptor Descriptor, ReadOnlyMemory<byte> Mark) : TransactionRecord;

    /// <summary>Forced by a participant before it votes Yes. With this record the participant can commit or abort, even after a crash.</summary>
    /// <param name="Descriptor">The participants and the protocol.</param>
    /// <param name="Redo">The data for a commit.</param>
    /// <param name="Undo">The data for an abort.</param>
    public sealed record Prepared(TransactionDescriptor Descriptor, ReadOnlyMemory<byte> Redo, ReadOnlyMemory<byte> Undo) : TransactionRecord;

    /// <summary>Forced by a 3PC participant before it acknowledges PreCommit.</summary>
    public sealed record PreCommitted : TransactionRecord;

    /// <summary>
    /// A decision. A coordinator forces Commit before it sends the decision to any role or to the caller. A participant forces Commit before
    /// it carries the commit out, and forces its own Abort before it votes No. A decision by hand is always forced. An acceptor writes this
    /// record when all participants have decided.
    /// </summary>
    /// <param name="Decision">The decision.</param>
    /// <param name="Descriptor">The participants and the protocol. For a 2PC coordinator, only the participants that must receive the decision; null if no participant must, or they are unknown.</param>
    /// <param name="Reason">The reason for an Abort; otherwise empty.</param>
    public sealed record Decided(Decision Decision, TransactionDescriptor? Descriptor, string Reason) : TransactionRecord
    {
        /// <summary>Whether an administrator, and not the protocol, has decided for a participant in doubt.</summary>
        public bool ByHand { get; init; }

        /// <summary>Whether the participant may still vote: this abort counts only if it restarts.</summary>
        internal bool IsDeferred { get; init; }
    }

    /// <summary>All participants have carried out the decision. For a participant with a decision by hand: the protocol's decision is known. Not forced.</summary>
    public sealed record End : TransactionRecord;

    /// <summary>Forced by an acceptor before it sends Phase1b.</summary>
    /// <param name="Ballot">The ballot.</param>
    /// <param name="Descriptor">The participants and the protocol.</param>
    public sealed record Promised(Ballot Ballot, TransactionDescriptor Descriptor) : TransactionRecord;

    /// <summary>Forced by an acceptor before it sends Phase2b.</summary>
    /// <param name="Descriptor">The participants and the protocol.</param>
    /// <param name="Votes">The accepted values, all in one ballot.</param>
    public sealed record Accepted(TransactionDescriptor Descriptor, IReadOnlyList<AcceptedVote> Votes) : TransactionRecord;

    /// <summary>Formats the record as one line for a timeline.</summary>
    public string Describe() => this switch
    {
        Prepared r => $"prepared (redo {r.Redo.Length} bytes, undo {r.Undo.Length} bytes)",
        Decided { IsDeferred: true } => "deferred",
        Decided r => (r.Decision == Decision.Commit ? "commit" : $"abort{(r.Reason.Length > 0 ? $" ({r.Reason})" : "")}") + (r.ByHand ? " (by hand)" : ""),
        Announced r => $"announced (mark {r.Mark.Length} bytes)",
        Promised r => $"promised {r.Ballot}",
        Accepted r => $"accepted [{string.Join(' ', r.Votes)}]",
        PreCommitted => "pre-committed",
        _ => "end",
    };

    /// <summary>The same without the reason of an abort, which contains names of nodes, keys and values.</summary>
    internal string DescribeForOthers() =>
        (this is Decided r ? r with { Reason = string.Empty } : this).Describe();
}

/// <summary>A record with its owner, so that several roles can share a log.</summary>
/// <param name="Id">The transaction.</param>
/// <param name="Role">The role that owns the record.</param>
/// <param name="Record">The record.</param>
internal sealed record KeyedTransactionRecord(TransactionId Id, TransactionRole Role, TransactionRecord Record)
{
    /// <summary>Whether another record will soon begin a round, which this one can share. Not stored.</summary>
    internal bool MayWait { get; init; }

    /// <summary>Whether a caller waits for this commit of a participant. Not stored.</summary>
    internal bool IsAwaited { get; init; }

    /// <summary>For a decision: the roles whose prepared records must precede it in the log. Not stored.</summary>
    internal IReadOnlyList<TransactionRoleKey>? EarlyVoters { get; init; }
}
