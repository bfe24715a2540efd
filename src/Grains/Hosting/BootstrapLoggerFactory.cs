using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Hosting;

/// <summary>Creates loggers for code that runs before the host exists. They buffer log entries and forward them once the host's loggers are available. Thread-safe.</summary>
internal sealed class BootstrapLoggerFactory : ILoggerFactory
{
    /// <summary>The maximum number of buffered entries. Usually there are only a few; if there are more, the first ones show the cause.</summary>
    private const int MaxBufferedEntries = 1_000;

    private readonly Lock _gate = new();
    private readonly List<BootstrapLogger> _made = [];
    private readonly List<(BootstrapLogger Logger, Action<ILogger> Write)> _lines = [];
    private ILoggerFactory? _loggers;

    /// <summary>Forwards the buffered entries, and from now on every entry immediately.</summary>
    public void ForwardTo(ILoggerFactory loggers)
    {
        lock (_gate)
        {
            _loggers = loggers;
            _made.ForEach(m => m.Real = loggers.CreateLogger(m.Category));
            _lines.ForEach(line => line.Write(line.Logger.Real!));
            _made.Clear();
            _lines.Clear();
        }
    }

    /// <inheritdoc/>
    public ILogger CreateLogger(string categoryName)
    {
        lock (_gate)
        {
            if (_loggers is not null)
            {
                return _loggers.CreateLogger(categoryName);
            }

            var logger = new BootstrapLogger(this, categoryName);
            _made.Add(logger);
            return logger;
        }
    }

    /// <inheritdoc/>
    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException("add providers to the host's own logger factory");

    /// <inheritdoc/>
    public void Dispose()
    {
        // The host disposes its own loggers.
    }

    private void Keep(BootstrapLogger logger, Action<ILogger> write)
    {
        lock (_gate)
        {
            if (logger.Real is { } real)
            {
                write(real);
            }
            else if (_lines.Count < MaxBufferedEntries)
            {
                _lines.Add((logger, write));
            }
        }
    }

    private sealed class BootstrapLogger(BootstrapLoggerFactory all, string category) : ILogger
    {
        private volatile ILogger? _real;

        public string Category => category;

        /// <summary>The host's logger; null until it exists.</summary>
        public ILogger? Real
        {
            get => _real;
            set => _real = value;
        }

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => Real?.BeginScope(state);

        public bool IsEnabled(LogLevel logLevel) => Real?.IsEnabled(logLevel) ?? true;

        public void Log<TState>(LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            if (Real is { } real)
            {
                real.Log(logLevel, eventId, state, exception, formatter);
            }
            else
            {
                all.Keep(this, logger => logger.Log(logLevel, eventId, state, exception, formatter));
            }
        }
    }
}
