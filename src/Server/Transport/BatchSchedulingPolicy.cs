using System.Buffers.Text;
using GrainKeeper.Platform.Native;
using Microsoft.Win32.SafeHandles;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Switches a busy thread to Linux's batch scheduling (SCHED_BATCH). When such a thread is woken, it waits until the thread that woke it has finished
/// or sleeps. With default scheduling, the kernel preempts the waking thread immediately. A client on the same machine that is about to send more
/// requests would then send them only after the first response, which costs a wake-up and two context switches per request.
/// </summary>
/// <remarks>
/// On a processor that it shares with a process that never sleeps, such a thread would wait for that process's whole time slice, which is milliseconds for each
/// request. The policy therefore measures the waiting time, and suspends batch scheduling for a while when it is long. Threads inherit the
/// scheduling policy of the thread that starts them.
/// </remarks>
/// <param name="thread">The calling thread.</param>
internal sealed class BatchSchedulingPolicy(IThreadScheduling thread)
{
    /// <summary>The interval between two measurements in ms.</summary>
    public const int Interval = 50;

    /// <summary>
    /// The time in ms for which batch scheduling is suspended after long waits. It doubles each time that long waits recur soon, up to
    /// <see cref="LongestBreak"/>. The first suspension is short, because causes such as a compiler run or a garbage collection end soon.
    /// </summary>
    public const int ShortestBreak = 100;

    /// <inheritdoc cref="ShortestBreak"/>
    public const int LongestBreak = 5000;

    /// <summary>If batch scheduling has run for this many ms without long waits, the next suspension starts again at <see cref="ShortestBreak"/>.</summary>
    private const int SuccessTime = 4 * Interval;

    /// <summary>A thread is busy if it runs for more than 1/<see cref="BusyPart"/> of the time. With less load it should respond immediately.</summary>
    private const int BusyPart = 20;

    private static readonly long LongWait = (long)TimeSpan.FromMilliseconds(1).TotalNanoseconds;

    private ThreadTimes _last = thread.Times;
    private long _lastCheck;
    private long _nextCheck;
    private long _since;
    private int _break;
    private bool _isBatch;

    /// <summary>Updates the scheduling. Must be called frequently.</summary>
    /// <param name="now">A monotonic clock in ms.</param>
    public void Update(long now)
    {
        if (now < _nextCheck)
        {
            return;
        }

        var times = thread.Times;
        var (ran, waited, turns) = (times.Ran - _last.Ran, times.Waited - _last.Waited, times.Turns - _last.Turns);
        var isBusy = ran * BusyPart > (now - _lastCheck) * 1_000_000;
        var waitsLong = waited > turns * LongWait && waited > 4 * ran;
        (_last, _lastCheck, _nextCheck) = (times, now, now + Interval);
        if (_isBatch && waitsLong)
        {
            _break = now - _since > SuccessTime ? ShortestBreak : Math.Clamp(2 * _break, ShortestBreak, LongestBreak);
            _nextCheck = now + _break;
        }

        var usesBatch = isBusy && !waitsLong;
        if (usesBatch != _isBatch)
        {
            (_isBatch, _since) = (usesBatch, now);
            thread.SetBatchScheduling(usesBatch);
        }
    }
}

/// <summary>The kernel's scheduling of a thread.</summary>
internal interface IThreadScheduling
{
    /// <summary>The processor times of the thread; zero if the kernel does not report them.</summary>
    ThreadTimes Times { get; }

    /// <summary>Sets whether a woken thread waits until other threads sleep or have used their time slices.</summary>
    void SetBatchScheduling(bool isBatch);
}

/// <summary>The scheduling of the thread that creates this object, on Linux. Only that thread may use it.</summary>
internal sealed class LinuxThreadScheduling : IThreadScheduling
{
    private const int Usual = 0; // SCHED_OTHER
    private const int Batch = 3; // SCHED_BATCH

    private readonly SafeFileHandle? _times = Open();

    public ThreadTimes Times
    {
        get
        {
            if (_times is null)
            {
                return default;
            }

            Span<byte> text = stackalloc byte[80];
            try
            {
                ReadOnlySpan<byte> rest = text[..RandomAccess.Read(_times, text, 0)];
                return new ThreadTimes(Next(ref rest), Next(ref rest), Next(ref rest));
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // Some sandboxes have the file but do not allow reading it. Clients are served anyway.
                return default;
            }
        }
    }

    // Without permission the call has no effect.
    public void SetBatchScheduling(bool isBatch) =>
        _ = Libc.SetSchedulingPolicy(0, isBatch ? Batch : Usual, priority: 0);

    private static SafeFileHandle? Open()
    {
        try
        {
            return File.OpenHandle(LinuxFiles.TimesOfThread, share: FileShare.ReadWrite);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    private static long Next(ref ReadOnlySpan<byte> text)
    {
        _ = Utf8Parser.TryParse(text, out long number, out var length);
        text = text[Math.Min(length + 1, text.Length)..];
        return number;
    }
}

/// <summary>The processor times of a thread since its start.</summary>
/// <param name="Ran">The time in ns for which it has run.</param>
/// <param name="Waited">The time in ns for which it was runnable while other threads ran.</param>
/// <param name="Turns">The number of time slices that it has run.</param>
internal readonly record struct ThreadTimes(long Ran, long Waited, long Turns);
