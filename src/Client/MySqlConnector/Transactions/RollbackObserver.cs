using System.Reflection;
using Microsoft.Extensions.Logging;
using MySqlConnector;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Reports that MySqlConnector is about to send <c>ROLLBACK</c> for a transaction object: the program rolls it back,
/// disposes of it, or closes its connection. A reset of the session rolls back too. The classes are sealed and have no
/// events for these steps, but they log them.
/// </summary>
internal sealed class RollbackObserver(ILogger original, string step, Action beforeRollback) : ILogger
{
    private const string RollingBack = "RollingBackTransaction";
    private const string Resetting = "ResettingConnection";
    private static readonly FieldInfo? _logger = LoggerOf(typeof(MySqlTransaction));
    private static readonly FieldInfo? _connectionLogger = LoggerOf(typeof(MySqlConnection));
    private static readonly bool _hasEvents = IsLogged(RollingBack) && IsLogged(Resetting);

    private ILogger Original => original;

    /// <exception cref="NotSupportedException">This version of the driver lacks the logger or the event.</exception>
    public static void RequireSupport() =>
        RequireSupport(_logger is not null && _connectionLogger is not null, _hasEvents);

    /// <inheritdoc cref="RequireSupport()"/>
    public static void RequireSupport(bool hasLogger, bool logsRollback)
    {
        if (!hasLogger || !logsRollback)
        {
            throw new NotSupportedException(
                "with this version of MySqlConnector, GrainKeeper cannot notice a rollback or a reset: use "
                + "MySqlConnector 2.6, or upgrade GrainKeeper");
        }
    }

    /// <summary>Observes an object. Call <see cref="RequireSupport()"/> first.</summary>
    public static void Attach(MySqlTransaction transaction, Action beforeRollback) =>
        Attach(_logger!, transaction, RollingBack, beforeRollback);

    /// <summary>Observes <c>ResetConnectionAsync</c>, in the place of the connection's earlier observer.</summary>
    public static void Attach(MySqlConnection connection, Action beforeReset) =>
        Attach(_connectionLogger!, connection, Resetting, beforeReset);

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => original.BeginScope(state);

    public bool IsEnabled(LogLevel logLevel) => true;

    public void Log<TState>(
        LogLevel logLevel,
        EventId eventId,
        TState state,
        Exception? exception,
        Func<TState, Exception?, string> formatter)
    {
        if (original.IsEnabled(logLevel))
        {
            original.Log(logLevel, eventId, state, exception, formatter);
        }

        if (eventId.Name == step)
        {
            beforeRollback();
        }
    }

    private static FieldInfo? LoggerOf(Type type) =>
        type.GetField("m_logger", BindingFlags.Instance | BindingFlags.NonPublic) is { } field
        && field.FieldType == typeof(ILogger) ? field : null;

    // An event has the name of the method that logs it.
    private static bool IsLogged(string step) => Type.GetType("MySqlConnector.Logging.Log, MySqlConnector")
        ?.GetMethod(step, BindingFlags.Static | BindingFlags.Public | BindingFlags.NonPublic) is not null;

    private static void Attach(FieldInfo field, object owner, string step, Action before)
    {
        var logger = (ILogger)field.GetValue(owner)!;
        field.SetValue(owner, new RollbackObserver((logger as RollbackObserver)?.Original ?? logger, step, before));
    }
}
