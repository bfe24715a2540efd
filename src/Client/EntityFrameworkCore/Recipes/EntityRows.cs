using System.Linq.Expressions;
using System.Runtime.CompilerServices;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>Queries the rows of one entity type, which is not owned, by lists of keys.</summary>
internal abstract class EntityRows
{
    // EF Core compiles a query for each size.
    private static readonly int[] BatchSizes = [1, 8, 64];
    private static readonly ConditionalWeakTable<IEntityType, EntityRows> All = [];

    internal static EntityRows Of(IEntityType type) => All.GetValue(
        type, each => (EntityRows)Activator.CreateInstance(typeof(Typed<>).MakeGenericType(each.ClrType), each)!);

    internal abstract EntityEntry EntryOf(DbContext context, object entity);

    /// <summary>Returns tracking queries, with the model's filters, for the rows that have one of the values.</summary>
    internal abstract IEnumerable<IQueryable<object>> Find(
        DbContext context, IReadOnlyList<IProperty> columns, IEnumerable<KeyValue> values);

    /// <summary>Reads rows by their primary keys, without tracking and without query filters.</summary>
    internal abstract Task<Dictionary<KeyValue, StoredRow>> ReadAsync(
        DbContext context, IEnumerable<KeyValue> keys, CancellationToken token);

    private static MethodCallExpression Member(Expression owner, IPropertyBase member, Type type) =>
        Expression.Call(typeof(EF), nameof(EF.Property), [type], owner, Expression.Constant(member.Name));

    // Providers differ in their support of Contains, and none supports it for composite keys.
    private static Expression AreEqual(Expression entity, IProperty column, object? value)
    {
        Expression<Func<object?>> parameter = () => value;
        var type = Nullable.GetUnderlyingType(column.ClrType) ?? column.ClrType;

        // Other structs may lack an operator.
        return type is { IsValueType: true, IsPrimitive: false, IsEnum: false }
            ? Expression.Call(
                typeof(object), nameof(Equals), [], Member(entity, column, typeof(object)), parameter.Body)
            : Expression.Equal(
                Member(entity, column, column.ClrType), Expression.Convert(parameter.Body, column.ClrType));
    }

    private static IEnumerable<(IProperty Property, Expression Value)> ShadowsOf(IEntityType type, Expression entity) =>
        StoredRow.ColumnsOf(type).Where(property => property.IsShadowProperty())
            .Select(property => (property, (Expression)Expression.Convert(
                Member(entity, property, type.IsOwned() ? OrNull(property.ClrType) : property.ClrType),
                typeof(object))))
            .Concat(type.OwnedNavigations()
                .SelectMany(owned => ShadowsOf(owned.TargetEntityType, Member(entity, owned, owned.ClrType))));

    private static Type OrNull(Type type) =>
        type.IsValueType && Nullable.GetUnderlyingType(type) is null ? typeof(Nullable<>).MakeGenericType(type) : type;

    private sealed class Typed<T>(IEntityType type) : EntityRows
        where T : class
    {
        private static readonly ParameterExpression Entity = Expression.Parameter(typeof(T), "e");

        internal override EntityEntry EntryOf(DbContext context, object entity) => Set(context).Entry((T)entity);

        internal override IEnumerable<IQueryable<object>> Find(
            DbContext context, IReadOnlyList<IProperty> columns, IEnumerable<KeyValue> values) =>
            Filters(columns, values).Select(filter => Set(context).AsTracking().Where(filter));

        internal override async Task<Dictionary<KeyValue, StoredRow>> ReadAsync(
            DbContext context, IEnumerable<KeyValue> keys, CancellationToken token)
        {
            var (key, rows) = (type.FindPrimaryKey()!, new Dictionary<KeyValue, StoredRow>());
            var shadows = ShadowsOf(type, Entity).ToList();
            var columns = Expression.Lambda<Func<T, object?[]>>(
                Expression.NewArrayInit(typeof(object), [.. shadows.Select(each => each.Value), Entity]), Entity);
            foreach (var filter in Filters(key.Properties, keys))
            {
                var query = Set(context).AsNoTracking().IgnoreQueryFilters().IgnoreAutoIncludes().Where(filter);
                foreach (var values in await query.Select(columns).ToListAsync(token).ConfigureAwait(true))
                {
                    var row = new StoredRow(values[^1]!, shadows.Select(s => s.Property).Zip(values).ToDictionary());
                    rows[new(key, [.. key.Properties.Select(property => row.Read(property, row.Copy))])] = row;
                }
            }

            return rows;
        }

        private static IEnumerable<Expression<Func<T, bool>>> Filters(
            IReadOnlyList<IProperty> columns, IEnumerable<KeyValue> values) =>
            from batch in values.Where(value => !value.Parts.Contains(null)).Distinct().ToList().Chunk(BatchSizes[^1])
            let rows = Enumerable.Range(0, BatchSizes.First(size => size >= batch.Length))
                .Select(i => columns.Zip(batch[i % batch.Length].Parts, (column, v) => AreEqual(Entity, column, v))
                    .Aggregate(Expression.AndAlso))
            select Expression.Lambda<Func<T, bool>>(rows.Aggregate(Expression.OrElse), Entity);

        private DbSet<T> Set(DbContext context) => type.HasSharedClrType ? context.Set<T>(type.Name) : context.Set<T>();
    }
}

/// <summary>An untracked copy of an entity with its owned ones, and the values of their shadow properties.</summary>
internal sealed record StoredRow(object Copy, Dictionary<IProperty, object?> Shadows)
{
    /// <summary>Omits the key of the owner.</summary>
    internal static IEnumerable<IProperty> ColumnsOf(IEntityType type) =>
        type.GetProperties().Except(type.FindOwnership()?.Properties ?? []);

    /// <param name="property">A property of the part.</param>
    /// <param name="part">The copy, or one of its owned entities.</param>
    internal object? Read(IProperty property, object part) =>
        property.IsShadowProperty() ? Shadows[property] : property.Read(part);
}
