using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>Keeps <c>Update</c> from writing unchanged values, which may be older than a guarded commit.</summary>
internal sealed class UnchangedColumns
{
    private readonly HashSet<IProperty> _writtenBySql = [];

    /// <summary>Notes the columns that a statement of the context may write without its entities.</summary>
    internal void NoteSql(IModel model, string text) => _writtenBySql.UnionWith(
        from table in model.GetRelationalModel().Tables
        where text.Contains(table.Name, StringComparison.OrdinalIgnoreCase)
        from column in table.Columns
        where text.Contains(column.Name, StringComparison.OrdinalIgnoreCase)
        from mapping in column.PropertyMappings
        select mapping.Property);

    /// <summary>
    /// Returns false if the context's own SQL has changed such a value, because the program may want either one.
    /// </summary>
    internal async Task<bool> OmitAsync(EntityEntry entry, EntitySnapshot stored, CancellationToken? token)
    {
        // A row version protects the row, and programs update it without a change.
        if (entry.Metadata.IsMappedToJson() || entry.Metadata.GetProperties()
            .Any(property => property.IsConcurrencyToken && property.ValueGenerated.HasFlag(ValueGenerated.OnUpdate)))
        {
            return true;
        }

        var members = stored.Values.Keys.Except(stored.Unconfirmed)
            .Where(member => member.AreEqual(entry.ValueOf(member), stored.Values[member]))
            .Select(entry.Member).ToList();
        var unchanged = members.OfType<PropertyEntry>()
            .Concat(members.OfType<ComplexPropertyEntry>().SelectMany(Flatten))
            .Where(property => property.IsModified && IsUnchanged(property)).ToList();
        if (unchanged.FindAll(property => _writtenBySql.Contains(property.Metadata)) is [_, ..] doubtful)
        {
            var row = token is { } end
                ? await entry.GetDatabaseValuesAsync(end).ConfigureAwait(false)
                : entry.GetDatabaseValues();
            if (row is not null && doubtful.Exists(p => !p.Metadata.AreEqual(row[p.Metadata], p.CurrentValue)))
            {
                return false;
            }
        }

        unchanged.ForEach(property => property.IsModified = false);
        members.FindAll(member => member is ComplexCollectionEntry).ForEach(member => member.IsModified = false);
        return true;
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
