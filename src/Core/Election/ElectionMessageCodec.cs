using System.Buffers;
using System.Buffers.Binary;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election.Authenticated;
using GrainKeeper.Core.Election.Fast;
using GrainKeeper.Core.Election.Polling;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Election;

/// <summary>
/// Encodes election messages: a format number, a kind, then fixed fields, big-endian. Every kind has exactly one length in each format, so a
/// truncated or extended message is always rejected, and each field has a fixed offset. The id of the server voted for takes one byte in format 1 and two in
/// format 2. Format 2 is used only for ids that format 1 cannot encode.
/// </summary>
internal static class ElectionMessageCodec
{
    /// <summary>The maximum length of a message in bytes.</summary>
    public const int MaxLength = HeaderLength + LongId + NotificationLength + SignatureLength;

    // The formats. The value is also the number of bytes that the id in a vote takes.
    private const byte ShortId = 1;
    private const byte LongId = 2;
    private const byte NotificationKind = 1;
    private const byte RequestKind = 2;
    private const byte ReplyKind = 3;
    private const byte SignedKind = 4;
    private const byte ChallengeKind = 5;
    private const int HeaderLength = 2;

    // The lengths of votes, notifications and replies exclude the id of the server voted for, because its size depends on the format.
    private const int VoteLength = 8 + 4;
    private const int NotificationLength = 1 + VoteLength + 8;
    private const int ReplyLength = 8 + 1 + VoteLength;
    private const int SignatureLength = (2 * SignedNotification.NonceLength) + 8 + SignedNotification.MacLength;
    private const int ChallengeLength = (2 * SignedNotification.NonceLength) + SignedNotification.MacLength;

    /// <summary>Writes a message.</summary>
    /// <exception cref="ArgumentException">A nonce, challenge or signature has the wrong length, or the type of the message is unknown.</exception>
    public static void Encode(IBufferWriter<byte> output, ElectionMessage message)
    {
        var span = output.GetSpan(MaxLength);
        span[0] = message switch
        {
            VoteNotification notification => FormatFor(notification.Vote),
            VoteReply reply => FormatFor(reply.Vote),
            SignedNotification signed => FormatFor(signed.Notification.Vote),
            _ => ShortId,
        };
        var body = span[HeaderLength..];
        int length;
        switch (message)
        {
            case VoteNotification notification:
                span[1] = NotificationKind;
                length = WriteNotification(body, notification);
                break;
            case VoteRequest request:
                span[1] = RequestKind;
                BinaryPrimitives.WriteInt64BigEndian(body, request.Poll);
                length = 8;
                break;
            case VoteReply reply:
                span[1] = ReplyKind;
                BinaryPrimitives.WriteInt64BigEndian(body, reply.Poll);
                body[8] = (byte)reply.State;
                length = 9 + WriteVote(body[9..], reply.Vote);
                break;
            case SignedNotification signed:
                span[1] = SignedKind;
                length = WriteNotification(body, signed.Notification);
                length += WriteFixed(body[length..], signed.Nonce.Span, SignedNotification.NonceLength);
                length += WriteFixed(body[length..], signed.Challenge.Span, SignedNotification.NonceLength);
                BinaryPrimitives.WriteInt64BigEndian(body[length..], signed.Sequence);
                length += 8;
                length += WriteFixed(body[length..], signed.Mac.Span, SignedNotification.MacLength);
                break;
            case ElectionChallenge electionChallenge:
                span[1] = ChallengeKind;
                length = WriteFixed(body, electionChallenge.Value.Span, SignedNotification.NonceLength);
                length += WriteFixed(body[length..], electionChallenge.Nonce.Span, SignedNotification.NonceLength);
                length += WriteFixed(body[length..], electionChallenge.Mac.Span, SignedNotification.MacLength);
                break;
            default:
                throw new ArgumentException($"{message.GetType().Name} is not an election message of this codec", nameof(message));
        }

        output.Advance(HeaderLength + length);
    }

    /// <summary>Reads a message. Nonces, challenges and signatures are slices of the input.</summary>
    /// <exception cref="FormatException">The format number, the kind or the length is wrong, or a value is out of range.</exception>
    public static ElectionMessage Decode(ReadOnlyMemory<byte> input)
    {
        if (input.Length is < HeaderLength or > MaxLength)
        {
            throw new FormatException($"an election message has {HeaderLength} to {MaxLength} bytes, but this one has {input.Length}");
        }

        var format = input.Span[0];
        if (format is not (ShortId or LongId))
        {
            throw new FormatException($"election message format {format} is unknown, this server supports {ShortId} and {LongId}: run the same version on all servers");
        }

        var body = input[HeaderLength..];
        switch (input.Span[1])
        {
            case NotificationKind:
                Expect(body, format + NotificationLength, nameof(VoteNotification));
                return ReadNotification(body.Span, format);
            case RequestKind:
                Expect(body, 8, nameof(VoteRequest));
                return new VoteRequest(BinaryPrimitives.ReadInt64BigEndian(body.Span));
            case ReplyKind:
                Expect(body, format + ReplyLength, nameof(VoteReply));
                return new VoteReply(BinaryPrimitives.ReadInt64BigEndian(body.Span), ReadVote(body.Span[9..], format), ReadState(body.Span[8]));
            case SignedKind:
                Expect(body, format + NotificationLength + SignatureLength, nameof(SignedNotification));
                return ReadSigned(body, format);
            case ChallengeKind:
                Expect(body, ChallengeLength, nameof(ElectionChallenge));
                return new ElectionChallenge(
                    body[..SignedNotification.NonceLength],
                    body.Slice(SignedNotification.NonceLength, SignedNotification.NonceLength),
                    body[(2 * SignedNotification.NonceLength)..]);
            default:
                throw new FormatException($"election message kind {input.Span[1]} is unknown");
        }
    }

