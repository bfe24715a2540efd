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

    /// <summary>Observes an object. Has no effect with a version of the driver that lacks its logger.</summary>
    public static void Attach(MySqlTransaction transaction, Action beforeRollback)
    {
        if (_logger?.FieldType == typeof(ILogger) && _logger.GetValue(transaction) is ILogger own)
        {
            _logger.SetValue(transaction, new RollbackObserver(own, beforeRollback));
        }
    }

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
