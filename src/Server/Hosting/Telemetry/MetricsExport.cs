using System.Diagnostics.Metrics;
using System.IO.Compression;
using System.Text;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Configuration;
using OpenTelemetry;
using OpenTelemetry.Metrics;
using OpenTelemetry.Resources;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Exports the metrics with OpenTelemetry. The provider is created at the first scrape, or at startup when metrics are pushed
/// (<c>OTEL_EXPORTER_OTLP_ENDPOINT</c>). Totals are counted independently of it, so no earlier events are lost.
/// </summary>
internal sealed class MetricsExport(
    ServerConfiguration configuration,
    ServerMeter server,
    ZooKeeperMeter zooKeeper,
    ITreeStatusSource trees,
    ILogger<MetricsExport> logger) : IHostedService, IDisposable
{
    private const int ShutdownTimeout = 1_000;
    private const int MinPoints = 64;
    private const int MinTrees = 16;
    private const int OperationsAndKinds = 100;
    private const int PushedCheckInterval = 10_000;
    private readonly Lock _gate = new();
    private readonly HashSet<string> _seenTrees = new(StringComparer.Ordinal);
    private ITimer? _pushed;
    private Meter? _own;
    private Meter? _named;
    private MeterProvider? _provider;
    private int _plannedTrees;
    private int _removedTrees;
    private bool _ended;

    /// <summary>Whether the environment configures a push endpoint, by the variables that OpenTelemetry's exporters read.</summary>
    public static bool IsPushed => Environment.GetEnvironmentVariable("OTEL_EXPORTER_OTLP_ENDPOINT") is { Length: > 0 } || Environment.GetEnvironmentVariable("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT") is { Length: > 0 };

    /// <summary>
    /// The number of distinct trees, including deleted ones, for which a provider may export metrics before it is replaced. A provider never releases
    /// the storage of a time series, even after its tree is deleted, and it merges all series above its limit into one.
    /// </summary>
    private int MaxTreesSeen => _plannedTrees + (_plannedTrees / 4) + 16;

    /// <summary>The provider. It is created at the first access, and recreated when it has seen more trees than it has storage for.</summary>
    /// <exception cref="ObjectDisposedException">The server has stopped.</exception>
    public MeterProvider Provider
    {
        get
        {
            lock (_gate)
            {
                ObjectDisposedException.ThrowIf(_ended, this);
                _seenTrees.UnionWith(trees.Trees);

                // A provider would export the histograms of a deleted tree forever.
                var removed = GrainKeeperMetrics.RemovedTrees;
                if (_provider is null || _seenTrees.Count > MaxTreesSeen || removed != _removedTrees)
                {
                    _removedTrees = removed;
                    DisposeProvider();
                    _seenTrees.IntersectWith(trees.Trees);

                    // Storage for all permitted trees takes 6 MB. The push exporter needs all of it, because it collects without checking the number of trees.
                    _plannedTrees = IsPushed ? configuration.MaxTrees : Math.Min(configuration.MaxTrees, Math.Max(MinTrees, 2 * _seenTrees.Count));
                    _provider = Make();
                }

                return _provider;
            }
        }
    }

    public Task StartAsync(CancellationToken cancellationToken)
    {
        if (IsPushed)
        {
            var export = new SideTask("The export of metrics", logger);
            export.Run(RenewPushed);
            _pushed = export.Repeat(RenewPushed, PushedCheckInterval);
        }

        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken) => Task.Run(Dispose, CancellationToken.None);

    public void Dispose()
    {
        lock (_gate)
        {
            _ended = true;
            _pushed?.Dispose();
            DisposeProvider();
        }
    }

    private void RenewPushed()
    {
        try
        {
            _ = Provider;
        }
        catch (ObjectDisposedException)
        {
            // The server stopped while the timer callback ran.
            return;
        }
    }

    private void DisposeProvider()
    {
        _provider?.Shutdown(ShutdownTimeout);
        _provider?.Dispose();
        _own?.Dispose();
        _named?.Dispose();
        (_provider, _own, _named) = (null, null, null);
    }

    private MeterProvider Make()
    {
        _own = new Meter(GrainKeeperMetrics.MeterName);
        _named = new Meter(ZooKeeperMeter.Name);
        server.AddTo(_own);
        zooKeeper.AddTo(_named);
        var builder = Sdk.CreateMeterProviderBuilder()
            .ConfigureResource(r => r.AddService("grainkeeper", configuration.ClusterId, serviceInstanceId: configuration.Self.ToString()).AddEnvironmentVariableDetector())
            .AddMeter(GrainKeeperMetrics.MeterName, ZooKeeperMeter.Name, "System.Runtime")
            .AddView(i => new MetricStreamConfiguration { CardinalityLimit = PointsOf(i.Name) })
            .AddPrometheusExporter(o =>
            {
                o.ScopeInfoEnabled = false;
                o.TargetInfoEnabled = false;
            });
        return (IsPushed ? builder.AddOtlpExporter() : builder).Build()!;
    }

    // The provider allocates storage for all data points of an instrument at once.
    private int PointsOf(string instrument) => instrument switch
    {
        _ when instrument.StartsWith("grainkeeper.learner.", StringComparison.Ordinal) => MinPoints + (MaxTreesSeen * configuration.Servers.Count),
        _ when instrument.StartsWith("grainkeeper.request", StringComparison.Ordinal) || instrument.StartsWith("grainkeeper_request", StringComparison.Ordinal) => OperationsAndKinds,
        _ when instrument.StartsWith("grainkeeper.", StringComparison.Ordinal) => MinPoints + (4 * _plannedTrees),
        _ => MinPoints,
    };
}

