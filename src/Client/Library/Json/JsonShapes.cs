using System.Collections;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Contracts.Values;

namespace GrainKeeper.Client.Json;

/// <summary>
/// Selects the parts of a value that must survive JSON: its public data, except what the program omits or converts on
/// purpose. Private fields count only through the properties that show them, because many are caches.
/// </summary>
internal static class JsonShapes
{
    private static readonly ConditionalWeakTable<JsonTypeInfo, Func<Type, ValueShape>> Known = [];

    /// <summary>Trimming replaces this by false. The contract alone then names the members.</summary>
    [FeatureGuard(typeof(RequiresUnreferencedCodeAttribute))]
    [FeatureGuard(typeof(RequiresDynamicCodeAttribute))]
    public static bool CanListFields => true;

    /// <summary>Omits data that JSON cannot write. Unlike the program's own omissions, this one is a loss.</summary>
    public static Func<object, object?, bool> OnlyWithoutData { get; } =
        (_, value) => value is null or (ICollection { Count: 0 } and not Array { Rank: > 1 });

    /// <summary>Returns the shapes of a contract's type and of its parts.</summary>
    public static Func<Type, ValueShape> Of(JsonTypeInfo contract) => Known.GetOrAdd(
        contract,
        static root => ValueShape.Cached(
            type => Describe(type, type == root.Type ? root : Find(root.Options, type), root.Options)));

    /// <summary>Whether the program's own converter decides what is stored.</summary>
    public static bool HasOwnConverter(JsonTypeInfo? type) =>
        type is not null && type.Converter.GetType().Assembly != typeof(JsonSerializer).Assembly;

    /// <summary>Whether the program has excluded a member from writing or reading.</summary>
    public static bool IsIgnored(MemberInfo member) => member.GetCustomAttribute<JsonIgnoreAttribute>()?.Condition
        is JsonIgnoreCondition.Always or JsonIgnoreCondition.WhenReading or JsonIgnoreCondition.WhenWriting;

    /// <summary>Whether a member holds a value, and does not compute it.</summary>
    public static bool IsStored(ICustomAttributeProvider? member) => member is FieldInfo
        || (member is PropertyInfo property
            && (property.CanWrite || property.GetMethod?.IsDefined(typeof(CompilerGeneratedAttribute)) == true));

    /// <summary>Returns the public fields and automatic properties that are not ignored.</summary>
    public static IEnumerable<ValueMember> PublicDataOf(Type type) =>
        FieldsOf(type).Where(f => f.IsPublic && !f.IsIgnored).Select(f => ValueShape.MemberOf(f.Info));

    private static ValueShape Describe(Type type, JsonTypeInfo? contract, JsonSerializerOptions options)
    {
        // A member of the type object is read as a JsonElement. No program can read anonymous types and proxies.
        if (HasOwnConverter(contract) || type == typeof(JsonElement) || type.Assembly.IsDynamic
            || type.Name.Contains("AnonymousType", StringComparison.Ordinal)
            || type.IsAssignableTo(typeof(System.Text.Json.Nodes.JsonNode)))
        {
            return ValueShape.Ignored;
        }

        if (type != typeof(string) && type.IsAssignableTo(typeof(IEnumerable)))
        {
            return ChangesItems(contract)
                ? ValueShape.Ignored
                : new([.. PublicDataOf(type)], hasItems: true) { CopyItem = ItemCopierOf(type, options) };
        }

        if (type.IsValueType && type.IsAssignableTo(typeof(ITuple)))
        {
            return new([new("Items", tuple => ItemsOf((ITuple)tuple))]);
        }

        var isOfLibrary = ValueShape.IsOfLibrary(type);
        if (contract is { Kind: JsonTypeInfoKind.Object }
            && (!isOfLibrary || type.IsGenericType || !(type.IsValueType || type == typeof(System.Text.StringBuilder))))
        {
            return new([.. MembersOf(contract)]);
        }

        // Memory<T> is equal only to itself.
        return type.IsEnum || (isOfLibrary && !type.IsGenericType) ? ValueShape.Scalar : new([.. PublicDataOf(type)]);
    }

