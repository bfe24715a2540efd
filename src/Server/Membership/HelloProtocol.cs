using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// The constants of the hello protocol, by which servers authenticate each other and detect whether their peers are up. It shares the silo port with
/// Orleans. An Orleans connection starts with a little-endian length of at most 1,024. A hello connection starts with <see cref="Magic"/>, which is
/// far larger when it is read as such a length.
/// </summary>
internal static class HelloProtocol
{
    /// <summary>The maximum size of a frame without its two length bytes. An identity with the longest names takes about 300.</summary>
    public const int MaxFrame = 1024;

    /// <summary>The maximum size after the handshake, when server lists are sent.</summary>
    public const int MaxSessionFrame = MembershipListFormat.MaxBytes + 1;

    /// <summary>
    /// The version of the hello and of all messages between servers. Incompatible servers are refused during the handshake. Version 2:
    /// leaders send acknowledgements to followers.
    /// </summary>
    public const byte Version = 2;

    /// <summary>Replaces the version at the start of an Orleans connection that proves the secret.</summary>
    public const byte GrainCalls = 0x81;

    public const int NonceBytes = 32;

    public const int ProofBytes = 32;

    public const int MaxClusterIdBytes = 64;

    public const int MaxReasonBytes = 256;

    /// <summary>The maximum number of concurrent handshakes with unverified peers.</summary>
    public const int MaxHandshakes = 64;

    /// <summary>The time after which a pending name resolution is logged. Its result is used even if it arrives later.</summary>
    public static readonly TimeSpan LookupTimeout = TimeSpan.FromSeconds(15);

    public static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(1);

    public static readonly TimeSpan HandshakeTimeout = TimeSpan.FromSeconds(3);

    public static readonly TimeSpan PingInterval = TimeSpan.FromSeconds(2);

    /// <summary>
    /// The time without received data after which a connection counts as broken. It is longer than any garbage collection, and shorter than
    /// TCP's own timeout.
    /// </summary>
    public static readonly TimeSpan SilenceLimit = TimeSpan.FromSeconds(6);

    public static readonly TimeSpan FirstRedial = TimeSpan.FromMilliseconds(50);

    public static readonly TimeSpan LastRedial = TimeSpan.FromMilliseconds(500);

    public static ReadOnlySpan<byte> Magic => "GKHL"u8;
}

/// <summary>A hello connection cannot be used: the received data is not a valid hello, or one side refuses the other.</summary>
/// <param name="message">The reason, for the operator.</param>
/// <param name="refused">Whether one side refused the other after valid messages, as opposed to invalid data.</param>
internal sealed class HelloException(string message, bool refused = false) : Exception(message)
{
    public bool Refused { get; } = refused;

    /// <summary>Whether the peer has declared this silo dead.</summary>
    public bool IsEviction { get; init; }
}

/// <summary>The types of hello frames.</summary>
internal enum HelloFrameType : byte
{
    /// <summary>From the dialer: its own identity, and the server that it expects.</summary>
    Hello = 1,

    /// <summary>From the listener: its identity, and the proof that it knows the secret.</summary>
    Welcome = 2,

    /// <summary>From the dialer: the proof that it knows the secret.</summary>
    Proof = 3,

    /// <summary>
    /// The sender's silo is active and accepts calls. The first byte of the body is the version of the streams between
    /// replicas. Further bytes are ignored.
    /// </summary>
    Active = 4,

    /// <summary>The sender is about to stop.</summary>
    Leaving = 5,

    /// <summary>A keep-alive.</summary>
    Ping = 6,

    /// <summary>The sender refuses the connection. Contains the reason.</summary>
    Refused = 7,

    /// <summary>The server list of the last reconfiguration that the sender knows. Sent only if there has been one.</summary>
    ServerList = 8,

    /// <summary>Both silos have the same address. Contains the receiver's address in the sender's list.</summary>
    Address = 9,

    /// <summary>The sender has declared the receiver's silo dead.</summary>
    Evicted = 10,

    /// <summary>The sender's <see cref="HelloFacts"/>, before the frame with its proof.</summary>
    Facts = 11,

    /// <summary>The identity of the sender's history (8 bytes), before a <see cref="ServerList"/>.</summary>
    Origin = 12,
}

/// <summary>The identity that one side of a hello claims.</summary>
/// <param name="ClusterId">The id of its ensemble.</param>
/// <param name="From">Its server id.</param>
/// <param name="To">The id of the server that it expects on the other side.</param>
/// <param name="Silo">The address and generation of its silo.</param>
/// <param name="ListDigest">A digest of its server list.</param>
/// <param name="Nonce">Random bytes for this connection, which prevent the replay of proofs.</param>
internal sealed record HelloIdentity(string ClusterId, ServerId From, ServerId To, SiloAddress Silo, ulong ListDigest, ReadOnlyMemory<byte> Nonce)
{
    private const int MaxSiloBytes = 80;
    private const int LongIds = 4;

