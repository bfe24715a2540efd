using System.Data;
using System.Reflection;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The statements that Npgsql sends before the next command of a session, as it does with its own BEGIN and SAVEPOINT.
/// It discards them when the connection closes. This needs five of its internals, without which each statement takes
/// its own round trip. Like the connection, it is not thread-safe.
/// </summary>
/// <remarks>
/// So a branch takes round trips only for its begin, its statements, its prepare and its commit, and an open branch for
/// the check of each call that has used the connection. An error of a prepended statement breaks the connection, so
/// none is prepended in a failed or ended transaction. The release of a context's savepoint is not prepended after
/// GetDbConnection() or the program's own SQL, which may have ended the savepoint.
/// </remarks>
internal sealed class PrependedStatements
{
    // They must fit into the smallest write buffer, because nothing reads their responses before the next command.
    private const int MaxResponses = 32;
    private const BindingFlags Internal = BindingFlags.Instance | BindingFlags.NonPublic;

    private static readonly PropertyInfo? _connector = typeof(NpgsqlConnection).GetProperty("Connector", Internal);
    private static readonly PropertyInfo? _responses = FindProperty("PendingPrependedResponses");
    private static readonly PropertyInfo? _status = FindProperty("TransactionStatus");
    private static readonly object? _idle = FindStatus("Idle");
    private static readonly object? _pending = FindStatus("Pending");
    private static readonly object? _running = FindStatus("InTransactionBlock");
    private static readonly MethodInfo? _occupy =
        _connector?.PropertyType.GetMethod("StartUserAction", Internal, [typeof(CancellationToken), typeof(bool)]);

    private static readonly MethodInfo? _write = _connector?.PropertyType
        .GetMethod("WriteQuery", Internal, [typeof(string), typeof(bool), typeof(CancellationToken)]);

    private static int _hasWarned;
    private readonly NpgsqlConnection _connection;
    private readonly object _session;

    private PrependedStatements(NpgsqlConnection connection, object session) =>
        (_connection, _session) = (connection, session);

    /// <summary>The first hook that does not exist as expected; or null.</summary>
    public static string? MissingHook { get; } =
        _connector is null ? "NpgsqlConnection.Connector"
        : _responses?.PropertyType != typeof(int) ? "NpgsqlConnector.PendingPrependedResponses"
        : _idle is null || _pending is null || _running is null ? "NpgsqlConnector.TransactionStatus"
        : _occupy?.ReturnType.IsAssignableTo(typeof(IDisposable)) != true ? "NpgsqlConnector.StartUserAction"
        : _write?.ReturnType != typeof(Task) ? "NpgsqlConnector.WriteQuery"
        : null;

    public bool IsEmpty => Responses == 0;

    private int Responses
    {
        get => (int)_responses!.GetValue(_session)!;
        set => _responses!.SetValue(_session, value);
    }

    /// <summary>Logs a missing hook, at the first call with a logger.</summary>
    public static void WarnOnce(ILogger? logger)
    {
        if (MissingHook is not null && logger is not null && Interlocked.Exchange(ref _hasWarned, 1) == 0)
        {
            logger.LogWarning(
                "Transactions need more round trips, because Npgsql has changed {Hook}: upgrade GrainKeeper",
                MissingHook);
        }
    }

    /// <summary>Returns null unless the connection is free, and in a transaction that has not failed.</summary>
    public static PrependedStatements? InTransaction(NpgsqlConnection connection) =>
        MissingHook is null && connection.FullState == ConnectionState.Open
        && !connection.ConnectionString.Contains("Multiplexing", StringComparison.OrdinalIgnoreCase)
        && _connector!.GetValue(connection) is { } session && _running!.Equals(_status!.GetValue(session))
            ? new(connection, session)
            : null;

    /// <inheritdoc cref="IConnectionResource.TryPrepend"/>
    public bool TryAdd(string statements)
    {
        using var occupied = Occupy();
        return TryWrite(statements);
    }

    /// <summary>
    /// Prepends a BEGIN if the server has reported the end of the transaction. The caller occupies the connection, and
    /// its last statement is the only one that can end the transaction, so no response is outstanding then.
    /// </summary>
    public void BeginIfIdle(string begin)
    {
        if (_connection.State == ConnectionState.Open && _idle!.Equals(_status!.GetValue(_session)) && TryWrite(begin))
        {
            _status.SetValue(_session, _pending);
        }
    }

    /// <summary>Like <see cref="BeginIfIdle"/>, for a caller that does not occupy the connection.</summary>
    public void OccupyAndBeginIfIdle(string begin)
    {
        if (_connection.FullState == ConnectionState.Open && _idle!.Equals(_status!.GetValue(_session)))
        {
            using var occupied = Occupy();
            BeginIfIdle(begin);
        }
    }

    private static PropertyInfo? FindProperty(string name) =>
        _connector?.PropertyType.GetProperty(name, Internal) is { CanRead: true, CanWrite: true } found ? found : null;

    private static object? FindStatus(string name) =>
        _status?.PropertyType is { IsEnum: true } type && Enum.TryParse(type, name, out var status) ? status : null;

    // A keepalive would use the same buffer.
    private IDisposable Occupy() => (IDisposable)Call(_occupy!, CancellationToken.None, true);

    private bool TryWrite(string statements)
    {
        // Each statement completes, and then the server is ready.
        var responses = Responses + statements.AsSpan().Count(';') + 2;
        if (responses > MaxResponses)
        {
            return false;
        }

        ((Task)Call(_write!, statements, false, CancellationToken.None)).GetAwaiter().GetResult();
        Responses = responses;
        return true;
    }

    private object Call(MethodInfo method, params object[] arguments) =>
        method.Invoke(_session, BindingFlags.DoNotWrapExceptions, null, arguments, null)!;
}
