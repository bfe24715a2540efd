using System.Buffers.Binary;
using System.Numerics;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.Grains;

/// <summary>
/// Encodes a grain's next state for the log, so that a commit needs none of the user's code. A large state refers to
/// the unchanged parts of the present one.
/// </summary>
/// <remarks>
/// The format is a version byte, a hash of the present state, and parts. A part has three little-endian integers (the
/// number of new bytes, then the offset and length of the old bytes that follow them), and the new bytes. If the
/// present state was not stored yet, the byte 2, the id of the transaction that has left it, and a zero byte precede.
/// </remarks>
internal static class StateChange
{
    private const byte Format = 1;
    private const byte Successor = 2;
    private const int MaxPredecessor = 512;
    private const int HashLength = 16;
    private const int PartHeader = 3 * sizeof(int);
    private const int Block = 64;

    /// <summary>States up to this size are logged whole.</summary>
    private const int MaxWhole = 4_096;

    /// <summary>Returns the change; null if it is too large for a vote.</summary>
    public static byte[]? Encode(ReadOnlySpan<byte> present, ReadOnlySpan<byte> next)
    {
        var blocks = new Dictionary<uint, int>();
        for (var offset = 0; next.Length > MaxWhole && offset + Block <= present.Length; offset += Block)
        {
            blocks.TryAdd(ChecksumOf(present[offset..]), offset);
        }

        List<byte> change = [Format, .. HashOf(present)];
        var written = 0;
        for (var at = 0; blocks.Count > 0 && at + Block <= next.Length;)
        {
            if (blocks.TryGetValue(ChecksumOf(next[at..]), out var offset)
                && next[at..].CommonPrefixLength(present[offset..]) is >= Block and var length)
            {
                AddPart(change, next[written..at], offset, length);
                written = at += length;
            }
            else
            {
                at++;
            }
        }

        AddPart(change, next[written..], 0, 0);
        return change.Count <= TransactionRequest.MaxPayload - MaxPredecessor ? [.. change] : null;
    }

    /// <summary>Marks a change, which may be empty, as one that must be applied after another transaction.</summary>
    public static byte[] After(string predecessor, ReadOnlySpan<byte> change) =>
        [Successor, .. Encoding.UTF8.GetBytes(predecessor), 0, .. change];

    /// <summary>Returns the transaction that must be applied first, or null.</summary>
    public static string? FindPredecessor(ReadOnlySpan<byte> change) =>
        change is [Successor, .. var rest] && rest.IndexOf((byte)0) is > 0 and var length
            ? Encoding.UTF8.GetString(rest[..length])
            : null;

    /// <summary>Whether a vote's undo data has the next state.</summary>
    public static bool HasState(ReadOnlySpan<byte> change) => WithoutPredecessor(change) is [Format, ..];

    /// <summary>
    /// Returns the next state. Returns null without a change, and if the state was replaced since the vote, because the
    /// change would overwrite other commits. A whole state also follows a deleted one.
    /// </summary>
    public static byte[]? Apply(ReadOnlySpan<byte> present, ReadOnlySpan<byte> change)
    {
        var isDeleted = present.IsEmpty && change is [Format, ..];
        change = WithoutPredecessor(change);
        if (change is not [Format, ..] || !(isDeleted || change[1..].StartsWith(HashOf(present))))
        {
            return null;
        }

        var next = new List<byte>();
        for (var part = change[(1 + HashLength)..]; !part.IsEmpty;)
        {
            var added = BinaryPrimitives.ReadInt32LittleEndian(part);
            var offset = BinaryPrimitives.ReadInt32LittleEndian(part[sizeof(int)..]);
            var length = BinaryPrimitives.ReadInt32LittleEndian(part[(2 * sizeof(int))..]);
            if (length > present.Length)
            {
                return null;
            }

            next.AddRange(part.Slice(PartHeader, added));
            next.AddRange(present.Slice(offset, length));
            part = part[(PartHeader + added)..];
        }

        return [.. next];
    }

    private static ReadOnlySpan<byte> WithoutPredecessor(ReadOnlySpan<byte> change) =>
        change is [Successor, ..] ? change[(change.IndexOf((byte)0) + 1)..] : change;

    private static void AddPart(List<byte> change, ReadOnlySpan<byte> added, int offset, int length)
    {
        Span<byte> header = stackalloc byte[PartHeader];
        BinaryPrimitives.WriteInt32LittleEndian(header, added.Length);
        BinaryPrimitives.WriteInt32LittleEndian(header[sizeof(int)..], offset);
        BinaryPrimitives.WriteInt32LittleEndian(header[(2 * sizeof(int))..], length);
        change.AddRange(header);
        change.AddRange(added);
    }

    private static ReadOnlySpan<byte> HashOf(ReadOnlySpan<byte> state) => SHA256.HashData(state).AsSpan(0, HashLength);

    private static uint ChecksumOf(ReadOnlySpan<byte> block)
    {
        var sum = 0u;
        for (var i = 0; i < Block; i += sizeof(ulong))
        {
            sum = BitOperations.Crc32C(sum, BinaryPrimitives.ReadUInt64LittleEndian(block[i..]));
        }

        return sum;
    }
}
