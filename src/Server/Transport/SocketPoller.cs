using System.Collections.Concurrent;
using System.Diagnostics;
using System.Runtime.InteropServices;
using GrainKeeper.Grains.EventLoops;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// A thread that waits for many sockets and receives from them. It replaces the framework's socket thread, which passes all received data to the
/// thread pool. For a small request, that handoff costs more than computing the response, and it hides which data arrived together. Here the reader
/// can continue on this thread (<see cref="SocketInput.RunContinuationsInline"/>), and event loops are woken only after they have received everything
/// that arrived together. This thread then also writes the resulting log records to disk. When such a write takes long, another thread takes over
/// receiving.
/// </summary>
internal sealed class SocketPoller
{
    private const int MaxEvents = 256;
    private const int ReceiveBatchSize = AioContext.MaxBatchSize;

    // These threads answer read requests inline. Their number is small, because more threads would hinder each other.
    private static readonly Lazy<SocketPoller[]> All = new(() => [.. Enumerable.Range(0, Math.Clamp(Environment.ProcessorCount / 4, 1, 4)).Select(static _ => new SocketPoller("GK Sockets"))]);

    private static readonly Lazy<SocketPoller> PeerPoller = new(static () => new SocketPoller("GK Peers", isForPeers: true));
    private static readonly Lazy<SocketPoller> SenderPoller = new(static () => new SocketPoller("GK Senders", forWriting: true));

    /// <summary>If a wait is shorter than this, the thread has not slept, and the data had already arrived before.</summary>
    private static readonly TimeSpan MinSleepTime = TimeSpan.FromMicroseconds(5);

    private static int _last;

    [ThreadStatic]
    private static BatchSchedulingPolicy? _batchSchedulingPolicy;

    private readonly ConcurrentDictionary<long, IPollHandler> _polled = new();
    private readonly Epoll _epoll = new();
    private readonly bool _isForPeers;
    private readonly bool _forWriting;
    private readonly StandbyThreadLoop _standbyThreadLoop;
    private readonly ReceiveBatch? _batch;
    private readonly IPollHandler?[] _ready = new IPollHandler?[ReceiveBatchSize];
    private long _lastKey;

    private SocketPoller(string name, bool isForPeers = false, bool forWriting = false)
    {
        _isForPeers = isForPeers;
        _forWriting = forWriting;
        _batch = forWriting ? null : ReceiveBatch.TryMake();
        _standbyThreadLoop = new StandbyThreadLoop(name, Run);
        _standbyThreadLoop.Start(hasStandby: !forWriting);
    }

    /// <summary>
    /// The poller for connections to other servers. It is separate, because messages of peers are processed on its thread, and clients must
    /// not wait for this.
    /// </summary>
    public static SocketPoller Peers => PeerPoller.Value;

    /// <summary>The poller that waits until full sockets are writable.</summary>
    public static SocketPoller Senders => SenderPoller.Value;

    /// <summary>Whether the system supports polling.</summary>
    public static bool IsSupported => OperatingSystem.IsLinux();

    /// <summary>Returns one of the process's pollers for clients, in rotation.</summary>
    public static SocketPoller Next() => All.Value[(int)((uint)Interlocked.Increment(ref _last) % (uint)All.Value.Length)];

    /// <summary>Registers a handler, and returns its key.</summary>
    public long Register(IPollHandler pollHandler)
    {
        var key = Interlocked.Increment(ref _lastKey);
        _polled[key] = pollHandler;
        return key;
    }

    /// <summary>Calls the handler of a key whenever the descriptor is readable, or writable, until <see cref="Unwatch"/> is called.</summary>
    /// <exception cref="IOException">The kernel's limit of watched descriptors is reached.</exception>
    public void Watch(nint descriptor, long key) => _epoll.Watch(descriptor, key, _forWriting);

    /// <summary>Stops watching a descriptor. The handler may still be called for an event that was already reported.</summary>
    public void Unwatch(nint descriptor) => _epoll.Unwatch(descriptor);

    /// <summary>Removes a handler.</summary>
    public void Unregister(long key) => _polled.TryRemove(key, out _);

