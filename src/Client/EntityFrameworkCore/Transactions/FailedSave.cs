using System.Runtime.CompilerServices;
using GrainKeeper.Client.Recipes;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The changes of a context's last save that its database has rejected in a work, as for a duplicate key. EF Core keeps
/// them, but the program knows that they are not stored.
/// </summary>
internal sealed class FailedSave
{
    private static readonly ConditionalWeakTable<DbContext, FailedSave> _last = [];

    // Stands for the work, and for those around and within it.
    private readonly WorkStatements? _works;

    // An owned object can have several entries, of different types.
    private readonly ILookup<object, Change> _changes;

    private FailedSave(DbContext context) => (_works, _changes) = (
        AmbientWork.Current?.Statements,
        ChangesOf(context).ToLookup(each => each.Entity, each => new Change(each), EntityMembers.Identity));

    /// <summary>Whether the database would reject the same changes again.</summary>
    public static bool IsRejection(Exception failure) => failure is DbUpdateException && !EnlistedRun.CanPass(failure);

    /// <summary>Handles <see cref="DbContext.SaveChangesFailed"/>.</summary>
    public static void Note(object? sender, SaveChangesFailedEventArgs failed) =>
        Note((DbContext)sender!, failed.Exception);

    /// <summary>Follows a failed save.</summary>
    public static void Note(DbContext context, Exception failure)
    {
        if (IsRejection(failure))
        {
            _last.AddOrUpdate(context, new(context));
        }
    }

    /// <summary>Returns the failed save of the caller's work if a context has exactly its changes; or null.</summary>
    public static FailedSave? FindPending(DbContext context) =>
        _last.TryGetValue(context, out var last) && last._works == AmbientWork.Current?.Statements
        && ChangesOf(context) is var changes && changes.Count == last._changes.Sum(same => same.Count())
        && changes.TrueForAll(last.Contains)
            ? last
            : null;

    /// <summary>Handles <see cref="DbContext.SavingChanges"/> after the work, whose part would commit alone.</summary>
    public void RefuseRepetition(object? sender, SavingChangesEventArgs saving)
    {
        if (!AmbientWork.IsRunning && sender is DbContext context
            && ChangesOf(context).Exists(each => _changes.Contains(each.Entity)))
        {
            throw new InvalidOperationException(
                $"{context.GetType().Name} still has the changes of a save that has failed in a work, and this save "
                + "would commit them alone: call ChangeTracker.Clear() after that failure");
        }
    }

    private static List<EntityEntry> ChangesOf(DbContext context) =>
        [.. context.ChangeTracker.Entries().Where(each => each.State != EntityState.Unchanged)];

    private bool Contains(EntityEntry entry) => _changes[entry.Entity].Any(new Change(entry).IsLike);

    private sealed class Change(EntityEntry entry)
    {
        private readonly EntityState _state = entry.State;
        private readonly EntitySnapshot _current = new(entry);

        // A program resolves a conflict by replacing these.
        private readonly List<(PropertyEntry Token, object? Original)> _tokens =
        [
            .. from each in entry.Properties
               where each.Metadata.IsConcurrencyToken
               select (each, each.Metadata.Copy(each.OriginalValue)),
        ];

        public bool IsLike(Change other) => (_state, _current.Type) == (other._state, other._current.Type)
            && _current.Values.All(each => each.Key.AreEqual(each.Value, other._current.Values[each.Key]))
            && _tokens.Zip(other._tokens, (a, b) => a.Token.Metadata.AreEqual(a.Original, b.Original)).All(x => x);
    }
}
