using System.Buffers.Binary;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Replica.Forwarding;

/// <summary>Encodes and decodes the messages between the replicas of two servers.</summary>
internal static class ForwardingMessageCodec
{
    private const byte KindWaiting = 2;
    private const byte KindNumbered = 4;

    /// <summary>Adds a request to a batch.</summary>
    public static void WriteRequest(ByteBuffer output, in WriteRequest request)
    {
        var writer = new CompactWriter(output);
        if (output.Length == 0)
        {
            writer.Byte((byte)ForwardingMessageKind.Requests);
        }

        writer.Byte(unchecked((byte)(sbyte)(request.IsConditional ? OpCode.Sync : request.Type)));
        writer.Fixed64(request.SessionId);
        writer.Signed(request.Cxid);
        writer.Bytes(request.Who.Encoded);
        writer.Bytes(request.IsConditional ? ConditionalCreate.Wrap(request.Body.Span) : request.Body.Span);
    }

    /// <summary>Reads the next request of a batch. Its body is a slice of the batch.</summary>
    /// <param name="message">The batch.</param>
    /// <param name="position">The position to read from. It is moved to the end of the request.</param>
    /// <param name="credentials">Decodes credentials, and caches the results.</param>
    /// <exception cref="FormatException">The bytes are not a valid request.</exception>
    public static WriteRequest ReadRequest(ReadOnlyMemory<byte> message, ref int position, DecodedCredentialsCache credentials)
    {
        var reader = new CompactReader(message.Span[position..]);
        var type = (OpCode)(sbyte)reader.Byte("request type");
        var session = reader.Fixed64("session id");
        var cxid = reader.Signed32("cxid");
        var caller = credentials.Get(reader.Bytes("credentials"));
        var length = reader.Bytes("request").Length;
        position += reader.Position;
        CheckType(type, message.Span.Slice(position - length, length));
        var body = message.Slice(position - length, length);
        var isConditional = ConditionalCreate.TryUnwrap(ref type, ref body);
        return new WriteRequest(session, cxid, type, caller, body) { IsConditional = isConditional };
    }

    private static void CheckType(OpCode type, ReadOnlySpan<byte> body)
    {
        switch (type)
        {
            case OpCode.CreateSession:
                if (body.Length is not (sizeof(int) or 2 * sizeof(int)) || BinaryPrimitives.ReadInt32BigEndian(body) <= 0)
                {
                    throw new FormatException("a session is created without a timeout");
                }

                if (body.Length > sizeof(int) && BinaryPrimitives.ReadInt32BigEndian(body[sizeof(int)..]) is < 1 or > CachedReplies.MaxCount)
                {
                    throw new FormatException($"a session is created that caches fewer than 1 or more than {CachedReplies.MaxCount} replies");
                }

                break;
            case OpCode.CloseSession or OpCode.Sync or OpCode.Multi or OpCode.Reconfig or OpCode.Create or OpCode.Create2 or OpCode.CreateContainer
                or OpCode.CreateTtl or OpCode.Delete or OpCode.SetData or OpCode.SetAcl or OpCode.Check:
                break;
            default:
                throw new FormatException($"operation {(int)type} is not for a leader");
        }
    }

    /// <summary>Writes a message with the sessions of active clients.</summary>
    public static void WriteTouches(ByteBuffer output, List<long> sessions)
    {
        var writer = new CompactWriter(output);
        writer.Byte((byte)ForwardingMessageKind.Touches);
        foreach (var session in sessions)
        {
            writer.Fixed64(session);
        }
    }

    /// <summary>Writes a request to attach a client's session to this server.</summary>
    public static void WriteAttach(ByteBuffer output, ConnectionId connection, long sessionId)
    {
        var writer = new CompactWriter(output);
        writer.Byte((byte)ForwardingMessageKind.Attach);
        writer.Fixed64(connection.Value);
        writer.Fixed64(sessionId);
    }

    /// <summary>Writes the answer to <see cref="WriteAttach"/>.</summary>
    /// <param name="output">Takes the message.</param>
    /// <param name="connection">The connection.</param>
    /// <param name="sessionId">The session.</param>
    /// <param name="timeout">
    /// The session's timeout in ms; 0 when the session has expired. In the message, it is followed by a byte which states that the leader can change the
    /// timeout. Version 0.10.0 needs this byte.
    /// </param>
    public static void WriteAttached(ByteBuffer output, long connection, long sessionId, int timeout)
    {
        var writer = new CompactWriter(output);
        writer.Byte((byte)ForwardingMessageKind.Attached);
        writer.Fixed64(connection);
        writer.Fixed64(sessionId);
        writer.Unsigned((uint)timeout);
        writer.Byte(1);
    }

    /// <summary>Writes a request to confirm the leadership, for linearizable reads.</summary>
    /// <param name="output">Takes the message.</param>
    /// <param name="ticket">The ticket of the newest read. It includes all earlier reads.</param>
    public static void WriteConfirm(ByteBuffer output, long ticket)
    {
        var writer = new CompactWriter(output);
        writer.Byte((byte)ForwardingMessageKind.Confirm);
        writer.Fixed64(ticket);
    }

    /// <summary>Writes the answer to <see cref="WriteConfirm"/>.</summary>
    /// <param name="output">Takes the message.</param>
    /// <param name="ticket">The ticket.</param>
    /// <param name="committed">What must be applied before its reads are answered.</param>
    public static void WriteConfirmed(ByteBuffer output, long ticket, Zxid committed)
    {
        var writer = new CompactWriter(output);
        writer.Byte((byte)ForwardingMessageKind.Confirmed);
        writer.Fixed64(ticket);
        writer.Fixed64(committed.Value);
    }

