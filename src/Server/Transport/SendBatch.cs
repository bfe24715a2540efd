using System.Net.Sockets;
using System.Runtime.InteropServices;
using GrainKeeper.Core;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Sends on many sockets with a single system call, Linux' io_submit. With a separate call for each socket, the threads that the first call wakes
/// would preempt the sending thread. The calls and these context switches together would take half of the processor time. With a batch, the last
/// recipient also gets its data earlier.
/// </summary>
/// <remarks>Belongs to one thread. Added data is copied to the batch's own pinned memory, so the source need not be pinned.</remarks>
internal sealed class SendBatch
{
    /// <summary>The maximum number of sockets per batch.</summary>
    public const int MaxBatchSize = AioContext.MaxBatchSize;

    private const int MaxSegmentSize = 16 * 1024;
    private const int BufferSize = 128 * 1024;

    [ThreadStatic]
    private static SendBatch? _ofThread;

    private readonly AioContext _requests;
    private readonly byte[] _bytes = GC.AllocateUninitializedArray<byte>(BufferSize, pinned: true);
    private readonly SafeSocketHandle?[] _sockets = new SafeSocketHandle?[MaxBatchSize];
    private readonly int[] _sent = new int[MaxBatchSize];
    private int _first;
    private int _count;
    private int _used;
    private bool _isDone;

    private SendBatch(AioContext requests) => _requests = requests;

    /// <summary>The batch of this thread; null if the system does not support it.</summary>
    public static SendBatch? ForCurrentThread => _ofThread ??= AioContext.TryMake() is { } requests ? new SendBatch(requests) : null;

    /// <summary>Adds data to the batch.</summary>
    /// <param name="socket">A non-blocking socket.</param>
    /// <param name="length">The number of bytes.</param>
    /// <param name="bytes">The memory to which the caller must copy the data.</param>
    /// <returns>The index for <see cref="EnsureSent"/>; -1 if the data must be sent separately.</returns>
    public int TryAdd(Socket socket, long length, out Span<byte> bytes)
    {
        bytes = default;
        if (_isDone)
        {
            (_first, _count, _used, _isDone) = ((_first + MaxBatchSize) & int.MaxValue, 0, 0, false);
        }

        if (_count == MaxBatchSize || length > MaxSegmentSize || _used + length > BufferSize)
        {
            return -1;
        }

        var isHeld = false;
        SafeSocketHandle handle;
        try
        {
            // The reference keeps the descriptor from being reused for another socket before the batch is sent.
            handle = socket.SafeHandle;
            handle.DangerousAddRef(ref isHeld);
        }
        catch (ObjectDisposedException)
        {
            return -1;
        }

        bytes = _bytes.AsSpan(_used, (int)length);
        _requests.Set(_count, AioContext.Send, handle.DangerousGetHandle(), Marshal.UnsafeAddrOfPinnedArrayElement(_bytes, _used), length);
        _sockets[_count] = handle;
        _used += (int)length;
        return _first + _count++;
    }

    /// <summary>Sends the batch unless it has already been sent, and returns the result for one socket.</summary>
    /// <param name="place">The index that <see cref="TryAdd"/> returned.</param>
    /// <returns>The number of bytes that the socket has accepted. Errors of the socket are reported by the next attempt to send.</returns>
    public int EnsureSent(int place)
    {
        if (!_isDone)
        {
            _isDone = true;
            Send();
        }

        Invariant.That((uint)(place - _first) < (uint)_count, $"the result at index {place} is no longer available: the batch has advanced to {_first}");
        return _sent[place - _first];
    }

    private void Send()
    {
        // Data that the kernel does not accept is sent separately afterwards, which also reports the socket's error.
        var sent = _requests.Submit(_count, untaken: 0);
        for (var i = 0; i < _count; i++)
        {
            _sent[i] = Math.Max(0, sent[i]);
            _sockets[i]!.DangerousRelease();
            _sockets[i] = null;
        }
    }
}
