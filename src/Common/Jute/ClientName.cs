using System.Globalization;
using System.Text;

namespace GrainKeeper.Common.Jute;

/// <summary>
/// What a client states about itself. Nothing proves it, so it must never decide about access. Each text is limited,
/// and is null if the client has not sent it.
/// </summary>
internal sealed record ClientName(string? Application, string? Host, int? ProcessId, string? Version)
{
    /// <summary>The name of a client that states nothing, as ZooKeeper's clients do.</summary>
    public static ClientName None { get; } = new(null, null, null, null);

    /// <summary>The program, at most 100 characters.</summary>
    public string? Application { get; } = Printable(Application, 100);

    /// <summary>The machine, at most 64 characters.</summary>
    public string? Host { get; } = Printable(Host, 64);

    /// <summary>The process on that machine.</summary>
    public int? ProcessId { get; } = ProcessId > 0 ? ProcessId : null;

    /// <summary>The version of the client library, at most 32 characters.</summary>
    public string? Version { get; } = Printable(Version, 32);

    /// <summary>Cuts a text, and replaces the characters that control a terminal or the direction of writing.</summary>
    /// <returns>Null for an empty text.</returns>
    public static string? Printable(string? text, int maxLength)
    {
        if (string.IsNullOrEmpty(text))
        {
            return null;
        }

        if (text.Length <= maxLength && !text.AsSpan().ContainsAnyExceptInRange(' ', '~'))
        {
            return text;
        }

        var result = new StringBuilder();
        foreach (var rune in text.AsSpan(0, text.Length > maxLength ? maxLength - 1 : text.Length).EnumerateRunes())
        {
            var isControl = Rune.GetUnicodeCategory(rune) is UnicodeCategory.Control or UnicodeCategory.Format
                or UnicodeCategory.LineSeparator or UnicodeCategory.ParagraphSeparator;
            result.Append(isControl ? "?" : rune.ToString());
        }

        return result.Append(text.Length > maxLength ? "…" : null).ToString();
    }
}
