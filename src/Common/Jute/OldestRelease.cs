namespace GrainKeeper.Common.Jute;

/// <summary>The oldest release whose clients and servers work with this one. Earlier ones would be misread.</summary>
internal static class OldestRelease
{
    public const string Name = "0.10.0";

    /// <summary>Ends the message of an error that an old server can cause. A session cannot see its version.</summary>
    public const string Remedy = $"If a server is older than {Name}, upgrade it";

    private const int MaxVersionLength = 32;

    private static readonly Version Oldest = Version.Parse(Name);

    /// <summary>Returns why a server refuses a client that states this version; null if it does not.</summary>
    public static string? FindRefusalOfClient(string? version) => IsReached(version)
        ? null
        : $"the client {Describe(version)}, and this server needs {Name} or later: "
            + "upgrade gk, or the program's GrainKeeper packages";

    /// <summary>Returns why a client refuses a server that states this version; null if it does not.</summary>
    public static string? FindRefusalOfServer(string? version) => IsReached(version)
        ? null
        : $"the server {Describe(version)}, and this client needs {Name} or later: "
            + "upgrade the server, or use a client of its version";

    // A build without the tag of its release has a suffix, as in 0.10.0-dev.5.
    private static bool IsReached(string? version) =>
        Version.TryParse(version?.Split('-', '+')[0], out var stated) && stated >= Oldest;

    private static string Describe(string? version) => string.IsNullOrEmpty(version)
        ? "states no version"
        : $"has version {ClientName.Printable(version.Split('+')[0], MaxVersionLength)}";
}
