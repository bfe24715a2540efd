using System.Reflection;
using System.Transactions;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Keeps all sessions of a scope in their transactions. Npgsql 11 discards the unsent BEGIN of a connection that closes
/// without a statement, and passes its session to the scope's next connection, whose statements would commit one by
/// one. This class prepends the BEGIN again. Thread-safe.
/// </summary>
/// <remarks>
/// Repositories open connections that were not passed, and Npgsql's listeners do not name them. So the sessions come
/// from the enlistments of the transaction.
/// </remarks>
internal sealed class ScopeSessions
{
    private const BindingFlags Internal = BindingFlags.Instance | BindingFlags.NonPublic;

    private static readonly FieldInfo? _shared = typeof(Transaction).GetField("_internalTransaction", Internal);
    private static readonly FieldInfo? _volatiles = _shared?.FieldType.GetField("_phase1Volatiles", Internal);
    private static readonly FieldInfo? _enlistments = _volatiles?.FieldType.GetField("_volatileEnlistments", Internal);
    private static readonly FieldInfo? _manager =
        _enlistments?.FieldType.GetElementType()?.GetField("_twoPhaseNotifications", Internal);

    private static readonly FieldInfo? _session = typeof(NpgsqlConnection).Assembly
        .GetType("Npgsql.VolatileResourceManager")?.GetField("_connector", Internal);

    private static readonly FieldInfo? _command = _session?.FieldType.GetField("_currentCommand", Internal);
    private static readonly PropertyInfo? _connection = _session?.FieldType.GetProperty("Connection", Internal);
    private static readonly PropertyInfo? _state = _session?.FieldType.GetProperty("State", Internal);
    private static readonly object? _copying =
        _state?.PropertyType is { IsEnum: true } type && Enum.TryParse(type, "Copy", out var state) ? state : null;

    private readonly Lock _lock = new();
    private readonly object _transaction;
    private readonly string _begin;

    // The sessions on which a statement has begun. It may be using the buffer, or may have ended the transaction.
    private readonly HashSet<object> _used = [];

    private ScopeSessions(Transaction transaction)
    {
        _transaction = _shared!.GetValue(transaction)!;
        _begin = "BEGIN ISOLATION LEVEL " + transaction.IsolationLevel switch
        {
            IsolationLevel.Serializable => "SERIALIZABLE",
            IsolationLevel.RepeatableRead or IsolationLevel.Snapshot => "REPEATABLE READ",
            IsolationLevel.ReadUncommitted => "READ UNCOMMITTED",
            _ => "READ COMMITTED",
        };
        _used.UnionWith(List().Select(each => each.Session).Where(PrependedStatements.IsIdle));
    }

    /// <summary>Whether the program's version of Npgsql discards a BEGIN.</summary>
    public static bool IsNeeded { get; } = typeof(NpgsqlConnection).Assembly.GetName().Version?.Major >= 11;

    /// <summary>The first hook that does not exist as expected; or null.</summary>
    public static string? MissingHook { get; } =
        _manager is null ? "the enlistments of Transaction"
        : _session is null ? "VolatileResourceManager._connector"
        : _command is null ? "NpgsqlConnector._currentCommand"
        : _connection?.PropertyType != typeof(NpgsqlConnection) ? "NpgsqlConnector.Connection"
        : _copying is null ? "NpgsqlConnector.State"
        : PrependedStatements.MissingHook;

    /// <summary>Returns null unless <see cref="IsNeeded"/>.</summary>
    /// <exception cref="NotSupportedException">A hook is missing.</exception>
    public static ScopeSessions? Of(Transaction transaction)
    {
        RequireHooks(IsNeeded ? MissingHook : null);
        return IsNeeded ? new(transaction) : null;
    }

    /// <summary>Throws if a hook is missing.</summary>
    public static void RequireHooks(string? missing)
    {
        if (missing is not null)
        {
            throw new NotSupportedException(
                $"a scope could commit half, because this Npgsql or .NET {Environment.Version} has changed {missing}: "
                + "use Npgsql 10, or upgrade GrainKeeper");
        }
    }

    /// <summary>Precedes each statement of the scope, which has occupied its session and has written nothing.</summary>
    public void BeforeStatement()
    {
        // The statements of other threads wait here too, so none of them writes before its session is known.
        lock (_lock)
        {
            foreach (var (manager, session) in List())
            {
                // After its enlistment has ended, a session may run the statements of others.
                if (!_used.Contains(session) && IsRunning(session) && _session!.GetValue(manager) == session)
                {
                    BeginIfLost(session);
                    _used.Add(session);
                    ObserveClosing(session);
                }
            }
        }
    }

    /// <summary>Follows the opening of a passed connection, whose statements may have no traces.</summary>
    public void AfterOpening(NpgsqlConnection connection) => OccupyAndBegin(PrependedStatements.SessionOf(connection));

    /// <summary>Precedes the prepare, which would fail for a session without a transaction.</summary>
    public void BeforePreparing()
    {
        foreach (var (_, session) in List())
        {
            OccupyAndBegin(session);
        }
    }

    private static bool IsRunning(object session) =>
        _command!.GetValue(session) is not null || _copying!.Equals(_state!.GetValue(session));

    private IEnumerable<(object Manager, object Session)> List()
    {
        foreach (var enlistment in (object?[]?)_enlistments!.GetValue(_volatiles!.GetValue(_transaction)) ?? [])
        {
            if (enlistment is not null && _manager!.GetValue(enlistment) is { } manager
                && manager.GetType() == _session!.DeclaringType && _session.GetValue(manager) is { } session)
            {
                yield return (manager, session);
            }
        }
    }

    // A command may send nothing, such as a prepared one with SchemaOnly. The closing then still discards the BEGIN.
    private void ObserveClosing(object session)
    {
        var connection = (NpgsqlConnection?)_connection!.GetValue(session);
        connection?.StateChange += Observe;

        void Observe(object sender, System.Data.StateChangeEventArgs change)
        {
            if (change.CurrentState == System.Data.ConnectionState.Closed)
            {
                connection.StateChange -= Observe;
                lock (_lock)
                {
                    _ = PrependedStatements.IsPending(session) && _used.Remove(session);
                }
            }
        }
    }

    private void OccupyAndBegin(object? session)
    {
        try
        {
            using var occupied = session is null ? null : PrependedStatements.Occupy(session);
            lock (_lock)
            {
                BeginIfLost(session);
            }
        }
        catch (Exception e) when (e is InvalidOperationException or NpgsqlException)
        {
            // The session is broken or busy, which its next use reports.
            return;
        }
    }

    // A keepalive or Prepare makes such a session idle. So does the program's own COMMIT, which must abort the scope.
    private void BeginIfLost(object? session)
    {
        if (session is not null && (PrependedStatements.HasLostBegin(session)
            || (PrependedStatements.IsIdle(session) && !_used.Contains(session) && ScopeGuard.SeesMetrics)))
        {
            PrependedStatements.Begin(session, _begin);
        }
    }
}
