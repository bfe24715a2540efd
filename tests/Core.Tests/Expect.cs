namespace GrainKeeper.Core.Tests;

internal static class Expect
{
    /// <summary>Asserts that a rule's refusal contains a text. With null, asserts that the rule accepts.</summary>
    public static void Refusal(string? expected, string? refusal) => Assert.True(
        expected is null ? refusal is null : refusal?.Contains(expected, StringComparison.Ordinal) == true,
        $"expected '{expected}', but the refusal is '{refusal}'");
}
