using System.Data;
using System.Reflection;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The statements that Npgsql sends before the next command of a session, as it does with its own BEGIN and SAVEPOINT.
/// It discards them when the connection closes. This needs six of its internals, without which each statement takes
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
    private static readonly PropertyInfo? _buffer = FindProperty("WriteBuffer");
    private static readonly MethodInfo? _unsent = _buffer?.PropertyType.GetMethod("GetContents", Internal, []);

    // Npgsql 11 has added a timeout.
    private static readonly MethodInfo? _occupy = FindOccupy(typeof(CancellationToken), typeof(bool))
        ?? FindOccupy(typeof(CancellationToken), typeof(bool), typeof(TimeSpan?));

    private static readonly object?[] _occupyArguments = _occupy?.GetParameters().Length == 2
        ? [CancellationToken.None, true]
        : [CancellationToken.None, true, null];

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
        : _unsent?.ReturnType != typeof(byte[]) ? "NpgsqlWriteBuffer.GetContents"
        : null;

    public bool IsEmpty => ResponsesOf(_session) == 0;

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

    /// <summary>Returns the session of an open connection, for the following methods. They need all hooks.</summary>
    public static object? SessionOf(NpgsqlConnection connection) => _connector!.GetValue(connection);

    /// <summary>Whether the server has reported that a session has no transaction, and none was begun since.</summary>
    public static bool IsIdle(object session) => _idle!.Equals(_status!.GetValue(session));

    /// <summary>Whether the server has not yet answered the BEGIN of a session.</summary>
    public static bool IsPending(object session) => _pending!.Equals(_status!.GetValue(session));

    /// <summary>Whether Npgsql has discarded the BEGIN of an occupied session that has sent nothing since.</summary>
    public static bool HasLostBegin(object session) => IsPending(session)
        && ((byte[])Call(_unsent!, _buffer!.GetValue(session)!)).AsSpan().IndexOf("BEGIN"u8) < 0;

    /// <summary>Prepends a BEGIN in an occupied session that waits for no response.</summary>
    public static void Begin(object session, string begin)
    {
        if (TryWrite(session, begin))
        {
            _status!.SetValue(session, _pending);
        }
    }

    /// <summary>Excludes statements and keepalives, which would use the same buffer.</summary>
    public static IDisposable Occupy(object session) => (IDisposable)Call(_occupy!, session, _occupyArguments);

    /// <inheritdoc cref="IConnectionResource.TryPrepend"/>
    public bool TryAdd(string statements)
    {
        using var occupied = Occupy(_session);
        return TryWrite(_session, statements);
    }

    /// <summary>
    /// Prepends a BEGIN if the server has reported the end of the transaction. The caller occupies the connection, and
    /// its last statement is the only one that can end the transaction, so no response is outstanding then.
    /// </summary>
    public void BeginIfIdle(string begin)
    {
        if (_connection.State == ConnectionState.Open && IsIdle(_session))
        {
            Begin(_session, begin);
        }
    }

    /// <summary>Like <see cref="BeginIfIdle"/>, for a caller that does not occupy the connection.</summary>
    public void OccupyAndBeginIfIdle(string begin)
    {
        if (_connection.FullState == ConnectionState.Open && IsIdle(_session))
        {
            using var occupied = Occupy(_session);
            BeginIfIdle(begin);
        }
    }

    private static PropertyInfo? FindProperty(string name) =>
        _connector?.PropertyType.GetProperty(name, Internal) is { CanRead: true, CanWrite: true } found ? found : null;

    private static object? FindStatus(string name) =>
        _status?.PropertyType is { IsEnum: true } type && Enum.TryParse(type, name, out var status) ? status : null;

    private static MethodInfo? FindOccupy(params Type[] parameters) =>
        _connector?.PropertyType.GetMethod("StartUserAction", Internal, parameters);

    private static int ResponsesOf(object session) => (int)_responses!.GetValue(session)!;

    private static bool TryWrite(object session, string statements)
    {
        // Each statement completes, and then the server is ready.
        var responses = ResponsesOf(session) + statements.AsSpan().Count(';') + 2;
        if (responses > MaxResponses)
        {
            return false;
        }

        ((Task)Call(_write!, session, statements, false, CancellationToken.None)).GetAwaiter().GetResult();
        _responses!.SetValue(session, responses);
        return true;
    }

    private static object Call(MethodInfo method, object target, params object?[] arguments) =>
        method.Invoke(target, BindingFlags.DoNotWrapExceptions, null, arguments, null)!;
}
