using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Testing.Shared;

/// <summary>Presents the records of fake loggers as text.</summary>
public sealed class RecordingLoggerProvider : FakeLoggerProvider
{
    /// <summary>All messages, each after its level.</summary>
    public IReadOnlyList<string> Lines => [.. Collector.GetSnapshot().Select(r => $"{r.Level}: {r.Message}")];

    /// <summary>The warnings and errors, each with the message of its exception.</summary>
    public IReadOnlyList<string> Problems => Collector.Problems();

    public bool Contains(string text) => Lines.Any(l => l.Contains(text, StringComparison.Ordinal));

    public ILogger<T> For<T>() => new FakeLogger<T>(Collector);

    public override string ToString() => string.Join(Environment.NewLine, Lines);
}

public static class FakeLogCollectorExtensions
{
    /// <summary>
    /// Returns the warnings and errors, each with the message of its exception. Omits the client's warning about
    /// delayed callers, which a busy machine can cause in any test.
    /// </summary>
    public static IReadOnlyList<string> Problems(this FakeLogCollector log) =>
    [
        .. log.GetSnapshot()
            .Where(r => r.Level >= LogLevel.Warning && r.Id.Name != "Blocked")
            .Select(r => r.Exception is null ? r.Message : $"{r.Message}: {r.Exception.Message}"),
    ];
}
