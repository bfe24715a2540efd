using System.Collections;
using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Collections.Specialized;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Common.Values;

namespace GrainKeeper.Client.Json;

/// <summary>
/// Refuses a type unless each of its fields is stored or has <see cref="JsonIgnoreAttribute"/>. The same applies to the
/// types of its members. The rule reads only declarations, and each message names the edit. Thread-safe.
/// </summary>
/// <param name="options">Read-only options, whose contracts state what is stored.</param>
[RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
internal sealed class FieldRule(JsonSerializerOptions options)
{
    private const string IsRestored = "a setter or the constructor already restores it, or it is a cache or not needed";
    private const string IfComputed = "If the constructor computes it from stored members, or it is a constant, mark "
        + "it [JsonIgnore(Condition = JsonIgnoreCondition.WhenReading)] instead";

    private static readonly Type[] Stacks =
    [
        typeof(Stack), typeof(Stack<>), typeof(ConcurrentStack<>), typeof(ImmutableStack<>), typeof(IImmutableStack<>),
    ];

    private readonly ConcurrentDictionary<(Type Declared, Type Actual), string?> _losses = [];

    /// <summary>Whether a contract both writes and reads a member.</summary>
    public static bool IsStored(JsonPropertyInfo property) => property.Get is not null
        && (property.Set is not null || property.AssociatedParameter is not null
            || property.ObjectCreationHandling == JsonObjectCreationHandling.Populate);

    /// <summary>Whether the program has excluded a member from writing or reading.</summary>
    public static bool IsIgnored(MemberInfo? member) =>
        member?.GetCustomAttribute<JsonIgnoreAttribute>(inherit: false)?.Condition
            is JsonIgnoreCondition.Always or JsonIgnoreCondition.WhenReading or JsonIgnoreCondition.WhenWriting;

    /// <summary>Whether the compiler has generated a type or an accessor.</summary>
    public static bool IsGenerated(MemberInfo? member) =>
        member?.IsDefined(typeof(CompilerGeneratedAttribute), inherit: false) == true;

    /// <summary>Whether a type is one of .NET's read-only wrappers of another collection.</summary>
    public static bool IsView(Type type) => type.Namespace == "System.Collections.ObjectModel"
        && type.Name.StartsWith("ReadOnly", StringComparison.Ordinal);

    /// <summary>Returns the field itself, or the one that the compiler has generated for a property, or null.</summary>
    public static FieldInfo? FieldOf(MemberInfo member) =>
        FieldsOf(member.DeclaringType).FirstOrDefault(field => IsSame(ValueShape.PropertyOf(field), member))
        ?? member as FieldInfo;

    /// <summary>Returns the message for a field that would be lost.</summary>
    public static string Describe(FieldInfo field, string edit) =>
        Describe($"{NameOf(field.DeclaringType!)}.{ValueShape.NameOf(field)}", edit);

    /// <summary>Checks a type, and the runtime type of a value that is written as that type.</summary>
    /// <exception cref="JsonException">JSON would lose a part of such values.</exception>
    public void Require(Type declared, Type? actual = null)
    {
        var key = (declared, actual ?? declared);
        if (_losses.GetOrAdd(key, static (each, rule) => rule.FindLoss(each.Declared, each.Actual), this) is { } loss)
        {
            throw JsonFormat.Refusal(loss);
        }
    }

    private static string? FindLossInCollection(Type type)
    {
        // The compiler's iterators and the collections of .NET have no data besides their items.
        var fields = IsGenerated(type) ? [] : FieldsOf(type).Where(f => !ValueShape.IsOfLibrary(f.DeclaringType!));
        return Join(fields.Select(field => Describe(field, "JSON stores only the items of a collection. If it holds "
            + "these items, or is not needed, mark it [JsonIgnore]. Otherwise move it to a type that contains the "
            + "collection")));
    }

    private static string? FindLossOfItems(Type type, string where)
    {
        var library = type;
        while (!ValueShape.IsOfLibrary(library) && library.BaseType is { } parent)
        {
            library = parent;
        }

        return Stacks.Contains(library.IsGenericType ? library.GetGenericTypeDefinition() : library)
            ? Describe($"the order of {NameOf(type)}{where}", "use a list. The stored items begin with the top")
            : type.IsAssignableTo(typeof(NameObjectCollectionBase))
                ? Describe($"the values of {NameOf(type)}{where}", "use a dictionary")
                : null;
    }

    private static string? FindLossInObject(JsonTypeInfo contract, string where)
    {
        var type = contract.Type;
        var stored = contract.Properties.Where(IsStored).ToList();
        var lost = FieldsOf(type).Select(field => (Field: field, Member: MemberOf(type, field)))
            .Where(each => !IsIgnored(each.Member) && !stored.Exists(p => Stores(p, each.Field, each.Member))).ToList();
        if (lost.Exists(each => ValueShape.IsOfLibrary(each.Field.DeclaringType!)))
        {
            return Describe($"the fields of {NameOf(type)}{where}", "use a type of your own, or a [JsonConverter]. "
                + "If the value is not needed, mark its member [JsonIgnore]");
        }

        // No program reads an anonymous type.
        var read = IsGenerated(type) ? [] : stored.Where(p => p.CustomConverter is null);
        return Join(lost.Select(each => Describe(each.Field, EditOf(contract, each.Field, each.Member)))
            .Concat(read.Select(p => FindUnreadable(type, p))));
    }

    private static string? FindUnreadable(Type owner, JsonPropertyInfo property) =>
        IsView(property.PropertyType)
            ? Describe(NameOf(owner, property), $"JSON cannot create {NameOf(property.PropertyType)}, so declare it "
                + "as IReadOnlyList or IReadOnlyDictionary")
            : property.PropertyType.IsAssignableTo(typeof(Delegate))
                ? Describe(NameOf(owner, property), "JSON cannot store a delegate, so mark it [JsonIgnore]")
                : null;

    // A program cannot mark a captured parameter or a private field of .NET, so their names identify their members.
    private static bool Stores(JsonPropertyInfo property, FieldInfo field, MemberInfo member) =>
        property.AttributeProvider is MemberInfo candidate && (IsSame(candidate, member) || (IsParameter(field)
            ? property.AssociatedParameter?.Name == ValueShape.NameOf(field) && FieldOf(candidate) is null
            : ValueShape.IsOfLibrary(field.DeclaringType!)
                && candidate.Name.Equals(field.Name.Split('_')[^1], StringComparison.OrdinalIgnoreCase)));

    private static string EditOf(JsonTypeInfo contract, FieldInfo field, MemberInfo member)
    {
        if (contract.Properties.Any(p => p.Get is not null && IsSame(p.AttributeProvider as MemberInfo, member)))
        {
            return member is FieldInfo
                ? $"remove readonly. {IfComputed}"
                : $"give it a setter, such as 'private set' or 'private init'. {IfComputed}";
        }

        var name = ValueShape.NameOf(field);
        var mark = IsParameter(field) ? $"copy {name} to a field with [JsonIgnore]" : $"mark {name} [JsonIgnore]";
        var getters = contract.Properties.Where(p => p.Get is not null && !IsStored(p))
            .Select(p => p.AttributeProvider).OfType<PropertyInfo>().Select(p => p.Name).ToList();
        return getters.Count == 0
            ? $"if {IsRestored}, {mark}. Otherwise make it a public property with a setter"
            : $"give the property that exposes it ({string.Join(" or ", getters)}) a setter that restores it, which "
                + $"may be private, and then {mark}. The setter needs a body, and must keep a collection's comparer. "
                + $"If {IsRestored}, omit the first step";
    }

    /// <summary>Returns the field, or its property, or the override of that property in a subclass.</summary>
    private static MemberInfo MemberOf(Type owner, FieldInfo field) => ValueShape.PropertyOf(field) is { } property
        ? Array.Find(owner.GetProperties(), other =>
            IsSame(other.GetMethod?.GetBaseDefinition(), property.GetMethod?.GetBaseDefinition())) ?? property
        : field;

    // Locks and the subscribers of events are no data.
    private static IEnumerable<FieldInfo> FieldsOf(Type? type) => type is null ? [] : type
        .GetFields(ValueShape.Declared)
        .Where(field => !IsIgnored(field) && !IsIgnored(ValueShape.PropertyOf(field))
            && field.FieldType != typeof(Lock) && type.GetEvent(field.Name, ValueShape.Declared) is null)
        .Concat(FieldsOf(type.BaseType));

    private static bool IsParameter(FieldInfo field) => field.Name.EndsWith(">P", StringComparison.Ordinal);

    private static bool IsSame(MemberInfo? left, MemberInfo? right) =>
        right is not null && left?.HasSameMetadataDefinitionAs(right) == true;

    private static string NameOf(Type owner, JsonPropertyInfo property) =>
        $"{NameOf(owner)}.{(property.AttributeProvider as MemberInfo)?.Name}";

    private static string NameOf(Type type) => type.IsGenericType
        ? $"{type.Name.Split('`')[0]}<{string.Join(", ", type.GenericTypeArguments.Select(NameOf))}>"
        : type.Name;

    private static string DerivedTypeAttribute(Type type) =>
        $"[JsonDerivedType(typeof({NameOf(type)}), \"{NameOf(type)}\")]";

    private static string Describe(string part, string edit) => $"JSON would lose {part}: {edit}";

    private static string? Join(IEnumerable<string?> losses) =>
        string.Join(". ", losses.OfType<string>()) is [_, ..] all ? all : null;

    private string? FindLoss(Type declared, Type actual)
    {
        try
        {
            var loss = FindLoss(declared, string.Empty, []);
            return loss is not null || actual == declared ? loss
                : options.GetTypeInfo(declared).Kind != JsonTypeInfoKind.Object ? FindLossInCollection(actual)
                : Describe($"the class {NameOf(actual)}", $"it is written as {NameOf(declared)}. Declare the value as "
                    + $"{NameOf(actual)}, or mark {NameOf(declared)} {DerivedTypeAttribute(actual)}");
        }
        catch (InvalidOperationException e)
        {
            // For example, a public field has the name of a property.
            return $"JSON cannot store {NameOf(declared)}: {e.Message} Change that member, or mark it [JsonIgnore]";
        }
    }

    private string? FindLoss(Type type, string where, HashSet<Type> visited)
    {
        type = Nullable.GetUnderlyingType(type) ?? type;
        if (!visited.Add(type) || options.GetTypeInfo(type) is not { Kind: not JsonTypeInfoKind.None } contract)
        {
            return null;
        }

        var subclasses = contract.PolymorphismOptions?.DerivedTypes.Where(each => each.DerivedType != type) ?? [];
        if (subclasses.FirstOrDefault(each => each.TypeDiscriminator is null).DerivedType is { } unnamed)
        {
            return Describe(
                $"the class {NameOf(unnamed)}",
                $"give it a discriminator in {NameOf(type)}, as in {DerivedTypeAttribute(unnamed)}");
        }

        var own = contract.Kind == JsonTypeInfoKind.Object
            ? FindLossInObject(contract, where)
            : FindLossOfItems(type, where) ?? FindLossInCollection(type);
        var members = contract.Properties.Where(p => p is { Get: not null, CustomConverter: null });
        return own ?? subclasses.Select(each => each.DerivedType).Append(contract.ElementType).OfType<Type>()
            .Select(part => FindLoss(part, where, visited))
            .Concat(members.Select(p => FindLoss(p.PropertyType, $" in {NameOf(type, p)}", visited)))
            .FirstOrDefault(loss => loss is not null);
    }
}
