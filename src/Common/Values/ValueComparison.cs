using System.Collections;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Nodes;

namespace GrainKeeper.Common.Values;

/// <summary>
/// Compares an object with the copy that a serializer has decoded. Comparing two encodings would miss everything that
/// the serializer omits. Visits each pair of objects once, without recursion, so cycles and long chains are allowed.
/// </summary>
internal sealed class ValueComparison
{
    /// <summary>The number of members and items at which a comparison fails.</summary>
    public const int MaxParts = 10_000_000;

    private const int MaxNamedLevels = 12;
    private const int HashedLevels = 3;
    private static readonly object Missing = new();
    private static Func<Type, ValueShape>? _allFields;
    private readonly Func<Type, ValueShape> _shapeOf;
    private readonly Stack<IEnumerator<Part>> _path = [];
    private readonly HashSet<Identities> _seen = [];

    private ValueComparison(Func<Type, ValueShape> shapeOf) => _shapeOf = shapeOf;

    /// <summary>Compares runtime types, items and all <see cref="ValueShape.FieldsOf"/>.</summary>
    /// <returns>Null if nothing differs; otherwise a clause that names the first such part, but no values.</returns>
    [RequiresUnreferencedCode(ValueShape.UsesReflection)]
    public static string? FindLoss(object? original, object? copy) =>
        FindLoss(original, copy, _allFields ??= ValueShape.ByFields(_ => true));

    /// <summary>Compares runtime types and the given parts. Also works in trimmed and native programs.</summary>
    /// <returns>Null if nothing differs; otherwise a clause that names the first such part, but no values.</returns>
    public static string? FindLoss(object? original, object? copy, Func<Type, ValueShape> shapeOf) =>
        new ValueComparison(shapeOf).Run(original, copy);

    private static string NameOf(object? value) => value?.GetType().Name.Split('`')[0] ?? "null";

    private static bool AreEqual(object original, object copy) => (original, copy) switch
    {
        (byte[] a, byte[] b) => a.AsSpan().SequenceEqual(b),
        (JsonNode a, JsonNode b) => JsonNode.DeepEquals(a, b),
        (JsonElement a, JsonElement b) =>
            a.ValueKind == b.ValueKind && (a.ValueKind == JsonValueKind.Undefined || JsonElement.DeepEquals(a, b)),

        // Classes such as StringBuilder show their content only as text.
        _ => original.Equals(copy) || (original is not ValueType && original.ToString() == copy.ToString()),
    };

    private static bool IsUnordered(object items) => items is IDictionary
        || NameOf(items).EndsWith("Set", StringComparison.Ordinal) || NameOf(items) == "ConcurrentBag";

    private static IEnumerable<object?> ItemsOf(object items, bool asEntries)
    {
        // A default ImmutableArray or ArraySegment throws.
        IEnumerator cursor;
        try
        {
            cursor = asEntries ? ((IDictionary)items).GetEnumerator() : ((IEnumerable)items).GetEnumerator();
        }
        catch (InvalidOperationException) when (items is ValueType)
        {
            yield break;
        }

        using var end = cursor as IDisposable;
        for (var count = 0; count <= MaxParts && cursor.MoveNext(); count++)
        {
            yield return asEntries ? ((IDictionaryEnumerator)cursor).Entry : cursor.Current;
        }
    }

    private string? Run(object? original, object? copy)
    {
        var loss = Visit(original, copy);
        for (var count = 0; loss is null && _path.TryPeek(out var parts);)
        {
            if (!parts.MoveNext())
            {
                _path.Pop().Dispose();
            }
            else if (++count > MaxParts)
            {
                return $"{NameOf(original)} has more than {MaxParts} members and items";
            }
            else
            {
                loss = Visit(parts.Current.Original, parts.Current.Copy);
            }
        }

        var names = _path.Take(MaxNamedLevels).Reverse()
            .Select(level => level.Current.Name is { } name ? "." + name : $"[{level.Current.Index}]");
        return loss is null
            ? null
            : $"{NameOf(original)}{(_path.Count > MaxNamedLevels ? ".." : null)}{string.Concat(names)} {loss}";
    }

