using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Client.Errors;
using GrainKeeper.Contracts.Values;

namespace GrainKeeper.Client.Json;

/// <summary>Converts the values of the typed calls, and finds those that would be read back differently.</summary>
/// <param name="contract">The contract.</param>
/// <param name="fallback">The contract for types whose additional members in the first one JSON cannot convert.</param>
internal sealed class JsonFormat<T>(JsonTypeInfo<T> contract, JsonTypeInfo<T>? fallback = null)
{
    /// <summary>Encodes a value.</summary>
    public byte[] Encode(T value) => Serialize(value).Json;

    /// <summary>Encodes a value, and describes how it would be read back differently; null if it would not.</summary>
    public byte[] Examine(T value, out string? loss)
    {
        var (outer, omission) = (JsonFormat.Omission, new StrongBox<string?>());
        JsonFormat.Omission = omission;
        try
        {
            var (json, writer) = Serialize(value);
            loss = omission.Value ?? FindLoss(value, json, writer);
            return json;
        }
        finally
        {
            JsonFormat.Omission = outer;
        }
    }

    /// <summary>Encodes the result of an update.</summary>
    /// <exception cref="JsonException">The value has a cycle, or would be read back differently.</exception>
    public byte[] EncodeForUpdate(string path, T value)
    {
        var json = Examine(value, out var loss);
        return loss is null ? json : throw Refusal(
            $"{path} was not written, because JSON would change the value: {loss}. {JsonFormat.Remedy}");
    }

    /// <summary>Decodes the data of a node.</summary>
    /// <exception cref="JsonException">It is no JSON of this type.</exception>
    public T? Decode(string path, ReadOnlySpan<byte> json) => Read(path, json[StartOf(json)..]).Value;

    /// <summary>Decodes data that an update will replace.</summary>
    /// <exception cref="JsonException">It is no JSON of this type, or has a collection that is not read.</exception>
    public T? DecodeForUpdate(string path, ReadOnlyMemory<byte> json)
    {
        json = json[StartOf(json.Span)..];
        var (value, reader) = Read(path, json.Span);
        return DroppedCollections.Find(json, value, reader) is not { } member ? value : throw Refusal(
            $"{path} was not written, because the update would erase the stored items of {member}, which JSON does "
            + "not read. Give the member a setter, or mark it [JsonIgnore] if its items are not needed");
    }

    // A file that was uploaded from Windows may begin with a byte order mark.
    private static int StartOf(ReadOnlySpan<byte> json) => json is [0xEF, 0xBB, 0xBF, ..] ? 3 : 0;

    private (T? Value, JsonTypeInfo Reader) Read(string path, ReadOnlySpan<byte> json)
    {
        try
        {
            return Deserialize(json);
        }
        catch (JsonException e)
        {
            throw Refusal($"{path} does not contain {typeof(T).Name} as JSON: {e.Message}", e);
        }
    }

    private static JsonException Refusal(string message, Exception? cause = null) =>
        new(message, cause) { Data = { [ExceptionOutcomes.NotApplied] = true } };

    private string? FindLoss(T value, byte[] json, JsonTypeInfo writer)
    {
        (T? Value, JsonTypeInfo Reader) copy;
        try
        {
            copy = Deserialize(json);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // A program may write a type that it never reads. A read of it throws this exception.
            return null;
        }

        try
        {
            var shapes = JsonShapes.Of(writer == contract ? copy.Reader : writer);
            return JsonShapes.HasOwnConverter(writer) ? null : ValueComparison.FindLoss(value, copy.Value, shapes);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // For example, a getter of the copy lacks its data, or another thread has changed a list.
            return $"comparing {typeof(T).Name} with its copy throws {e.GetType().Name}";
        }
    }

    private (byte[] Json, JsonTypeInfo Writer) Serialize(T value)
    {
        try
        {
            try
            {
                return (JsonSerializer.SerializeToUtf8Bytes(value, contract), contract);
            }
            catch (Exception e) when (fallback is not null && e is not OutOfMemoryException)
            {
                return (JsonSerializer.SerializeToUtf8Bytes(value, fallback), fallback);
            }
        }
        catch (Exception e) when (e is JsonException or NotSupportedException or ArgumentException)
        {
            e.Data[ExceptionOutcomes.NotApplied] = true;
            throw;
        }
    }

    private (T? Value, JsonTypeInfo Reader) Deserialize(ReadOnlySpan<byte> json)
    {
        try
        {
            return (JsonSerializer.Deserialize(json, contract), contract);
        }
        catch (Exception e) when (fallback is not null
            && e is NotSupportedException or InvalidOperationException)
        {
            return (JsonSerializer.Deserialize(json, fallback), fallback);
        }
    }
}

/// <summary>The parts of <see cref="JsonFormat{T}"/> that all types share.</summary>
internal static class JsonFormat
{
    /// <summary>The end of a message about a loss.</summary>
    public const string Remedy = "Use properties with public setters, lists, and [JsonDerivedType] for subclasses. "
        + "If this is intended, mark the member [JsonIgnore], or set the client option JsonOptions";

    /// <summary>Receives the first member that this thread's serializer omits; null outside an examination.</summary>
    [field: ThreadStatic]
    public static StrongBox<string?>? Omission { get; set; }
}
