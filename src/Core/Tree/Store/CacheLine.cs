using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics.X86;

namespace GrainKeeper.Core.Tree;

/// <summary>Loads memory into the processor's cache before it is used.</summary>
internal static class CacheLine
{
    private const int Size = 64;

    /// <summary>Prefetches the cache line in which a value begins.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static unsafe void Prefetch<T>(ref readonly T value)
        where T : unmanaged
    {
        ref var first = ref Unsafe.As<T, byte>(ref Unsafe.AsRef(in value));
        if (Sse.IsSupported)
        {
            // The instruction never faults, so the address need not be pinned.
            Sse.Prefetch0(Unsafe.AsPointer(ref first));
        }
        else
        {
            // .NET has no prefetch instruction for other processors, so the value is read instead. The read is volatile, so that the compiler does
            // not remove it.
            _ = Volatile.Read(ref first);
        }
    }

    /// <summary>Prefetches a value of up to 64 bytes, which may lie in two cache lines.</summary>
    /// <remarks>
    /// Do not replace this by prefetching single fields of a struct. To take the address of a field, the compiled code first reads the struct, and so
    /// waits for the cache miss.
    /// </remarks>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static void PrefetchWhole<T>(ref readonly T value)
        where T : unmanaged
    {
        Prefetch(in value);
        Prefetch(in Unsafe.Add(ref Unsafe.As<T, byte>(ref Unsafe.AsRef(in value)), Unsafe.SizeOf<T>() - 1));
    }

    /// <summary>Prefetches the first 129 bytes of a span. The processor prefetches the rest of a longer one while it is read.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static void PrefetchStart(ReadOnlySpan<byte> bytes)
    {
        if (!bytes.IsEmpty)
        {
            Prefetch(in bytes[0]);
            Prefetch(in bytes[Math.Min(Size, bytes.Length - 1)]);
            Prefetch(in bytes[Math.Min(2 * Size, bytes.Length - 1)]);
        }
    }
}