    // JSON reverses a stack, which no single item shows.
    private static bool IsLive(Type type) =>
        type is { Namespace: "System.Collections.Concurrent", IsGenericType: true, Name: not "ConcurrentStack`1" };

    private static Func<object?, object?>? ItemCopierOf(Type type, JsonSerializerOptions options) =>
        IsLive(type) && options.ReferenceHandler is null && Find(options, type.GenericTypeArguments[^1]) is { } contract
            ? item => item is null ? null : Compute(
                i => JsonSerializer.Deserialize(JsonSerializer.SerializeToUtf8Bytes(i, contract), contract), item)
            : null;

    // A concurrent collection that JSON does not read must be compared as a whole.
    private static object? Snapshot(object? value) => value is null || !IsLive(value.GetType()) ? value
        : value is IDictionary entries ? new Hashtable(entries) : (value as IEnumerable)?.Cast<object>().ToArray();

    private static bool ChangesItems(JsonTypeInfo? collection) => collection is { ElementType: { } item }
        && (HasOwnConverter(Find(collection.Options, item))
            || collection is { KeyType: not null, Options.DictionaryKeyPolicy: not null }
            || (collection.Options.ReferenceHandler == ReferenceHandler.IgnoreCycles
                && !item.IsValueType && item != typeof(string)));

    private static object?[] ItemsOf(ITuple tuple) => [.. Enumerable.Range(0, tuple.Length).Select(i => tuple[i])];

    private static IEnumerable<ValueMember> MembersOf(JsonTypeInfo type)
    {
        var fields = FieldsOf(type.Type);

        // The fields of .NET's own types are not listed. Most of these types are tools, such as a Stopwatch.
        var hasPrivateData = fields.Any(f => !f.IsPublic && !f.IsIgnored) || type.Type.IsAssignableTo(typeof(Exception))
            || type.Type is { IsClass: true, Namespace: "System.Collections.Generic" };
        var ignored = fields.Where(f => f.IsIgnored).Select(f => f.Info).ToList();
        var listed = type.Properties.Select(p => (p.AttributeProvider as MemberInfo)?.Name).ToHashSet();
        var omitted = fields.Where(f => !f.IsIgnored && !listed.Contains(f.Info.Name)
            && (f.Info.IsPublic ? !type.Options.IncludeFields : listed.Count == 0 && !f.IsPublic));
        return type.Properties.Where(p => !IsComputedAgain(type, p)).Select(p => MemberOf(p, hasPrivateData, ignored))
            .Concat(type.Properties.Select(p => CountBehind(type, p))).OfType<ValueMember>()
            .Concat(omitted.Select(f => ValueShape.MemberOf(f.Info)));
    }

    private static bool IsComputedAgain(JsonTypeInfo type, JsonPropertyInfo property)
    {
        if (CanListFields)
        {
            return property is { Get: not null, Set: null, AssociatedParameter: null }
                && property.AttributeProvider is MemberInfo member
                && (FieldUse.OwnFieldOf(member) ?? ShownBy(type, member)?.Field) is { } field
                && FieldUse.OriginOf(field, member, type) == FieldOrigin.Computed;
        }

        return false;
    }

    // A getter that has shown all samples may still hide some of the real items.
    private static ValueMember? CountBehind(JsonTypeInfo type, JsonPropertyInfo property) =>
        property is { Set: not null, AttributeProvider: PropertyInfo { CanWrite: false } member }
        && ShownBy(type, member) is { Doubt: > 0, Field: var field } && !IsLive(field.FieldType)
            ? new($"{field.Name}.Count", owner => CollectionAccess.ItemsOf(field.GetValue(owner)).Count())
            : null;

    private static ShownField? ShownBy(JsonTypeInfo type, MemberInfo member)
    {
        if (CanListFields)
        {
            return member is PropertyInfo property ? GetterTrial.Run(type.Type, property) : null;
        }

        return null;
    }

