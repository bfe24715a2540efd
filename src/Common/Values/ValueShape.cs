using System.Collections;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Common.Values;

/// <summary>A part of a value.</summary>
/// <param name="Name">Its name in messages.</param>
/// <param name="Get">Reads it from its owner.</param>
/// <param name="When">Whether to compare it in an original owner and its copy; null for always.</param>
internal sealed record ValueMember(string Name, Func<object, object?> Get, Func<object, object, bool>? When = null);

/// <summary>The parts of a type that <see cref="ValueComparison"/> visits.</summary>
/// <param name="members">Its members.</param>
/// <param name="hasItems">Whether it is an <see cref="IEnumerable"/> whose items count too.</param>
internal sealed class ValueShape(ValueMember[] members, bool hasItems = false)
{
    /// <summary>Why trimmed programs get a warning.</summary>
    public const string UsesReflection = "Trimming removes fields from reflection.";

    /// <summary>The instance members that a type itself declares.</summary>
    public const BindingFlags Declared =
        BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    /// <summary>A value without parts, which is compared as a whole.</summary>
    public static ValueShape Scalar { get; } = new([]);

    /// <summary>A value that equals any other, whether it is the original or the copy.</summary>
    public static ValueShape Ignored { get; } = new([]);

    /// <summary>The members.</summary>
    public ValueMember[] Members => members;

    /// <summary>Whether its items count.</summary>
    public bool HasItems => hasItems;

    /// <summary>Describes types by their <see cref="FieldsOf"/>. Keep the function: it has a cache.</summary>
    [RequiresUnreferencedCode(UsesReflection)]
    public static Func<Type, ValueShape> ByFields(Func<FieldInfo, bool> include) => Cached(type =>
    {
        var generic = type.IsGenericType ? type.GetGenericTypeDefinition() : null;
        if (generic == typeof(Memory<>) || generic == typeof(ReadOnlyMemory<>))
        {
            var toArray = type.GetMethod(nameof(Memory<>.ToArray))!;
            return new([new(nameof(Memory<>.Span), memory => toArray.Invoke(memory, null))]);
        }

        var library = type;
        while (!IsOfLibrary(library))
        {
            library = library.BaseType!;
        }

        var hasItems = type != typeof(string) && library.IsAssignableTo(typeof(IEnumerable));
        if (type.IsEnum || (type == library && !hasItems))
        {
            var isWrapper = type.IsAssignableTo(typeof(ITuple)) || (type.IsValueType && generic is not null);
            return isWrapper && !type.IsEnum ? new([.. type.GetFields(Declared).Select(MemberOf)]) : Scalar;
        }

        return new([.. FieldsOf(type).Where(include).Select(MemberOf)], hasItems);
    });

    /// <summary>Remembers the results of a function. Thread-safe.</summary>
    public static Func<Type, ValueShape> Cached(Func<Type, ValueShape> describe)
    {
        var known = new ConditionalWeakTable<Type, ValueShape>();
        return type => known.GetOrAdd(type, describe);
    }

    /// <summary>Returns the fields with data that a program declares in a type and its base classes.</summary>
    [RequiresUnreferencedCode(UsesReflection)]
    public static IEnumerable<FieldInfo> FieldsOf(Type? type) => type is null || IsOfLibrary(type)
        ? []
        : type.GetFields(Declared).Where(HasData).Concat(FieldsOf(type.BaseType));

    /// <summary>Returns the property for which the compiler has generated a field; otherwise null.</summary>
    [RequiresUnreferencedCode(UsesReflection)]
    public static PropertyInfo? PropertyOf(FieldInfo field) =>
        NameOf(field) is var name && name != field.Name ? field.DeclaringType!.GetProperty(name, Declared) : null;

    /// <summary>Returns a field's name, or that of the property or parameter for which it was generated.</summary>
    public static string NameOf(FieldInfo field) => field.Name switch
    {
        ['<', .. var csharp] => csharp.Split('>')[0].TrimStart('<'),
        [.. var fsharp, '@'] => fsharp,
        ['_', .. var visualBasic] when field.IsDefined(typeof(CompilerGeneratedAttribute)) => visualBasic,
        var declared => declared,
    };

    /// <summary>Describes a field.</summary>
    public static ValueMember MemberOf(FieldInfo field) => new(NameOf(field), field.GetValue);

    /// <summary>Whether a type belongs to .NET or Orleans, whose private fields include caches and versions.</summary>
    public static bool IsOfLibrary(Type type) => type.IsArray
        || type.Name.StartsWith("<>z__", StringComparison.Ordinal) // the result of a collection expression
        || (type.Namespace?.Split('.')[0] is "System" or "Orleans" or "Microsoft"
            && type.Assembly.GetCustomAttribute<AssemblyCompanyAttribute>()?.Company
                .StartsWith("Microsoft", StringComparison.Ordinal) != false)
        || type.Namespace?.StartsWith("OrleansCodeGen", StringComparison.Ordinal) == true;

    private static bool HasData(FieldInfo field) => !field.IsDefined(typeof(NonSerializedAttribute))
        && !field.FieldType.IsAssignableTo(typeof(Delegate))
        && field.FieldType != typeof(Lock)
        && !(field.FieldType.IsGenericType && field.FieldType.GetGenericTypeDefinition() == typeof(Lazy<>));
}
