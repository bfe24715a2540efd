namespace GrainKeeper.Silo.Membership;

/// <summary>Limits a repeated warning to one per minute. Thread-safe.</summary>
/// <param name="maxSubjects">The maximum number of subjects that are limited separately. Further ones count as a single subject.</param>
internal sealed class WarningRateLimiter(int maxSubjects = 1_000)
{
    /// <summary>The minimum time between two warnings about a subject, in ms.</summary>
    public const long Interval = 60_000;

    private readonly Lock _lock = new();
    private readonly Dictionary<string, long> _quietUntil = [];
    private long _nextCleanup;

    /// <summary>Whether to log a warning about the subject now.</summary>
    public bool ShouldWarn(string subject) => ShouldWarn(subject, Environment.TickCount64);

    /// <summary>Whether to log a warning about the subject at a monotonic time in ms.</summary>
    public bool ShouldWarn(string subject, long now)
    {
        lock (_lock)
        {
            if (now >= _nextCleanup)
            {
                _nextCleanup = now + Interval;
                foreach (var (expired, _) in _quietUntil.Where(entry => entry.Value <= now).ToArray())
                {
                    _quietUntil.Remove(expired);
                }
            }

            subject = _quietUntil.Count < maxSubjects || _quietUntil.ContainsKey(subject) ? subject : string.Empty;
            if (now < _quietUntil.GetValueOrDefault(subject))
            {
                return false;
            }

            _quietUntil[subject] = now + Interval;
            return true;
        }
    }
}
