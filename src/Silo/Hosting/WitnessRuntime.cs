using System.Collections;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Hosting;

/// <summary>Minimizes the memory of a witness, which has little work: selects its executable, and settings of .NET and of the C library. Linux only.</summary>
internal static class WitnessRuntime
{
    /// <summary>The server as a native executable (src/Silo/Native). Releases install it in the same directory.</summary>
    private const string NativeProgram = "GrainKeeper.Witness";

    /// <summary>These settings are read only when a process starts. Values that the operator has set are kept.</summary>
    private static readonly (string Name, string Value)[] Settings =
    [
        // One heap without a background collector, collected after each MiB of new objects, and compacted early. Sizes are hexadecimal.
        ("DOTNET_gcServer", "0"),
        ("DOTNET_gcConcurrent", "0"),
        ("DOTNET_GCgen0size", "100000"),
        ("DOTNET_GCConserveMemory", "7"),

        // Reserves 16 GiB of address space, in regions of 1 MiB. In a container, the default range is only a few times the container's memory, and
        // the collector crashes when large objects reach the end of the range (dotnet/runtime#129681).
        ("DOTNET_GCRegionRange", "400000000"),
        ("DOTNET_GCRegionSize", "100000"),

        // No method is compiled a second time.
        ("DOTNET_TC_CallCounting", "0"),
        ("DOTNET_TieredPGO", "0"),

        // One native heap for all threads. It returns the memory blocks that the JIT compiler frees to the operating system.
        ("MALLOC_ARENA_MAX", "1"),
        ("MALLOC_MMAP_THRESHOLD_", "32768"),
    ];

    /// <summary>
    /// Executes the native program with the settings. If it is missing or unsuitable, executes this program again with the settings. The process keeps its id, so a
    /// supervisor notices nothing. If the system refuses both, the witness runs with the settings of a full server. Call it before the server opens files or ports.
    /// </summary>
    public static void Apply(ServerConfiguration configuration)
    {
        if (!CurrentPlatform.IsLinux || Assembly.GetEntryAssembly() != typeof(WitnessRuntime).Assembly
            || !File.Exists(LinuxFiles.CommandLine))
        {
            return;
        }

        var lacksSettings = Settings.Any(s => Environment.GetEnvironmentVariable(s.Name) is null);
        if (!Settings.All(s => Libc.SetVariable(s.Name, s.Value, overwrite: 0) == 0))
        {
            return;
        }

        // The native program does not include the packages for PostgreSQL and Redis.
        var native = Path.Combine(AppContext.BaseDirectory, NativeProgram);
        if (RuntimeFeature.IsDynamicCodeSupported && configuration is { Clustering.Kind: ClusteringKind.Static, Databases: [] } && File.Exists(native))
        {
            RemoveHexadecimalPrefixes();
            _ = Libc.Execute(native, [native, .. Environment.GetCommandLineArgs()[1..], null]);
            if (!lacksSettings)
            {
                Console.Error.WriteLine($"warning: {native} cannot be executed: {Marshal.GetLastPInvokeErrorMessage()}; the witness needs 96 MB of memory without it");
            }
        }

        if (lacksSettings && Environment.ProcessPath is { } program)
        {
            // Each argument ends with a zero byte.
            _ = Libc.Execute(program, [.. File.ReadAllText(LinuxFiles.CommandLine).Split('\0')[..^1], null]);
        }
    }

    /// <summary>
    /// Removes the prefix <c>0x</c> from the garbage collector's environment variables, such as an operator's heap limit. The native program ignores
    /// values with this prefix.
    /// </summary>
    private static void RemoveHexadecimalPrefixes()
    {
        foreach (DictionaryEntry variable in Environment.GetEnvironmentVariables())
        {
            if (variable is { Key: string name, Value: string and ['0', 'x' or 'X', .. var digits] } && name.StartsWith("DOTNET_GC", StringComparison.Ordinal))
            {
                _ = Libc.SetVariable(name, digits, overwrite: 1);
            }
        }
    }
}
