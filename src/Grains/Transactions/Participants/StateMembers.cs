using System.Reflection;
using System.Runtime.CompilerServices;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Common.Values;

namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>Finds members of a state that Orleans' serializer drops silently.</summary>
internal static class StateMembers
{
    private const BindingFlags Declared =
        BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    /// <summary>The parts that each vote compares. That also finds losses in subclasses of declared types.</summary>
    public static Func<Type, ValueShape> Shapes { get; } = ParticipantShapes.Create(
        isExempt: _ => false, isConverted: type => !type.IsDefined(typeof(GenerateSerializerAttribute), false));

    /// <summary>Returns the first such member of a type or of its parts, with the remedy; otherwise null.</summary>
    public static string? FindLoss(Type type, HashSet<Type> seen)
    {
        if (!seen.Add(type))
        {
            return null;
        }

        List<Type> parts = type.GetElementType() is { } element ? [element] : [.. type.GenericTypeArguments];
        var owner = type.IsDefined(typeof(GenerateSerializerAttribute), inherit: false) ? type : null;
        for (; owner is not null && !IsOfLibrary(owner); owner = owner.BaseType)
        {
            foreach (var field in owner.GetFields(Declared).Where(f => !f.IsDefined(typeof(NonSerializedAttribute))))
            {
                if (FindLoss(type, owner, field) is { } loss)
                {
                    return loss;
                }

                parts.Add(field.FieldType);
            }
        }

        return parts.Select(part => FindLoss(part, seen)).FirstOrDefault(loss => loss is not null);
    }

    private static bool IsOfLibrary(Type type) => type.Namespace?.Split('.')[0] is "System" or "Orleans";

    private static string? FindLoss(Type type, Type owner, FieldInfo field)
    {
        // A field belongs to the property of the same name: <Total>k__BackingField, or _total.
        var name = field.Name.Split('>')[0].TrimStart('<', '_');
        var property = Array.Find(owner.GetProperties(Declared), p => IsNamed(p.Name));
        Attribute[] marks = [.. field.GetCustomAttributes(), .. property?.GetCustomAttributes() ?? []];
        var isParameter = type.GetConstructors().SelectMany(c => c.GetParameters()).Any(p => IsNamed(p.Name));
        var isRecord = owner.GetMethod("PrintMembers", Declared)?.IsDefined(typeof(CompilerGeneratedAttribute)) == true;
        if (owner.GetCustomAttribute<GenerateSerializerAttribute>(inherit: false) is not { } generator
            || (generator.GenerateFieldIds == GenerateFieldIds.None
                && !(isRecord && isParameter) && !marks.OfType<IdAttribute>().Any()))
        {
            return $"{owner.Name}.{name} is not stored. Add [Id] to it and [GenerateSerializer] to its class, or mark "
                + "it [field: NonSerialized]";
        }

        return null;

        bool IsNamed(string? other) => name.Equals(other, StringComparison.OrdinalIgnoreCase);
    }
}
