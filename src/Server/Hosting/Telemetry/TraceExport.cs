using GrainKeeper.Grains.Hosting;
using GrainKeeper.Silo.Configuration;
using OpenTelemetry;
using OpenTelemetry.Resources;
using OpenTelemetry.Trace;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Exports the spans of transactions by OTLP if the environment names an endpoint. Without <c>OTEL_TRACES_SAMPLER</c>
/// it exports only those whose callers record a trace, so that an endpoint for metrics adds no cost to transactions.
/// </summary>
internal sealed class TraceExport(ServerConfiguration configuration, ILogger<TraceExport> logger)
    : IHostedService, IDisposable
{
    private const int ShutdownTimeout = 1_000;
    private TracerProvider? _provider;

    private static bool IsEnabled =>
        Variable("OTEL_TRACES_EXPORTER") != "none" && Variable("OTEL_EXPORTER_OTLP_ENDPOINT") is not null;

    public Task StartAsync(CancellationToken cancellationToken)
    {
        if (IsEnabled)
        {
            try
            {
                Start();
            }
            catch (Exception e)
            {
                // Another attempt would read the same variables.
                logger.LogWarning(e, "Traces are not exported. Correct the variables OTEL_*, and restart the server.");
            }
        }

        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken) => Task.Run(Dispose, CancellationToken.None);

    public void Dispose()
    {
        using var provider = Interlocked.Exchange(ref _provider, null);
        provider?.Shutdown(ShutdownTimeout);
    }

    private static string? Variable(string name) =>
        Environment.GetEnvironmentVariable(name) is { Length: > 0 } value ? value : null;

    // A method of its own, so that other servers do not load the exporter's assemblies.
    private void Start()
    {
        var builder = Sdk.CreateTracerProviderBuilder()
            .ConfigureResource(r => r
                .AddService("grainkeeper", configuration.ClusterId, serviceInstanceId: configuration.Self.ToString())
                .AddEnvironmentVariableDetector())
            .AddSource(GrainKeeperMetrics.MeterName)
            .AddOtlpExporter();
        if (Variable("OTEL_TRACES_SAMPLER") is null)
        {
            builder.SetSampler(new ParentBasedSampler(new AlwaysOffSampler()));
        }

        _provider = builder.Build();
    }
}
