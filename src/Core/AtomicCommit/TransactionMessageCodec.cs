using System.Buffers;
using System.Diagnostics;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>
/// Encodes a <see cref="TransactionEnvelope"/>: a format byte, a type byte, the transaction, sender and receiver, then the fields of the message in
/// order. Nothing may follow.
/// </summary>
internal static class TransactionMessageCodec
{
    private const byte Format = 1;

    private enum Tag
    {
        Prepare = 1,
        CanCommit = 2,
        Voted = 3,
        PreCommit = 4,
        PreCommitAck = 5,
        Decide = 6,
        Ack = 7,
        Inquiry = 8,
        Undecided = 9,
        Elect = 10,
        StandingIn = 11,
        StateRequest = 12,
        StateReport = 13,
        Done = 14,
        Forget = 15,
        Phase1A = 16,
        Phase1B = 17,
        Phase2A = 18,
        Phase2B = 19,
        Nack = 20,
        PrepareWithin = 21,
        CanCommitWithin = 22,
        PrepareInTurn = 23,
        CanCommitInTurn = 24,
        VotedWithCause = 25,
        LockReport = 26,
        Withdraw = 27,
    }

    /// <summary>Appends the bytes of an envelope.</summary>
    /// <param name="output">The destination.</param>
    /// <param name="envelope">The envelope.</param>
    public static void Encode(IBufferWriter<byte> output, TransactionEnvelope envelope)
    {
        ArgumentNullException.ThrowIfNull(output);
        ArgumentNullException.ThrowIfNull(envelope);
        var w = new FixedWidthWriter(output);
        w.Byte(Format);
        w.Byte((int)TagOf(envelope.Message));
        w.Id(envelope.Id);
        w.Role(envelope.From);
        w.Role(envelope.To);
        switch (envelope.Message)
        {
            case TransactionMessage.Prepare m:
                Question(ref w, m.Descriptor, m.Payload, m.LockWait, m.Turn);
                break;
            case TransactionMessage.CanCommit m:
                Question(ref w, m.Descriptor, m.Payload, m.LockWait, m.Turn);
                break;
            case TransactionMessage.Voted m:
                w.Byte((int)m.Vote.Kind);
                w.Text(m.Vote.Reason);
                if (m.Vote.Cause != NoCause.Other)
                {
                    w.Byte((int)m.Vote.Cause);
                }

                break;
            case TransactionMessage.LockReport m:
                w.Byte((int)m.Status);
                break;
            case TransactionMessage.Decide m:
                w.Byte((int)m.Decision);
                break;
            case TransactionMessage.Inquiry m:
                w.Descriptor(m.Descriptor);
                break;
            case TransactionMessage.StateReport m:
                w.Bool(m.PreCommitted);
                w.Bool(m.Recovered);
                break;
            case TransactionMessage.Done m:
                w.Byte((int)m.Decision);
                w.Descriptor(m.Descriptor);
                break;
            case TransactionMessage.Phase1A m:
                w.Ballot(m.Ballot);
                w.Descriptor(m.Descriptor);
                break;
            case TransactionMessage.Phase1B m:
                w.Ballot(m.Ballot);
                w.Votes(m.Accepted);
                break;
            case TransactionMessage.Phase2A m:
                w.Descriptor(m.Descriptor);
                w.Ballot(m.Ballot);
                w.Votes(m.Votes);
                break;
            case TransactionMessage.Phase2B m:
                w.Ballot(m.Ballot);
                w.Votes(m.Votes);
                w.Descriptor(m.Descriptor);
                break;
            case TransactionMessage.Nack m:
                w.Ballot(m.Promised);
                break;
            default:
                break;
        }

        w.Flush();
    }

