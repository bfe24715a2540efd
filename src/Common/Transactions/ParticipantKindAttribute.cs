using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Common.Values;

namespace GrainKeeper.Contracts.Transactions;

/// <summary>
/// Names the kind of grains that receive an operation in transactions. Without this attribute, the kind is the name of
/// the operation's type. Use it to keep the kind when you rename the type.
/// </summary>
/// <param name="kind">1 to 30 letters, digits and <c>-</c>; neither <c>tree</c> nor <c>postgres</c>.</param>
[AttributeUsage(AttributeTargets.Class | AttributeTargets.Struct)]
public sealed class ParticipantKindAttribute(string kind) : Attribute
{
    /// <summary>The kind.</summary>
    public string Kind { get; } = kind;
}

/// <summary>How clients and grains name and encode the operations of typed participants.</summary>
/// <param name="Kind">The kind of the participants.</param>
/// <param name="Type">The operation's type, or its base class that lists the derived types for JSON.</param>
internal sealed record OperationFormat(string Kind, Type Type)
{
    /// <summary>Why trimmed programs get a warning.</summary>
    public const string UsesReflection = "Operations are converted to JSON by reflection.";

    private static readonly ConcurrentDictionary<Type, OperationFormat> Known = new();

    // A member that the other side lacks must not change the meaning of an operation silently.
    private static readonly JsonSerializerOptions Json = new()
    {
        IncludeFields = true,
        PropertyNameCaseInsensitive = true,
        RespectRequiredConstructorParameters = true,
        UnmappedMemberHandling = JsonUnmappedMemberHandling.Disallow,
    };

    private static Func<Type, ValueShape>? _sentFields;

    /// <summary>Whether a name is valid for a kind of grains.</summary>
    public static bool IsKind(string name) => name is { Length: >= 1 and <= 30 } and not ("tree" or "postgres")
        && name.All(c => char.IsAsciiLetterOrDigit(c) || c == '-');

    /// <summary>Returns the format of a type.</summary>
    /// <exception cref="ArgumentException">The type cannot be an operation.</exception>
    public static OperationFormat Of(Type operation) => Known.GetOrAdd(operation, static type =>
    {
        for (var parent = type.BaseType; parent is not null; parent = parent.BaseType)
        {
            type = parent.IsDefined(typeof(JsonDerivedTypeAttribute), inherit: false) ? parent : type;
        }

        if (type.IsInterface || (type.IsAbstract && !type.IsDefined(typeof(JsonDerivedTypeAttribute), inherit: false)))
        {
            throw new ArgumentException(
                $"{type.Name} cannot be an operation: use a record, or an abstract one with [JsonDerivedType]");
        }

        var kind = type.GetCustomAttribute<ParticipantKindAttribute>(inherit: false)?.Kind ?? type.Name;
        return IsKind(kind) ? new(kind, type) : throw new ArgumentException(
            $"'{kind}' cannot name a kind of participants: give {type.Name} a [ParticipantKind] of 1 to 30 letters, "
            + "digits and '-'");
    });

    /// <summary>Encodes an operation.</summary>
    /// <exception cref="ArgumentException">The grain would receive other values.</exception>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public byte[] Encode(object operation)
    {
        var sent = JsonSerializer.SerializeToUtf8Bytes(operation, Type, Json);
        var received = Decode(sent);

        // Getters may have filled caches of the original, so they run on the copy too.
        JsonSerializer.Serialize(Stream.Null, received, Type, Json);
        var shapes = _sentFields ??= ParticipantShapes.Create(
            member => member.GetCustomAttribute<JsonIgnoreAttribute>()?.Condition == JsonIgnoreCondition.Always,
            type => type.IsDefined(typeof(JsonConverterAttribute)));

        // A member of the type object arrives as a JsonElement.
        var loss = ValueComparison.FindLoss(
            operation, received, type => type == typeof(JsonElement) ? ValueShape.Ignored : shapes(type));
        return loss is null
            ? sent
            : throw new ArgumentException(
                $"{operation.GetType().Name} loses values in JSON: {loss}. Give each member a public setter, a "
                    + "parameter of the constructor or [JsonIgnore], and list subclasses with [JsonDerivedType]",
                nameof(operation));
    }

    /// <summary>Decodes an operation.</summary>
    /// <exception cref="JsonException">The bytes are no such operation.</exception>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public object Decode(ReadOnlySpan<byte> json) =>
        JsonSerializer.Deserialize(json, Type, Json) ?? throw new JsonException("the operation is null");
}
