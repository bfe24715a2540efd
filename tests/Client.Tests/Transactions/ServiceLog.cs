using System.Collections.Concurrent;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Collects the messages of a host, each with that of its exception.</summary>
internal sealed class ServiceLog : ILoggerProvider, ILogger
{
    private readonly ConcurrentQueue<string> _lines = new();

    public int Count(string part) => _lines.Count(line => line.Contains(part, StringComparison.Ordinal));

    public ILogger CreateLogger(string categoryName) => this;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => true;

    public void Log<TState>(
        LogLevel logLevel,
        EventId eventId,
        TState state,
        Exception? exception,
        Func<TState, Exception?, string> formatter) =>
        _lines.Enqueue($"{formatter(state, exception)}: {exception?.Message}");

    public void Dispose()
    {
    }
}