    /// <summary>Runs until a disk operation has blocked this thread, and the standby thread has taken over.</summary>
    private void Run()
    {
        var keys = new long[MaxEvents];

        // The Peers and Senders threads use neither batch scheduling nor busy polling, because clients' writes wait for the messages of peers.
        var batchSchedulingPolicy = _isForPeers || _forWriting ? null : _batchSchedulingPolicy ??= new BatchSchedulingPolicy(new LinuxThreadScheduling());
        var busyPollingPolicy = batchSchedulingPolicy is null ? null : new BusyPollingPolicy();
        while (true)
        {
            // If a write to the disk is pending, the loop does not wait: requests that have already arrived are written together with it.
            var begun = Stopwatch.GetTimestamp();
            var count = DeferredWork.HasWrite ? _epoll.Wait(keys, wait: false) : Wait(keys, pollUntil: busyPollingPolicy is { ShouldPoll: true } ? begun + BusyPollingPolicy.ShortWait : 0);
            var ended = Stopwatch.GetTimestamp();
            var isBehind = count > 0 && Stopwatch.GetElapsedTime(begun, ended) < MinSleepTime;
            busyPollingPolicy?.OnWaitEnded(keys.AsSpan(0, count), ended - begun);
            batchSchedulingPolicy?.Update(Environment.TickCount64);
            DeferredWork.Begin(isBehind, mayWrite: _standbyThreadLoop.HasStandby);
            for (var i = 0; i < count; i += ReceiveBatchSize)
            {
                Serve(keys.AsSpan(i, Math.Min(count - i, ReceiveBatchSize)));
            }

            DeferredWork.End();
            if (DeferredWork.TakeWrite() is { } write && !_standbyThreadLoop.RunBlocking(write))
            {
                while (DeferredWork.TakeWrite() is { } rest)
                {
                    rest();
                }

                return;
            }
        }
    }

    /// <summary>Waits until a socket is ready. Polls until the <see cref="Stopwatch"/> timestamp <paramref name="pollUntil"/>, and sleeps only afterwards; 0 disables polling.</summary>
    private int Wait(Span<long> keys, long pollUntil)
    {
        while (pollUntil != 0 && Stopwatch.GetTimestamp() < pollUntil)
        {
            if (_epoll.Wait(keys, wait: false) is > 0 and var count)
            {
                return count;
            }

            // The client may be waiting for this processor.
            Thread.Yield();
        }

        return _epoll.Wait(keys);
    }

    private void Serve(ReadOnlySpan<long> keys)
    {
        var batch = keys.Length > 1 ? _batch : null;
        for (var i = 0; i < keys.Length; i++)
        {
            _ready[i] = _polled.GetValueOrDefault(keys[i]);
            if (_ready[i] is SocketInput input)
            {
                batch?.Add(input);
            }
        }

        batch?.Receive();
        for (var i = 0; i < keys.Length; i++)
        {
            _ready[i]?.OnReady();
            _ready[i] = null;
        }
    }
}

/// <summary>A handler for events of a <see cref="SocketPoller"/>.</summary>
internal interface IPollHandler
{
    /// <summary>Called by the poller when the socket is ready or has ended.</summary>
    void OnReady();
}

/// <summary>
/// Receives from many sockets with a single system call, because the call itself is the main cost of a small request. Supports one thread
/// at a time.
/// </summary>
internal sealed class ReceiveBatch
{
    /// <summary>EAGAIN: no data is available, or the kernel did not accept the request.</summary>
    public const int Nothing = -11;

    // The buffer size per socket. For larger amounts of data, the cost of the call is insignificant.
    private const int BufferSize = 4 * 1024;

    private readonly AioContext _requests;
    private readonly byte[] _bytes = GC.AllocateUninitializedArray<byte>(AioContext.MaxBatchSize * BufferSize, pinned: true);
    private readonly SocketInput?[] _inputs = new SocketInput?[AioContext.MaxBatchSize];
    private int _count;

    private ReceiveBatch(AioContext requests) => _requests = requests;

    /// <summary>Creates a batch; returns null if the system does not support it.</summary>
    public static ReceiveBatch? TryMake() => AioContext.TryMake() is { } requests ? new ReceiveBatch(requests) : null;

    /// <summary>
    /// Adds an input to the next <see cref="Receive"/>, which must follow soon, because the input is locked until then. A batch has at most
    /// <see cref="AioContext.MaxBatchSize"/> inputs.
    /// </summary>
    public void Add(SocketInput input)
    {
        if (input.TryLockForBatch(BufferSize) is var (descriptor, length))
        {
            _requests.Set(_count, AioContext.Receive, descriptor, Marshal.UnsafeAddrOfPinnedArrayElement(_bytes, _count * BufferSize), length);
            _inputs[_count++] = input;
        }
    }

    /// <summary>Receives for all inputs, and unlocks them.</summary>
    public void Receive()
    {
        var results = _requests.Submit(_count, untaken: Nothing);
        for (var i = 0; i < _count; i++)
        {
            _inputs[i]!.StoreReceived(results[i], _bytes.AsSpan(i * BufferSize, Math.Max(0, results[i])));
            _inputs[i] = null;
        }

        _count = 0;
    }
}
