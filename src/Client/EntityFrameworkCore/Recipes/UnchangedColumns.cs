using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Keeps <c>Update</c> from writing the unchanged values of related entities. Without the guard these would be tracked,
/// and it would skip them.
/// </summary>
internal static class UnchangedColumns
{
    internal static void Omit(EntityEntry entry, EntitySnapshot stored)
    {
        // A row version protects the row, and programs update it without a change.
        if (entry.Metadata.IsMappedToJson() || entry.Metadata.GetProperties()
            .Any(property => property.IsConcurrencyToken && property.ValueGenerated.HasFlag(ValueGenerated.OnUpdate)))
        {
            return;
        }

        var members = stored.Values.Keys
            .Where(member => member.AreEqual(entry.ValueOf(member), stored.Values[member]))
            .Select(entry.Member).ToList();
        var unchanged = members.OfType<PropertyEntry>()
            .Concat(members.OfType<ComplexPropertyEntry>().SelectMany(Flatten))
            .Where(property => property.IsModified && IsUnchanged(property)).ToList();
        unchanged.ForEach(property => property.IsModified = false);
        members.FindAll(member => member is ComplexCollectionEntry).ForEach(member => member.IsModified = false);
    }

    private static IEnumerable<PropertyEntry> Flatten(ComplexPropertyEntry complex) =>
        complex.Properties.Concat(complex.ComplexProperties.SelectMany(Flatten));

    // Programs call Update for changes inside of objects, which a comparer may not see.
    private static bool IsUnchanged(PropertyEntry property) =>
        !property.Metadata.IsConcurrencyToken && property.Metadata.HasOriginal()
        && (property.CurrentValue is null or string or ValueType
            ? Equals(property.CurrentValue, property.OriginalValue)
            : property.Metadata.IsPrimitiveCollection
                && property.Metadata.AreEqual(property.CurrentValue, property.OriginalValue));
}
