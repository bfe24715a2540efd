using System.Globalization;
using System.Text.RegularExpressions;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Client.Configuration;

/// <summary>
/// Reads the values of a configuration section, and collects all errors. It replaces .NET's configuration binder, which
/// ignores a single string where a list is expected, and reads the duration <c>5</c> as five days. This reader interprets
/// such a value as intended, or rejects it with a message that states the correct form. An empty value is treated as missing.
/// </summary>
internal sealed class SettingReader
{
    private readonly IConfiguration _section;
    private readonly List<string> _problems;
    private readonly HashSet<string> _known = new(StringComparer.OrdinalIgnoreCase);

    /// <summary>Creates a reader of a section.</summary>
    public SettingReader(IConfiguration section)
        : this(section, [])
    {
    }

    private SettingReader(IConfiguration section, List<string> problems) => (_section, _problems) = (section, problems);

    /// <summary>The section's key; null for the whole configuration.</summary>
    public string? Path => (_section as IConfigurationSection)?.Path;

    /// <summary>The keys and subsections that were not read as values.</summary>
    public IEnumerable<IConfigurationSection> Unread => _section.GetChildren().Where(c => !_known.Contains(c.Key));

    /// <summary>Returns a reader of a subsection, which adds its errors to those of this reader.</summary>
    public SettingReader Section(string key) => new(_section.GetSection(key), _problems);

    /// <summary>Reads a key that earlier versions ignored. An invalid value is no error, but stays unread.</summary>
    public T? IfValid<T>(string key, Func<SettingReader, string, T?> read)
    {
        var value = read(new SettingReader(_section), key);
        _ = value is not null && _known.Add(key);
        return value;
    }

    /// <summary>Reads a text.</summary>
    /// <returns>Null if the value is missing.</returns>
    public string? Text(string key)
    {
        _known.Add(key);
        var found = _section.GetSection(key);
        var parts = found.GetChildren().Select(c => c.Key).ToArray();
        if (parts.Length > 0)
        {
            Refuse(key, $"has parts ({string.Join(", ", parts)}), but is one value: write it as \"{key}\": \"…\"{(key == "Tls" ? $", and its files as {string.Join(", ", parts.Select(p => "Tls" + p))}" : string.Empty)}");
            return null;
        }

        return string.IsNullOrWhiteSpace(found.Value) ? null : found.Value;
    }

    /// <summary>Reads a list of texts. A single text is a list of one.</summary>
    public IReadOnlyList<string> List(string key)
    {
        _known.Add(key);
        var found = _section.GetSection(key);
        var parts = found.GetChildren().Select(c => c.Key).ToArray();
        if (parts.Length == 0)
        {
            return string.IsNullOrWhiteSpace(found.Value) ? [] : [found.Value];
        }

        if (!string.IsNullOrWhiteSpace(found.Value))
        {
            Refuse(key, $"is given both as a string and as a list: remove one of them. The environment variable {(Path is null ? string.Empty : Path.Replace(":", "__", StringComparison.Ordinal) + "__")}{key}__0 replaces the first value of the list");
            return [];
        }

        var values = Section(key);
        return [.. parts.Select(values.Text).OfType<string>()];
    }

