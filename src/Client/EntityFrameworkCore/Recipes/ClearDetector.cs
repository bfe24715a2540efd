using System.Reflection;
using System.Runtime.CompilerServices;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Detects <c>ChangeTracker.Clear</c>, which raises no event. Until then, a context returns the same entry for an
/// object that it does not track.
/// </summary>
internal sealed class ClearDetector
{
    // No constructor has run for these objects, so they stay alive, and no finalizer runs either.
    private static readonly ConditionalWeakTable<Type, object> Probes = [];

    private static readonly PropertyInfo? InternalEntry =
        typeof(EntityEntry).GetProperty(nameof(InternalEntry), BindingFlags.Instance | BindingFlags.NonPublic);

    private readonly DbContext _context;
    private readonly Func<EntityEntry?> _find = () => null;
    private object? _entry;

    internal ClearDetector(DbContext context)
    {
        _context = context;
        var types = context.Model.GetEntityTypes()
            .Where(type => !type.IsOwned() && !type.IsAbstract() && type.FindPrimaryKey() is not null);
        if (types.FirstOrDefault(type => !type.HasSharedClrType) is { } ordinary)
        {
            var probe = ProbeOf(ordinary.ClrType);
            _find = () => context.Entry(probe);
        }
        else if (types.FirstOrDefault(type => type.ClrType == typeof(Dictionary<string, object>)) is { } bag)
        {
            var probe = new Dictionary<string, object>();
            _find = () => context.Set<Dictionary<string, object>>(bag.Name).Entry(probe);
        }

        Reset();
        if (InternalEntry is null || HasCleared)
        {
            throw new NotSupportedException(
                "RunAsync cannot detect ChangeTracker.Clear in this version of EF Core: upgrade GrainKeeper");
        }
    }

    /// <summary>Whether the context was cleared after <see cref="Reset"/>.</summary>
    internal bool HasCleared => _entry != Entry;

    private object? Entry =>
        TrackedEntities.WithoutDetection(_context, _find) is { } entry ? InternalEntry?.GetValue(entry) : null;

    internal void Reset() => _entry = Entry;

    private static object ProbeOf(Type type)
    {
        lock (Probes)
        {
            return Probes.GetValue(type, RuntimeHelpers.GetUninitializedObject);
        }
    }
}
