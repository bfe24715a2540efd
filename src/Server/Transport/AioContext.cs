using System.Runtime.InteropServices;
using GrainKeeper.Core;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Submits operations on many sockets to the kernel with a single call, Linux' io_submit. The sockets do not block, so all operations have
/// completed when the call returns. The results are read from memory that is shared with the kernel. Supports one thread at a time.
/// </summary>
internal sealed unsafe partial class AioContext
{
    /// <summary>The maximum number of requests per call.</summary>
    public const int MaxBatchSize = 64;

    /// <summary>IOCB_CMD_PREAD and IOCB_CMD_PWRITE.</summary>
    public const short Receive = 0;

    /// <inheritdoc cref="Receive"/>
    public const short Send = 1;

    // The layout of struct iocb, and the size of struct io_event in longs.
    private const int RequestSize = 64;
    private const int KindAt = 16;
    private const int DescriptorAt = 20;
    private const int BytesAt = 24;
    private const int LengthAt = 32;
    private const int EventSize = 4;
    private const int InterruptedCall = 4;

    // The layout of struct aio_ring in ints: id, capacity in events, head, tail, magic number, compatible and incompatible features, and
    // length of the header.
    private const int CapacityAt = 1;
    private const int HeadAt = 2;
    private const int TailAt = 3;
    private const int MagicAt = 4;
    private const int IncompatibleAt = 6;
    private const int HeaderLengthAt = 7;
    private const int HeaderLength = 32;
    private const uint Magic = 0xa10a10a1;

    private static readonly SystemCallNumbers? Numbers = RuntimeInformation.ProcessArchitecture switch
    {
        _ when !OperatingSystem.IsLinux() => null,
        Architecture.X64 => new SystemCallNumbers(206, 207, 208, 209),
        Architecture.Arm64 => new SystemCallNumbers(0, 1, 4, 2),
        _ => null,
    };

    // Set when the system refuses a context: some sandboxes do not support these calls, and all processes of a machine share a limited
    // number of requests.
    private static volatile bool _isRefused = Numbers is null;

    // The address of the shared memory.
    private readonly nint _context;
    private readonly bool _isReadable;
    private readonly byte[] _requests = GC.AllocateArray<byte>(MaxBatchSize * RequestSize, pinned: true);
    private readonly nint[] _addresses = GC.AllocateArray<nint>(MaxBatchSize, pinned: true);
    private readonly long[] _events = GC.AllocateArray<long>(MaxBatchSize * EventSize, pinned: true);
    private readonly int[] _results = new int[MaxBatchSize];

    private AioContext(nint context)
    {
        _context = context;
        for (var i = 0; i < MaxBatchSize; i++)
        {
            _addresses[i] = Marshal.UnsafeAddrOfPinnedArrayElement(_requests, i * RequestSize);
        }

        var ring = (uint*)context;
        _isReadable = ring[MagicAt] == Magic && ring[IncompatibleAt] == 0 && ring[HeaderLengthAt] == HeaderLength;
    }

    ~AioContext() => Call(Numbers!.Destroy, _context);

    /// <summary>Creates a context; returns null if the system does not support it.</summary>
    public static AioContext? TryMake()
    {
        if (_isRefused)
        {
            return null;
        }

        nint context = 0;
        if (Call(Numbers!.Setup, MaxBatchSize, (nint)(&context)) != 0)
        {
            _isRefused = true;
            return null;
        }

        return new AioContext(context);
    }

    /// <summary>Prepares a request.</summary>
    /// <param name="place">The index of the request, from 0.</param>
    /// <param name="kind"><see cref="Receive"/> or <see cref="Send"/>.</param>
    /// <param name="descriptor">The descriptor of a non-blocking socket, which must stay open until the call has returned.</param>
    /// <param name="bytes">The address of pinned memory.</param>
    /// <param name="length">The number of bytes.</param>
    public void Set(int place, short kind, nint descriptor, nint bytes, long length)
    {
        var request = _requests.AsSpan(place * RequestSize, RequestSize);
        MemoryMarshal.Write(request, (long)place);
        MemoryMarshal.Write(request[KindAt..], kind);
        MemoryMarshal.Write(request[DescriptorAt..], (int)descriptor);
        MemoryMarshal.Write(request[BytesAt..], (long)bytes);
        MemoryMarshal.Write(request[LengthAt..], length);
    }

    /// <summary>Executes the first requests.</summary>
    /// <param name="count">The number of requests.</param>
    /// <param name="untaken">The result for a request that the kernel does not accept.</param>
    /// <returns>For each index, the number of received or sent bytes, or a negative error number.</returns>
    public ReadOnlySpan<int> Submit(int count, int untaken)
    {
        _results.AsSpan(0, count).Fill(untaken);
        for (var next = 0; next < count;)
        {
            var taken = (int)Call(Numbers!.Submit, _context, count - next, Marshal.UnsafeAddrOfPinnedArrayElement(_addresses, next));
            for (var left = taken; left > 0;)
            {
                left -= _isReadable ? Read() : Ask(left);
            }

            next += Math.Max(taken, 1);
        }

        return _results.AsSpan(0, count);
    }

    [LibraryImport("libc", EntryPoint = "syscall", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial nint Call(nint number, nint first, nint second = 0, nint third = 0, nint fourth = 0, nint fifth = 0);

    /// <summary>Reads the results from the shared memory, which saves the call of <see cref="Ask"/>.</summary>
    private int Read()
    {
        var ring = (uint*)_context;
        var (head, tail, capacity) = (ring[HeadAt], Volatile.Read(ref ring[TailAt]), ring[CapacityAt]);
        var count = 0;
        for (; head != tail; head = (head + 1) % capacity, count++)
        {
            Note((long*)(_context + HeaderLength) + (head * EventSize));
        }

        Invariant.That(count > 0, "the kernel has accepted requests for non-blocking sockets, but returned no results");
        Volatile.Write(ref ring[HeadAt], head);
        return count;
    }

    private int Ask(int expected)
    {
        var events = Marshal.UnsafeAddrOfPinnedArrayElement(_events, 0);
        var count = (int)Call(Numbers!.GetEvents, _context, expected, MaxBatchSize, events, 0);
        Invariant.That(count > 0 || Marshal.GetLastPInvokeError() == InterruptedCall, $"io_getevents failed: {Marshal.GetLastPInvokeErrorMessage()}");
        for (var i = 0; i < count; i++)
        {
            Note((long*)events + (i * EventSize));
        }

        return Math.Max(count, 0);
    }

    private void Note(long* done) => _results[done[0]] = (int)done[2];

    /// <summary>The numbers of the system calls, which differ between processor architectures.</summary>
    private sealed record SystemCallNumbers(int Setup, int Destroy, int GetEvents, int Submit);
}
