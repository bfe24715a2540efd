using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Json.Serialization.Metadata;

namespace GrainKeeper.Client.Json;

/// <summary>Puts stored items into the mutable collection of a member that has no public setter.</summary>
[RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
internal abstract class CollectionReader
{
    private static readonly ConcurrentDictionary<Type, CollectionReader?> Known = [];

    /// <summary>Returns the reader of a mutable collection's type; null for any other type.</summary>
    public static CollectionReader? For(Type type) => Known.GetOrAdd(type, static type => ItemOf(type) is { } item
        ? (CollectionReader?)Activator.CreateInstance(typeof(Typed<>).MakeGenericType(item))
        : null);

    /// <summary>Returns a stored value, or its items in a collection with the comparer of the initial one.</summary>
    public static object? WithComparerOf(object? initial, object? stored) =>
        initial is not null && stored is not null
        && For(initial.GetType()) is { } reader && CreateWithComparer(initial) is { } empty
            ? reader.Fill(empty, stored)
            : stored;

    /// <summary>Returns the setter of a get-only collection.</summary>
    public Action<object, object?> SetterOf(JsonTypeInfo contract, FieldInfo field, Func<object, object?> get)
    {
        object? ofOther = null;
        return (owner, stored) =>
        {
            if (Read(owner) is not { } initial)
            {
                field.SetValue(owner, stored);
                return;
            }

            // A collection that a second object also has must not change. The owner's own is refilled, so it keeps its
            // views and subscribers. A constructor's arguments may choose among defaults, so these are checked again.
            var (count, isReadOnly) = Inspect(initial);
            var other = ofOther is { } known && (count == 0 || contract.CreateObject is not null)
                ? known
                : ofOther = TryRead(() => Read(Construct(contract, owner)));
            var isShared = other is null || ReferenceEquals(initial, other);
            var empty = isReadOnly ? null : isShared ? CreateWithComparer(initial) ?? CreateDefault(initial) : initial;
            field.SetValue(owner, empty is not null ? Fill(empty, stored)
                : isShared ? stored
                : throw JsonFormat.Refusal(FieldRule.Describe(
                    field, "its initial collection cannot be refilled, so give it a setter, which may be private")));
        };

        // The getter may create the collection at its first call.
        object? Read(object owner) => field.GetValue(owner) ?? (get(owner) is null ? null : field.GetValue(owner));
    }

    protected abstract (int Count, bool IsReadOnly) Inspect(object collection);

    protected abstract object Fill(object collection, object? items);

    private static Type? ItemOf(Type type) =>
        type.IsArray || type.IsValueType || FieldRule.IsView(type)
        || type.Namespace is "System.Collections.Immutable" or "System.Collections.Frozen" or "System.Text.Json.Nodes"
            ? null
            : type.GetInterfaces().Append(type)
                .FirstOrDefault(i => i.IsGenericType && i.GetGenericTypeDefinition() == typeof(ICollection<>))
                ?.GenericTypeArguments[0];

    /// <summary>Creates a second object as JSON has created the first.</summary>
    private static object Construct(JsonTypeInfo contract, object first)
    {
        if (contract.CreateObject is { } create)
        {
            return create();
        }

        var arguments = contract.Properties.Where(p => p.AssociatedParameter is not null)
            .OrderBy(p => p.AssociatedParameter!.Position).Select(p => p.Get?.Invoke(first));
        return ((ConstructorInfo)contract.ConstructorAttributeProvider!).Invoke([.. arguments]);
    }

    private static object? TryRead(Func<object?> read)
    {
        try
        {
            return read();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // A constructor may refuse the values of an object that is not read completely.
            return null;
        }
    }

    private static object? CreateDefault(object collection) => collection.GetType().GetConstructor([])?.Invoke(null);

    private static object? CreateWithComparer(object collection) =>
        collection.GetType().GetProperty("Comparer") is { } comparer
            ? collection.GetType().GetConstructor([comparer.PropertyType])?.Invoke([comparer.GetValue(collection)])
            : null;

    [RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
    private sealed class Typed<T> : CollectionReader
    {
        protected override (int Count, bool IsReadOnly) Inspect(object collection) =>
            (((ICollection<T>)collection).Count, ((ICollection<T>)collection).IsReadOnly);

        protected override object Fill(object collection, object? items)
        {
            // A constructor may have added items.
            var target = (ICollection<T>)collection;
            target.Clear();
            foreach (var item in (IEnumerable<T>?)items ?? [])
            {
                target.Add(item);
            }

            return target;
        }
    }
}
