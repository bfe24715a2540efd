using System.Buffers;
using System.Globalization;
using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Common.Inspection;

/// <summary>The client of a session. Each connection and each further identity creates a new record.</summary>
/// <param name="Session">The session; 0 for the caller of a distributed transaction.</param>
/// <param name="Claimed">What the client states about itself.</param>
/// <param name="Address">The address of its connection; null through Orleans.</param>
/// <param name="Identities">What it has authenticated as, without password hashes.</param>
internal sealed record SessionClient(
    [property: JsonConverter(typeof(HexadecimalConverter))] long Session,
    ClientName Claimed,
    string? Address,
    string[] Identities)
{
    private const int MaxStoredIdentities = 64;

    /// <summary>The last zxid that its server had applied when the connection got the session.</summary>
    [JsonConverter(typeof(HexadecimalConverter))]
    public long Opened { get; init; }

    /// <summary>The record applies to transactions after this one.</summary>
    [JsonConverter(typeof(HexadecimalConverter))]
    public long Since { get; init; }

    /// <summary>Orders the records of a session. An abandoned connection never overrides a later one.</summary>
    [JsonIgnore]
    public (long Opened, long Since, int Identities) Order => (Opened, Since, Identities.Length);

    /// <summary>Decodes only the session of a record.</summary>
    public static long DecodeSession(ReadOnlySpan<byte> bytes) => new CompactReader(bytes).Fixed64("session");

    /// <summary>Decodes a record. Further bytes belong to a later version.</summary>
    /// <exception cref="FormatException">The bytes are not a record.</exception>
    public static SessionClient Decode(ReadOnlySpan<byte> bytes)
    {
        var reader = new CompactReader(bytes);
        var (session, opened, since) = (reader.Fixed64("session"), reader.Signed("zxid"), reader.Signed("zxid"));
        var name = new ClientName(
            reader.Text("application"), reader.Text("host"), reader.Signed32("process"), reader.Text("version"));
        var address = reader.Text("address");
        var identities = new string[reader.Count(smallest: 1, MaxStoredIdentities, "identities")];
        for (var i = 0; i < identities.Length; i++)
        {
            identities[i] = reader.Text("identity");
        }

        return new(session, name, address is "" ? null : address, identities)
        {
            Opened = opened,
            Since = since,
        };
    }

    /// <summary>Encodes the record, in less than 8 KiB.</summary>
    public void Encode(IBufferWriter<byte> output)
    {
        var writer = new CompactWriter(output);
        writer.Fixed64(Session);
        writer.Signed(Opened);
        writer.Signed(Since);
        writer.Text(Claimed.Application ?? string.Empty);
        writer.Text(Claimed.Host ?? string.Empty);
        writer.Signed(Claimed.ProcessId ?? 0);
        writer.Text(Claimed.Version ?? string.Empty);
        writer.Text(Address ?? string.Empty);
        writer.Unsigned((uint)Identities.Length);
        foreach (var identity in Identities)
        {
            writer.Text(identity);
        }
    }
}

/// <summary>Writes session ids and zxids as text such as <c>0x1a</c>, because JavaScript would round them.</summary>
internal sealed class HexadecimalConverter : JsonConverter<long>
{
    /// <summary>Parses hexadecimal digits, with or without <c>0x</c>; null if the text has another form.</summary>
    public static long? Parse(string? text) => long.TryParse(
        text is ['0', 'x' or 'X', .. var digits] ? digits : text,
        NumberStyles.AllowHexSpecifier,
        CultureInfo.InvariantCulture,
        out var value) ? value : null;

    /// <inheritdoc/>
    public override long Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
        Parse(reader.GetString()) ?? throw new JsonException("a hexadecimal number is expected");

    /// <inheritdoc/>
    public override void Write(Utf8JsonWriter writer, long value, JsonSerializerOptions options) =>
        writer.WriteStringValue($"0x{value:x}");
}
