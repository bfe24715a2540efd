using System.Collections.Concurrent;
using System.Globalization;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Process.Tests.Harness;

/// <summary>Records the last log lines of the servers, the clients and the test with their times, to diagnose unexpected results.</summary>
internal sealed class DiagnosticJournal
{
    private const int MaxLines = 50_000;
    private readonly ConcurrentQueue<(DateTime At, string Source, string Line)> _lines = new();

    public void Add(string source, string line)
    {
        _lines.Enqueue((DateTime.UtcNow, source, line));
        if (_lines.Count > MaxLines)
        {
            _lines.TryDequeue(out _);
        }
    }

    public string Between(DateTime from, DateTime to) => string.Join(
        Environment.NewLine,
        _lines.Where(l => l.At >= from && l.At <= to).Select(l => string.Create(CultureInfo.InvariantCulture, $"{l.At:HH:mm:ss.fff} {l.Source}: {l.Line}")));

    /// <summary>Creates a logger for a client that writes to this journal.</summary>
    public ILogger LoggerOf(string source) => new Log(this, source);

    private sealed class Log(DiagnosticJournal diagnosticJournal, string source) : ILogger
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        void ILogger.Log<TState>(LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter) =>
            diagnosticJournal.Add(source, formatter(state, exception));
    }
}
