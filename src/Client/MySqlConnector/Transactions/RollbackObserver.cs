using System.Reflection;
using Microsoft.Extensions.Logging;
using MySqlConnector;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Reports that MySqlConnector is about to send <c>ROLLBACK</c> for a transaction object: the program rolls it back,
/// disposes of it, or closes its connection. The class is sealed and has no event, but it logs this step.
/// </summary>
internal sealed class RollbackObserver(ILogger original, Action beforeRollback) : ILogger
{
    private const string RollingBack = "RollingBackTransaction";
    private static readonly FieldInfo? _logger =
        typeof(MySqlTransaction).GetField("m_logger", BindingFlags.Instance | BindingFlags.NonPublic);

    // An event has the name of the method that logs it.
    private static readonly MethodInfo? _event = Type.GetType("MySqlConnector.Logging.Log, MySqlConnector")
        ?.GetMethod(RollingBack, BindingFlags.Static | BindingFlags.Public | BindingFlags.NonPublic);

    /// <exception cref="NotSupportedException">This version of the driver lacks the logger or the event.</exception>
    public static void RequireSupport() => RequireSupport(_logger?.FieldType == typeof(ILogger), _event is not null);

    /// <inheritdoc cref="RequireSupport()"/>
    public static void RequireSupport(bool hasLogger, bool logsRollback)
    {
        if (!hasLogger || !logsRollback)
        {
            throw new NotSupportedException(
                "with this version of MySqlConnector, GrainKeeper cannot notice the rollback of a MySqlTransaction: "
                + "use MySqlConnector 2.6, upgrade GrainKeeper, or call EnlistAsync");
        }
    }

    /// <summary>Observes an object. Call <see cref="RequireSupport()"/> first.</summary>
    public static void Attach(MySqlTransaction transaction, Action beforeRollback) =>
        _logger!.SetValue(transaction, new RollbackObserver((ILogger)_logger.GetValue(transaction)!, beforeRollback));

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

        if (eventId.Name == RollingBack)
        {
            beforeRollback();
        }
    }
}
