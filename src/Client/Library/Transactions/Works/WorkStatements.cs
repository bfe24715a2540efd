using System.Data.Common;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Admits the statements of a work, and of the branches within it, only on their enlisted connections. The packages of
/// the drivers report them. Thread-safe.
/// </summary>
/// <remarks>
/// Npgsql's metric reports a statement without its connection. So a statement is refused if it makes the running
/// statements more than the busy enlisted connections. The listeners start with the first work of a process, which may
/// run a statement before it enlists a connection.
/// </remarks>
internal sealed class WorkStatements
{
    private static readonly Lazy<bool> _listeners = new(() =>
    {
        LockFailures.Listen();
        return DriverEnlistment.ListenToStatements();
    });

    private readonly Lock _lock = new();
    private readonly List<TransactionBuilder> _transactions = [];
    private int _running;

    /// <summary>Null until the work runs statements that EF Core does not report, or cannot take back.</summary>
    public StatementTraces? Traces { get; private set; }

    /// <summary>Whether a statement that <see cref="Begin"/> has admitted has not ended.</summary>
    public bool IsBusy => Volatile.Read(ref _running) > 0;

    /// <summary>Starts the drivers' listeners. A work may run a statement before it enlists a connection.</summary>
    public static void Listen() => _ = _listeners.Value;

    /// <summary>Throws unless a statement that begins is on an enlisted connection, and outside of a scope.</summary>
    public static void Require(bool isEnlisted)
    {
        if (!isEnlisted)
        {
            throw AmbientWork.Refuse(
                "a statement on another connection or context",
                "use the work's own connection, or a context that it names in JoinTransaction<T>, RunAsync or "
                + "EnlistAsync. Take the connection of a context only in the work, and do not open it");
        }

        RequireNoScope();
    }

    /// <summary>Throws in a <c>TransactionScope</c>, whose rollback would not undo the statement.</summary>
    public static void RequireNoScope()
    {
        if (System.Transactions.Transaction.Current is not null)
        {
            throw AmbientWork.Refuse("this TransactionScope", "use Database.BeginTransaction, or a savepoint");
        }
    }

    public WorkStatements With(TransactionBuilder transaction)
    {
        lock (_lock)
        {
            _transactions.RemoveAll(other => other == transaction || other.Flow.Ended.IsCompleted);
            _transactions.Add(transaction);
            return this;
        }
    }

    public bool IsEnlisted(DbConnection? connection) =>
        Count<IConnectionResource>(resource => resource.Connection == connection) > 0;

    /// <summary>Counts the enlisted resources of a kind that meet a condition.</summary>
    public int Count<T>(Func<T, bool> holds)
    {
        lock (_lock)
        {
            var count = 0;
            foreach (var transaction in _transactions)
            {
                lock (transaction.Enlisting)
                {
                    count += transaction.Enlisted?.Resources.OfType<T>().Count(holds) ?? 0;
                }
            }

            return count;
        }
    }

    /// <summary>Returns the enlisted resources of a kind that meet a condition.</summary>
    public List<T> FindAll<T>(Predicate<T> holds)
    {
        List<T> all = [];
        lock (_lock)
        {
            foreach (var transaction in _transactions)
            {
                lock (transaction.Enlisting)
                {
                    all.AddRange(transaction.Enlisted?.Resources.OfType<T>() ?? []);
                }
            }
        }

        return all.FindAll(holds);
    }

    /// <summary>Returns the connection with the session that a trace names; all of a kind if it names none.</summary>
    public List<T> FindSession<T>(object? session)
        where T : IConnectionResource => FindAll<T>(each => session is null || each.Session == session.ToString());

    /// <summary>
    /// Admits a statement whose driver has reserved its connection, but does not name it. Each running statement must
    /// occupy one of the enlisted connections.
    /// </summary>
    public void Begin<T>(Func<T, bool> isBusy)
    {
        lock (_lock)
        {
            Require(Count(isBusy) > _running);
            _running++;
        }
    }

    /// <summary>Follows a statement that <see cref="Begin"/> has admitted.</summary>
    public void End()
    {
        lock (_lock)
        {
            _running = Math.Max(0, _running - 1);
        }
    }

    /// <summary>Makes the drivers trace the further statements.</summary>
    public void Trace()
    {
        lock (_lock)
        {
            Traces ??= new();
        }
    }
}
