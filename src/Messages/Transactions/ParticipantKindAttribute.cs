using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;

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

    /// <summary>Returns the format of a type.</summary>
    public static OperationFormat Of(Type operation) => Known.GetOrAdd(operation, static type =>
    {
        for (var parent = type.BaseType; parent is not null; parent = parent.BaseType)
        {
            type = parent.IsDefined(typeof(JsonDerivedTypeAttribute), inherit: false) ? parent : type;
        }

        return new(type.GetCustomAttribute<ParticipantKindAttribute>(inherit: false)?.Kind ?? type.Name, type);
    });

    /// <summary>Encodes an operation.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public byte[] Encode(object operation) => JsonSerializer.SerializeToUtf8Bytes(operation, Type, Json);

    /// <summary>Decodes an operation.</summary>
    /// <exception cref="JsonException">The bytes are no such operation.</exception>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public object Decode(ReadOnlySpan<byte> json) =>
        JsonSerializer.Deserialize(json, Type, Json) ?? throw new JsonException("the operation is null");
}