    /// <summary>Returns how two values differ, or schedules their parts.</summary>
    private string? Visit(object? original, object? copy)
    {
        if (original == Missing || copy == Missing)
        {
            return copy == Missing ? "is not read back" : "is read back, but was not written";
        }

        // A query is not run a second time, because it may have effects or other results.
        if (original == copy || (copy is not null && original is IEnumerable and (IEnumerator or IQueryable)))
        {
            return null;
        }

        var (shape, copyShape) = (ShapeOf(original), ShapeOf(copy));
        if (shape == ValueShape.Ignored || copyShape == ValueShape.Ignored)
        {
            return null;
        }

        // The serializer chooses the class of a collection that is declared as an interface.
        var mayChangeType = shape is { HasItems: true, Members: [] } && copyShape.HasItems;
        var isScalar = (shape == ValueShape.Scalar && copyShape == shape)
            || (original, copy) is (byte[], byte[]) or (JsonNode, JsonNode);
        if (original is null || copy is null || (original.GetType() != copy.GetType() && !mayChangeType
            && (!isScalar || original is ValueType || copy is ValueType)))
        {
            return $"is {NameOf(original)}, but is read back as {NameOf(copy)}";
        }

        if (isScalar)
        {
            return AreEqual(original, copy) ? null : "is read back with another value";
        }

        if (original is ValueType || _seen.Add(new(original, copy)))
        {
            _path.Push(PartsOf(original, copy, shape));
        }

        return null;
    }

    private ValueShape ShapeOf(object? value) => value is null ? ValueShape.Scalar : _shapeOf(value.GetType());

    private IEnumerator<Part> PartsOf(object original, object copy, ValueShape shape)
    {
        foreach (var member in shape.Members)
        {
            if (member.When?.Invoke(original, copy) != false)
            {
                yield return new(member.Name, 0, member.Get(original), member.Get(copy));
            }
        }

        foreach (var item in shape.HasItems ? PairItems(original, copy) : [])
        {
            yield return item;
        }
    }

    private IEnumerable<Part> PairItems(object original, object copy)
    {
        var asEntries = original is IDictionary && copy is IDictionary;
        var (items, copies) = (ItemsOf(original, asEntries), ItemsOf(copy, asEntries));
        var index = 0;
        foreach (var pair in items.Append(Missing).Zip(
            (IsUnordered(copy) ? Align(items, [.. copies]) : copies).Append(Missing)))
        {
            if (pair is (DictionaryEntry entry, DictionaryEntry copied))
            {
                yield return new(null, index, entry.Key, copied.Key);
                yield return new(null, index++, entry.Value, copied.Value);
            }
            else if (pair.First != pair.Second || pair.First != Missing)
            {
                yield return new(null, index++, pair.First, pair.Second);
            }
        }
    }

    /// <summary>Puts copies into the order of their originals. Those without a match fill the gaps.</summary>
    private IEnumerable<object?> Align(IEnumerable<object?> items, object?[] copies)
    {
        var all = Enumerable.Range(0, copies.Length);
        var places = all.GroupBy(i => KeyOf(copies[i])).ToDictionary(g => g.Key, g => new Queue<int>(g));
        var order = items
            .Select(item => places.TryGetValue(KeyOf(item), out var same) && same.TryDequeue(out var i) ? i : -1)
            .ToList();
        var rest = new Queue<int>(all.Except(order));
        var aligned = order.ConvertAll(i => i >= 0 || rest.TryDequeue(out i) ? copies[i] : Missing);
        return aligned.Concat(rest.Select(i => copies[i]));
    }

    private object KeyOf(object? item)
    {
        var key = item is DictionaryEntry entry ? entry.Key : item;
        return key is not null && ShapeOf(key) == ValueShape.Scalar ? key : HashOf(key, HashedLevels);
    }

    // The program's own GetHashCode may depend on an object's identity.
    private long HashOf(object? value, int levels)
    {
        if (value is null || levels < 0)
        {
            return 0;
        }

        var shape = ShapeOf(value);
        return shape == ValueShape.Scalar && value is string or IFormattable or bool
            ? value.GetHashCode()
            : shape.Members.Where(member => member.When?.Invoke(value, value) != false).Aggregate(
                0L, (hash, member) => unchecked((hash * 0x100000001B3) + HashOf(member.Get(value), levels - 1)));
    }

    private readonly record struct Part(string? Name, int Index, object? Original, object? Copy);

    private readonly record struct Identities(object Original, object Copy)
    {
        public bool Equals(Identities other) => Original == other.Original && Copy == other.Copy;

        public override int GetHashCode() =>
            HashCode.Combine(RuntimeHelpers.GetHashCode(Original), RuntimeHelpers.GetHashCode(Copy));
    }
}
