using System.Collections;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Contracts.Values;
using static GrainKeeper.Client.Json.CollectionAccess;

namespace GrainKeeper.Client.Json;

/// <summary>
/// Finds a stored collection that a read has left empty. An update would erase it, and its comparison cannot notice
/// that, because the collection is empty in both the new value and its copy.
/// </summary>
internal static class DroppedCollections
{
    private static readonly ConditionalWeakTable<JsonTypeInfo, Dictionary<string, Member>> Known = [];

    /// <summary>Returns the name of the first such member of a value that a contract has read, or null.</summary>
    public static string? Find(ReadOnlyMemory<byte> json, object? value, JsonTypeInfo contract)
    {
        using var stored = JsonDocument.Parse(json, new()
        {
            AllowTrailingCommas = true,
            CommentHandling = JsonCommentHandling.Skip,
            MaxDepth = contract.Options.MaxDepth,
        });
        return Find(stored.RootElement, value, contract);
    }

    private static string? Find(JsonElement stored, object? value, JsonTypeInfo root)
    {
        if (value is null || !HasParts(stored))
        {
            return null;
        }

        var type = value.GetType() == root.Type ? root : JsonShapes.Find(root.Options, value.GetType());
        var found = (stored.ValueKind, value) switch
        {
            _ when type is { Kind: JsonTypeInfoKind.None } => [],
            (JsonValueKind.Array, _) => stored.EnumerateArray().Zip(ItemsOf(value), (s, item) => Find(s, item, root)),
            (_, IDictionary entries) =>
                stored.EnumerateObject().Zip(ItemsOf(entries.Values), (s, item) => Find(s.Value, item, root)),
            _ => stored.EnumerateObject().Where(s => type is not null && HasParts(s.Value)).Select(InMember),
        };
        return found.FirstOrDefault(name => name is not null);

        string? InMember(JsonProperty part) =>
            !Known.GetOrAdd(type!, MembersOf).TryGetValue(part.Name, out var member) ? null
            : member.MayBeDropped(value) && IsEmpty(member.Get, value) ? member.Name
            : member.IsComputed ? null
            : Find(part.Value, member.Get(value), root);
    }

    private static bool HasParts(JsonElement stored) => stored.ValueKind == JsonValueKind.Array
        ? stored.GetArrayLength() > 0
        : stored.ValueKind == JsonValueKind.Object && stored.GetPropertyCount() > 0;

    private static bool IsEmpty(Func<object, object?> get, object owner) =>
        JsonShapes.Compute(o => ItemsOf(get(o)).Any(), owner) is not true;

    private static Dictionary<string, Member> MembersOf(JsonTypeInfo type)
    {
        Dictionary<string, Member> members =
            new(type.Options.PropertyNameCaseInsensitive ? StringComparer.OrdinalIgnoreCase : null);
        foreach (var property in type.Properties)
        {
            // With preserved references, even an empty list is stored as an object with members.
            if (property is { Get: { } get, CustomConverter: null, AttributeProvider: MemberInfo member }
                && !JsonShapes.IsIgnored(member) && type.Options.ReferenceHandler is null)
            {
                var isComputed = !IsRead(property) && !JsonShapes.IsStored(member);
                var name = $"{type.Type.Name}.{member.Name}";
                members[property.Name] = new(name, get, isComputed, TestOf(type, property, member));
            }
        }

        return members;
    }

    private static bool IsRead(JsonPropertyInfo property) => property is not { Set: null, AssociatedParameter: null };

    private static Func<object, bool> TestOf(JsonTypeInfo type, JsonPropertyInfo property, MemberInfo member)
    {
        // What the program's own constructor or setter does with the items is its decision.
        if (property.AssociatedParameter is not null || type.Options.IgnoreReadOnlyProperties
            || (property.Set is not null && member is PropertyInfo { CanWrite: true })
            || type.OnDeserialized is not null
            || JsonShapes.Find(type.Options, property.PropertyType)?.ElementType is null)
        {
            return _ => false;
        }

        var hasNoParameters = type.Properties.All(p => p.AssociatedParameter is not { IsMemberInitializer: false });
        if (JsonShapes.CanListFields)
        {
            return TestByFields(type, property, member, hasNoParameters);
        }

        return _ => hasNoParameters && JsonShapes.IsStored(member);
    }

    [RequiresUnreferencedCode(ClientJson.Reflection)]
    private static Func<object, bool> TestByFields(
        JsonTypeInfo type, JsonPropertyInfo property, MemberInfo member, bool hasNoParameters)
    {
        if (FieldUse.OwnFieldOf(member) is { } own)
        {
            var isState = FieldUse.OriginOf(own, member, type) == FieldOrigin.Stored
                && (hasNoParameters || IsRead(property) || FieldUse.IsCreatedByOwner(own));
            return _ => isState;
        }

        // A list that is computed from other members may become empty with time. A dropped one has its own source.
        var code = MethodCode.OfGetter((PropertyInfo)member);
        var ofOthers = type.Properties.Where(p => p != property && IsRead(p)).Select(p => p.AttributeProvider)
            .OfType<PropertyInfo>().SelectMany(MethodCode.OfGetter).ToList();
        var sources = MethodCode.FieldsIn(code, type.Type).Except(MethodCode.FieldsIn(ofOthers, type.Type))
            .Where(f => !f.IsPublic && !JsonShapes.IsIgnored(ValueShape.PropertyOf(f) ?? (MemberInfo)f)
                && !code.Exists(step => step.Is("stfld") && MethodCode.Names(step, f))
                && MethodCode.FieldsIn(code, f.FieldType).Append(f)
                    .Any(part => part.FieldType.IsAssignableTo(typeof(IEnumerable))))
            .ToList();
        return owner => sources.Exists(source => IsEmpty(source.GetValue, owner));
    }

    private sealed record Member(
        string Name, Func<object, object?> Get, bool IsComputed, Func<object, bool> MayBeDropped);
}
