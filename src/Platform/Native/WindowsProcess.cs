using System.Runtime.InteropServices;
using System.Runtime.Versioning;

namespace GrainKeeper.Platform.Native;

/// <summary>The functions of Windows for the current process that .NET does not offer.</summary>
[SupportedOSPlatform("windows")]
internal static partial class WindowsProcess
{
    private const nint Current = -1;

    /// <summary>Ends the process without running any shutdown code.</summary>
    public static void ExitAtOnce(int exitCode) => _ = TerminateProcess(Current, exitCode);

    /// <summary>Makes waits accurate to 1 ms instead of 15.6 ms, until the process ends.</summary>
    public static void UsePreciseTimers()
    {
        try
        {
            _ = SetTimerPeriod(1);
        }
        catch (DllNotFoundException)
        {
            // Nano Server lacks the library. Short waits then take longer.
        }
    }

    [LibraryImport("kernel32")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial int TerminateProcess(nint process, int exitCode);

    [LibraryImport("winmm", EntryPoint = "timeBeginPeriod")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial uint SetTimerPeriod(uint milliseconds);
}
