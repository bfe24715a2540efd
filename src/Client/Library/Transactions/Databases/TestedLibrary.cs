namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A library on whose internals and undocumented behaviour transactions rely. A later major version may keep all names
/// and still commit half, so it cannot enlist. Workers and locks do not ask. Thread-safe.
/// </summary>
/// <param name="name">Its name in messages.</param>
/// <param name="majors">The major versions with which the gate runs, in ascending order.</param>
internal sealed class TestedLibrary(string name, params int[] majors)
{
    public static TestedLibrary Npgsql { get; } = new("Npgsql", 10, 11);

    public static TestedLibrary MySqlConnector { get; } = new("MySqlConnector", 2);

    public static TestedLibrary Sqlite { get; } = new(SqliteDriver.Namespace, 10);

    public static TestedLibrary EfCore { get; } = new("EF Core", 10);

    public IReadOnlyList<int> Majors => majors;

    /// <summary>The program's version; null before the first check.</summary>
    public Version? Loaded { get; set; }

    /// <summary>Returns why the program's version cannot enlist, or null.</summary>
    /// <param name="any">A type of the library.</param>
    public string? FindObstacle(Type any) =>
        (Loaded ??= any.Assembly.GetName().Version) is { } version && version.Major > majors[^1]
            ? $"{name} {version.Major} cannot take part in transactions, because an untested version could commit "
                + $"half: use {name} {string.Join(" or ", majors)}, or upgrade GrainKeeper"
            : null;

    /// <summary>Throws unless the program's version can enlist.</summary>
    /// <inheritdoc cref="FindObstacle" path="/param"/>
    public void Require(Type any)
    {
        if (FindObstacle(any) is { } obstacle)
        {
            throw new NotSupportedException(obstacle);
        }
    }
}
