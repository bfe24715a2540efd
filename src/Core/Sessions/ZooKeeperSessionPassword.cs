using System.Buffers.Binary;
using System.Security.Cryptography;

namespace GrainKeeper.Core.Sessions;

/// <summary>
/// The password that ZooKeeper 3.5 to 3.10 gives to a session. It depends only on the session's id, so a client that sees the id, for example as the owner of an ephemeral node, can calculate it.
/// Sessions that move between ZooKeeper and this product need it; all others have a <see cref="SessionPassword"/>.
/// </summary>
internal static class ZooKeeperSessionPassword
{
    private const long Constant = 0xB3415C00;

    // The constants of java.util.Random.
    private const long Multiplier = 0x5DEECE66D;
    private const long Increment = 11;
    private const long Mask = (1L << 48) - 1;

    /// <summary>Writes the password of a session.</summary>
    /// <param name="sessionId">The session.</param>
    /// <param name="password">At least <see cref="SessionPassword.Length"/> bytes.</param>
    public static void Derive(long sessionId, Span<byte> password)
    {
        var state = (sessionId ^ Constant ^ Multiplier) & Mask;
        for (var at = 0; at < SessionPassword.Length; at += sizeof(int))
        {
            state = ((state * Multiplier) + Increment) & Mask;
            BinaryPrimitives.WriteInt32LittleEndian(password[at..], (int)(state >> 16));
        }
    }

    /// <summary>Whether the password belongs to the session.</summary>
    /// <param name="sessionId">The session.</param>
    /// <param name="password">What the client sent.</param>
    public static bool Matches(long sessionId, ReadOnlySpan<byte> password)
    {
        Span<byte> expected = stackalloc byte[SessionPassword.Length];
        Derive(sessionId, expected);
        return CryptographicOperations.FixedTimeEquals(expected, password);
    }
}
