using System.Globalization;

namespace GrainKeeper.Process.Tests.Jepsen;

/// <summary>Settings of a run from environment variables.</summary>
/// <param name="Seed">The first seed.</param>
/// <param name="Minutes">The duration for which further seeds are run; 0 to run only the first one.</param>
/// <param name="Reads">The kind of the checked reads.</param>
internal sealed record JepsenSettings(int Seed, double Minutes, ReadKind Reads)
{
    private const int DefaultSeed = 5;

    /// <summary>Whether this is the gate's run, which has one pause, and one partition with a kill.</summary>
    public static bool IsShort { get; } = !TestDepth.IsLong && FromEnvironment() is { Minutes: 0, Seed: DefaultSeed };

    public static JepsenSettings FromEnvironment()
    {
        var minutes = Number("GRAINKEEPER_JEPSEN_MINUTES") ?? 0;
        var seed = (int?)Number("GRAINKEEPER_SEED") ?? (minutes > 0 ? Random.Shared.Next(1_000_000) : DefaultSeed);
        return new JepsenSettings(seed, minutes, Enum.Parse<ReadKind>(Environment.GetEnvironmentVariable("GRAINKEEPER_JEPSEN_READS") ?? nameof(ReadKind.Confirmed), ignoreCase: true));
    }

    /// <summary>Returns the command that runs a single seed.</summary>
    public string Replay(int seed) => string.Create(
        CultureInfo.InvariantCulture, $"GRAINKEEPER_SEED={seed} GRAINKEEPER_JEPSEN_READS={Reads} dotnet test tests/Process.Tests -c Release --filter JepsenTests --logger \"console;verbosity=detailed\"");

    private static double? Number(string variable) =>
        Environment.GetEnvironmentVariable(variable) is { Length: > 0 } text ? double.Parse(text, NumberStyles.Float, CultureInfo.InvariantCulture) : null;
}
