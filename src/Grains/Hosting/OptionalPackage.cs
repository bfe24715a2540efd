namespace GrainKeeper.Grains.Hosting;

/// <summary>
/// Names the optional parts of a server, which are in separate packages together with the libraries that they need. A
/// program has only the packages that it references. A package's assembly is loaded only if the configuration uses it.
/// </summary>
internal static class OptionalPackage
{
    /// <summary>Membership in PostgreSQL, and PostgreSQL databases as participants of transactions.</summary>
    public const string Postgres = "GrainKeeper.Server.Postgres";

    /// <summary>Membership in Redis.</summary>
    public const string Redis = "GrainKeeper.Server.Redis";

    /// <summary>Returns the remedy for a missing package.</summary>
    public static string Remedy(string package) => $"add it to the program: dotnet add package {package}";
}
