using System.Reflection;
using System.Runtime.InteropServices;

namespace GrainKeeper.Silo.Hosting;

/// <summary>Configures .NET and the C library for a witness, which has little work and must run with little memory: 52 instead of 70 MB under load. Linux only.</summary>
internal static partial class WitnessRuntime
{
    private const string Arguments = "/proc/self/cmdline";

    /// <summary>These settings are read only when a process starts. Values that the operator has set are kept.</summary>
    private static readonly (string Name, string Value)[] Settings =
    [
        // One heap without a background collector, collected after each MiB of new objects, and compacted early.
        ("DOTNET_gcServer", "0"),
        ("DOTNET_gcConcurrent", "0"),
        ("DOTNET_GCgen0size", "0x100000"),
        ("DOTNET_GCConserveMemory", "7"),

        // No method is compiled a second time.
        ("DOTNET_TC_CallCounting", "0"),
        ("DOTNET_TieredPGO", "0"),

        // One native heap for all threads, which returns the compiler's blocks to the system.
        ("MALLOC_ARENA_MAX", "1"),
        ("MALLOC_MMAP_THRESHOLD_", "32768"),
    ];

    /// <summary>
    /// Executes this program again with the settings, unless it has them. The process keeps its id, so a supervisor notices nothing. If the system refuses that, the witness runs with the settings of a full server.
    /// Call it before the server opens files or ports.
    /// </summary>
    public static void Apply()
    {
        if (!OperatingSystem.IsLinux() || Assembly.GetEntryAssembly() != typeof(WitnessRuntime).Assembly || !File.Exists(Arguments))
        {
            return;
        }

        if (Settings.Any(s => Environment.GetEnvironmentVariable(s.Name) is null) && Settings.All(s => SetVariable(s.Name, s.Value, overwrite: 0) == 0) && Environment.ProcessPath is { } program)
        {
            // Each argument ends with a zero byte.
            _ = Execute(program, [.. File.ReadAllText(Arguments).Split('\0')[..^1], null]);
        }
    }

    [LibraryImport("libc", EntryPoint = "setenv", StringMarshalling = StringMarshalling.Utf8)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial int SetVariable(string name, string value, int overwrite);

    [LibraryImport("libc", EntryPoint = "execv", StringMarshalling = StringMarshalling.Utf8)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial int Execute(string program, string?[] arguments);
}
