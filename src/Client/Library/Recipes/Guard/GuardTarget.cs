using System.Data.Common;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Client.Recipes;

/// <summary>The connection through which a program claims a database. A subclass stands for a context.</summary>
internal class GuardTarget(DbConnection connection, string? schema)
{
    private static readonly ConditionalWeakTable<DbConnection, List<Binding>> _bindings = [];

    internal DbConnection Connection => connection;

    internal LockTable Table { get; } =
        LockTable.Of(connection ?? throw new ArgumentNullException(nameof(connection)), schema);

    /// <summary>False after a pool has given the connection object to another user.</summary>
    protected virtual bool IsCurrent => true;

    /// <summary>Returns the unreleased holdings that have claimed a database through a connection.</summary>
    internal static IEnumerable<(Holding Held, LockTable Table)> LocksOf(DbConnection connection, DatabaseAddress at) =>
        from binding in _bindings.TryGetValue(connection, out var all) ? all : []
        where binding.IsActive && binding.IsAt(at)
        select (binding.Held, binding.Target.Table);

    internal virtual Task WhileOpenAsync(Func<Task> work, CancellationToken token) =>
        new DatabaseCalls(token).WhileOpenAsync(connection, work);

    /// <summary>Makes the guarded commits of the open connection check a holding, until its release.</summary>
    internal void Bind(Holding held)
    {
        // The transactions of a wrapper may name the inner connection.
        using var command = connection.CreateCommand();
        var address = DatabaseAddress.Of(connection);
        foreach (var key in new[] { connection, command.Connection ?? connection }.Distinct())
        {
            var all = _bindings.GetOrCreateValue(key);
            all.RemoveAll(old => !old.IsActive || held.Succeeds(old.Held)
                || (old.Held == held && old.Target.Table == Table && old.IsAt(address)));
            all.Add(new(held, this, address));
        }
    }

    private sealed record Binding(Holding Held, GuardTarget Target, DatabaseAddress Address)
    {
        public bool IsActive => !Held.IsReleased && Target.IsCurrent;

        // A failover can change the data source. In SQLite only that names the database.
        public bool IsAt(DatabaseAddress other) => Target.Table switch
        {
            { Dialect: SqlDialect.Sqlite } => Address == other,
            { Dialect: SqlDialect.MySql, Schema: not null } => true,
            _ => Address.Database == other.Database,
        };
    }
}
