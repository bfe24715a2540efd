using System.Globalization;
using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Text;

namespace GrainKeeper.Storage;

/// <summary>CRC-32C (Castagnoli), computed with the processor's instruction if it has one.</summary>
internal static class Crc32C
{
    /// <summary>The initial state.</summary>
    public const uint Seed = 0xffffffff;

    // Polynomials have the coefficient of x^0 in the highest bit.
    private const uint Polynomial = 0x82f63b78;
    private const uint One = 0x80000000;

    /// <summary>Adds bytes to a checksum's state.</summary>
    /// <remarks>Bypasses tiered compilation, because a starting server computes the checksums of its whole snapshot.</remarks>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static uint Add(uint state, ReadOnlySpan<byte> data)
    {
        ref var start = ref MemoryMarshal.GetReference(data);
        nuint offset = 0;
        var length = (nuint)data.Length;
        for (; offset + 8 <= length; offset += 8)
        {
            state = BitOperations.Crc32C(state, Unsafe.ReadUnaligned<ulong>(ref Unsafe.AddByteOffset(ref start, offset)));
        }

        for (; offset < length; offset++)
        {
            state = BitOperations.Crc32C(state, Unsafe.AddByteOffset(ref start, offset));
        }

        return state;
    }

    /// <summary>Adds a number to a checksum's state.</summary>
    public static uint Add(uint state, ulong value) => BitOperations.Crc32C(state, value);

    /// <summary>Adds a number of zero bytes to a checksum's state, in logarithmic time. Each byte multiplies the state by x^8.</summary>
    public static uint AddZeros(uint state, int count)
    {
        for (var factor = One >> 8; count > 0; count >>= 1, factor = Multiply(factor, factor))
        {
            state = (count & 1) == 1 ? Multiply(state, factor) : state;
        }

        return state;
    }

    /// <summary>Returns the checksum of a state.</summary>
    public static uint Finish(uint state) => ~state;

    /// <summary>Returns the checksum of the bytes.</summary>
    public static uint Of(ReadOnlySpan<byte> data) => Finish(Add(Seed, data));

    /// <summary>Returns the checksum of a text in UTF-8, as 8 hexadecimal digits.</summary>
    public static string TextOf(string text) =>
        Of(Encoding.UTF8.GetBytes(text)).ToString("x8", CultureInfo.InvariantCulture);

    private static uint Multiply(uint left, uint right)
    {
        var product = 0u;
        for (; left != 0; left <<= 1)
        {
            product ^= left >= One ? right : 0;
            right = (right >> 1) ^ ((right & 1) * Polynomial);
        }

        return product;
    }
}
