using System.Buffers.Binary;
using System.Security.Cryptography;

namespace GrainKeeper.Core.Sessions;

/// <summary>
/// The password with which a client can attach its session at another server: an HMAC-SHA256 of the session's id with the
/// ensemble's secret as key, truncated to 16 bytes. Every server can check it without having seen the session before, and
/// it cannot be guessed without the secret.
/// </summary>
internal static class SessionPassword
{
    /// <summary>The length in bytes, as in ZooKeeper.</summary>
    public const int Length = 16;

    /// <summary>The minimum length of the secret in bytes.</summary>
    public const int ShortestSecret = 16;

    /// <summary>Writes the password of a session.</summary>
    /// <param name="secret">The ensemble's secret.</param>
    /// <param name="sessionId">The session.</param>
    /// <param name="password">At least <see cref="Length"/> bytes.</param>
    public static void Derive(ReadOnlySpan<byte> secret, long sessionId, Span<byte> password)
    {
        Span<byte> id = stackalloc byte[sizeof(long)];
        Span<byte> hash = stackalloc byte[HMACSHA256.HashSizeInBytes];
        BinaryPrimitives.WriteInt64BigEndian(id, sessionId);
        HMACSHA256.HashData(secret, id, hash);
        hash[..Length].CopyTo(password);
    }

    /// <summary>Whether the password belongs to the session. The comparison takes the same time wherever the passwords differ.</summary>
    /// <param name="secret">The ensemble's secret.</param>
    /// <param name="sessionId">The session.</param>
    /// <param name="password">What the client sent.</param>
    public static bool Matches(ReadOnlySpan<byte> secret, long sessionId, ReadOnlySpan<byte> password)
    {
        Span<byte> expected = stackalloc byte[Length];
        Derive(secret, sessionId, expected);
        return CryptographicOperations.FixedTimeEquals(expected, password);
    }
}