/// <summary>Serves scrapes of Prometheus.</summary>
internal sealed class MetricsRoutes(MetricsExport export) : IAdminRoutes
{
    /// <summary>The path to scrape.</summary>
    public const string Path = "/metrics";

    private readonly Lock _gate = new();
    private MeterProvider? _provider;
    private RequestDelegate? _scrape;

    public void Map(IEndpointRouteBuilder routes) =>
        routes.MapMethods(Path, AdminResponse.ProbeMethods, context => Scrape(routes.ServiceProvider)(context));

    private RequestDelegate Scrape(IServiceProvider services)
    {
        lock (_gate)
        {
            var provider = export.Provider;
            if (_scrape is null || provider != _provider)
            {
                (_provider, _scrape) = (provider, Make(services, provider));
            }

            return _scrape;
        }
    }

    private static RequestDelegate Make(IServiceProvider services, MeterProvider provider)
    {
        var branch = new ApplicationBuilder(services);
        branch.Use(JoinFamiliesAsync);
        branch.UseOpenTelemetryPrometheusScrapingEndpoint(provider, _ => true, path: null, configureBranchedPipeline: null, optionsName: null);
        return branch.Build();
    }

    private static async Task JoinFamiliesAsync(HttpContext context, RequestDelegate exporter)
    {
        var (response, body) = (context.Response, context.Response.Body);
        var compresses = context.Request.GetTypedHeaders().AcceptEncoding.Any(e => e.Value == "gzip" && e.Quality != 0);
        context.Request.Headers.AcceptEncoding = default;
        using var exported = new MemoryStream();
        response.Body = exported;
        try
        {
            await exporter(context);
        }
        finally
        {
            response.Body = body;
        }

        var page = Encoding.UTF8.GetBytes(MetricFamilies.Join(Encoding.UTF8.GetString(exported.ToArray())));
        response.Headers.ContentEncoding = compresses ? "gzip" : null;
        await AdminResponse.SendAsync(context, compresses ? Compress(page) : page);
    }

    private static byte[] Compress(byte[] page)
    {
        using var compressed = new MemoryStream();
        using (var gzip = new GZipStream(compressed, CompressionLevel.Fastest))
        {
            gzip.Write(page);
        }

        return compressed.ToArray();
    }
}
