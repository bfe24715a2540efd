using System.Diagnostics.CodeAnalysis;
using GrainKeeper.Client.Errors;

namespace GrainKeeper.Silo.Commands.Demo;

/// <summary>Prints the lines of the demo, in colour on a terminal.</summary>
internal static class DemoOutput
{
    private static readonly bool HasColours = !Console.IsOutputRedirected
        && Environment.GetEnvironmentVariable("NO_COLOR") is null or ""
        && Environment.GetEnvironmentVariable("TERM") is not (null or "dumb");

    public static void Heading(string title, string grains) =>
        Console.WriteLine($"{Environment.NewLine}{Styled("1", title)} {Styled("36", $"({grains})")}");

    /// <summary>Prints what the demo does.</summary>
    public static void Step(string text) => Console.WriteLine($"  {text}");

    /// <summary>Prints a result that has passed its check.</summary>
    public static void Result(string text) => Console.WriteLine($"  {Styled("32", "✓")} {text}");

    public static void Detail(string text) => Console.WriteLine($"    {Styled("2", text)}");

    /// <summary>Formats numbers as "1, 2 and 4".</summary>
    public static string Join(IEnumerable<int> servers) => servers.Distinct().Order().ToArray() switch
    {
        [.. { Length: > 0 } first, var last] => $"{string.Join(", ", first)} and {last}",
        var few => string.Concat(few),
    };

    private static string Styled(string style, string text) => HasColours ? $"\e[{style}m{text}\e[0m" : text;
}

/// <summary>A result of the demo is wrong, or a step is impossible.</summary>
internal sealed class DemoException(string message) : Exception(message)
{
    public static void ThrowUnless([DoesNotReturnIf(false)] bool holds, string problem)
    {
        if (!holds)
        {
            throw new DemoException(problem);
        }
    }

    /// <summary>Whether an exception comes from the servers' behaviour, so that its message suffices.</summary>
    public static bool IsResult(Exception e) =>
        e is DemoException or GrainKeeperException or TimeoutException or HttpRequestException;
}
