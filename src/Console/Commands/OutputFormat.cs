using System.Collections;
using System.CommandLine;
using System.Globalization;
using System.Reflection;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Console.Commands;

/// <summary>The option <c>--output</c>, and formats that all results share.</summary>
internal static class OutputFormat
{
    internal static readonly JsonSerializerOptions Json = new()
    {
        WriteIndented = true,
        PropertyNamingPolicy = JsonNamingPolicy.CamelCase,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
    };

    /// <summary>The same format, with one object per line.</summary>
    internal static readonly JsonSerializerOptions JsonLines = new(Json) { WriteIndented = false };

    private const string Name = "--output";

    /// <summary>Creates the option of a command, or the global one that precedes all commands.</summary>
    /// <param name="plain">The name of the human-readable format.</param>
    /// <param name="initial">The default format; null for <paramref name="plain"/>.</param>
    internal static Option<string> Make(string plain = "table", string? initial = null)
    {
        var output = new Option<string>(Name, "-o") { Description = $"{plain} or json", DefaultValueFactory = _ => initial ?? plain };
        output.AcceptOnlyFromAmong(plain, "json");
        return output;
    }

    /// <summary>Whether a command prints JSON. Its own option takes precedence over the global one.</summary>
    internal static bool IsJson(ParseResult parsed, Option<string> output) => parsed.GetResult(output) is { Implicit: false } ? parsed.GetValue(output) == "json" : IsJson(parsed);

    /// <summary>Whether the global option selects JSON.</summary>
    internal static bool IsJson(ParseResult parsed) => parsed.GetValue(BeforeCommand(parsed)) == "json";

    /// <summary>Whether the global option is given for a command that has only one output format.</summary>
    internal static bool IsMisplaced(ParseResult parsed) =>
        parsed.GetResult(BeforeCommand(parsed)) is { Implicit: false } && parsed.CommandResult.Command is { Action: not null, Name: not "shell" } command and not RootCommand && command.Options.All(o => o.Name != Name);

    private static Option<string> BeforeCommand(ParseResult parsed) => (Option<string>)parsed.RootCommandResult.Command.Options.First(o => o.Name == Name);

    /// <summary>Returns a stat for JSON, with ZooKeeper's field names.</summary>
    internal static object Object(Stat stat) => new
    {
        czxid = Zxid(stat.Czxid),
        ctime = Time(stat.Ctime),
        mzxid = Zxid(stat.Mzxid),
        mtime = Time(stat.Mtime),
        pzxid = Zxid(stat.Pzxid),
        cversion = stat.CVersion,
        version = stat.Version,
        aversion = stat.AVersion,
        ephemeralOwner = Zxid(stat.EphemeralOwner),
        dataLength = stat.DataLength,
        numChildren = stat.NumChildren,
    };

    internal static string Zxid(long zxid) => $"0x{zxid:x}";

    /// <exception cref="UsageException">The text is not a zxid.</exception>
    internal static long ParseZxid(string option, string text)
    {
        var isHex = text.StartsWith("0x", StringComparison.OrdinalIgnoreCase);
        return long.TryParse(isHex ? text.AsSpan(2) : text, isHex ? NumberStyles.AllowHexSpecifier : NumberStyles.None, CultureInfo.InvariantCulture, out var value)
            ? value
            : throw new UsageException($"{option} {text}: this is not a zxid: write it as 0x100000001");
    }

    internal static string Time(long milliseconds) =>
        DateTimeOffset.FromUnixTimeMilliseconds(Math.Clamp(milliseconds, 0, 253402300799999)).ToString("yyyy-MM-ddTHH:mm:ss.fffZ", CultureInfo.InvariantCulture);
}

/// <summary>
/// Writes results as JSON from their properties, like System.Text.Json. The serializer of System.Text.Json generates code at run time, which the natively compiled <c>gk</c> cannot do.
/// </summary>
internal static class ResultJson
{
    internal static string Write(object result, JsonSerializerOptions options) => NodeOf(result)!.ToJsonString(options);

    private static JsonNode? NodeOf(object? value) => value switch
    {
        null => null,
        JsonNode node => node,
        string text => JsonValue.Create(text),
        bool truth => JsonValue.Create(truth),
        int number => JsonValue.Create(number),
        long number => JsonValue.Create(number),
        double number => JsonValue.Create(number),
        Enum choice => JsonValue.Create(Convert.ToInt64(choice, null)),
        DateTimeOffset time => JsonValue.Create(time),
        ReadOnlyMemory<byte> bytes => JsonValue.Create(Convert.ToBase64String(bytes.Span)),
        IEnumerable several => new JsonArray([.. several.Cast<object?>().Select(NodeOf)]),
        _ when value.GetType().Namespace?.StartsWith("System", StringComparison.Ordinal) == true => throw new InvalidOperationException($"{value.GetType()} cannot be written as JSON: add a case for this type"),
        _ => ObjectOf(value),
    };

    private static JsonObject ObjectOf(object value)
    {
        var members = new JsonObject();
        foreach (var property in value.GetType().GetProperties(BindingFlags.Public | BindingFlags.Instance))
        {
            if (property.GetValue(value) is { } member)
            {
                members.Add(JsonNamingPolicy.CamelCase.ConvertName(property.Name), NodeOf(member));
            }
        }

        return members;
    }
}
