using System.Collections.Concurrent;
using System.Diagnostics;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// A thread that waits for many sockets and receives from them. It replaces the framework's socket thread, which passes all received data to the
/// thread pool. For a small request, that handoff costs more than computing the response, and it hides which data arrived together. Here the reader
/// can continue on this thread (<see cref="SocketInput.RunContinuationsInline"/>), and event loops are woken only after they have received everything
/// that arrived together. This thread then also writes the resulting log records to disk. When such a write takes long, another thread takes over
/// receiving.
/// </summary>
/// <remarks>
/// There is one thread for clients per four processors, and at most four. The thread leaves the flush to the log's
/// writer if the last flush took 2 ms, or each of the last 16 took 1 ms.
/// </remarks>
internal sealed class SocketPoller
{
    private const int MaxEvents = 256;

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
    private long _lastKey;

    private SocketPoller(string name, bool isForPeers = false, bool forWriting = false)
    {
        _isForPeers = isForPeers;
        _forWriting = forWriting;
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
    public static bool IsSupported => CurrentPlatform.IsLinux;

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
            foreach (var key in keys.AsSpan(0, count))
            {
                _polled.GetValueOrDefault(key)?.OnReady();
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
}

/// <summary>A handler for events of a <see cref="SocketPoller"/>.</summary>
internal interface IPollHandler
{
    /// <summary>Called by the poller when the socket is ready or has ended.</summary>
    void OnReady();
}