    /// <summary>
    /// Whether the generation of its silo had a leading zero, which offers <see cref="HelloFrameType.Facts"/>.
    /// <see cref="Encode"/> always writes that zero, because 0.10.0 omits its facts without it.
    /// </summary>
    public bool OffersFacts { get; private init; } = true;

    /// <summary>What it states about itself. They are not a part of the encoded identity.</summary>
    public HelloFacts Facts { get; init; } = new();

    /// <summary>Whether its server list may be that of a lost transaction, or of a drill.</summary>
    public bool HasOtherList { get; init; }

    /// <summary>Returns the bytes that are sent and that the proofs cover.</summary>
    public byte[] Encode()
    {
        var cluster = Encoding.UTF8.GetBytes(ClusterId);
        var address = Silo.ToParsableString();
        var silo = Encoding.ASCII.GetBytes(address.Insert(address.LastIndexOf('@') + 1, "0"));
        var isShort = From.IsShort && To.IsShort;
        var bytes = new byte[1 + cluster.Length + 2 + (isShort ? 0 : LongIds) + 1 + silo.Length + 8 + HelloProtocol.NonceBytes];
        var rest = bytes.AsSpan();
        WriteText(ref rest, cluster);
        if (isShort)
        {
            rest[0] = (byte)From.Value;
            rest[1] = (byte)To.Value;
        }
        else
        {
            // Two zero bytes, which are not valid short ids, indicate that long ids follow.
            BinaryPrimitives.WriteUInt16BigEndian(rest[2..], (ushort)From.Value);
            BinaryPrimitives.WriteUInt16BigEndian(rest[4..], (ushort)To.Value);
            rest = rest[LongIds..];
        }

        rest = rest[2..];
        WriteText(ref rest, silo);
        BinaryPrimitives.WriteUInt64BigEndian(rest, ListDigest);
        Nonce.Span.CopyTo(rest[8..]);
        return bytes;
    }

    /// <exception cref="HelloException">The bytes are not a valid identity.</exception>
    public static HelloIdentity Decode(ReadOnlySpan<byte> bytes)
    {
        var rest = bytes;
        var cluster = Encoding.UTF8.GetString(ReadText(ref rest, HelloProtocol.MaxClusterIdBytes));
        if (rest.Length < 2)
        {
            throw Malformed();
        }

        var (from, to) = (new ServerId(rest[0]), new ServerId(rest[1]));
        rest = rest[2..];
        if (from.Value == 0 && to.Value == 0)
        {
            if (rest.Length < LongIds)
            {
                throw Malformed();
            }

            (from, to) = (new ServerId(BinaryPrimitives.ReadUInt16BigEndian(rest)), new ServerId(BinaryPrimitives.ReadUInt16BigEndian(rest[2..])));
            rest = rest[LongIds..];
        }

        var silo = Encoding.ASCII.GetString(ReadText(ref rest, MaxSiloBytes));
        if (rest.Length != 8 + HelloProtocol.NonceBytes)
        {
            throw Malformed();
        }

        return new(cluster, from, to, ParseSilo(silo), BinaryPrimitives.ReadUInt64BigEndian(rest), rest[8..].ToArray())
        {
            OffersFacts = silo.AsSpan(silo.LastIndexOf('@') + 1) is ['0', _, ..],
        };
    }

    private static HelloException Malformed() => new("the peer's identity is malformed");

    private static void WriteText(ref Span<byte> rest, byte[] text)
    {
        rest[0] = checked((byte)text.Length);
        text.CopyTo(rest[1..]);
        rest = rest[(1 + text.Length)..];
    }

    private static ReadOnlySpan<byte> ReadText(ref ReadOnlySpan<byte> rest, int max)
    {
        if (rest.Length < 1 || rest[0] is 0 || rest[0] > max || rest.Length < 1 + rest[0])
        {
            throw Malformed();
        }

        var text = rest.Slice(1, rest[0]);
        rest = rest[(1 + rest[0])..];
        return text;
    }

    private static SiloAddress ParseSilo(string text)
    {
        try
        {
            return SiloAddress.FromParsableString(text);
        }
        catch (Exception e) when (e is FormatException or ArgumentException or OverflowException or IndexOutOfRangeException)
        {
            throw Malformed();
        }
    }
}