    /// <summary>Reads an envelope. Its payload is a slice of the input, which must therefore not change afterwards.</summary>
    /// <param name="input">The bytes of exactly one envelope.</param>
    /// <exception cref="FormatException">The bytes are truncated, too long, or contain a value out of range.</exception>
    public static TransactionEnvelope Decode(ReadOnlyMemory<byte> input)
    {
        var r = new FixedWidthReader(input, "atomic commit message");
        var format = r.Byte("format");
        if (format != Format)
        {
            throw r.CreateError("format", $"{format} is unknown, this server reads {Format}: run the same version on every server");
        }

        var tag = (Tag)r.Byte("type");
        var id = r.Id();
        var from = r.Role();
        var to = r.Role();
        TransactionMessage message = tag switch
        {
            Tag.Prepare => new TransactionMessage.Prepare(r.Descriptor(), r.Payload("payload")),
            Tag.CanCommit => new TransactionMessage.CanCommit(r.Descriptor(), r.Payload("payload")),
            Tag.PrepareWithin => new TransactionMessage.Prepare(r.Descriptor(), r.Payload("payload")) { LockWait = LockWait(ref r) },
            Tag.CanCommitWithin => new TransactionMessage.CanCommit(r.Descriptor(), r.Payload("payload")) { LockWait = LockWait(ref r) },
            Tag.PrepareInTurn => new TransactionMessage.Prepare(r.Descriptor(), r.Payload("payload"))
            {
                Turn = (LockTurn)Choice(ref r, "turn", (int)LockTurn.InOrder),
                LockWait = r.Bool("has a lock wait") ? LockWait(ref r) : 0,
            },
            Tag.CanCommitInTurn => new TransactionMessage.CanCommit(r.Descriptor(), r.Payload("payload"))
            {
                Turn = (LockTurn)Choice(ref r, "turn", (int)LockTurn.InOrder),
                LockWait = r.Bool("has a lock wait") ? LockWait(ref r) : 0,
            },
            Tag.VotedWithCause => new TransactionMessage.Voted(
                r.Vote() with { Cause = (NoCause)Choice(ref r, "cause", (int)NoCause.Conflict) }),
            Tag.LockReport => new TransactionMessage.LockReport(
                (LockStatus)Choice(ref r, "status", (int)LockStatus.Final)),
            Tag.Withdraw => new TransactionMessage.Withdraw(),
            Tag.Voted => new TransactionMessage.Voted(r.Vote()),
            Tag.PreCommit => new TransactionMessage.PreCommit(),
            Tag.PreCommitAck => new TransactionMessage.PreCommitAck(),
            Tag.Decide => new TransactionMessage.Decide(r.Decision()),
            Tag.Ack => new TransactionMessage.Ack(),
            Tag.Inquiry => new TransactionMessage.Inquiry(r.Descriptor()),
            Tag.Undecided => new TransactionMessage.Undecided(),
            Tag.Elect => new TransactionMessage.Elect(),
            Tag.StandingIn => new TransactionMessage.StandingIn(),
            Tag.StateRequest => new TransactionMessage.StateRequest(),
            Tag.StateReport => new TransactionMessage.StateReport(r.Bool("preCommitted"), r.Bool("recovered")),
            Tag.Done => new TransactionMessage.Done(r.Decision(), r.Descriptor()),
            Tag.Forget => new TransactionMessage.Forget(),
            Tag.Phase1A => new TransactionMessage.Phase1A(r.Ballot(), r.Descriptor()),
            Tag.Phase1B => new TransactionMessage.Phase1B(r.Ballot(), r.Votes(atLeast: 0)),
            Tag.Phase2A => new TransactionMessage.Phase2A(r.Descriptor(), r.Ballot(), r.Votes(atLeast: 1)),
            Tag.Phase2B => new TransactionMessage.Phase2B(r.Ballot(), r.Votes(atLeast: 1), r.Descriptor()),
            Tag.Nack => new TransactionMessage.Nack(r.Ballot()),
            _ => throw r.CreateError("type", $"{(int)tag} is unknown"),
        };
        r.ExpectEnd();
        return new TransactionEnvelope(id, from, to, message);
    }

    private static void Question(
        ref FixedWidthWriter w, TransactionDescriptor terms, ReadOnlyMemory<byte> payload, int lockWait, LockTurn turn)
    {
        w.Descriptor(terms);
        w.Bytes(payload.Span);
        if (turn != LockTurn.Unordered)
        {
            w.Byte((int)turn);
            w.Bool(lockWait > 0);
        }

        if (lockWait > 0)
        {
            w.Int(lockWait);
        }
    }

    private static int Choice(ref FixedWidthReader r, string field, int last) =>
        r.Byte(field) is >= 1 and var value && value <= last ? value : throw r.CreateError(field, $"not 1 to {last}");

    private static int LockWait(ref FixedWidthReader r) =>
        r.Int("lock wait") is var wait and >= 1 and <= TransactionRequest.MaxTimeout ? wait : throw r.CreateError("lock wait", $"it must be 1 to {TransactionRequest.MaxTimeout} ms");

    private static Tag TagOf(TransactionMessage message) => message switch
    {
        TransactionMessage.Prepare { Turn: not LockTurn.Unordered } => Tag.PrepareInTurn,
        TransactionMessage.CanCommit { Turn: not LockTurn.Unordered } => Tag.CanCommitInTurn,
        TransactionMessage.Voted { Vote.Cause: not NoCause.Other } => Tag.VotedWithCause,
        TransactionMessage.LockReport => Tag.LockReport,
        TransactionMessage.Withdraw => Tag.Withdraw,
        TransactionMessage.Prepare { LockWait: > 0 } => Tag.PrepareWithin,
        TransactionMessage.CanCommit { LockWait: > 0 } => Tag.CanCommitWithin,
        TransactionMessage.Prepare => Tag.Prepare,
        TransactionMessage.CanCommit => Tag.CanCommit,
        TransactionMessage.Voted => Tag.Voted,
        TransactionMessage.PreCommit => Tag.PreCommit,
        TransactionMessage.PreCommitAck => Tag.PreCommitAck,
        TransactionMessage.Decide => Tag.Decide,
        TransactionMessage.Ack => Tag.Ack,
        TransactionMessage.Inquiry => Tag.Inquiry,
        TransactionMessage.Undecided => Tag.Undecided,
        TransactionMessage.Elect => Tag.Elect,
        TransactionMessage.StandingIn => Tag.StandingIn,
        TransactionMessage.StateRequest => Tag.StateRequest,
        TransactionMessage.StateReport => Tag.StateReport,
        TransactionMessage.Done => Tag.Done,
        TransactionMessage.Forget => Tag.Forget,
        TransactionMessage.Phase1A => Tag.Phase1A,
        TransactionMessage.Phase1B => Tag.Phase1B,
        TransactionMessage.Phase2A => Tag.Phase2A,
        TransactionMessage.Phase2B => Tag.Phase2B,
        TransactionMessage.Nack => Tag.Nack,
        _ => throw new UnreachableException($"unknown message {message.GetType().Name}"),
    };
}
