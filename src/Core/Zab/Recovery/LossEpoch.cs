using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// The rule for fencing tokens: when writes may be lost, all trees continue in the epoch "seconds since 2020", or in
/// an unused one if that is higher. A copy cannot know what has happened after it. Only a clock relates the two.
/// </summary>
/// <remarks>
/// A copy that is over a minute ahead of the clock skips EpochsAfterCopy epochs, and such a backup also its age in
/// seconds. The active ensemble of a pair skips only 2,048 epochs, so its generation's range allows 15 restores.
/// </remarks>
internal static class LossEpoch
{
    /// <summary>The highest epoch of a clock, in 2083. It leaves enough epochs for elections and pairs.</summary>
    public const int Max = EpochFloor.Max;

    /// <summary>The difference in ms from which a clock counts as wrong.</summary>
    public const int ClockTolerance = 60_000;

    private const long StartOf2020 = 1_577_836_800_000;

    /// <summary>A lock's last holder may have a later token than any resource has stored.</summary>
    private const int ElectionsAfterToken = 1_000;

    /// <summary>The epochs skipped where the clock is no bound. They cover elections, and one switch.</summary>
    private const int EpochsAfterCopy = 100_000;

    /// <summary>Applies the rule.</summary>
    /// <param name="time">The wall-clock time in ms.</param>
    /// <param name="used">The highest epoch that is known to be used.</param>
    /// <param name="above">The epoch of the highest token, if the operator names it. It replaces the clock.</param>
    public static Epoch Choose(long time, Epoch used = default, Epoch above = default)
    {
        var lowest = above == Epoch.None ? (time - StartOf2020) / 1_000 : (long)above.Value + ElectionsAfterToken;
        lowest = above == Epoch.None && IsAhead(used, time) ? (long)used.Value + EpochsAfterCopy : lowest;
        return Epoch.Max(new Epoch((int)Math.Clamp(lowest, 0, Max)), used.Next());
    }

    /// <summary>Whether an epoch shows that the clock is no bound of the epochs in its history.</summary>
    public static bool IsAhead(Epoch used, long time) => TimeOf(used) - Math.Max(time, StartOf2020) > ClockTolerance;

    /// <summary>Returns the wall-clock time in ms at which the rule reaches an epoch.</summary>
    public static long TimeOf(Epoch epoch) => StartOf2020 + (epoch.Value * 1_000L);

    /// <summary>Formats a wall-clock time in ms.</summary>
    public static string Format(long time) => DateTimeOffset
        .FromUnixTimeMilliseconds(Math.Clamp(time, 0, DateTimeOffset.MaxValue.ToUnixTimeMilliseconds()))
        .ToString("u", CultureInfo.InvariantCulture);

    /// <summary>Checks the clocks: a late one repeats tokens, and a jump into the future is permanent.</summary>
    /// <param name="clocks">The machines' wall-clock times in ms; at least one.</param>
    /// <param name="lastWrite">The time of the copy's last write; 0 if it is unknown.</param>
    /// <returns>The problem with its remedy, or null.</returns>
    public static string? FindClockProblem(IReadOnlyCollection<long> clocks, long lastWrite)
    {
        var (first, last) = (clocks.Min(), clocks.Max());
        var problem = last - first >= ClockTolerance
            ? $"the machines' clocks differ by a minute or more, from {Format(first)} to {Format(last)}"
            : lastWrite - last >= ClockTolerance
            ? $"the clock shows {Format(last)}, but the data was written at {Format(lastWrite)}"
            : last < StartOf2020 || last > TimeOf(new Epoch(Max)) ? $"the clock shows {Format(last)}"
            : null;
        return problem is null ? null
            : $"{problem}. New fencing tokens depend on the time: set the clocks, or name the highest token by --above";
    }
}
