using System.Globalization;
using System.Text;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Reads text files in UTF-8, with or without a byte order mark, or in UTF-16 with one, and with the line endings of any system.</summary>
internal static class TextFileReader
{
    /// <summary>The replacement character for bytes that are not valid UTF-8.</summary>
    public const char Damaged = '\uFFFD';

    /// <summary>Returns the text of a file, with line feeds as line endings.</summary>
    /// <exception cref="IOException">The file cannot be read or is too large.</exception>
    /// <exception cref="FormatException">The encoding is not supported. The message names it.</exception>
    public static string Read(string path, int maxBytes)
    {
        var bytes = LimitedFile.ReadBytes(path, maxBytes);
        if (!HasMark(bytes) && IsUnmarkedUtf16(bytes))
        {
            throw new FormatException("it is in UTF-16 without a byte order mark");
        }

        using var reader = new StreamReader(new MemoryStream(bytes, writable: false), Encoding.UTF8, detectEncodingFromByteOrderMarks: true);
        return reader.ReadToEnd().Replace("\r\n", "\n", StringComparison.Ordinal).Replace('\r', '\n');
    }

    /// <summary>Removes white space and invisible characters at both ends. The latter come from web pages and concatenated files.</summary>
    public static string Trim(string text)
    {
        var (start, end) = (0, text.Length);
        while (start < end && IsUnseen(text[start]))
        {
            start++;
        }

        while (end > start && IsUnseen(text[end - 1]))
        {
            end--;
        }

        return text[start..end];
    }

    private static bool HasMark(byte[] bytes) => bytes is [0xFE, 0xFF, ..] or [0xFF, 0xFE, ..] or [0xEF, 0xBB, 0xBF, ..];

    // In UTF-16 each Latin letter has a zero byte, while text in UTF-8 has none.
    private static bool IsUnmarkedUtf16(byte[] bytes) => bytes.Length > 1 && bytes.Count(b => b == 0) > bytes.Length / 4;

    private static bool IsUnseen(char c) => char.IsWhiteSpace(c) || char.GetUnicodeCategory(c) == UnicodeCategory.Format;
}
