using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace GrainKeeper.Platform.Native;

/// <summary>The handles of the process's standard streams, which .NET does not expose.</summary>
internal static partial class StandardHandles
{
    private const int OutputOfWindows = -11;

    /// <summary>
    /// Whether the process is a background job, which a read from its terminal would suspend. Null unless the standard
    /// input is the controlling terminal of a Unix process.
    /// </summary>
    public static bool? IsInBackground =>
        CurrentPlatform.IsUnix && Libc.GetForegroundGroup(0) is >= 0 and var group
            ? group != Libc.GetProcessGroup()
            : null;

    /// <summary>Waits until a read from the standard input would not block. Only for Unix.</summary>
    public static bool WaitForInput(int milliseconds)
    {
        const short Readable = 1;
        var request = new Libc.PollRequest { Descriptor = 0, Requested = Readable };
        return Libc.Poll(ref request, 1, milliseconds) > 0;
    }

    /// <summary>Returns the standard output. Disposing of the handle does not close it.</summary>
    public static SafeFileHandle OpenOutput() =>
        new(OperatingSystem.IsWindows() ? GetStdHandle(OutputOfWindows) : 1, ownsHandle: false);

    /// <summary>Whether a write has failed with EPIPE, or on Windows with ERROR_BROKEN_PIPE or ERROR_NO_DATA.</summary>
    public static bool IsBrokenPipe(IOException error) =>
        OperatingSystem.IsWindows() ? (error.HResult & 0xffff) is 109 or 232 : error.HResult == 32;

    [LibraryImport("kernel32")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial nint GetStdHandle(int stream);
}
