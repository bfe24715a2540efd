using System.Reflection;

namespace GrainKeeper.Lab.Scenarios;

/// <summary>The built-in scenarios, in the order in which they are meant to be studied.</summary>
internal static class BuiltInScenarios
{
    private const string Extension = ".lab";

    private static readonly string[] Order =
    [
        "three-outcomes", "cap-minority", "base-degraded",
        "2pc-commit", "2pc-abort", "2pc-conservative", "2pc-blocking", "2pc-inconsistent", "2pc-deadlock",
        "3pc-commit", "3pc-crash", "3pc-partition",
        "paxos-commit", "paxos-crash", "paxos-partition",
        "program-commit", "program-crash", "service-commit", "service-crash",
        "zab-write", "five-servers", "leader-crash",
    ];

    /// <summary>Their names.</summary>
    public static IReadOnlyList<string> Names => Order;

    /// <summary>Returns the text of a scenario; null if it does not exist.</summary>
    /// <param name="name">The name.</param>
    public static string? Text(string name)
    {
        if (!Order.Contains(name))
        {
            return null;
        }

        using var stream = Assembly.GetExecutingAssembly().GetManifestResourceStream(name + Extension)
            ?? throw new InvalidOperationException($"the resource of scenario {name} is missing");
        using var reader = new StreamReader(stream);
        return reader.ReadToEnd();
    }

    /// <summary>Parses a scenario.</summary>
    /// <param name="name">The name.</param>
    /// <exception cref="ScenarioException">The scenario does not exist.</exception>
    public static Scenario Load(string name) => ScenarioParser.Parse(
        name, Text(name) ?? throw new ScenarioException(0, $"there is no scenario '{name}': 'gk lab list' lists them"));
}
