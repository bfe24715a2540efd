using System.Runtime.Versioning;

namespace GrainKeeper.Platform.Native;

/// <summary>
/// Selects between native and portable code. <see cref="Libc"/> and <see cref="LinuxFiles"/> contain all native calls
/// and special files, and each of their users also has a portable path that needs only .NET. Windows takes that path.
/// </summary>
internal static class CurrentPlatform
{
    /// <summary>
    /// The environment variable with which tests select the portable paths on any system, by the value 1. Native calls
    /// then fail, as on Windows. Not for production, because directories are not flushed.
    /// </summary>
    public const string PortableVariable = "GK_TEST_PORTABLE";

    /// <summary>Whether <see cref="Libc"/> is available. Most functions also need <see cref="IsLinux"/>.</summary>
    [UnsupportedOSPlatformGuard("windows")]
    public static bool IsUnix { get; } =
        !OperatingSystem.IsWindows() && Environment.GetEnvironmentVariable(PortableVariable) != "1";

    /// <summary>Whether Linux' system calls, socket options and <see cref="LinuxFiles"/> are available.</summary>
    [SupportedOSPlatformGuard("linux")]
    public static bool IsLinux { get; } = IsUnix && OperatingSystem.IsLinux();

    /// <summary>
    /// The id for <see cref="Libc.ReadClock"/> of a monotonic clock that continues while the machine sleeps:
    /// CLOCK_BOOTTIME on Linux, CLOCK_MONOTONIC_RAW on macOS. Otherwise null; on Windows .NET's own clock continues.
    /// </summary>
    public static int? ClockWithSleep => !IsUnix || !Environment.Is64BitProcess ? null
        : IsLinux ? 7
        : OperatingSystem.IsMacOS() ? 4
        : null;

    /// <summary>
    /// How the paths of test servers' temporary files begin. Linux keeps these files in memory. Other systems do not
    /// flush them, because no process reads them after a power failure.
    /// </summary>
    public static string? PrefixOfTestData { get; set; }

    /// <summary>The most open files and connections of the process; <see cref="int.MaxValue"/> if unknown.</summary>
    public static unsafe int MaxOpenFiles
    {
        get
        {
            const int OpenFiles = 7;
            var limits = stackalloc nuint[2];
            var isKnown = IsLinux && Libc.GetLimits(OpenFiles, limits) == 0;
            return isKnown ? (int)Math.Min(limits[0], int.MaxValue) : int.MaxValue;
        }
    }

    /// <summary>The free bytes for this process on the volume of a directory, and its size; null if unknown.</summary>
    public static (long Free, long Size)? SpaceOf(string directory)
    {
        try
        {
            var drive = new DriveInfo(Path.GetFullPath(directory));
            return Plausible(drive.AvailableFreeSpace, drive.TotalSize);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            return null;
        }
    }

    /// <summary>
    /// Corrects the numbers of file systems without a fixed size. ramfs and many FUSE file systems report a size of 0;
    /// others report sizes that overflow, or that make sums overflow.
    /// </summary>
    internal static (long Free, long Size)? Plausible(long free, long size)
    {
        const long Max = 1L << 56;
        return size > 0 && free >= 0 ? (Math.Min(free, Max), Math.Min(size, Max)) : null;
    }
}
