using GrainKeeper.Platform.Native;

namespace GrainKeeper.Storage;

/// <summary>
/// Checks whether the process is close to its limit of file descriptors (open files and connections). A server stops if it cannot open the next log
/// segment, and .NET throws an OutOfMemoryException if a new thread does not get its two descriptors. So the last descriptors are reserved for
/// running trees, and code that can refuse a connection or a tree checks this limit first. The operating system assigns the lowest free number, so
/// the number of a new descriptor shows how many are open.
/// </summary>
/// <remarks>
/// The reserve has at most 64 descriptors. Clients are refused a little earlier than other servers and the admin port.
/// Each HTTP port accepts 200 connections, or a 32nd of the limit if that is less.
/// </remarks>
internal static class FileDescriptorLimit
{
    private const int MaxReserved = 64;

    /// <summary>At most 1/32 of the limit is reserved, because even a server without clients uses most of a small limit.</summary>
    private const int ReservedDivisor = 32;

    private static int Limit => CurrentPlatform.MaxOpenFiles;

    /// <summary>Whether a newly opened descriptor is in the reserved range just below the limit.</summary>
    /// <param name="descriptor">The descriptor's number.</param>
    public static bool IsNearLimit(nint descriptor) => IsNearLimit(descriptor, Limit);

    /// <summary>
    /// Whether the descriptor of a client's connection is too close to the limit. Clients are refused earlier than
    /// other servers and administrators, so that these can still connect.
    /// </summary>
    /// <param name="descriptor">The descriptor's number.</param>
    public static bool IsNearLimitForClients(nint descriptor) =>
        Limit is var limit && IsNearLimit(descriptor + (Reserved(limit) / 2), limit);

    /// <summary>Returns a message with the remedy if too few descriptors are left to start another tree; otherwise null.</summary>
    public static string? Shortage()
    {
        var limit = Limit;
        if (limit == int.MaxValue)
        {
            return null;
        }

        try
        {
            using var probe = File.OpenHandle(LinuxFiles.Null);
            return IsNearLimit(probe.DangerousGetHandle(), limit) ? Describe(limit) : null;
        }
        catch (IOException)
        {
            return Describe(limit);
        }
    }

    internal static bool IsNearLimit(nint descriptor, int limit) => descriptor >= limit - Reserved(limit);

    private static int Reserved(int limit) => Math.Min(MaxReserved, limit / ReservedDivisor);

    private static string Describe(int limit) => FormattableString.Invariant($"this server may have {limit} open files and connections, and the last of them are reserved for running trees: raise the limit (ulimit -n, LimitNOFILE)");
}
