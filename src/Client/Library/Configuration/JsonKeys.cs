using System.Globalization;
using System.Text.Json;

namespace GrainKeeper.Client.Configuration;

/// <summary>Converts JSON to configuration keys by the rules of <c>appsettings.json</c>.</summary>
internal static class JsonKeys
{
    /// <summary>Each key repeats the names above it, so the keys can be far longer than their document.</summary>
    private const long MaxKeyCharacters = 16_000_000;
    private const long MaxExpansion = 16;

    private static readonly JsonDocumentOptions Lenient =
        new() { AllowTrailingCommas = true, CommentHandling = JsonCommentHandling.Skip };

    /// <summary>Adds the keys of a document.</summary>
    /// <returns>Why the document is invalid, without its values, which may be secret; null if it is valid.</returns>
    internal static string? Read(ReadOnlyMemory<byte> json, Dictionary<string, string?> keys)
    {
        try
        {
            using var text = new StreamReader(new MemoryStream(json.ToArray()));
            using var document = JsonDocument.Parse(text.ReadToEnd(), Lenient);
            var limit = Math.Max(MaxKeyCharacters, MaxExpansion * json.Length);
            return document.RootElement.ValueKind != JsonValueKind.Object ? "it is not a JSON object"
                : LengthOfKeys(document.RootElement, 0) > limit
                    ? $"its keys have more than {limit} characters together, so it needs shorter names or fewer values"
                : Add(document.RootElement, null, keys);
        }
        catch (JsonException e)
        {
            return $"it has invalid JSON in line {e.LineNumber + 1}, at byte {e.BytePositionInLine + 1}";
        }
        catch (InvalidOperationException)
        {
            return "it has a JSON string that is not valid Unicode";
        }
    }

    private static List<(string Name, JsonElement Value)> ChildrenOf(JsonElement element) => element.ValueKind switch
    {
        JsonValueKind.Object => [.. element.EnumerateObject().Select(p => (p.Name, p.Value))],
        JsonValueKind.Array =>
            [.. element.EnumerateArray().Select((value, i) => (i.ToString(CultureInfo.InvariantCulture), value))],
        _ => [],
    };

    private static long LengthOfKeys(JsonElement element, long ownLength) =>
        ownLength + ChildrenOf(element).Sum(child => LengthOfKeys(child.Value, ownLength + 1 + child.Name.Length));

    private static string? Add(JsonElement element, string? key, Dictionary<string, string?> keys)
    {
        var children = ChildrenOf(element);
        if (key is null || children.Count > 0)
        {
            return children.Select(c => Add(c.Value, key is null ? c.Name : $"{key}:{c.Name}", keys))
                .FirstOrDefault(problem => problem is not null);
        }

        if (element.ValueKind is JsonValueKind.Object or JsonValueKind.Array)
        {
            keys[key] = element.ValueKind == JsonValueKind.Array ? string.Empty : null;
            return null;
        }

        return keys.TryAdd(key, element.ValueKind == JsonValueKind.Null ? null : element.ToString())
            ? null
            : $"it has the JSON key \"{JsonEncodedText.Encode(key)}\" twice";
    }
}
