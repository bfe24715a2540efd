using System.Collections;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Contracts.Values;

namespace GrainKeeper.Client.Json;

/// <summary>
/// The contracts of calls without a <see cref="JsonTypeInfo"/>. They extend <see cref="JsonSerializerOptions.Web"/>,
/// which omits fields, and writes properties without a public setter but does not read them.
/// </summary>
[RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
internal static class DefaultJson
{
    private static JsonSerializerOptions? _options;

    /// <summary>Returns the format of a type.</summary>
    public static JsonFormat<T> Of<T>()
    {
        var web = (JsonTypeInfo<T>)JsonSerializerOptions.Web.GetTypeInfo(typeof(T));
        try
        {
            return new((JsonTypeInfo<T>)(_options ??= CreateOptions()).GetTypeInfo(typeof(T)), web);
        }
        catch (InvalidOperationException)
        {
            // For example, a field has the name of a property.
            return new(web);
        }
    }

    private static JsonSerializerOptions CreateOptions()
    {
        var options = new JsonSerializerOptions(JsonSerializerOptions.Web)
        {
            IncludeFields = true,
            TypeInfoResolver = new DefaultJsonTypeInfoResolver { Modifiers = { AddSetters, RefuseSubclasses } },
        };
        options.MakeReadOnly();
        return options;
    }

    private static void AddSetters(JsonTypeInfo type)
    {
        foreach (var property in type.Properties)
        {
            if (property is { Get: not null, Set: null, AssociatedParameter: null, IsExtensionData: false }
                && (property.ObjectCreationHandling ?? type.PreferredPropertyObjectCreationHandling) is null
                && property.AttributeProvider is MemberInfo member
                && !JsonShapes.IsIgnored(member) && !ValueShape.IsOfLibrary(member.DeclaringType!))
            {
                property.Set = SetterOf(member, type);
            }
        }
    }

    // No comparison can find this loss, because an abstract type has no decoded copy.
    private static void RefuseSubclasses(JsonTypeInfo type)
    {
        if (type is not { Kind: JsonTypeInfoKind.Object, Type.IsAbstract: true, PolymorphismOptions: null })
        {
            return;
        }

        var written = type.Properties.Select(p => (p.AttributeProvider as MemberInfo)?.Name).ToHashSet();
        var omitted = ValueShape.Cached(actual =>
            new([.. JsonShapes.PublicDataOf(actual).Where(member => !written.Contains(member.Name))]));
        type.OnSerializing += value =>
        {
            if (omitted(value.GetType()).Members is [var member, ..])
            {
                throw new OmittedMemberException(
                    $"{value.GetType().Name}.{member.Name} is no member of the declared type {type.Type.Name}");
            }
        };
    }

    private static Action<object, object?>? SetterOf(MemberInfo member, JsonTypeInfo type)
    {
        if (member is PropertyInfo { SetMethod: { } setter })
        {
            return (owner, value) => setter.Invoke(owner, BindingFlags.DoNotWrapExceptions, null, [value], null);
        }

        var field = member as FieldInfo ?? (JsonShapes.IsStored(member)
            ? member.DeclaringType!.GetField($"<{member.Name}>k__BackingField", ValueShape.Declared)
            : FieldUse.ShownBy((PropertyInfo)member));
        return field is null || (field.IsPublic && field != member) || JsonShapes.IsIgnored(field)
            || FieldUse.IsDerived(field, type.ConstructorAttributeProvider)
            ? null
            : SetterOf(field, FieldUse.IsCreatedByOwner(field));
    }

    private static Action<object, object?> SetterOf(FieldInfo field, bool mayFill) => (owner, value) =>
    {
        var present = field.GetValue(owner);
        if (((mayFill || value is null) && TryFill(present, value))
            || (present is not (null or ValueType) && HaveSameJson(present, value)))
        {
            return;
        }

        // Any other collection is replaced, because other objects may share it as their default.
        if (present is IEnumerable && present.GetType().GetProperty("Comparer") is { } comparer
            && present.GetType().GetConstructor([comparer.PropertyType]) is { } constructor
            && constructor.Invoke([comparer.GetValue(present)]) is var empty && TryFill(empty, value))
        {
            value = empty;
        }

        // Replacing a view would separate it from the collection that the owner changes.
        var isView = present?.GetType() is { Namespace: "System.Collections.ObjectModel" } type
            && type.Name.StartsWith("ReadOnly", StringComparison.Ordinal);
        if (!isView && (value is null || field.FieldType.IsInstanceOfType(value)))
        {
            field.SetValue(owner, value);
        }
    };

    private static bool HaveSameJson(object present, object? value) =>
        JsonSerializer.Serialize(present, _options) == JsonSerializer.Serialize(value, _options);

    // An empty collection stays, with its comparer, its views and its subscribers.
    private static bool TryFill(object? target, object? value)
    {
        var collection = target is not IEnumerable or string ? null : Array.Find(
            target.GetType().GetInterfaces(),
            i => i.IsGenericType && i.GetGenericTypeDefinition() == typeof(ICollection<>));
        if (collection?.GetProperty(nameof(ICollection<>.IsReadOnly))!.GetValue(target) is not false
            || collection.GetProperty(nameof(ICollection<>.Count))!.GetValue(target) is not 0)
        {
            return false;
        }

        var add = collection.GetMethod(nameof(ICollection<>.Add))!;
        foreach (var item in value as IEnumerable ?? Array.Empty<object>())
        {
            add.Invoke(target, BindingFlags.DoNotWrapExceptions, null, [item], null);
        }

        return true;
    }
}
