using System.Diagnostics;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Security.Cryptography;

namespace GrainKeeper.Client.Scheduling;

/// <summary>
/// A thread that runs the work, timers and sockets of several sessions, however busy the thread pool is. It lasts as
/// long as the process.
/// </summary>
/// <remarks>
/// Waking the thread for each request would add a thread switch. So after recent work it sleeps only briefly, and the
/// thread pool is asked to run new work in the meantime. If the pool is late, the thread runs the work itself.
/// </remarks>
internal sealed class SessionThread : SessionScheduler, IThreadPoolWorkItem
{
    /// <summary>The cost of each wait grows with the number of sockets.</summary>
    private const int MaxSessions = 128;

    private static readonly TimeSpan BriefSleep = TimeSpan.FromMilliseconds(10);

    /// <summary>A sleep does not count the time for which the machine is suspended, but the timers do.</summary>
    private static readonly TimeSpan MaxSleep = TimeSpan.FromMilliseconds(500);

    /// <summary>How long queued work may keep the thread from its sockets.</summary>
    private static readonly TimeSpan Slice = TimeSpan.FromMilliseconds(5);

    private static readonly List<SessionThread> Threads = [];
    private static SessionThread? _handshakes;

    /// <summary>Held while a piece of work runs.</summary>
    private readonly Lock _running = new();
    private readonly Lock _gate = new();
    private readonly Queue<Work> _queue = new();
    private readonly TimerList _timers;
    private readonly SocketSelector _sockets = new();
    private readonly bool _acceptsHelp;
    private readonly Guid[] _ids = new Guid[64];
    private int _nextId;

    /// <summary>The timestamp at which the sleep ends; null while the thread is awake, or is being woken.</summary>
    private long? _sleepsUntil;
    private bool _waitsForHelp;
    private bool _isHelpQueued;
    private int _sessions;

    private SessionThread(string name, bool acceptsHelp)
    {
        _acceptsHelp = acceptsHelp;
        _timers = new TimerList(WakeBy);
        new Thread(Loop) { IsBackground = true, Name = name }.UnsafeStart();
    }

    /// <summary>
    /// The thread that opens connections. It has no sessions, because TLS reads files and may download certificates.
    /// </summary>
    internal static SessionThread Handshakes
    {
        get
        {
            lock (Threads)
            {
                return _handshakes ??= new SessionThread("GK Handshakes", acceptsHelp: false);
            }
        }
    }

    /// <summary>The clock whose timers fire on this thread.</summary>
    internal TimeProvider Time => _timers;

    /// <summary>Returns the thread for a new session, which calls <see cref="RemoveSession"/> when it ends.</summary>
    internal static SessionThread AddSession()
    {
        lock (Threads)
        {
            var thread = Threads.MinBy(t => t._sessions);
            var limit = Threads.Count < Environment.ProcessorCount / 2 ? 1 : MaxSessions;
            if (thread is null || thread._sessions >= limit)
            {
                Threads.Add(thread = new SessionThread("GK Sessions", acceptsHelp: true));
            }

            thread._sessions++;
            return thread;
        }
    }

    internal void RemoveSession()
    {
        lock (Threads)
        {
            _sessions--;
        }
    }

    public override void Post(SendOrPostCallback d, object? state) => Enqueue(new Work(d, state, this));

    internal override void Run(Action work)
    {
        lock (_running)
        {
            new Work(static work => ((Action)work!)(), work, this).Run();
        }
    }

    internal override void RunProgram(Action work) =>
        ThreadPool.UnsafeQueueUserWorkItem(static work => work(), work, preferLocal: false);

    internal override void Cancel(IReadOnlyList<CancellationTokenSource> sources, Action<Exception> failed) =>
        JointCancellation.Cancel(sources, failed);

    // Guid.NewGuid would call the kernel each time.
    internal override Guid NewId()
    {
        if (_nextId == 0)
        {
            RandomNumberGenerator.Fill(MemoryMarshal.AsBytes(_ids.AsSpan()));
            _nextId = _ids.Length;
        }

        return _ids[--_nextId];
    }

    internal override TimeProvider Adopt(TimeProvider time) => time == TimeProvider.System ? Time : base.Adopt(time);

    /// <summary>Starts the I/O of a stream on this thread, where <see cref="WaitAsync"/> continues it.</summary>
    internal Task<T> StartAsync<T>(Func<Task<T>> io)
    {
        var started = new TaskCompletionSource<Task<T>>();
        var result = started.Task.Unwrap();
        Enqueue(new Work(_ => started.SetResult(io()), null, Context: null));
        return result;
    }

