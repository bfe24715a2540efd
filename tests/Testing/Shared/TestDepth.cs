namespace GrainKeeper.Testing.Shared;

/// <summary>
/// Selects how much work a test does. A regular check does a limited amount. A long run (<c>./test --long</c>, before a
/// release) does all of it.
/// </summary>
public static class TestDepth
{
    /// <summary>Whether this is a long run.</summary>
    public static bool IsLong { get; } = Environment.GetEnvironmentVariable("GRAINKEEPER_LONG") is "1";

    /// <summary>Selects one of two amounts.</summary>
    /// <param name="gate">The amount in a regular check.</param>
    /// <param name="whole">The amount in a long run.</param>
    public static T Of<T>(T gate, T whole) => IsLong ? whole : gate;

    /// <summary>Returns the increment of a loop over seeds or cases: 1 in a long run.</summary>
    public static int Stride(int gate) => Of(gate, whole: 1);

    /// <summary>Returns all steps in a long run; in a regular check the first one and every n-th after it.</summary>
    /// <param name="steps">All steps.</param>
    /// <param name="every">The distance between the steps of a regular check.</param>
    public static IReadOnlyList<T> Of<T>(IReadOnlyList<T> steps, int every) => IsLong ? steps : [.. steps.Where((_, i) => i % every == 0)];
}
