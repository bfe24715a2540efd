using System.Buffers;
using System.Buffers.Binary;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>
/// The state of a role that only answers late messages. A host may keep it instead of the state machine, and restore
/// the state machine by <see cref="TransactionStateMachineFactory.Restore"/>. It is never written to a disk.
/// </summary>
/// <param name="Protocol">The protocol.</param>
/// <param name="Decision">The decision; null for a participant that has voted ReadOnly.</param>
/// <param name="Descriptor">The participants and the protocol; null if unknown.</param>
/// <param name="Deadline">The monotonic time in ms at which the role is forgotten, or an acceptor asks again.</param>
internal sealed record FinishedRole(
    CommitProtocol Protocol, Decision? Decision, TransactionDescriptor? Descriptor, long Deadline)
{
    /// <summary>The reason of an abort.</summary>
    public string Reason { get; init; } = string.Empty;

    /// <summary>A coordinator's No votes.</summary>
    public IReadOnlyList<AbortVote> Votes { get; init; } = [];

    /// <summary>One bit for each participant that has not acknowledged a coordinator's Rollback.</summary>
    public ulong Unacknowledged { get; init; }

    /// <summary>Whether an acceptor must keep the decision, because another acceptor may lack it.</summary>
    public bool AwaitsForget { get; init; }

    /// <summary>Whether an acceptor has read its decision from the log after a restart.</summary>
    internal bool IsRestarted { get; init; }

    /// <summary>See <see cref="ParticipantStateMachine.IsByHand"/>.</summary>
    public bool IsByHand { get; init; }

    /// <summary>See <see cref="ParticipantStateMachine.Redo"/>.</summary>
    public ReadOnlyMemory<byte> Redo { get; init; }

    /// <summary>See <see cref="ParticipantStateMachine.Undo"/>.</summary>
    public ReadOnlyMemory<byte> Undo { get; init; }

    /// <summary>For the host: when it created the role, in milliseconds since the Unix epoch.</summary>
    public long Since { get; init; }

    /// <summary>For the host: whether it has reported the decision to the audit log.</summary>
    public bool IsReported { get; init; }

    /// <summary>The cause of a participant's own No.</summary>
    internal NoCause Cause { get; init; }

    /// <summary>Whether a participant has aborted because it restarted with a deferred vote.</summary>
    internal bool WasDeferred { get; init; }

    /// <summary>For the host: whether the role began before <see cref="Since"/>.</summary>
    internal bool IsOlder { get; init; }

    /// <summary>See <see cref="ParticipantStateMachine.MayHaveLostRecords"/>. It is not encoded.</summary>
    internal bool MayHaveLostRecords { get; init; }

    /// <summary>Reads only the deadline from the bytes of <see cref="Encode"/>.</summary>
    public static long DeadlineOf(ReadOnlySpan<byte> input) => BinaryPrimitives.ReadInt64LittleEndian(input);

    /// <summary>Reads the bytes of <see cref="Encode"/>.</summary>
    public static FinishedRole Decode(ReadOnlyMemory<byte> input)
    {
        var r = new FixedWidthReader(input, "finished role");
        var (deadline, since) = (r.Long("deadline"), r.Long("since"));
        var protocol = (CommitProtocol)r.Byte("protocol");
        Decision? decision = r.Bool("decided") ? r.Decision() : null;
        var descriptor = r.Bool("descriptor") ? r.Descriptor() : null;
        var votes = new AbortVote[r.Byte("votes")];
        for (var i = 0; i < votes.Length; i++)
        {
            votes[i] = new AbortVote(new ParticipantId(r.Text("voter", ParticipantId.MaxLength)), r.Reason())
            {
                Cause = (NoCause)r.Byte("cause"),
            };
        }

        return new FinishedRole(protocol, decision, descriptor, deadline)
        {
            Since = since,
            Votes = votes,
            Reason = r.Reason(),
            Unacknowledged = (ulong)r.Long("unacknowledged"),
            AwaitsForget = r.Bool("awaits Forget"),
            IsRestarted = r.Bool("restarted"),
            IsByHand = r.Bool("by hand"),
            IsReported = r.Bool("reported"),
            IsOlder = r.Bool("older"),
            WasDeferred = r.Bool("deferred"),
            Cause = (NoCause)r.Byte("cause"),
            Redo = r.Payload("redo"),
            Undo = r.Payload("undo"),
        };
    }

    /// <summary>Appends the bytes of this state. Numbers have a fixed width, so that similar roles align.</summary>
    public void Encode(IBufferWriter<byte> output)
    {
        var w = new FixedWidthWriter(output);
        w.Long(Deadline);
        w.Long(Since);
        w.Byte((int)Protocol);
        w.Bool(Decision is not null);
        if (Decision is { } decision)
        {
            w.Byte((int)decision);
        }

        w.Bool(Descriptor is not null);
        if (Descriptor is not null)
        {
            w.Descriptor(Descriptor);
        }

        w.Byte(Votes.Count);
        foreach (var vote in Votes)
        {
            w.Text(vote.Participant.Name ?? string.Empty);
            w.Text(TransactionVote.Truncate(vote.Reason));
            w.Byte((int)vote.Cause);
        }

        w.Text(TransactionVote.Truncate(Reason));
        w.Long((long)Unacknowledged);
        w.Bool(AwaitsForget);
        w.Bool(IsRestarted);
        w.Bool(IsByHand);
        w.Bool(IsReported);
        w.Bool(IsOlder);
        w.Bool(WasDeferred);
        w.Byte((int)Cause);
        w.Bytes(Redo.Span);
        w.Bytes(Undo.Span);
        w.Flush();
    }
}
