using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Reflection;
using System.Reflection.Emit;
using System.Runtime.CompilerServices;
using GrainKeeper.Contracts.Values;
using static GrainKeeper.Client.Json.CollectionAccess;

namespace GrainKeeper.Client.Json;

/// <summary>The field behind a getter.</summary>
/// <param name="Field">The field.</param>
/// <param name="Doubt">Orders the getters of one field. 0 if this one cannot omit or change anything.</param>
internal sealed record ShownField(FieldInfo Field, int Doubt);

/// <summary>
/// Finds the field behind a getter: stores samples in a blank object, and checks that the getter shows them. A trial
/// runs once for a type, and not with stored data, because a filter or a sum can equal a field by coincidence.
/// </summary>
[RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
internal static class GetterTrial
{
    // Unsorted, and with a duplicate.
    private static readonly int[] Seeds = [2, 101, -37, 2, 64];

    private enum Result
    {
        Differs,
        NoSample,
        Reordered,
        Same,
    }

    /// <summary>Returns the field whose value or items a getter shows; otherwise null.</summary>
    public static ShownField? Run(Type owner, PropertyInfo property)
    {
        var code = MethodCode.OfGetter(property);
        var used = MethodCode.FieldsIn(code, owner);

        // A getter that combines several fields computes its result, or caches it in one of them.
        var field = used.Find(f => IsNamed(f, property) && f.IsInitOnly && ItemTypeOf(f.FieldType) is not null)
            ?? ((used.Count > 1 ? used.FindAll(f => !IsLock(f.FieldType)) : used) is [var only] ? only : null);
        if (field is null || ValueShape.PropertyOf(field)?.GetMethod?.IsPublic == true)
        {
            return null;
        }

        var item = ItemTypeOf(field.FieldType);
        var fits = field.FieldType.IsAssignableTo(property.PropertyType)
            || (ItemTypeOf(property.PropertyType) is { } shown && shown.IsAssignableFrom(item));
        if (!fits || !code.TrueForAll(step => IsHarmless(step, item is not null)))
        {
            return null;
        }

        var hasLambda = code.Exists(step => step.Code == OpCodes.Ldftn);
        var isPlain = !hasLambda && !code.Exists(step => step.IsCondition || step.IsLiteral
            || (step.Member is FieldInfo && !MethodCode.Names(step, field)));
        var result = Try(owner, property, field, code.Exists(s => s.Is("stfld") && MethodCode.Names(s, field)));
        var isShown = result != Result.NoSample ? result != Result.Differs
            : item is not null ? isPlain || (!hasLambda && IsNamed(field, property))
            : code.TrueForAll(s => s.Member?.DeclaringType is not { } t || IsLock(t) || MethodCode.Names(s, field));
        var doubt = hasLambda || result == Result.Reordered ? 5 : isPlain ? 1 : 3;
        return !isShown ? null
            : new(field, isPlain && result == Result.Same ? 0 : IsNamed(field, property) ? doubt : doubt + 1);
    }

    private static bool IsNamed(FieldInfo field, PropertyInfo property) => property.Name.Equals(
        field.Name is ['m', '_', .. var rest] ? rest : field.Name.TrimStart('_'), StringComparison.OrdinalIgnoreCase);

    private static bool IsLock(Type? type) => type == typeof(object) || type?.Namespace == "System.Threading";

    // A sample must not reach a file, or be the limit of a loop or a recursion.
    private static bool IsHarmless(Instruction step, bool hasItems) =>
        (MethodCode.IsPure(step) || IsLock(step.Member?.DeclaringType) || step.Member is FieldInfo { IsInitOnly: true })
        && (hasItems || !(step.Is("add") || step.Is("sub") || step.Is("div") || step.Is("shr")
            || step is { Operand: < 0, Code.FlowControl: FlowControl.Branch or FlowControl.Cond_Branch }));

    private static Result Try(Type owner, PropertyInfo property, FieldInfo field, bool isAssigned)
    {
        var (type, item) = (field.FieldType, ItemTypeOf(field.FieldType));
        var failure = Result.NoSample;
        try
        {
            // A getter that replaces a missing value computes a default, or fills a cache.
            if (item is not null && !field.IsInitOnly && ShowsItemsOfNull())
            {
                return Result.Differs;
            }

            var samples = (IsPair(item) ? Seeds.Distinct() : Seeds).Select(n => Sample(item ?? type, n)).ToArray();
            var stored = item is null ? samples : Create(type, samples);
            if (owner.IsAbstract || samples[0] is null || stored is null)
            {
                return Result.NoSample;
            }

            failure = Result.Differs;
            if (item is null)
            {
                var values = samples.Append(field.GetValue(Blank(owner)));
                return values.All(value => AreSame(value, Show(value))) ? Result.Same : Result.Differs;
            }

            var (items, shown) = (List(stored), List(Show(stored)));
            if (items.Length != shown.Length || !items.All(i => shown.Any(s => AreSame(i, s))))
            {
                return Result.Differs;
            }

            // A sorted list is read back in its order, but a reversed one is not.
            return items.Zip(shown, AreSame).All(same => same) ? Result.Same
                : List(Show(Create(type, shown))).Zip(shown, AreSame).All(same => same) ? Result.Reordered
                : Result.Differs;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return failure;
        }

        static object?[] List(object? items) => [.. ItemsOf(items).Take(Seeds.Length + 1)];

        bool ShowsItemsOfNull()
        {
            try
            {
                return ItemsOf(Show(null)).Any();
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                return isAssigned;
            }
        }

        object? Show(object? value)
        {
            var blank = Blank(owner);
            foreach (var gate in field.DeclaringType!.GetFields(ValueShape.Declared).Where(f => IsLock(f.FieldType)))
            {
                gate.SetValue(blank, gate.FieldType.Name is nameof(Object) or nameof(Lock)
                    or nameof(ReaderWriterLockSlim) ? Activator.CreateInstance(gate.FieldType) : null);
            }

            field.SetValue(blank, value);
            return property.GetValue(blank);
        }
    }

    private static bool IsPair(Type? type) => type?.Name == typeof(KeyValuePair<,>).Name;

    // The program's own Equals could fail for a blank object.
    private static bool AreSame(object? a, object? b) => IsPair(a?.GetType())
        ? a!.GetType().GetProperties().All(part => AreSame(part.GetValue(a), part.GetValue(b)))
        : a is ValueType or string ? a.Equals(b) : a == b;

    private static object? Sample(Type declared, int seed) => (Nullable.GetUnderlyingType(declared) ?? declared) switch
    {
        var type when type == typeof(string) => $" /Sample {seed}/ ",
        var type when type == typeof(bool) => seed > 0,
        var type when type == typeof(Guid) => new Guid(seed, 0, 0, new byte[8]),
        var type when IsPair(type) => Array.ConvertAll(type.GenericTypeArguments, part => Sample(part, seed))
            is [{ } key, { } value] ? Activator.CreateInstance(type, key, value) : null,
        var type when Type.GetTypeCode(type) is >= TypeCode.Char and <= TypeCode.Decimal => type.IsEnum
            ? Enum.ToObject(type, seed)
            : Convert.ChangeType(
                Type.GetTypeCode(type) is TypeCode.Int32 or TypeCode.Int64 or >= TypeCode.Single
                    ? seed * 10.123456789m
                    : (object)Math.Abs(seed),
                type,
                CultureInfo.InvariantCulture),
        { IsClass: true, IsAbstract: false, IsArray: false } type => Blank(type),
        _ => null,
    };

    // A finalizer must not see an object that was not constructed.
    private static object Blank(Type type)
    {
        var blank = RuntimeHelpers.GetUninitializedObject(type);
        GC.SuppressFinalize(blank);
        return blank;
    }
}
