using System.Buffers.Binary;
using System.Security.Cryptography;
using GrainKeeper.Common;
using GrainKeeper.Core.Election.Fast;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Election.Authenticated;

/// <summary>Signs and verifies election messages of one server with HMAC-SHA256 under the ensemble's secret.</summary>
internal sealed class NotificationSigner(ReadOnlyMemory<byte> secret)
{
    private const byte NotificationPurpose = 1;
    private const byte ChallengePurpose = 2;
    private const byte NoncePurpose = 3;

    // The buffer size for the bytes to sign. A notification has the most bytes to sign, and they are fewer than the bytes of its encoded message.
    private const int MaxText = ElectionMessageCodec.MaxLength;

    private readonly byte[] _secret = secret.ToArray();

    internal SignedNotification Sign(
        ServerId from, ServerId to, VoteNotification notification, ReadOnlyMemory<byte> nonce, ReadOnlyMemory<byte> challenge, long sequence)
    {
        var unsigned = new SignedNotification(notification, nonce, challenge, sequence, default);
        var mac = new byte[SignedNotification.MacLength];
        Mac(from, to, unsigned, mac);
        return unsigned with { Mac = mac };
    }

    internal ElectionChallenge Sign(ServerId from, ServerId to, ReadOnlyMemory<byte> value, ReadOnlyMemory<byte> nonce)
    {
        var unsigned = new ElectionChallenge(value, nonce, default);
        var mac = new byte[SignedNotification.MacLength];
        Mac(from, to, unsigned, mac);
        return unsigned with { Mac = mac };
    }

    internal bool IsGenuine(ServerId from, ServerId to, SignedNotification message)
    {
        if (message.Nonce.Length != SignedNotification.NonceLength || message.Challenge.Length != SignedNotification.NonceLength)
        {
            return false;
        }

        Span<byte> mac = stackalloc byte[SignedNotification.MacLength];
        Mac(from, to, message, mac);
        return CryptographicOperations.FixedTimeEquals(mac, message.Mac.Span);
    }

    internal bool IsGenuine(ServerId from, ServerId to, ElectionChallenge message)
    {
        if (message.Value.Length != SignedNotification.NonceLength || message.Nonce.Length != SignedNotification.NonceLength)
        {
            return false;
        }

        Span<byte> mac = stackalloc byte[SignedNotification.MacLength];
        Mac(from, to, message, mac);
        return CryptographicOperations.FixedTimeEquals(mac, message.Mac.Span);
    }

    /// <summary>
    /// Creates a nonce that is unpredictable without the secret. It differs for each <paramref name="number"/>, each server and each start of a server.
    /// </summary>
    internal byte[] Nonce(ServerId self, int seed, Now start, long number)
    {
        Span<byte> text = stackalloc byte[1 + 4 + 4 + 8 + 8 + 8];
        text[0] = NoncePurpose;
        BinaryPrimitives.WriteInt32BigEndian(text[1..], self.Value);
        BinaryPrimitives.WriteInt32BigEndian(text[5..], seed);
        BinaryPrimitives.WriteInt64BigEndian(text[9..], start.Monotonic);
        BinaryPrimitives.WriteInt64BigEndian(text[17..], start.Wall);
        BinaryPrimitives.WriteInt64BigEndian(text[25..], number);
        return HMACSHA256.HashData(_secret, text)[..SignedNotification.NonceLength];
    }

    private void Mac(ServerId from, ServerId to, SignedNotification message, Span<byte> mac)
    {
        Span<byte> text = stackalloc byte[MaxText];
        var length = WriteHeader(text, NotificationPurpose, from, to);
        length += ElectionMessageCodec.WriteNotification(text[length..], message.Notification);
        length += Append(text[length..], message.Nonce.Span);
        length += Append(text[length..], message.Challenge.Span);
        BinaryPrimitives.WriteInt64BigEndian(text[length..], message.Sequence);
        HMACSHA256.HashData(_secret, text[..(length + 8)], mac);
    }

    private void Mac(ServerId from, ServerId to, ElectionChallenge message, Span<byte> mac)
    {
        Span<byte> text = stackalloc byte[MaxText];
        var length = WriteHeader(text, ChallengePurpose, from, to);
        length += Append(text[length..], message.Value.Span);
        length += Append(text[length..], message.Nonce.Span);
        HMACSHA256.HashData(_secret, text[..length], mac);
    }

    private static int WriteHeader(Span<byte> text, byte purpose, ServerId from, ServerId to)
    {
        text[0] = purpose;
        BinaryPrimitives.WriteInt32BigEndian(text[1..], from.Value);
        BinaryPrimitives.WriteInt32BigEndian(text[5..], to.Value);
        return 9;
    }

    private static int Append(Span<byte> text, ReadOnlySpan<byte> value)
    {
        value.CopyTo(text);
        return value.Length;
    }
}

/// <summary>
/// The answer to a <see cref="SignedNotification"/> that did not contain its receiver's current challenge. The sender of that notification must sign with this
/// challenge.
/// </summary>
/// <param name="Value">The challenge; <see cref="SignedNotification.NonceLength"/> bytes.</param>
/// <param name="Nonce">The nonce of the notification that it answers; <see cref="SignedNotification.NonceLength"/> bytes.</param>
/// <param name="Mac">HMAC-SHA256 over the challenge, the nonce, the sender and the receiver; <see cref="SignedNotification.MacLength"/> bytes.</param>
internal sealed record ElectionChallenge(ReadOnlyMemory<byte> Value, ReadOnlyMemory<byte> Nonce, ReadOnlyMemory<byte> Mac) : ElectionMessage;

/// <summary>
/// A notification with a signature. It proves that the sender knows the ensemble's secret, and that it wrote the notification for this receiver and
/// after the receiver's challenge.
/// </summary>
/// <param name="Notification">The notification.</param>
/// <param name="Nonce">Identifies the sender's present incarnation; <see cref="NonceLength"/> bytes.</param>
/// <param name="Challenge">The receiver's challenge, or zeros while the sender does not know it; <see cref="NonceLength"/> bytes.</param>
/// <param name="Sequence">Increases with each message from this incarnation of the sender to this receiver; 1 or more.</param>
/// <param name="Mac">HMAC-SHA256 over all of the above, sender and receiver; <see cref="MacLength"/> bytes.</param>
internal sealed record SignedNotification(
    VoteNotification Notification,
    ReadOnlyMemory<byte> Nonce,
    ReadOnlyMemory<byte> Challenge,
    long Sequence,
    ReadOnlyMemory<byte> Mac) : ElectionMessage
{
    /// <summary>The length of a nonce and of a challenge in bytes.</summary>
    public const int NonceLength = 16;

    /// <summary>The length of a signature in bytes.</summary>
    public const int MacLength = 32;
}