    private static ValueMember? MemberOf(JsonPropertyInfo property, bool hasPrivateData, List<FieldInfo> ignored)
    {
        var (options, member) = (property.Options, property.AttributeProvider as MemberInfo);
        var isRead = property.Set is not null || property.AssociatedParameter is not null;
        var type = Find(options, property.PropertyType);
        if (property.Get is not { } get || property.IsExtensionData || (member is not null && IsIgnored(member))
            || (isRead && (property.CustomConverter is not null || HasOwnConverter(type)))
            || (!isRead && (member is FieldInfo ? options.IgnoreReadOnlyFields : options.IgnoreReadOnlyProperties)))
        {
            return null;
        }

        var name = member?.Name ?? property.Name;
        if (!isRead && !IsStored(member))
        {
            return hasPrivateData && type is not null
                ? new(name, owner => Snapshot(Compute(get, owner)), (original, copy) =>
                    original != copy && AlwaysDiffers(get, type, original, copy, ignored))
                : null;
        }

        // JSON passes such a value to its setter. Only the program can change it then, such as a time of modification.
        // The member still identifies an item of a set.
        if (property is { Set: not null, AssociatedParameter: null, PropertyType.IsValueType: true }
            && type?.Kind == JsonTypeInfoKind.None && IsStored(member))
        {
            return new(name, get, ReferenceEquals);
        }

        var isWanted = property.ShouldSerialize == OnlyWithoutData ? null : property.ShouldSerialize;
        var omitsNull = options.DefaultIgnoreCondition != JsonIgnoreCondition.Never;
        var omitsCycles = isRead && options.ReferenceHandler == ReferenceHandler.IgnoreCycles;
        var isFilled = isRead || JsonObjectCreationHandling.Populate == (property.ObjectCreationHandling
            ?? Find(options, property.DeclaringType)?.PreferredPropertyObjectCreationHandling
            ?? options.PreferredObjectCreationHandling);
        return new(name, isFilled ? get : owner => Snapshot(get(owner)), (original, copy) =>
            isWanted?.Invoke(original, get(original)) != false
            && !(omitsNull && get(original) is null) && !(omitsCycles && get(copy) is null));
    }

    // A property that depends on the clock also differs between two reads of the original.
    private static bool AlwaysDiffers(
        Func<object, object?> get, JsonTypeInfo type, object original, object copy, List<FieldInfo> ignored)
    {
        var first = Read(original);
        if (first == Read(copy))
        {
            return false;
        }

        // What follows from ignored members differs on purpose. The copy only borrows them: it may have a finalizer.
        var own = ignored.ConvertAll(field => (Field: field, Value: field.GetValue(copy)));
        ignored.ForEach(field => field.SetValue(copy, field.GetValue(original)));
        var second = Read(copy);
        own.ForEach(pair => pair.Field.SetValue(copy, pair.Value));
        return first != second && first == Read(original);

        string? Read(object owner) => Compute(o => JsonSerializer.Serialize(get(o), type), owner) as string;
    }

    /// <summary>Returns the result or exception of a getter, which may throw in a copy that lacks its data.</summary>
    public static object? Compute(Func<object, object?> get, object owner)
    {
        try
        {
            return get(owner);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return e;
        }
    }

    /// <summary>Returns the contract of a type; null if the options have none.</summary>
    public static JsonTypeInfo? Find(JsonSerializerOptions options, Type type)
    {
        try
        {
            return options.TryGetTypeInfo(type, out var contract) ? contract : null;
        }
        catch (Exception e) when (e is InvalidOperationException or NotSupportedException or ArgumentException)
        {
            return null;
        }
    }

    private static List<DataField> FieldsOf(Type type)
    {
        List<DataField> fields = [];
        if (CanListFields)
        {
            List<FieldInfo?> ignored = [];
            foreach (var property in type.GetProperties().Where(p => p.CanWrite && IsIgnored(p)))
            {
                ignored.Add(GetterTrial.Run(type, property)?.Field);
            }

            foreach (var field in ValueShape.FieldsOf(type))
            {
                var property = ValueShape.PropertyOf(field);
                var isPublic = field.IsPublic || property?.GetMethod?.IsPublic == true;
                fields.Add(new(field, isPublic, IsIgnored(property ?? (MemberInfo)field) || ignored.Contains(field)));
            }
        }

        return fields;
    }

    private sealed record DataField(FieldInfo Info, bool IsPublic, bool IsIgnored);
}
