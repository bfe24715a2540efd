using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Hosting;

/// <summary>Logs that the stored list of the last reconfiguration overrides the configuration's server lines.</summary>
internal sealed partial class ServerListMonitor(
    ServerConfiguration configuration, EnsembleDirectory ensemble, ILogger<ServerListMonitor> logger) : IHostedService
{
    /// <summary>The file of the list in force; null while the server lines are in force.</summary>
    public static string? FileOf(ServerConfiguration configuration, EnsembleDirectory ensemble) =>
        ensemble.Text.IsEmpty ? null : Path.Combine(configuration.LogDirectory, EnsembleDirectory.FileName);

    /// <summary>Names the addresses that the stored list overrides, and the remedy; null if there are none.</summary>
    public static string? FindWarning(ServerConfiguration configuration, EnsembleDirectory ensemble)
    {
        var moved = configuration.Servers
            .Select(line => (Line: line, Stored: ensemble.List.Find(line.Id)))
            .Where(s => s.Stored is not null && !HasAddress(s.Line, s.Stored))
            .ToList();
        return moved is not [var (line, stored), ..] ? null
            : $"{FileOf(configuration, ensemble)} overrides the addresses of {moved.Count} server lines: server "
                + $"{line.Id} is {stored}, not {line}. If the servers have moved, stop all of them, and change the "
                + "addresses in this file on each; otherwise correct the lines (docs/use/operations.md#change-servers)";
    }

    public Task StartAsync(CancellationToken cancellationToken)
    {
        ensemble.Changed += Report;
        Report();
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken)
    {
        ensemble.Changed -= Report;
        return Task.CompletedTask;
    }

    private static bool HasAddress(ServerEntry line, ServerEntry stored) =>
        (line.HasWildcardHost || string.Equals(line.Host, stored.Host, StringComparison.OrdinalIgnoreCase))
        && (line.SiloPort, line.GatewayPort) == (stored.SiloPort, stored.GatewayPort);

    private void Report()
    {
        if (FindWarning(configuration, ensemble) is { } warning)
        {
            LogOverride(warning);
        }
        else if (FileOf(configuration, ensemble) is { } file)
        {
            LogStoredList(file);
        }
    }

    [LoggerMessage(LogLevel.Warning, "{Warning}.")]
    private partial void LogOverride(string warning);

    [LoggerMessage(LogLevel.Information, "The server list is that of {File}, which overrides the server lines.")]
    private partial void LogStoredList(string file);
}
