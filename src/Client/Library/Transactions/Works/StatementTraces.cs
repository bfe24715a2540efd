using System.Data.Common;
using System.Diagnostics;

namespace GrainKeeper.Client.Transactions;

/// <summary>What the drivers show about the statements of a work, also if EF Core does not. Thread-safe.</summary>
internal sealed class StatementTraces
{
    private readonly Lock _lock = new();
    private readonly HashSet<IConnectionResource> _changed = [];
    private readonly Dictionary<IConnectionResource, DbCommand?> _announced = [];
    private Exception? _failure;

    /// <summary>Notes the next command of a connection, whose trace may lack its text. Null withdraws it.</summary>
    public void Announce(IConnectionResource connection, DbCommand? command)
    {
        lock (_lock)
        {
            _announced[connection] = command;
        }
    }

    /// <summary>Notes a statement that has ended. One whose text is unknown counts as a <c>SET</c>.</summary>
    /// <param name="statement">Its trace.</param>
    /// <param name="connection">A connection on which it may have run.</param>
    public void Add(Activity statement, IConnectionResource connection)
    {
        var text = (statement.GetTagItem("db.query.text") ?? statement.GetTagItem("db.statement")
            ?? statement.GetTagItem("db.stored_procedure.name")) as string;
        lock (_lock)
        {
            _announced.Remove(connection, out var command);
            text ??= command?.CommandText;
            if (text is null || SettingSearch.Finds(text, connection.Dialect))
            {
                _changed.Add(connection);
            }
        }
    }

    /// <summary>Returns whether a <c>SET</c> has run on a connection since the last call.</summary>
    public bool TakeSetting(IConnectionResource connection)
    {
        lock (_lock)
        {
            return _changed.Remove(connection);
        }
    }

    /// <summary>Notes a failure that <see cref="LockFailures"/> has seen.</summary>
    public void Note(Exception failure) => Interlocked.CompareExchange(ref _failure, failure, null);

    /// <summary>Returns the first lock timeout, deadlock or serialization failure, or null.</summary>
    public Exception? FindFailure() => Volatile.Read(ref _failure);
}
