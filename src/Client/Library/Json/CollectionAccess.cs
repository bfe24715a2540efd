using System.Collections;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using GrainKeeper.Contracts.Values;

namespace GrainKeeper.Client.Json;

/// <summary>Creates and fills collections whose types are known only at run time.</summary>
internal static class CollectionAccess
{
    /// <summary>Returns the items of a collection; none for null.</summary>
    public static IEnumerable<object?> ItemsOf(object? value) => (value as IEnumerable)?.Cast<object?>() ?? [];

    /// <summary>Whether a type is one of .NET's read-only wrappers of another collection.</summary>
    public static bool IsView(Type? type) => type is { Namespace: "System.Collections.ObjectModel", IsNested: false }
        && type.Name.StartsWith("ReadOnly", StringComparison.Ordinal);

    /// <summary>Returns the collection behind a view; otherwise the value itself.</summary>
    [RequiresUnreferencedCode(ClientJson.Reflection)]
    public static object? Unwrap(object? value) => !IsView(value?.GetType()) ? value
        : Array.Find(value!.GetType().GetProperties(BindingFlags.Instance | BindingFlags.NonPublic),
            p => p.Name is "Items" or "Dictionary" or "Set")?.GetValue(value);

    /// <summary>Returns the type of a collection's items; null for text and all other types.</summary>
    [RequiresUnreferencedCode(ClientJson.Reflection)]
    public static Type? ItemTypeOf(Type type) =>
        type == typeof(string) ? null : InterfaceOf(type, typeof(IEnumerable<>))?.GenericTypeArguments[0];

    /// <summary>Returns the form of a generic interface that a type has, or null.</summary>
    [RequiresUnreferencedCode(ClientJson.Reflection)]
    public static Type? InterfaceOf(Type type, Type generic) => type.GetInterfaces().Prepend(type)
        .FirstOrDefault(i => i.IsGenericType && i.GetGenericTypeDefinition() == generic);

    /// <summary>Adds items to a collection if it is empty and can be changed.</summary>
    [RequiresUnreferencedCode(ClientJson.Reflection)]
    public static bool TryFill(object? target, object? items)
    {
        var collection = target is IEnumerable ? InterfaceOf(target.GetType(), typeof(ICollection<>)) : null;
        if (collection?.GetProperty(nameof(ICollection<>.IsReadOnly))!.GetValue(target) is not false
            || collection.GetProperty(nameof(ICollection<>.Count))!.GetValue(target) is not 0)
        {
            return false;
        }

        var add = collection.GetMethod(nameof(ICollection<>.Add))!;
        foreach (var item in ItemsOf(items))
        {
            add.Invoke(target, BindingFlags.DoNotWrapExceptions, null, [item], null);
        }

        return true;
    }

    /// <summary>Returns a collection of .NET that enumerates these items; null if it cannot be created.</summary>
    [RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
    public static object? Create(Type type, object?[] items)
    {
        if (!ValueShape.IsOfLibrary(type) || IsView(type) || ItemTypeOf(type) is not { } item
            || !Array.TrueForAll(items, value => value is null || item.IsInstanceOfType(value)))
        {
            return null;
        }

        var array = Array.CreateInstance(item, items.Length);
        items.CopyTo(array, 0);
        if (type.Name.EndsWith("Stack`1", StringComparison.Ordinal))
        {
            Array.Reverse(array);
        }

        var list = typeof(List<>).MakeGenericType(item);
        Type[] source = [typeof(IEnumerable<>).MakeGenericType(item)];
        return type.IsSZArray ? array
            : type.GetField("Empty") is { } empty
                ? type.GetMethod("AddRange", source)?.Invoke(empty.GetValue(null), [array])
            : (list.IsAssignableTo(type) ? list : type).GetConstructor(source)?.Invoke([array]);
    }
}
