namespace GrainKeeper.Simulation.Exploration;

/// <summary>The ways in which a run can differ from the normal one.</summary>
[Flags]
public enum Deviations
{
    /// <summary>The normal run.</summary>
    None = 0,

    /// <summary>A message is lost.</summary>
    Loss = 1,

    /// <summary>A message arrives, and arrives again a little later.</summary>
    Repetition = 2,

    /// <summary>A message arrives a little later, so that others overtake it.</summary>
    Delay = 4,

    /// <summary>All messages to a process wait until its next timer has fired.</summary>
    Timeout = 8,

    /// <summary>All messages to a process wait for <see cref="Schedule.LongTime"/>.</summary>
    Stall = 16,

    /// <summary>A process crashes, and starts again at once.</summary>
    Restart = 32,

    /// <summary>A process crashes, and is down for <see cref="Schedule.LongTime"/>.</summary>
    Outage = 64,

    /// <summary>A participant votes No.</summary>
    Refusal = 128,

    /// <summary>A process stops for <see cref="Schedule.LongTime"/>, so that its session expires.</summary>
    Suspension = 256,

    /// <summary>A process stops for longer than workers keep the record of a finished transaction.</summary>
    Hibernation = 512,

    /// <summary>The session of a running program expires.</summary>
    Expiry = 1024,

    /// <summary>A program disposes of its transaction during the commit.</summary>
    Disposal = 2048,

    /// <summary>A database is restored from a backup.</summary>
    Restore = 4096,

    /// <summary>A standby is promoted, which may lack the last writes of the tree.</summary>
    Promotion = 8192,

    /// <summary>All servers return to a copy from before the transaction, and record no loss.</summary>
    Rollback = 16384,

    /// <summary>A call to an open branch fails, uses grains, overlaps the next, or reaches another instance.</summary>
    Call = 32768,
}

/// <summary>A deviation at the nth point of a run that offers any.</summary>
internal readonly record struct Choice(int Point, Deviations Deviation);

/// <summary>Determines the deviations of one run, and records which others the run has offered.</summary>
internal sealed class Schedule(Choice[] choices)
{
    /// <summary>Longer than a vote timeout and the termination that follows it.</summary>
    public const long LongTime = 30 * EventLoop.Second;

    private readonly List<Deviations> _offers = [];
    private int _next;

    public Deviations Taken { get; private set; }

    /// <summary>Whether the run has met all its deviations, as it must if it is deterministic.</summary>
    public bool IsReplayed => _next == choices.Length;

    /// <summary>Returns the deviation for the next point of the run, or none.</summary>
    public Deviations Choose(Deviations offered)
    {
        _offers.Add(offered);
        if (IsReplayed || choices[_next].Point != _offers.Count - 1 || (choices[_next].Deviation & offered) == 0)
        {
            return Deviations.None;
        }

        Taken |= choices[_next].Deviation;
        return choices[_next++].Deviation;
    }

    /// <summary>After the run: returns all runs that add one deviation after its last.</summary>
    public IEnumerable<Choice[]> Extensions()
    {
        for (var point = choices.Length == 0 ? 0 : choices[^1].Point + 1; point < _offers.Count; point++)
        {
            for (var left = (int)_offers[point]; left != 0; left &= left - 1)
            {
                yield return [.. choices, new Choice(point, (Deviations)(left & -left))];
            }
        }
    }
}
