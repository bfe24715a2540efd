using System.Globalization;
using System.Text;
using System.Text.Json;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Reads the section <c>GrainKeeper</c> of a JSON file as .NET configuration does, and finds the line of each key.</summary>
internal static class JsonSettings
{
    public const string Section = "GrainKeeper";

    private const int MaxBytes = 16 * 1024 * 1024;

    /// <exception cref="IOException">The file cannot be read or is too large.</exception>
    /// <exception cref="JsonException">The file is not JSON. The exception has the line, counted from 0.</exception>
    /// <exception cref="FormatException">The file is not text, or its JSON is not a configuration.</exception>
    public static IReadOnlyList<Setting> Read(string path)
    {
        var bytes = Encoding.UTF8.GetBytes(TextFileReader.Read(path, MaxBytes));
        var lines = FindLines(bytes);
        using var stream = new MemoryStream(bytes, writable: false);
        return Of(ReadSection(stream), key => Place(path, lines, key));
    }

    /// <summary>Returns the settings of a section of any .NET configuration.</summary>
    /// <param name="section">The section.</param>
    /// <param name="place">Returns the source of a key.</param>
    public static List<Setting> Of(IConfigurationSection section, Func<string, string> place) => JoinLists(section.AsEnumerable(makePathsRelative: true)
        .Where(pair => pair.Value is not null && pair.Key.Length > 0)
        .Select(pair => new Setting(pair.Key, pair.Value!.Trim(), place(pair.Key)))
        .OrderBy(s => s.Key, StringComparer.Ordinal));

    private static IConfigurationSection ReadSection(Stream stream)
    {
        try
        {
            return new ConfigurationBuilder().AddJsonStream(stream).Build().GetSection(Section);
        }
        catch (InvalidDataException e)
        {
            throw new FormatException(e.Message, e);
        }
    }

    // The array ["stat", "ruok"] becomes a comma-separated list, as in a zoo.cfg.
    private static List<Setting> JoinLists(IEnumerable<Setting> settings)
    {
        var joined = new List<Setting>();
        foreach (var setting in settings)
        {
            var colon = setting.Key.LastIndexOf(':');
            if (colon < 0 || !setting.Key[(colon + 1)..].All(char.IsAsciiDigit) || KeyCatalogue.Find(Setting.Normalize(setting.Key[..colon])) is not { IsList: true })
            {
                joined.Add(setting);
            }
            else if (joined.Count > 0 && joined[^1].Key == setting.Key[..colon])
            {
                joined[^1] = joined[^1] with { Value = $"{joined[^1].Value},{setting.Value}" };
            }
            else
            {
                joined.Add(new Setting(setting.Key[..colon], setting.Value, setting.Where));
            }
        }

        return joined;
    }

    private static string Place(string path, Dictionary<string, int> lines, string key) =>
        lines.TryGetValue($"{Section}:{key}".ToUpperInvariant(), out var line)
            ? string.Create(CultureInfo.InvariantCulture, $"{path}:{line}")
            : path;

    private static Dictionary<string, int> FindLines(byte[] bytes)
    {
        var found = new Dictionary<string, int>();
        var reader = new Utf8JsonReader(bytes, new JsonReaderOptions { CommentHandling = JsonCommentHandling.Skip, AllowTrailingCommas = true });
        var path = new Stack<string>();
        string? name = null;
        var counted = 0;
        var line = 1;
        while (reader.Read())
        {
            switch (reader.TokenType)
            {
                case JsonTokenType.PropertyName:
                    name = reader.GetString()!;
                    line += bytes.AsSpan(counted, (int)reader.TokenStartIndex - counted).Count((byte)'\n');
                    counted = (int)reader.TokenStartIndex;
                    found[string.Join(':', path.Reverse().Append(name)).ToUpperInvariant()] = line;
                    break;
                case JsonTokenType.StartObject or JsonTokenType.StartArray when reader.CurrentDepth > 0 || name is not null:
                    path.Push(name ?? string.Empty);
                    name = null;
                    break;
                case JsonTokenType.EndObject or JsonTokenType.EndArray:
                    path.TryPop(out _);
                    break;
                default:
                    break;
            }
        }

        return found;
    }
}
