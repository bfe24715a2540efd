using System.Reflection;

namespace GrainKeeper.Grains.Hosting;

/// <summary>
/// Finds the optional parts of a server, which are in separate packages together with the libraries that they need. A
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

    /// <returns>The part, or null if the program does not have the package.</returns>
    /// <param name="package">The package, which is also the name of its assembly.</param>
    /// <param name="type">The full name of the class.</param>
    public static T? Find<T>(string package, string type)
        where T : class
    {
        try
        {
            return (T)Activator.CreateInstance(Assembly.Load(package).GetType(type, throwOnError: true)!)!;
        }
        catch (FileNotFoundException e) when (e.FileName?.StartsWith(package, StringComparison.Ordinal) == true)
        {
            return null;
        }
    }
}
