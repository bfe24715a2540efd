using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace GrainKeeper.Platform.Native;

/// <summary>
/// The functions of the C library that .NET does not offer. Check <see cref="CurrentPlatform"/> first.
/// </summary>
internal static unsafe partial class Libc
{
    private const string Name = "libc";

    // Makes an unchecked call fail in tests of the portable paths, as it would on Windows.
    static Libc()
    {
        if (!CurrentPlatform.IsUnix)
        {
            throw new PlatformNotSupportedException("this system has no C library of Unix");
        }
    }

    /// <summary>Reports the descriptor of each successful flush, so that tests know what is durable.</summary>
    public static event Action<nint>? Flushed;

    public static int FlushData(SafeFileHandle file) => Report(SyncData(file), file.DangerousGetHandle());

    public static int Flush(SafeFileHandle file) => Report(Sync(file), file.DangerousGetHandle());

    public static int Flush(int descriptor) => Report(Sync(descriptor), descriptor);

    private static int Report(int result, nint descriptor)
    {
        if (result == 0)
        {
            Flushed?.Invoke(descriptor);
        }

        return result;
    }

    [LibraryImport(Name, EntryPoint = "open", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int Open(string path, int flags, int mode);

    [LibraryImport(Name, EntryPoint = "close", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int Close(int descriptor);

    [LibraryImport(Name, EntryPoint = "write", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial nint Write(int descriptor, ReadOnlySpan<byte> bytes, nint length);

    [LibraryImport(Name, EntryPoint = "isatty")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int IsTerminal(SafeFileHandle file);

    [LibraryImport(Name, EntryPoint = "tcgetpgrp")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int GetForegroundGroup(int terminal);

    [LibraryImport(Name, EntryPoint = "getpgrp")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int GetProcessGroup();

    [LibraryImport(Name, EntryPoint = "fdatasync", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial int SyncData(SafeFileHandle file);

    [LibraryImport(Name, EntryPoint = "fsync", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial int Sync(SafeFileHandle file);

    [LibraryImport(Name, EntryPoint = "fsync", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial int Sync(int descriptor);

    [LibraryImport(Name, EntryPoint = "posix_fadvise")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int Advise(int descriptor, long offset, long length, int advice);

    [LibraryImport(Name, EntryPoint = "flock", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int Lock(SafeFileHandle file, int operation);

    [LibraryImport(Name, EntryPoint = "poll", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int Poll(ref PollRequest requests, nuint count, int milliseconds);

    [LibraryImport(Name, EntryPoint = "epoll_create1", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int CreateEpoll(int flags);

    [LibraryImport(Name, EntryPoint = "epoll_ctl", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int ControlEpoll(int epoll, int operation, int descriptor, ref byte request);

    [LibraryImport(Name, EntryPoint = "epoll_wait", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int WaitForEpoll(int epoll, ref byte events, int max, int milliseconds);

    [LibraryImport(Name, EntryPoint = "clock_gettime")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    [SuppressGCTransition]
    public static partial int ReadClock(int clock, out Timespec time);

    [LibraryImport(Name, EntryPoint = "getrlimit")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int GetLimits(int resource, nuint* limits);

    [LibraryImport(Name, EntryPoint = "geteuid")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial uint GetUser();

    [LibraryImport(Name, EntryPoint = "sched_setscheduler")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int SetSchedulingPolicy(int thread, int policy, in int priority);

    [LibraryImport(Name, EntryPoint = "setenv", StringMarshalling = StringMarshalling.Utf8)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int SetVariable(string name, string value, int overwrite);

    [LibraryImport(Name, EntryPoint = "execv", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int Execute(string program, string?[] arguments);

    /// <summary>Only glibc has this function.</summary>
    [LibraryImport(Name, EntryPoint = "malloc_trim")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial int TrimHeap(nuint keptBytes);

    [LibraryImport(Name, EntryPoint = "_exit")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    public static partial void ExitAtOnce(int status);

    /// <summary>struct pollfd.</summary>
    [StructLayout(LayoutKind.Sequential)]
    public struct PollRequest
    {
        public int Descriptor;
        public short Requested;
        public short Returned;
    }

    /// <summary>struct timespec of 64-bit systems.</summary>
    [StructLayout(LayoutKind.Sequential)]
    public struct Timespec
    {
        public long Seconds;
        public long Nanoseconds;
    }
}
