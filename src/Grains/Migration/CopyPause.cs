namespace GrainKeeper.Grains.Migration;

/// <summary>
/// The backoff after a failed copy of ZooKeeper's state. The pause doubles with each failure, up to a minute, because
/// each copy reads the whole state from ZooKeeper's leader, which also serves clients. Thread-safe.
/// </summary>
/// <param name="clock">The monotonic time in ms.</param>
internal sealed class CopyPause(Func<long> clock)
{
    private const int MinLength = 1_000;
    private const int MaxLength = 60_000;

    /// <summary>After this many ms without a failure, the pause is reset to the shortest one. The time is long because a copy may run for a long time before it fails.</summary>
    private const int ResetInterval = 3_600_000;

    private readonly Lock _gate = new();
    private int _length;
    private long _end;

    /// <summary>The remaining time of the pause in ms; 0 if no pause is in progress.</summary>
    public int Remaining
    {
        get
        {
            lock (_gate)
            {
                return (int)Math.Max(0, _end - clock());
            }
        }
    }

    /// <summary>Starts a pause. Called when a copy has failed and the next one may fail for the same reason.</summary>
    public void Begin()
    {
        lock (_gate)
        {
            var now = clock();
            _length = _length == 0 || now - _end > ResetInterval ? MinLength : Math.Min(2 * _length, MaxLength);
            _end = now + _length;
        }
    }
}
