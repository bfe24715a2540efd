namespace GrainKeeper.Platform.Native;

/// <summary>
/// The paths of Linux' special files. Each property throws unless <see cref="CurrentPlatform.IsLinux"/>.
/// </summary>
internal static class LinuxFiles
{
    public static string Null => Require("/dev/null");

    public static string SharedMemory => Require("/dev/shm");

    public static string CommandLine => Require("/proc/self/cmdline");

    public static string Descriptors => Require("/proc/self/fd");

    public static string Mounts => Require("/proc/self/mountinfo");

    public static string Threads => Require("/proc/self/task");

    public static string TimesOfThread => Require("/proc/thread-self/schedstat");

    private static string Require(string path) =>
        CurrentPlatform.IsLinux ? path : throw new PlatformNotSupportedException($"{path} exists only on Linux");
}
