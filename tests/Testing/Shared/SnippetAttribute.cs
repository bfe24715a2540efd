namespace GrainKeeper.Testing.Shared;

/// <summary>Marks a program that <c>tests/Snippets.targets</c> has generated from an example in the documentation.</summary>
/// <param name="page">The page.</param>
/// <param name="line">The first line of the example on the page.</param>
[AttributeUsage(AttributeTargets.Class)]
public sealed class SnippetAttribute(string page, int line) : Attribute
{
    /// <summary>The servers to which the examples connect instead of <c>localhost:21801</c>.</summary>
    public static string Servers { get; set; } = "localhost:21801";

    /// <summary>The text that replaces <c>Host=localhost</c> in the examples' connection strings.</summary>
    public static string Postgres { get; set; } = "Host=localhost";

    /// <summary>The text that replaces <c>Server=localhost</c> in the examples' connection strings.</summary>
    public static string MySql { get; set; } = "Server=localhost";

    /// <summary>The page.</summary>
    public string Page => page;

    /// <summary>The first line of the example on the page.</summary>
    public int Line => line;

    /// <summary>Whether the example needs only a server; false if it names machines that do not exist.</summary>
    public bool IsRunnable { get; init; }

    /// <summary>Whether the example is a host, which runs until it is stopped.</summary>
    public bool RunsUntilStopped { get; init; }
}
