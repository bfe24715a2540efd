using System.ComponentModel;
using System.Runtime.InteropServices;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Linux' epoll(7), level-triggered: reports which of many sockets are readable or writable. Instances exist for the lifetime of the
/// process and are never closed.
/// </summary>
internal sealed class Epoll
{
    private const int CloseOnExec = 0x80000;
    private const int Add = 1;
    private const int Remove = 2;
    private const uint Readable = 0x1 | 0x2000; // EPOLLIN, EPOLLRDHUP; errors are always reported
    private const uint Writable = 0x4; // EPOLLOUT
    private const int MaxEvents = 256;
    private const int InterruptedCall = 4;

    // The kernel's struct has no padding on x86-64, and the usual padding on other architectures.
    private static readonly int KeyAt = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 4 : 8;
    private static readonly int EventSize = KeyAt + sizeof(long);

    private readonly int _epoll;
    private readonly byte[] _events = new byte[MaxEvents * EventSize];

    /// <exception cref="Win32Exception">The process has reached its limit of open descriptors.</exception>
    public Epoll()
    {
        _epoll = Libc.CreateEpoll(CloseOnExec);
        if (_epoll < 0)
        {
            throw new Win32Exception(Marshal.GetLastPInvokeError(), "epoll_create1 failed; raise the limit of open files (ulimit -n, LimitNOFILE)");
        }
    }

    /// <summary>Starts to watch a descriptor.</summary>
    /// <param name="descriptor">An open descriptor that is not being watched.</param>
    /// <param name="key">The key that <see cref="Wait"/> returns when the descriptor is ready.</param>
    /// <param name="forWriting">Whether to wait until it is writable instead of readable.</param>
    /// <exception cref="IOException">The kernel's limit of watched descriptors is reached.</exception>
    public void Watch(nint descriptor, long key, bool forWriting = false)
    {
        Span<byte> request = stackalloc byte[16];
        MemoryMarshal.Write(request, forWriting ? Writable : Readable);
        MemoryMarshal.Write(request[KeyAt..], key);
        if (Libc.ControlEpoll(_epoll, Add, (int)descriptor, ref MemoryMarshal.GetReference(request)) != 0)
        {
            throw new IOException($"epoll_ctl failed: {Marshal.GetPInvokeErrorMessage(Marshal.GetLastPInvokeError())}; raise fs.epoll.max_user_watches");
        }
    }

    /// <summary>Stops watching a descriptor. Has no effect if it is not being watched.</summary>
    public void Unwatch(nint descriptor)
    {
        Span<byte> unused = stackalloc byte[16];
        _ = Libc.ControlEpoll(_epoll, Remove, (int)descriptor, ref MemoryMarshal.GetReference(unused));
    }

    /// <summary>Waits until a descriptor is ready. Supports one caller at a time.</summary>
    /// <param name="keys">Receives the keys of the ready descriptors. Must have space for 256 keys.</param>
    /// <param name="wait">Whether to wait, or to return immediately.</param>
    /// <returns>The number of keys.</returns>
    public int Wait(Span<long> keys, bool wait = true)
    {
        int count;
        do
        {
            count = Libc.WaitForEpoll(_epoll, ref _events[0], MaxEvents, wait ? -1 : 0);
        }
        while (count < 0 && Marshal.GetLastPInvokeError() == InterruptedCall);

        if (count < 0)
        {
            throw new Win32Exception(Marshal.GetLastPInvokeError(), "epoll_wait failed");
        }

        for (var i = 0; i < count; i++)
        {
            keys[i] = MemoryMarshal.Read<long>(_events.AsSpan((i * EventSize) + KeyAt));
        }

        return count;
    }
}
