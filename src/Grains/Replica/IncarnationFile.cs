using GrainKeeper.Grains.Hosting;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// Numbers the starts of a replica, or of another owner of a directory. The numbers always increase: the file ensures this when the clock was set back, and the clock ensures it when the disk was lost. Peers use them to
/// distinguish messages of different starts; channels, ballots and session ids are derived from them.
/// </summary>
internal static class IncarnationFile
{
    /// <summary>The file's name within the directory.</summary>
    public const string Name = "incarnation";

    /// <summary>
    /// The amount by which the previous number is increased when the clock is not ahead of it. The step is large because an
    /// earlier incarnation of the server may have taken numbers from its clock that are slightly above the number in the file.
    /// </summary>
    public const long Step = 60_000;

    // This time is in 2074. A clock that shows a later time is wrong, and would use up the incarnation numbers: a channel number has 42 bits for the incarnation.
    private const long LastPlausible = 3L << 40;

    /// <summary>Returns the next number and stores it. Call it while the directory is locked.</summary>
    /// <param name="directory">The directory.</param>
    /// <param name="unixMilliseconds">The current time; it may be wrong.</param>
    /// <param name="atLeast">A number that an earlier start is known to have used, or 0.</param>
    public static long Next(string directory, long unixMilliseconds, long atLeast = 0)
    {
        var next = After(Math.Max(Last(directory), atLeast), unixMilliseconds);
        NumberFile.Write(directory, Name, next);
        return next;
    }

    /// <summary>Returns the number of the last start; 0 if there was none.</summary>
    public static long Last(string directory) => NumberFile.Read(directory, Name);

    /// <inheritdoc cref="NumberFile.Repair"/>
    public static string? Repair(string directory) => NumberFile.Repair(directory, Name);

    /// <summary>Returns the current time if it is plausible and above the last number, otherwise a number above the last one.</summary>
    public static long After(long last, long unixMilliseconds) => unixMilliseconds > last && unixMilliseconds < LastPlausible ? unixMilliseconds : last + Step;
}
