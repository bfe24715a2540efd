using System.Globalization;
using System.Text;
using Spectre.Console.Rendering;

namespace GrainKeeper.Console.Commands;

/// <summary>
/// The filter of all text that <see cref="Terminal"/> prints. Characters that control a terminal, reorder text or are
/// invisible become escapes. These are the escapes of JSON, so filtered JSON keeps its value.
/// </summary>
internal static class TerminalText
{
    /// <summary>Returns a text as one line of visible characters.</summary>
    /// <param name="text">The text.</param>
    /// <param name="keeps">Selects special characters that remain.</param>
    internal static string Escape(string text, Predicate<Rune>? keeps = null)
    {
        if (!text.AsSpan().ContainsAnyExceptInRange(' ', '~'))
        {
            return text;
        }

        var result = new StringBuilder(text.Length);
        Span<char> buffer = stackalloc char[2];
        foreach (var rune in text.EnumerateRunes())
        {
            var isEscaped = IsSpecial(rune) && keeps?.Invoke(rune) != true;
            foreach (var unit in buffer[..rune.EncodeToUtf16(buffer)])
            {
                _ = isEscaped ? result.Append(EscapeOf(unit)) : result.Append(unit);
            }
        }

        return result.ToString();
    }

    /// <summary>Like <see cref="Escape"/>, but keeps line breaks and tabs.</summary>
    internal static string EscapeLines(string text) =>
        Escape(text.Replace("\r\n", "\n", StringComparison.Ordinal), static rune => rune.Value is '\n' or '\t');

    /// <summary>Returns a text as one line of markup, such as the cell of a table.</summary>
    internal static string Cell(string text)
    {
        // Markup would show ":bank:" as an emoji, unless its parts differ in style.
        var parts = Spectre.Console.Markup.Escape(Escape(text)).Split(':');
        var hasEmoji = parts.Skip(1).SkipLast(1).Any(name => Spectre.Console.Emoji.Replace($":{name}:")[0] != ':');
        return string.Join(hasEmoji ? "[italic]:[/]" : ":", parts);
    }

    /// <summary>Filters the text of a table or other drawing, and keeps its colours.</summary>
    internal static IRenderable Filter(IRenderable drawing) => new FilteredDrawing(drawing);

    /// <summary>Filters messages. Further lines of a message are indented, so they cannot imitate a new one.</summary>
    internal static TextWriter Filter(TextWriter messages) => new FilteredWriter(messages);

    private static bool IsSpecial(Rune rune) => Rune.GetUnicodeCategory(rune) is UnicodeCategory.Control
        or UnicodeCategory.Format or UnicodeCategory.LineSeparator or UnicodeCategory.ParagraphSeparator;

    private static string EscapeOf(char unit) => unit switch
    {
        '\n' => @"\n",
        '\r' => @"\r",
        '\t' => @"\t",
        _ => $@"\u{(int)unit:x4}",
    };

    private sealed class FilteredDrawing(IRenderable inner) : IRenderable
    {
        public Measurement Measure(RenderOptions options, int maxWidth) => inner.Measure(options, maxWidth);

        public IEnumerable<Segment> Render(RenderOptions options, int maxWidth) => inner.Render(options, maxWidth)
            .Select(part => part.IsLineBreak ? part : new Segment(EscapeLines(part.Text), part.Style));
    }

    private sealed class FilteredWriter(TextWriter inner) : TextWriter
    {
        public override Encoding Encoding => inner.Encoding;

        public override void Write(char value) => Write(value.ToString());

        public override void Write(char[] buffer, int index, int count) => Write(new string(buffer, index, count));

        public override void Write(string? value) => inner.Write(EscapeLines(value ?? string.Empty));

        public override void WriteLine(string? value) => inner.WriteLine(Indent(value));

        public override Task WriteLineAsync(string? value) => inner.WriteLineAsync(Indent(value));

        public override void Flush() => inner.Flush();

        private static string Indent(string? message) => EscapeLines(message ?? string.Empty)
            .Replace("\n  ", "\n", StringComparison.Ordinal).Replace("\n", "\n  ", StringComparison.Ordinal);
    }
}
