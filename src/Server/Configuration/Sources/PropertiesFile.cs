using System.Globalization;
using System.Text;
using System.Text.RegularExpressions;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Reads the Java properties format of a zoo.cfg: comments, continued lines, escapes, and <c>=</c>, <c>:</c> or blanks after the key.</summary>
internal static partial class PropertiesFile
{
    public const int MaxBytes = 1024 * 1024;

    /// <exception cref="IOException">The file cannot be read or is too large.</exception>
    /// <exception cref="FormatException">The file is not text.</exception>
    public static IReadOnlyList<Setting> Read(string path) => Parse(TextFileReader.Read(path, MaxBytes), path);

    public static IReadOnlyList<Setting> Parse(string text, string name)
    {
        var settings = new List<Setting>();
        var lines = text.Split('\n');
        for (var i = 0; i < lines.Length; i++)
        {
            var first = i + 1;
            var logical = TrimStart(lines[i]);
            if (logical.Length == 0 || logical[0] is '#' or '!')
            {
                continue;
            }

            // The rest of a continued line ends in an even number of backslashes, so only the next line matters.
            var joined = new StringBuilder();
            while (EndsInOddBackslashes(logical) && i + 1 < lines.Length)
            {
                joined.Append(logical.AsSpan(..^1));
                logical = lines[++i].TrimStart();
            }

            logical = joined.Append(logical).ToString();
            var (key, value) = Divide(logical);
            settings.Add(new Setting(key, value, string.Create(CultureInfo.InvariantCulture, $"{name}:{first}"))
            {
                HasLostBackslash = BackslashBeforeName().IsMatch(logical.Replace(@"\\", "/", StringComparison.Ordinal)),
            });
        }

        return settings;
    }

    // Concatenated files can contain a byte order mark in the middle.
    private static string TrimStart(string line) => line.TrimStart().TrimStart('\uFEFF').TrimStart();

    private static bool EndsInOddBackslashes(string line)
    {
        var count = 0;
        while (count < line.Length && line[^(count + 1)] == '\\')
        {
            count++;
        }

        return count % 2 == 1;
    }

    private static (string Key, string Value) Divide(string line)
    {
        var end = 0;
        while (end < line.Length && line[end] is not ('=' or ':') && !char.IsWhiteSpace(line[end]))
        {
            end += line[end] == '\\' ? 2 : 1;
        }

        end = Math.Min(end, line.Length);
        var rest = line[end..].TrimStart();
        if (rest.Length > 0 && rest[0] is '=' or ':')
        {
            rest = rest[1..].TrimStart();
        }

        return (Unescape(line[..end]), Unescape(rest).TrimEnd());
    }

    private static string Unescape(string text)
    {
        if (!text.Contains('\\', StringComparison.Ordinal))
        {
            return text;
        }

        var plain = new StringBuilder(text.Length);
        for (var i = 0; i < text.Length; i++)
        {
            if (text[i] != '\\' || i + 1 == text.Length)
            {
                plain.Append(text[i]);
                continue;
            }

            i++;
            if (text[i] == 'u' && i + 4 < text.Length
                && ushort.TryParse(text.AsSpan(i + 1, 4), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var code))
            {
                plain.Append((char)code);
                i += 4;
                continue;
            }

            plain.Append(text[i] switch { 't' => '\t', 'n' => '\n', 'r' => '\r', 'f' => '\f', var c => c });
        }

        return plain.ToString();
    }

    [GeneratedRegex(@"\\(?!u[0-9a-fA-F]{4})[\w.]")]
    private static partial Regex BackslashBeforeName();
}
