using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Logs on the caller's thread, and never throws. A provider may fail, as at a shutdown, and that must not interrupt
/// a commit.
/// </summary>
/// <param name="logger">The program's logger.</param>
internal sealed class GuardedLogger(ILogger logger) : ILogger
{
    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => true;

    public void Log<TState>(
        LogLevel logLevel,
        EventId eventId,
        TState state,
        Exception? exception,
        Func<TState, Exception?, string> formatter)
    {
        try
        {
            logger.Log(logLevel, eventId, state, exception, formatter);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // There is no other place to report it.
            return;
        }
    }
}