    /// <summary>Writes the fields of a notification. The signature covers them too.</summary>
    internal static int WriteNotification(Span<byte> output, VoteNotification notification)
    {
        output[0] = (byte)notification.State;
        var length = 1 + WriteVote(output[1..], notification.Vote);
        BinaryPrimitives.WriteInt64BigEndian(output[length..], notification.Round);
        return length + 8;
    }

    private static SignedNotification ReadSigned(ReadOnlyMemory<byte> body, byte format)
    {
        var signature = body[(format + NotificationLength)..];
        var nonce = signature[..SignedNotification.NonceLength];
        var challenge = signature.Slice(SignedNotification.NonceLength, SignedNotification.NonceLength);
        var rest = signature[(2 * SignedNotification.NonceLength)..];
        var sequence = BinaryPrimitives.ReadInt64BigEndian(rest.Span);
        if (sequence < 1)
        {
            throw new FormatException($"sequence {sequence} of a signed notification is below 1");
        }

        return new SignedNotification(ReadNotification(body.Span, format), nonce, challenge, sequence, rest[8..]);
    }

    private static VoteNotification ReadNotification(ReadOnlySpan<byte> input, byte format)
    {
        var state = ReadState(input[0]);
        var vote = ReadVote(input[1..], format);
        var round = BinaryPrimitives.ReadInt64BigEndian(input[(1 + format + VoteLength)..]);
        return VoteRules.IsRound(round) ? new VoteNotification(vote, round, state) : throw new FormatException($"round {round} is outside 1..{VoteRules.MaxRound}");
    }

    private static byte FormatFor(Vote vote) => vote.Leader == default || vote.Leader.IsShort ? ShortId : LongId;

    private static int WriteVote(Span<byte> output, Vote vote)
    {
        var format = FormatFor(vote);
        if (format == LongId)
        {
            BinaryPrimitives.WriteUInt16BigEndian(output, checked((ushort)vote.Leader.Value));
        }
        else
        {
            // In the short format, 0 means no vote. So a vote for server 0 uses the long format.
            output[0] = vote.Leader == default ? (byte)0 : (byte)vote.Leader.Value;
        }

        BinaryPrimitives.WriteInt64BigEndian(output[format..], vote.LastZxid.Value);
        BinaryPrimitives.WriteInt32BigEndian(output[(format + 8)..], vote.PeerEpoch.Value);
        return format + VoteLength;
    }

    private static Vote ReadVote(ReadOnlySpan<byte> input, byte format)
    {
        var leader = format == LongId ? new ServerId(BinaryPrimitives.ReadUInt16BigEndian(input)) : input[0] == 0 ? default : new ServerId(input[0]);
        var vote = new Vote(
            leader,
            new Zxid(BinaryPrimitives.ReadInt64BigEndian(input[format..])),
            new Epoch(BinaryPrimitives.ReadInt32BigEndian(input[(format + 8)..])));
        return VoteRules.IsWellFormed(vote) && FormatFor(vote) == format ? vote : throw new FormatException($"vote {vote} has a negative zxid or epoch, or an id of another format");
    }

    private static ReplicaRole ReadState(byte value) =>
        value <= (byte)ReplicaRole.Observing ? (ReplicaRole)value : throw new FormatException($"election state {value} is unknown");

    private static int WriteFixed(Span<byte> output, ReadOnlySpan<byte> value, int length)
    {
        if (value.Length != length)
        {
            throw new ArgumentException($"{length} bytes expected, not {value.Length}", nameof(value));
        }

        value.CopyTo(output);
        return length;
    }

    private static void Expect(ReadOnlyMemory<byte> body, int length, string kind)
    {
        if (body.Length != length)
        {
            throw new FormatException($"the body of a {kind} has {length} bytes, but this one has {body.Length}");
        }
    }
}

/// <summary>A message between the servers of one election group. The sealed cases are declared in the folders of the algorithms.</summary>
internal abstract record ElectionMessage;

/// <summary>Formats election messages for traces, the election history and the laboratory's diagrams, in the terms of the ZooKeeper literature.</summary>
internal static class ElectionMessageFormatter
{
    /// <summary>Formats a message.</summary>
    public static string Format(ElectionMessage message) => message switch
    {
        VoteNotification { State: ReplicaRole.Looking } n => $"vote {Format(n.Vote)} round {n.Round}",
        VoteNotification { State: ReplicaRole.Leading } n => $"I lead, round {n.Round}",
        VoteNotification n => $"{n.Vote.Leader} leads, round {n.Round}",
        SignedNotification s => "signed: " + Format(s.Notification),
        ElectionChallenge => "challenge: sign with this",
        VoteRequest r => $"vote request (poll {r.Poll})",
        VoteReply { State: ReplicaRole.Looking } r => $"vote {Format(r.Vote)} (poll {r.Poll})",
        VoteReply r => $"{r.Vote.Leader} leads (poll {r.Poll})",
        null => throw new ArgumentNullException(nameof(message)),
        _ => message.GetType().Name,
    };

    /// <summary>Formats a vote: the candidate, and the last zxid of the candidate's log.</summary>
    public static string Format(Vote vote) => vote.Leader == default ? "(none)" : $"({vote.Leader}, {vote.LastZxid})";
}
