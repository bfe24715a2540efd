namespace GrainKeeper.Common;

/// <summary>Writes arguments into commands that a user can paste into a Unix shell.</summary>
internal static class ShellWord
{
    /// <summary>Returns the text as one word. It has quotes only if it needs them.</summary>
    public static string Quote(string text) =>
        text.Length > 0 && text.All(c => char.IsAsciiLetterOrDigit(c) || "/.,:@%+_-".Contains(c))
            ? text
            : $"'{text.Replace("'", @"'\''", StringComparison.Ordinal)}'";
}
