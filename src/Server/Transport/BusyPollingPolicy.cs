using System.Diagnostics;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Decides when a thread polls for the next request instead of sleeping. A client on the same machine that reads in a loop sends its next request a
/// few microseconds after each reply, and waking a sleeping processor takes half as long as such a request. The thread polls only after several
/// consecutive short waits that all ended with data on one and the same socket.
/// </summary>
/// <remarks>Times are those of <see cref="Stopwatch.GetTimestamp"/>.</remarks>
internal sealed class BusyPollingPolicy
{
    /// <summary>The number of short waits in a row after which polling begins.</summary>
    public const int MinShortWaits = 8;

    /// <summary>
    /// After a long wait, the number of consecutive short waits that are needed before polling begins again. A polling thread yields its processor,
    /// and a busy process may then keep the processor for milliseconds. The high number keeps such delays rare.
    /// </summary>
    public const int ShortWaitsAfterLongWait = 1_000;

    /// <summary>The maximum duration of a short wait, and of polling: 30 µs.</summary>
    public static readonly long ShortWait = Stopwatch.Frequency * 30 / 1_000_000;

    /// <summary>The minimum duration of a long wait: 1 ms.</summary>
    public static readonly long LongWait = Stopwatch.Frequency / 1_000;

    private long _key;
    private int _missingShortWaits = MinShortWaits;

    /// <summary>Whether the next wait should begin with polling.</summary>
    public bool ShouldPoll => _missingShortWaits == 0;

    /// <summary>Records the end of a wait.</summary>
    /// <param name="keys">The keys of the sockets that are ready, which are not 0.</param>
    /// <param name="duration">The duration of the wait, including polling.</param>
    public void OnWaitEnded(ReadOnlySpan<long> keys, long duration)
    {
        var key = keys.Length == 1 ? keys[0] : 0;
        _missingShortWaits = key != 0 && key == _key && duration < ShortWait
            ? Math.Max(_missingShortWaits - 1, 0)
            : Math.Max(_missingShortWaits, duration < LongWait ? MinShortWaits : ShortWaitsAfterLongWait);
        _key = key;
    }
}
