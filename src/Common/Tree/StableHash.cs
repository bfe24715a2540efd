using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Common.Tree;

/// <summary>
/// A fast 64-bit hash that is the same in all processes. It detects faults, not attacks. Each step is a bijection, so a
/// change within one word changes the state. The two halves of the state are computed in parallel.
/// </summary>
internal struct StableHash
{
    private const ulong First = 0x9E3779B97F4A7C15;
    private const ulong Second = 0xD6E8FEB86659FD93;

    private ulong _a = Second;
    private ulong _b = First;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public StableHash(long a, long b) => Add(a, b);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Add(long a, long b)
    {
        _a = BitOperations.RotateLeft(unchecked((_a ^ (ulong)a) * First), 31);
        _b = BitOperations.RotateLeft(unchecked((_b ^ (ulong)b) * Second), 29);
    }

    /// <summary>Adds bytes. The caller must add their number too.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Add(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length < sizeof(long))
        {
            var word = 0L;
            foreach (var value in bytes)
            {
                word = (word << 8) | value;
            }

            Add(word, 0);
            return;
        }

        // The last word may overlap the words before it.
        var last = BinaryPrimitives.ReadInt64LittleEndian(bytes[^8..]);
        for (; bytes.Length > 16; bytes = bytes[16..])
        {
            Add(BinaryPrimitives.ReadInt64LittleEndian(bytes), BinaryPrimitives.ReadInt64LittleEndian(bytes[8..]));
        }

        Add(bytes.Length > 8 ? BinaryPrimitives.ReadInt64LittleEndian(bytes) : 0, last);
    }

    /// <summary>Returns the hash of everything added, and of one more word.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public readonly ulong Finish(ulong last)
    {
        var hash = unchecked(((_a ^ last) * First) + _b);
        hash = unchecked((hash ^ (hash >> 32)) * Second);
        return hash ^ (hash >> 32);
    }
}