    /// <summary>
    /// Waits until a socket is ready or closed. The task completes without a synchronization context, because the
    /// runtime would otherwise move the continuations within <c>SslStream</c> to the thread pool.
    /// </summary>
    internal Task WaitAsync(Socket socket, SelectMode mode, CancellationToken cancellationToken)
    {
        var wait = new SocketWait(socket, mode);
        _sockets.Add(wait);
        wait.Cancellation = cancellationToken.UnsafeRegister(
            _ =>
            {
                _sockets.Remove(wait);
                Enqueue(new Work(_ => wait.TrySetCanceled(cancellationToken), null, Context: null));
            },
            null);
        WakeBy(long.MinValue);
        return wait.Task;
    }

    /// <summary>Closes a socket, and ends its waits.</summary>
    internal void Close(Socket socket)
    {
        _sockets.Close(socket);
        WakeBy(long.MinValue);
    }

    void IThreadPoolWorkItem.Execute()
    {
        RunQueued();
        lock (_gate)
        {
            _isHelpQueued = false;
            if (_queue.Count > 0)
            {
                AnnounceWork();
            }
        }
    }

    private void Enqueue(Work work)
    {
        lock (_gate)
        {
            _queue.Enqueue(work);
            AnnounceWork();
        }
    }

    private void AnnounceWork()
    {
        if (!_waitsForHelp)
        {
            WakeBy(long.MinValue);
        }
        else if (_sleepsUntil is not null && !_isHelpQueued)
        {
            // The global queue lets callers that were answered together add their next requests first.
            _isHelpQueued = true;
            ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false);
        }
    }

    private void WakeBy(long timestamp)
    {
        lock (_gate)
        {
            if (timestamp < _sleepsUntil)
            {
                _sleepsUntil = null;
                _sockets.Interrupt();
            }
        }
    }

    private void Loop()
    {
        var ready = new List<SocketWait>();
        while (true)
        {
            var hasWorked = RunQueued();
            _sockets.Wait(BeginSleep(hasWorked), ready);
            lock (_gate)
            {
                _sleepsUntil = null;
                foreach (var wait in ready)
                {
                    _queue.Enqueue(new Work(static wait => ((SocketWait)wait!).Complete(), wait, Context: null));
                }
            }

            ready.Clear();
        }
    }

    private TimeSpan BeginSleep(bool hasWorked)
    {
        lock (_gate)
        {
            var now = _timers.GetTimestamp();
            var due = _timers.Next;
            if (_queue.Count > 0 || due <= now)
            {
                return TimeSpan.Zero;
            }

            _waitsForHelp = _acceptsHelp && hasWorked && !_isHelpQueued;
            if (due is null && !_waitsForHelp)
            {
                _sleepsUntil = long.MaxValue;
                return Timeout.InfiniteTimeSpan;
            }

            _sleepsUntil = Math.Min(due ?? long.MaxValue, _timers.Add(now, _waitsForHelp ? BriefSleep : MaxSleep));
            return _timers.GetElapsedTime(now, _sleepsUntil.Value);
        }
    }

    /// <summary>Runs work for one slice. Due timers come first, so a long queue does not prolong a lease.</summary>
    /// <returns>Whether it has run any.</returns>
    private bool RunQueued()
    {
        var (now, hasWorked) = (_timers.GetTimestamp(), false);
        for (var end = _timers.Add(now, Slice); now < end; now = _timers.GetTimestamp())
        {
            lock (_running)
            {
                if (!TryTake(now, out var work))
                {
                    break;
                }

                hasWorked = true;
                try
                {
                    work.Run();
                }
                catch (Exception e)
                {
                    // The leases of the other sessions depend on this thread.
                    Report(e);
                }
            }
        }

        return hasWorked;
    }

    private void Report(Exception error) => RunProgram(() => Trace.TraceError($"a GrainKeeper client failed: {error}"));

    private bool TryTake(long now, out Work work)
    {
        if (_timers.TakeDue(now) is { } fire)
        {
            work = new Work(fire, null, this);
            return true;
        }

        lock (_gate)
        {
            return _queue.TryDequeue(out work);
        }
    }

    private readonly record struct Work(SendOrPostCallback Callback, object? State, SynchronizationContext? Context)
    {
        public void Run()
        {
            var before = Current;
            SetSynchronizationContext(Context);
            try
            {
                Callback(State);
            }
            finally
            {
                SetSynchronizationContext(before);
            }
        }
    }
}
