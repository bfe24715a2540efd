using System.Collections;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Contracts.Values;
using static GrainKeeper.Client.Json.CollectionAccess;

namespace GrainKeeper.Client.Json;

/// <summary>Makes a contract read the members that have no public setter.</summary>
[RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
internal sealed class MemberSetters(JsonTypeInfo type)
{
    /// <summary>Adds the setters to the contract.</summary>
    public void Add()
    {
        List<(JsonPropertyInfo Property, ShownField Shown)> getters = [];
        foreach (var property in type.Properties)
        {
            if (property.Get is null || property.IsExtensionData || property.AttributeProvider is not MemberInfo member
                || JsonShapes.IsIgnored(member) || ValueShape.IsOfLibrary(member.DeclaringType!))
            {
                continue;
            }

            if (IsUnread(property) && member is PropertyInfo { SetMethod: { } setter })
            {
                property.Set = SetterOf(property, setter);
            }
            else if (FieldUse.OwnFieldOf(member) is { } own)
            {
                getters.Add((property, new(own, 0)));
            }
            else if (GetterTrial.Run(type.Type, (PropertyInfo)member) is { Field.IsPublic: false } shown)
            {
                getters.Add((property, shown));
            }
        }

        // A filter that has passed its trial must not overwrite the whole list.
        var chosen = getters.GroupBy(getter => getter.Shown.Field).SelectMany(rivals => rivals
            .OrderBy(getter => getter.Shown.Doubt).Where((getter, index) => index == 0 || getter.Shown.Doubt == 0));
        foreach (var (property, (field, _)) in chosen.Where(getter => IsUnread(getter.Property)))
        {
            if (!JsonShapes.IsIgnored(ValueShape.PropertyOf(field) ?? (MemberInfo)field)
                && FieldUse.OriginOf(field, (MemberInfo)property.AttributeProvider!, type) == FieldOrigin.Stored)
            {
                Constructible(property).Set = type.Properties.Where(p => SetsPartOf(p, field))
                    .Aggregate(SetterOf(field), Preserving);
            }
        }
    }

    private bool IsUnread(JsonPropertyInfo property) => property is { Set: null, AssociatedParameter: null }
        && (property.ObjectCreationHandling ?? type.PreferredPropertyObjectCreationHandling) is null;

    private static bool SetsPartOf(JsonPropertyInfo property, FieldInfo field) =>
        property is { Get: not null, Set: not null, AttributeProvider: PropertyInfo { CanWrite: true } member }
        && MethodCode.OfGetter(member).Exists(step => MethodCode.Names(step, field));

    // JSON cannot construct a view, but it can construct its interface.
    private JsonPropertyInfo Constructible(JsonPropertyInfo property)
    {
        if (!IsView(property.PropertyType) || property.CustomConverter is not null)
        {
            return property;
        }

        var declared = InterfaceOf(property.PropertyType, typeof(IReadOnlyDictionary<,>))
            ?? InterfaceOf(property.PropertyType, typeof(IEnumerable<>))!;
        var other = type.CreateJsonPropertyInfo(declared, property.Name);
        (other.Get, other.AttributeProvider, other.Order) = (property.Get, property.AttributeProvider, property.Order);
        (other.ShouldSerialize, other.NumberHandling) = (property.ShouldSerialize, property.NumberHandling);
        return type.Properties[type.Properties.IndexOf(property)] = other;
    }

    // A member that was already read through its setter must not change with a field that it shares.
    private Action<object, object?> Preserving(Action<object, object?> store, JsonPropertyInfo other)
    {
        var (set, read) = (other.Set!, new ConditionalWeakTable<object, object?>());
        other.Set = (owner, value) =>
        {
            set(owner, value);
            read.AddOrUpdate(owner, value);
        };
        return (owner, value) =>
        {
            store(owner, value);
            if (read.TryGetValue(owner, out var earlier) && !HasSameJson(other.Get!, owner, earlier))
            {
                set(owner, earlier);
            }
        };
    }

    // The constructor may have chosen one of its arguments, whose identity matters.
    private Action<object, object?> SetterOf(JsonPropertyInfo property, MethodInfo setter)
    {
        // Any other getter may return a copy or a default, or need members that are not read yet.
        var member = (PropertyInfo)property.AttributeProvider!;
        var mayKeep = property.CustomConverter is null
            && (member.GetMethod!.IsDefined(typeof(CompilerGeneratedAttribute))
                || GetterTrial.Run(type.Type, member) is { Doubt: 0 });
        return (owner, value) =>
        {
            if (!mayKeep || value is null or ValueType or string || !HasSameJson(property.Get!, owner, value))
            {
                setter.Invoke(owner, BindingFlags.DoNotWrapExceptions, null, [value], null);
            }
        };
    }

    private Action<object, object?> SetterOf(FieldInfo field)
    {
        var isOwn = FieldUse.IsCreatedByOwner(field);
        var lists = ValueShape.FieldsOf(type.Type).Where(f => !f.IsPublic && ValueShape.PropertyOf(f) is null
            && ItemTypeOf(f.FieldType) is { } item && item == ItemTypeOf(field.FieldType)
            && !JsonShapes.IsIgnored(f) && FieldUse.IsCreatedByOwner(f)).ToList();
        return (owner, value) =>
        {
            // An empty collection stays, with its comparer, its views and its subscribers.
            var present = field.GetValue(owner);
            var inner = Unwrap(present);
            if (((isOwn || value is null) && TryFill(present, value))
                || (lists.Exists(list => list.GetValue(owner) == inner) && TryFill(inner, value))
                || (present is not (null or ValueType) && JsonOf(present) == JsonOf(value)))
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
            else if (value is IEnumerable && !field.FieldType.IsInstanceOfType(value))
            {
                value = Create(field.FieldType, [.. ItemsOf(value)]) ?? value;
            }

            // Replacing a view would separate it from the collection that the owner changes.
            if (!IsView(present?.GetType()) && (value is null || field.FieldType.IsInstanceOfType(value)))
            {
                field.SetValue(owner, value);
            }
        };
    }

    private bool HasSameJson(Func<object, object?> get, object owner, object? value)
    {
        try
        {
            var present = get(owner);
            return present?.GetType() == value?.GetType()
                && (present as ICollection)?.Count == (value as ICollection)?.Count && JsonOf(present) == JsonOf(value);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // The getters of an initial value may need data that it lacks.
            return false;
        }
    }

    private string JsonOf(object? value) => JsonSerializer.Serialize(value, type.Options);
}
