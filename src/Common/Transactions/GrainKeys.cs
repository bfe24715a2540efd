using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Common.Transactions;

/// <summary>
/// Maps any key of a typed participant to a participant's name. A key that does not fit into a name is replaced by its
/// hash there, and precedes the operation.
/// </summary>
internal static class GrainKeys
{
    private const int MaxPlainLength = 64;
    private const char HashPrefix = '_';

    /// <summary>Returns the part of the name after the kind.</summary>
    public static string NameOf(string key) => IsPlain(key)
        ? key
        : HashPrefix + Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(key)));

    /// <summary>Whether a result of <see cref="NameOf"/> is the key itself.</summary>
    public static bool IsPlain(string name) =>
        name.Length <= MaxPlainLength && new ParticipantId(name).IsValid && name[0] != HashPrefix;

    /// <summary>Returns the participant's payload.</summary>
    public static byte[] Join(string key, byte[] operation)
    {
        if (IsPlain(key))
        {
            return operation;
        }

        var text = Encoding.UTF8.GetBytes(key);
        byte[] payload = [0, 0, 0, 0, .. text, .. operation];
        BinaryPrimitives.WriteInt32BigEndian(payload, text.Length);
        return payload;
    }

    /// <summary>Reverses <see cref="NameOf"/> and <see cref="Join"/>.</summary>
    /// <exception cref="FormatException">The payload lacks the key of this name.</exception>
    public static (string Key, ReadOnlyMemory<byte> Operation) Split(string name, ReadOnlyMemory<byte> payload)
    {
        if (IsPlain(name))
        {
            return (name, payload);
        }

        return BinaryPrimitives.TryReadInt32BigEndian(payload.Span, out var length)
            && length >= 0 && length <= payload.Length - sizeof(int)
            && Encoding.UTF8.GetString(payload.Span.Slice(sizeof(int), length)) is var key && NameOf(key) == name
            ? (key, payload[(sizeof(int) + length)..])
            : throw new FormatException(
                $"the key '{name}' begins with '{HashPrefix}' or has more than {MaxPlainLength} characters: pass it "
                + "with a typed operation");
    }
}