    /// <summary>Adds an outcome to a batch.</summary>
    /// <param name="output">The batch.</param>
    /// <param name="outcome">The outcome.</param>
    /// <param name="last">The zxid of the previous outcome, zero at the beginning of the batch. It is updated.</param>
    public static void WriteOutcome(ByteBuffer output, RequestOutcome outcome, ref Zxid last)
    {
        var writer = new CompactWriter(output);
        if (output.Length == 0)
        {
            writer.Byte((byte)ForwardingMessageKind.Outcomes);
            last = Zxid.Zero;
        }

        Invariant.That(outcome.Zxid >= last);
        writer.Unsigned((ulong)(outcome.Zxid.Value - last.Value));
        writer.Byte(outcome.Number == RequestOutcome.WaitsForLock ? KindWaiting : (byte)((outcome.IsTxn ? 1 : 0) + (outcome.Number > 0 ? KindNumbered : 0)));
        if (outcome.Number > 0)
        {
            writer.Unsigned((uint)outcome.Number);
        }

        if (!outcome.IsTxn && outcome.Number != RequestOutcome.WaitsForLock)
        {
            writer.Signed((int)outcome.Error);
        }

        last = outcome.Zxid;
    }

    /// <summary>Reads the next outcome of a batch.</summary>
    /// <exception cref="FormatException">The bytes are not a valid outcome.</exception>
    public static RequestOutcome ReadOutcome(ref CompactReader reader, ref Zxid last)
    {
        var step = reader.Unsigned("zxid");
        if (step > (ulong)(long.MaxValue - last.Value))
        {
            throw new FormatException($"the zxid of an outcome is out of range: {step} zxids after {last}");
        }

        last = new Zxid(last.Value + (long)step);
        return reader.Byte("kind of outcome") switch
        {
            1 => RequestOutcome.Of(last),
            0 => RequestOutcome.After(last, (ErrorCode)reader.Signed32("error code")),
            KindWaiting => RequestOutcome.Waiting(last),
            KindNumbered + 1 => RequestOutcome.Of(last) with { Number = ReadNumber(ref reader) },
            KindNumbered => ReadNumber(ref reader) is var number ? RequestOutcome.After(last, (ErrorCode)reader.Signed32("error code")) with { Number = number } : default,
            var other => throw new FormatException($"{other} is not a kind of outcome"),
        };
    }

    private static int ReadNumber(ref CompactReader reader)
    {
        var number = reader.Unsigned32("number of a request");
        return number is > 0 and <= int.MaxValue ? (int)number : throw new FormatException($"{number} is not a valid request number");
    }
}

/// <summary>Caches decoded credentials by their encoding, because the requests of one connection carry the same credentials each time.</summary>
/// <param name="seed">Seeds the hash function.</param>
internal sealed class DecodedCredentialsCache(ulong seed)
{
    private const int MaxBytes = 4 * 1024 * 1024;
    private const int BytesOfEntry = 200;
    private readonly Dictionary<ReadOnlyMemory<byte>, Credentials> _known = new(new ByteKeyComparer(seed));
    private Credentials _last = Credentials.None;
    private int _bytes;

    public Credentials Get(ReadOnlySpan<byte> encoded)
    {
        if (!encoded.SequenceEqual(_last.Encoded))
        {
            _last = Find(encoded);
        }

        return _last;
    }

    private Credentials Find(ReadOnlySpan<byte> encoded)
    {
        var known = _known.GetAlternateLookup<ReadOnlySpan<byte>>();
        if (known.TryGetValue(encoded, out var credentials))
        {
            return credentials;
        }

        credentials = Credentials.Decode(encoded);
        _bytes += BytesOfEntry + (encoded.Length * 4);
        if (_bytes > MaxBytes)
        {
            _known.Clear();
            _bytes = BytesOfEntry + (encoded.Length * 4);
        }

        known[encoded] = credentials;
        return credentials;
    }
}

/// <summary>The first byte of a message between the replicas of two servers.</summary>
internal enum ForwardingMessageKind : byte
{
    /// <summary>Learner to leader: writes and syncs, in order. Each is answered by one entry of <see cref="Outcomes"/>, in the same order.</summary>
    Requests = 1,

    /// <summary>Learner to leader: sessions of active clients.</summary>
    Touches = 2,

    /// <summary>Learner to leader: a client has presented its session's password at this server.</summary>
    Attach = 3,

    /// <summary>Leader to learner: the outcomes of requests.</summary>
    Outcomes = 4,

    /// <summary>Leader to learner: the answer to <see cref="Attach"/>.</summary>
    Attached = 5,

    /// <summary>Learner to leader: a request to confirm the leadership by a quorum.</summary>
    Confirm = 6,

    /// <summary>Leader to learner: the answer to <see cref="Confirm"/>.</summary>
    Confirmed = 7,

    /// <summary>Leader to learner, in an ensemble with a standby: clients may be served.</summary>
    Permitted = 8,

    /// <summary>
    /// Leader to learner, in a standby: the age of the copy, and the time of the active ensemble's last response. See <c>CopyAges</c>.
    /// </summary>
    Copied = 9,

    /// <summary>Both directions: the report of a branch. See <see cref="CommitReportRelay"/>.</summary>
    CommitReport = 10,

    /// <summary>Leader of the root tree to learner: requests <see cref="LedTrees"/>. See <c>LeaderSurvey</c>.</summary>
    SurveyTrees = 32,

    /// <summary>Learner to leader: the reports of the trees that the learner's server leads.</summary>
    LedTrees = 33,
}
