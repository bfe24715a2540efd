using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Client.Errors;
using GrainKeeper.Contracts.Values;

namespace GrainKeeper.Client.Json;

/// <summary>Converts the values of the typed calls, and refuses those that would be read back differently.</summary>
/// <param name="contract">The contract.</param>
/// <param name="fallback">The contract for types whose additional members in the first one JSON cannot convert.</param>
internal sealed class JsonFormat<T>(JsonTypeInfo<T> contract, JsonTypeInfo<T>? fallback = null)
{
    /// <summary>Encodes a value for a node.</summary>
    /// <exception cref="JsonException">The value has a cycle, or would be read back differently.</exception>
    public byte[] Encode(string path, T value)
    {
        string? loss;
        try
        {
            var (json, used) = Serialize(value);
            loss = FindLoss(value, json, used);
            if (loss is null)
            {
                return json;
            }
        }
        catch (OmittedMemberException e)
        {
            loss = e.Message;
        }
        catch (Exception e) when (e is JsonException or NotSupportedException or ArgumentException)
        {
            e.Data[ExceptionOutcomes.NotApplied] = true;
            throw;
        }

        throw Refusal(
            $"{path} was not written, because JSON would change the value: {loss}. Use properties with public "
            + "setters, lists, and [JsonDerivedType] for subclasses, or mark the member [JsonIgnore]");
    }

    /// <summary>Decodes the data of a node.</summary>
    /// <exception cref="JsonException">It is no JSON of this type.</exception>
    public T? Decode(string path, ReadOnlySpan<byte> json)
    {
        try
        {
            // A file that was uploaded from Windows may begin with a byte order mark.
            return Deserialize(json is [0xEF, 0xBB, 0xBF, .. var rest] ? rest : json).Value;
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

        return JsonShapes.HasOwnConverter(writer)
            ? null
            : ValueComparison.FindLoss(value, copy.Value, JsonShapes.Of(writer == contract ? copy.Reader : writer));
    }

    private (byte[] Json, JsonTypeInfo Writer) Serialize(T value)
    {
        try
        {
            return (JsonSerializer.SerializeToUtf8Bytes(value, contract), contract);
        }
        catch (Exception e) when (fallback is not null && e is not (OmittedMemberException or OutOfMemoryException))
        {
            return (JsonSerializer.SerializeToUtf8Bytes(value, fallback), fallback);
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

/// <summary>Ends a serialization that would omit a member. Never leaves <see cref="JsonFormat{T}"/>.</summary>
internal sealed class OmittedMemberException(string message) : Exception(message);
