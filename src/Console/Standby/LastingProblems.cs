namespace GrainKeeper.Console.Standby;

/// <summary>
/// Selects the problems of a first copy that the operator should see. Each new standby is refused for a moment, while
/// it looks for the leader, and while both ensembles begin new epochs.
/// </summary>
internal sealed class LastingProblems
{
    /// <summary>The time in ms for which the copy must have had problems without a pause.</summary>
    private const int Patience = 5_000;

    private readonly HashSet<string> _shown = [];
    private long? _since;

    /// <summary>Returns the problem if it lasts, and was not returned before; otherwise null.</summary>
    /// <param name="problem">The leader's problem; empty if it has none, and null without a leader.</param>
    /// <param name="now">Monotonic ms.</param>
    public string? Observe(string? problem, long now)
    {
        _since = problem is "" ? null : _since ?? now;
        return problem is not null && now - _since >= Patience && _shown.Add(problem) ? problem : null;
    }
}
