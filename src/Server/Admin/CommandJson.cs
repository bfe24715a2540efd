using System.Globalization;
using System.Text.Json;

namespace GrainKeeper.Silo.Admin;

/// <summary>JSON fragments that several commands use.</summary>
internal static class CommandJson
{
    /// <summary>Writes a metric as a number or a string.</summary>
    public static void Value(Utf8JsonWriter json, string name, object value)
    {
        switch (value)
        {
            case double number:
                json.WriteNumber(name, Math.Round(number, 4));
                break;
            case int or long:
                json.WriteNumber(name, Convert.ToInt64(value, CultureInfo.InvariantCulture));
                break;
            default:
                json.WriteString(name, value.ToString());
                break;
        }
    }

    /// <summary>Writes lists of paths by session.</summary>
    public static void PathsBySession(Utf8JsonWriter json, string name, IReadOnlyList<KeyValuePair<long, IReadOnlyList<string>>> lists)
    {
        json.WriteStartObject(name);
        foreach (var (session, paths) in lists)
        {
            json.WriteStartArray(session.ToString(CultureInfo.InvariantCulture));
            foreach (var path in paths)
            {
                json.WriteStringValue(path);
            }

            json.WriteEndArray();
        }

        json.WriteEndObject();
    }

    /// <summary>Writes the last, minimum and maximum of a series of sizes.</summary>
    public static void Sizes(Utf8JsonWriter json, string name, (int Last, int Min, int Max) sizes)
    {
        json.WriteStartObject(name);
        json.WriteNumber("last_buffer_size", sizes.Last);
        json.WriteNumber("min_buffer_size", sizes.Min);
        json.WriteNumber("max_buffer_size", sizes.Max);
        json.WriteEndObject();
    }
}
