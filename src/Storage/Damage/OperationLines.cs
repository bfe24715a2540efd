using System.Globalization;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Storage;

/// <summary>Writes the operations that a history has lost, as JSON.</summary>
/// <remarks>
/// "gk log export" writes one line for each operation, with zxid, time, session, operation, path, and data or base64.
/// The operation "state" is a node whose last change is only in a snapshot. With --all, the command also exports sets
/// without an alarm.
/// </remarks>
internal static class OperationLines
{
    private static readonly JsonWriterOptions _readable =
        new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };
    private static readonly UTF8Encoding _text = new(false, throwOnInvalidBytes: true);

    /// <summary>Writes one operation per line. Data that is not valid text is written as Base64.</summary>
    /// <returns>The number of operations.</returns>
    public static long Write(Stream output, IEnumerable<AloneOperation> operations)
    {
        using var json = new Utf8JsonWriter(output, _readable);
        var count = 0L;
        foreach (var operation in operations)
        {
            json.WriteStartObject();
            json.WriteString("zxid", operation.Zxid.ToString());
            var time = DateTimeOffset.FromUnixTimeMilliseconds(Math.Clamp(operation.Time, 0, 253_402_300_799_999));
            json.WriteString("time", time.UtcDateTime.ToString("O", CultureInfo.InvariantCulture));
            json.WriteString("session", string.Create(CultureInfo.InvariantCulture, $"0x{operation.Session:x}"));
            json.WriteString("operation", operation.Operation);
            json.WriteString("path", operation.Path);
            if (operation.Data is { } data)
            {
                if (TryDecode(data) is { } text)
                {
                    json.WriteString("data", text);
                }
                else
                {
                    json.WriteBase64String("base64", data);
                }
            }

            json.WriteEndObject();
            json.Flush();
            output.WriteByte((byte)'\n');
            json.Reset();
            count++;
        }

        return count;
    }

    private static string? TryDecode(byte[] data)
    {
        try
        {
            var text = _text.GetString(data);
            return text.Any(c => char.IsControl(c) && c is not ('\n' or '\r' or '\t')) ? null : text;
        }
        catch (DecoderFallbackException)
        {
            return null;
        }
    }
}