    /// <summary>Reads a time: a number with a unit, such as <c>500ms</c>, <c>30s</c> or <c>5m</c>, or hours, minutes and seconds, <c>00:00:30</c>.</summary>
    /// <returns>Null if the value is missing or invalid.</returns>
    public TimeSpan? Time(string key)
    {
        if (Text(key)?.Trim() is not { } text)
        {
            return null;
        }

        if (DurationParser.TryParse(text, out var time))
        {
            return time;
        }

        Refuse(key, double.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out _) ? $"is '{text}', which has no unit: write {text}s, {text}ms or {text}m" : $"is '{text}', which is not a time: write for example 30s, 500ms, 5m or 00:00:30");
        return null;
    }

    /// <summary>Reads an integer, decimal or hexadecimal (<c>0xfffff</c>).</summary>
    /// <returns>Null if the value is missing or invalid.</returns>
    public int? Number(string key)
    {
        if (Text(key)?.Trim() is not { } text)
        {
            return null;
        }

        if (text.StartsWith("0x", StringComparison.OrdinalIgnoreCase)
            ? int.TryParse(text.AsSpan(2), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var value)
            : int.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out value))
        {
            return value;
        }

        Refuse(key, $"is '{text}', which is not a whole number: write only digits, for example 50000");
        return null;
    }

    /// <summary>Reads a Boolean value.</summary>
    /// <returns>Null if the value is missing or invalid.</returns>
    public bool? Switch(string key)
    {
        switch (Text(key)?.Trim())
        {
            case null:
                return null;
            case var text when IsOneOf(text, "true", "yes", "on", "1"):
                return true;
            case var text when IsOneOf(text, "false", "no", "off", "0"):
                return false;
            case var text:
                Refuse(key, $"is '{text}': write true or false");
                return null;
        }
    }

    /// <summary>Reads a value of an enumeration.</summary>
    /// <returns>Null if the value is missing or invalid.</returns>
    public T? Word<T>(string key)
        where T : struct, Enum
    {
        if (Text(key)?.Trim() is not { } text)
        {
            return null;
        }

        if (Enum.TryParse<T>(text, ignoreCase: true, out var value) && Enum.IsDefined(value))
        {
            return value;
        }

        Refuse(key, $"is '{text}': write {string.Join(" or ", Enum.GetNames<T>())}");
        return null;
    }

    /// <summary>Adds an error.</summary>
    /// <param name="key">The key; the message contains its full path.</param>
    /// <param name="problem">The error and the correct form. The text must not contain secrets.</param>
    public void Refuse(string key, string problem) => _problems.Add($"{(Path is null ? key : ConfigurationPath.Combine(Path, key))} {problem}");

    /// <summary>Adds an error for each of some keys that has a value.</summary>
    public void RefuseAny(IEnumerable<string> keys, string problem)
    {
        foreach (var key in keys)
        {
            if (_section.GetSection(key).AsEnumerable().Any(part => !string.IsNullOrWhiteSpace(part.Value)))
            {
                Refuse(key, problem);
            }
        }
    }

    /// <summary>Throws if the reader has collected errors.</summary>
    /// <typeparam name="TOptions">The type of the options.</typeparam>
    /// <exception cref="OptionsValidationException">At least one value is invalid; the message contains all errors.</exception>
    public void ThrowIfInvalid<TOptions>()
    {
        if (_problems.Count > 0)
        {
            throw new OptionsValidationException(Options.DefaultName, typeof(TOptions), _problems);
        }
    }

    private static bool IsOneOf(string text, params ReadOnlySpan<string> words)
    {
        foreach (var word in words)
        {
            if (text.Equals(word, StringComparison.OrdinalIgnoreCase))
            {
                return true;
            }
        }

        return false;
    }
}

/// <summary>Parses times in common notations.</summary>
internal static partial class DurationParser
{
    /// <summary>Parses a number with a unit, such as <c>500ms</c>, <c>1.5s</c>, <c>5 min</c>, <c>2h</c> or <c>1d</c>, or .NET's form with colons, <c>00:00:30</c>. A number without a unit is ambiguous, and is rejected unless it is 0.</summary>
    public static bool TryParse(string text, out TimeSpan time)
    {
        time = TimeSpan.Zero;
        if (text.Contains(':', StringComparison.Ordinal))
        {
            return TimeSpan.TryParse(text, CultureInfo.InvariantCulture, out time);
        }

        if (Form().Match(text) is not { Success: true } found || !double.TryParse(found.Groups["number"].ValueSpan, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var number))
        {
            return text == "0";
        }

        var unit = found.Groups["unit"].Value.ToUpperInvariant() switch
        {
            "MS" or "MILLISECOND" or "MILLISECONDS" => TimeSpan.TicksPerMillisecond,
            "S" or "SEC" or "SECOND" or "SECONDS" => TimeSpan.TicksPerSecond,
            "M" or "MIN" or "MINUTE" or "MINUTES" => TimeSpan.TicksPerMinute,
            "H" or "HOUR" or "HOURS" => TimeSpan.TicksPerHour,
            "D" or "DAY" or "DAYS" => TimeSpan.TicksPerDay,
            _ => 0,
        };
        if (unit == 0 || number * unit > TimeSpan.MaxValue.Ticks / 2)
        {
            return false;
        }

        time = TimeSpan.FromTicks((long)Math.Round(number * unit));
        return true;
    }

    [GeneratedRegex(@"^(?<number>\d+(\.\d+)?)\s*(?<unit>[A-Za-z]+)$")]
    private static partial Regex Form();
}
