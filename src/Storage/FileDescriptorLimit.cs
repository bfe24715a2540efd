using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage;

/// <summary>
/// The limit of open files and connections of the process. A server stops if it cannot open the next log segment, and .NET reports an OutOfMemoryException if a new thread does not get its two descriptors. So the last
/// descriptors are reserved for running trees, and code that can refuse a connection or a tree checks this limit first. The system assigns the lowest free number, so a new descriptor's number shows how many are open.
/// </summary>
public static class FileDescriptorLimit
{
    private const int MaxReserved = 64;

    /// <summary>With a small limit, a server without clients already uses most of it: 1/32 is reserved.</summary>
    private const int ReservedDivisor = 32;

    private static int Limit => NativeMethods.MostOpenFiles;

    /// <summary>Whether a newly opened descriptor is one of the last.</summary>
    /// <param name="descriptor">The descriptor's number.</param>
    public static bool IsNearLimit(nint descriptor) => IsNearLimit(descriptor, Limit);

    /// <summary>Why no further tree can start, with the remedy; null if one can.</summary>
    public static string? Shortage()
    {
        var limit = Limit;
        try
        {
            using var probe = File.OpenHandle("/dev/null");
            return IsNearLimit(probe.DangerousGetHandle(), limit) ? Describe(limit) : null;
        }
        catch (IOException) when (limit < int.MaxValue)
        {
            return Describe(limit);
        }
    }

    internal static bool IsNearLimit(nint descriptor, int limit) => descriptor >= limit - Math.Min(MaxReserved, limit / ReservedDivisor);

    private static string Describe(int limit) => FormattableString.Invariant($"this server may have {limit} open files and connections, and the last of them are reserved for running trees: raise the limit (ulimit -n, LimitNOFILE)");
}
