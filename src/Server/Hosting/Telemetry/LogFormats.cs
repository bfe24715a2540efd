using System.Buffers;
using System.Globalization;
using GrainKeeper.Grains.Replica;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Logging.Console;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// The log formats. The default is the server's own format; <c>Logging:Console:FormatterName</c> selects one of the framework's formats.
/// </summary>
internal static class LogFormats
{
    /// <summary>The names of all formats.</summary>
    public static readonly IReadOnlyList<string> Names = [LineFormatter.FormatterName, ConsoleFormatterNames.Json, ConsoleFormatterNames.Simple, ConsoleFormatterNames.Systemd];

    /// <summary>Adds console logging, configured by the <c>Logging</c> section.</summary>
    public static void AddServerConsole(this ILoggingBuilder logging)
    {
        // This runs before the framework's own configuration, which reads the section and therefore overrides these defaults.
        logging.Services.Configure<ConsoleLoggerOptions>(static o =>
        {
            o.FormatterName = LineFormatter.FormatterName;

            // When a terminal is paused or a log collector hangs, log lines are dropped. By default the framework would block the whole
            // server until the output is read.
            o.QueueFullMode = ConsoleLoggerQueueFullMode.DropWrite;
        });
        logging.AddConsole();
        logging.AddConsoleFormatter<LineFormatter, ConsoleFormatterOptions>();

        // The framework's text formats write user data unchanged, so they are wrapped. The JSON format escapes it.
        foreach (var format in logging.Services.Where(s => s.ServiceType == typeof(ConsoleFormatter) && s.ImplementationType?.Assembly == typeof(ConsoleFormatter).Assembly).ToList())
        {
            logging.Services.Remove(format);
            logging.Services.AddSingleton(s => Make(s, format.ImplementationType!));
        }
    }

    private static ConsoleFormatter Make(IServiceProvider services, Type type)
    {
        var format = (ConsoleFormatter)ActivatorUtilities.CreateInstance(services, type);
        return format.Name == ConsoleFormatterNames.Json ? format : new SanitizingConsoleFormatter(format);
    }
}

/// <summary>Wraps a format of the framework, and passes each message to it as a single line.</summary>
internal sealed class SanitizingConsoleFormatter(ConsoleFormatter format) : ConsoleFormatter(format.Name), IDisposable
{
    public override void Write<TState>(in LogEntry<TState> logEntry, IExternalScopeProvider? scopeProvider, TextWriter textWriter)
    {
        var (write, error, category) = (logEntry.Formatter, logEntry.Exception, logEntry.Category);
        format.Write(
            new LogEntry<TState>(
                logEntry.LogLevel,
                category,
                logEntry.EventId,
                logEntry.State,
                error is null ? null : new SanitizedException(error),
                (state, _) => LogSanitizer.SanitizeMessage(category, write(state, error))),
            scopeProvider,
            textWriter);
    }

    public void Dispose() => (format as IDisposable)?.Dispose();

    /// <summary>An exception for output only, with a sanitized text.</summary>
    private sealed class SanitizedException(Exception error) : Exception(error.Message)
    {
        public override string ToString() => LogSanitizer.SanitizeException(error);
    }
}

/// <summary>
/// Writes one line per event: time, level, source and message. For an exception it adds the type and message, and the stack trace only at
/// level Error and above.
/// </summary>
internal sealed class LineFormatter() : ConsoleFormatter(FormatterName)
{
    public const string FormatterName = "line";

    public override void Write<TState>(in LogEntry<TState> logEntry, IExternalScopeProvider? scopeProvider, TextWriter textWriter)
    {
        var message = logEntry.Formatter(logEntry.State, logEntry.Exception);
        if (string.IsNullOrEmpty(message) && logEntry.Exception is null)
        {
            return;
        }

        textWriter.Write(DateTime.UtcNow.ToString("yyyy-MM-ddTHH:mm:ss.fffZ", CultureInfo.InvariantCulture));
        textWriter.Write(Level(logEntry.LogLevel));
        textWriter.Write(Source(logEntry.Category));
        textWriter.Write(": ");
        textWriter.Write(LogSanitizer.SanitizeMessage(logEntry.Category, message));
        if (logEntry.Exception is { } error)
        {
            textWriter.Write(" | ");
            WriteSanitized(textWriter, logEntry.LogLevel >= LogLevel.Error ? error.ToString() : $"{error.GetType().Name}: {error.Message}");
        }

        textWriter.Write(Environment.NewLine);
    }

    private static string Level(LogLevel level) => level switch
    {
        LogLevel.Trace => " TRC ",
        LogLevel.Debug => " DBG ",
        LogLevel.Information => " INF ",
        LogLevel.Warning => " WRN ",
        LogLevel.Error => " ERR ",
        LogLevel.Critical => " CRT ",
        _ => " --- ",
    };

    private static ReadOnlySpan<char> Source(string category) => category.AsSpan(category.LastIndexOf('.') + 1);

    private static void WriteSanitized(TextWriter writer, string text)
    {
        writer.Write(LogSanitizer.Sanitize(text));
    }
}

/// <summary>Sanitizes user data in the log: it cannot start a new line or send control sequences to a terminal.</summary>
internal static class LogSanitizer
{
    // Control characters, line and paragraph separators, and characters that change the text direction.
    private static readonly SearchValues<char> Moving =
        SearchValues.Create([.. Enumerable.Range(0, char.MaxValue).Select(i => (char)i).Where(c => char.IsControl(c) || c is (>= '\u2028' and <= '\u202e') or (>= '\u2066' and <= '\u2069'))]);

    /// <summary>Returns the character, or a space for a character that would break or reorder the line.</summary>
    public static char Sanitize(char c) => Moving.Contains(c) ? ' ' : c;

    /// <summary>Returns the text as a single line.</summary>
    public static string Sanitize(string text) => !text.AsSpan().ContainsAny(Moving) ? text : string.Create(text.Length, text, static (line, source) =>
    {
        for (var i = 0; i < line.Length; i++)
        {
            line[i] = Sanitize(source[i]);
        }
    });

    /// <summary>Returns a message as a single line. An audit entry has tabs only between its fields.</summary>
    public static string SanitizeMessage(string category, string text) => category == ReplicaHost.AuditCategory
        ? string.Join('\t', text.Split('\t').Select(Sanitize))
        : Sanitize(text);

    /// <summary>Formats an exception. Only its own line structure is kept: each message in it becomes a single line.</summary>
    public static string SanitizeException(Exception exception)
    {
        var text = exception.ToString();
        for (var e = exception; e is not null; e = e.InnerException)
        {
            if (e.Message.AsSpan().ContainsAny(Moving))
            {
                text = text.Replace(e.Message, Sanitize(e.Message), StringComparison.Ordinal);
            }
        }

        return string.Join(Environment.NewLine, text.Split(Environment.NewLine).Select(Sanitize));
    }
}
