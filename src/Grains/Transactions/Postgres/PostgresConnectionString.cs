using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Platform;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Grains.Transactions.Postgres;

/// <summary>Validates connection strings, without connecting and without including them in messages.</summary>
internal static class PostgresConnectionString
{
    /// <summary>The maximum length of a connection string, in characters.</summary>
    public const int MaxLength = 4_096;

    /// <summary>Returns what is wrong with a connection string, without the string itself; null if it is valid.</summary>
    public static string? Check(string? text) =>
        text is null || text.Length is 0 or > MaxLength ? $"has {text?.Length ?? 0} characters, 1 to {MaxLength} are allowed"
        : IPostgresPackage.Find() is { } postgresPackage ? postgresPackage.Check(text)
        : $"needs the package {OptionalPackage.Postgres}, which this program does not have; {OptionalPackage.Remedy(OptionalPackage.Postgres)}";

    /// <summary>
    /// Adds defaults to a connection string. If the string names several hosts, the method selects the primary, because by
    /// default Npgsql uses any host, including a standby. Npgsql does not accept this setting with a single host. The method also
    /// disables Kerberos encryption, which Npgsql requests by default and which needs a library that many machines do not have.
    /// </summary>
    /// <exception cref="ArgumentException">It cannot be parsed.</exception>
    public static string Normalize(string text) => IPostgresPackage.Find()?.Normalize(text) ?? text;

    /// <summary>Reads a file with a connection string.</summary>
    /// <exception cref="IOException">The file cannot be read.</exception>
    /// <exception cref="UnauthorizedAccessException">The file may not be read.</exception>
    internal static string ReadFile(string path) =>
        LimitedFile.ReadText(path, maxBytes: 16 * MaxLength).Trim() is var text && !text.Contains('\uFFFD')
            ? text
            : throw new IOException($"{path} is not UTF-8: save it as UTF-8");
}

/// <summary>The functions that need Npgsql. They are implemented in a separate package, which brings the dependency on Npgsql.</summary>
internal interface IPostgresPackage
{
    /// <summary>Returns what is wrong with a connection string, without the string itself; null if it is valid.</summary>
    string? Check(string text);

    /// <summary>Adds defaults to a connection string.</summary>
    string Normalize(string text);

    /// <summary>Creates the databases from the options that are registered as services.</summary>
    ITransactionDatabases Open(IServiceProvider services);

    /// <summary>Returns the package; null if the program does not include it.</summary>
    static IPostgresPackage? Find() => Package.Value;

    private static readonly Lazy<IPostgresPackage?> Package = new(() => PackageLoader.Find<IPostgresPackage>(
        $"GrainKeeper.Silo.Postgres.PostgresPackage, {OptionalPackage.Postgres}"));
}
