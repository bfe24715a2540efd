using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using GrainKeeper.Common.Values;

namespace GrainKeeper.Common.Transactions;

/// <summary>
/// Selects the parts of a typed participant's operation or state that must survive their serializer. Private fields
/// count, because the grain's code can use them through methods.
/// </summary>
[RequiresUnreferencedCode(ValueShape.UsesReflection)]
internal static class ParticipantShapes
{
    /// <summary>Returns the shapes of types. Keep the function: it has a cache.</summary>
    /// <param name="isExempt">Whether the program omits a field or property on purpose.</param>
    /// <param name="isConverted">Whether a converter stores a type, and is trusted with its private fields.</param>
    public static Func<Type, ValueShape> Create(Func<MemberInfo, bool> isExempt, Func<Type, bool> isConverted)
    {
        var byFields = ValueShape.ByFields(_ => true);
        return ValueShape.Cached(type =>
        {
            if (type.IsEnum || ValueShape.IsOfLibrary(type))
            {
                return byFields(type);
            }

            List<ValueMember> members = [];
            foreach (var field in ValueShape.FieldsOf(type))
            {
                var property = ValueShape.PropertyOf(field) ?? Array.Find(
                    field.DeclaringType!.GetProperties(ValueShape.Declared),
                    p => p.Name.Equals(field.Name.TrimStart('_'), StringComparison.OrdinalIgnoreCase)
                        && p.CanRead && p.CanWrite && p.GetIndexParameters() is []);
                if (isExempt(field) || (property is not null && isExempt(property)))
                {
                    continue;
                }

                if (property?.GetMethod?.IsDefined(typeof(CompilerGeneratedAttribute)) == false)
                {
                    // A getter may replace the value of its field, such as null by an empty list.
                    members.Add(new(property.Name, property.GetValue, (original, copy) => original == copy
                        || (field.GetValue(original) is var value && field.GetValue(copy) is var other
                            && value != other && !(field.FieldType.IsPrimitive && value!.Equals(other)))));
                }
                else if (field.IsPublic || property is not null || !isConverted(type))
                {
                    members.Add(ValueShape.MemberOf(field));
                }
            }

            return new([.. members], byFields(type).HasItems);
        });
    }
}
