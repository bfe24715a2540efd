using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Runtime.CompilerServices;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Platform.Threads;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Commands.Dev;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Supervision;

namespace GrainKeeper.Silo.Commands;

/// <summary>Runs the process of one server, from reading the configuration to the exit code.</summary>
internal static partial class ServerProcess
{
    public static async Task<int> RunAsync(
        ConfigurationSources request, LogLevel? level, bool supervised, Action<ISiloBuilder>? configure = null)
    {
        // The threads of servers that start together wait for the JIT compiler and the disk.
        ThreadPoolStarvationGuard.OfProcess.ExpectsBlocking = supervised;
        ServerConfiguration configuration;
        try
        {
            configuration = ServerConfigurationLoader.Load(request);
        }
        catch (ConfigurationException e)
        {
            foreach (var problem in e.Problems)
            {
                Console.Error.WriteLine((problem.IsError ? "error: " : "warning: ") + problem);
            }

            return ExitCodes.BadConfiguration;
        }

        try
        {
            if (configuration.SelfEntry.Role == MemberRole.Witness)
            {
                WitnessRuntime.Apply(configuration);
            }

            HeapTrimmer.LimitAllGarbage();
            while (await RunAsync(configuration, level, supervised, configure) is { } published)
            {
                configuration = configuration with { PublishedAddress = published, Warnings = [] };
            }

            return ExitCodes.Stopped;
        }
        catch (Exception e)
        {
            var failure = StartupDiagnostics.Explain(configuration, e);
            Console.Error.WriteLine("error: " + failure.Message);
            return failure.ExitCode;
        }
    }

    /// <returns>The address with which the server must restart; null if it was stopped.</returns>
    private static async Task<IPEndPoint?> RunAsync(
        ServerConfiguration configuration, LogLevel? level, bool supervised, Action<ISiloBuilder>? configure)
    {
        // A slow disk can enlarge the pool during the start.
        ThreadPool.GetMinThreads(out var threads, out _);
        var watch = Stopwatch.StartNew();
        using var held = ServerLock.Take(configuration);
        StartupDiagnostics.CheckPorts(configuration);
        var options = new ServerHostOptions
        {
            LogToConsole = true,
            WithAdministration = true,
            ConfigureSilo = configure,

            // This process holds the lock of the data directory, and the ports are free.
            PreloadRootTree = true,
            LogLevel = level ?? LogLevel.Information,

            // The <c>--log-level</c> option overrides the Logging section.
            ConfigureLogging = level is { } minLevel ? logging => logging.AddFilter(null, minLevel) : null,
            ConfigureServices = services =>
            {
                services.AddSingleton<IHostLifetime>(s => new SignalLifetime(s.GetRequiredService<IHostApplicationLifetime>(), isSupervised: supervised));
                if (!RuntimeFeature.IsDynamicCodeSupported)
                {
                    CodecPreloader.Register(services);
                }

                if (supervised)
                {
                    services.AddHostedService<SupervisedChild>();
                }

                if (Environment.GetEnvironmentVariable("NOTIFY_SOCKET") is { Length: > 0 } socket)
                {
                    services.AddSingleton(new SystemdNotifySocket(socket));
                    services.AddHostedService<SystemdStatusReporter>();
                }
            },
        };
        using var limit = new ShutdownWatchdog(
            configuration.ShutdownTimeout + 2_000, $"server {configuration.Self} did not stop within {configuration.ShutdownTimeout} ms, and is terminated; no acknowledged write is lost");
        using var host = ServerHost.Build(configuration, options);
        using var stopping = host.Services.GetRequiredService<IHostApplicationLifetime>().ApplicationStopping.Register(limit.Begin);
        var logger = host.Services.GetRequiredService<ILoggerFactory>().CreateLogger("GrainKeeper.Server");
        foreach (var warning in configuration.Warnings)
        {
            LogConfiguration(logger, warning);
        }

        try
        {
            if (!RuntimeFeature.IsDynamicCodeSupported && Environment.GetEnvironmentVariable(CodecPreloader.Variable) == "1")
            {
                _ = CodecPreloader.Load(host.Services);
            }

            await host.StartAsync();
        }
        catch
        {
            limit.Begin();
            throw;
        }

        var own = configuration.SelfEntry;
        LogRunning(
            logger, own.Id, configuration.Servers.Count, configuration.ClusterId, own.Host, own.SiloPort, own.GatewayPort,
            configuration.Clients.ClientPort?.ToString(System.Globalization.CultureInfo.InvariantCulture) ?? "none", configuration.LogDirectory, watch.ElapsedMilliseconds, threads);
        if (RuntimeFeature.IsDynamicCodeSupported && configuration.Servers.Count > 1)
        {
            LeaderCodeWarmUp.Begin();
        }

        var stopped = WaitForStopAsync(host);
        var published = host.Services.GetRequiredService<AddressConflict>().PublishedAddress;
        if (await Task.WhenAny(stopped, published) == published)
        {
            var address = await published;
            LogRestarting(logger, address);
            host.Services.GetRequiredService<IHostApplicationLifetime>().StopApplication();
        }

        await stopped;
        LogStopped(logger, own.Id);
        var isSignalled = ((SignalLifetime)host.Services.GetRequiredService<IHostLifetime>()).IsSignalled;
        return published.IsCompleted && !isSignalled ? await published : null;
    }

    private static async Task WaitForStopAsync(IHost host)
    {
        try
        {
            await host.WaitForShutdownAsync(CancellationToken.None);
        }
        catch (OperationCanceledException)
        {
            // Some services of the host exceeded the shutdown timeout. All data that must be on disk has been written.
        }
    }

    [LoggerMessage(LogLevel.Warning, "Configuration: {Problem}.")]
    private static partial void LogConfiguration(ILogger logger, ConfigurationProblem problem);

    [LoggerMessage(LogLevel.Information, "Server {Self} of {Count} in ensemble {Cluster} runs at {Host}: silo port {Silo}, gateway port {Gateway}, ZooKeeper port {Client}, data in {Data}; started in {Ms} ms, worker threads from {Threads}.")]
    private static partial void LogRunning(
        ILogger logger, ServerId self, int count, string cluster, string host, int silo, int gateway, string client, string data, long ms, int threads);

    [LoggerMessage(LogLevel.Information, "Another server has the same local address. Restarting as {Address}.")]
    private static partial void LogRestarting(ILogger logger, IPEndPoint address);

    [LoggerMessage(LogLevel.Information, "Server {Self} has stopped.")]
    private static partial void LogStopped(ILogger logger, ServerId self);
}

/// <summary>
/// Terminates the process when it does not stop in time. This includes a stop during startup, in which Orleans may never finish. Runs on
/// its own thread, because the component that does not stop may keep the thread pool busy.
/// </summary>
/// <param name="milliseconds">The time limit in ms.</param>
/// <param name="message">The message to write when the limit is exceeded.</param>
internal sealed class ShutdownWatchdog(int milliseconds, string message) : IDisposable
{
    private readonly TaskCompletionSource _stopped = new();
    private int _hasBegun;

    /// <summary>Starts the time limit, once the stop has begun.</summary>
    public void Begin()
    {
        if (Interlocked.Exchange(ref _hasBegun, 1) == 0)
        {
            new Thread(Wait) { IsBackground = true, Name = "GK Stop" }.Start();
        }
    }

    /// <summary>Cancels the time limit, because the server has stopped.</summary>
    public void Dispose() => _stopped.TrySetResult();

    private void Wait()
    {
        if (!_stopped.Task.Wait(milliseconds))
        {
            ProcessExit.Now(ExitCodes.ShutdownTimedOut, message);
        }
    }
}

/// <summary>Answers the lines that a parent process sends. Only the servers of the demo have one.</summary>
internal interface IParentRequestHandler
{
    /// <returns>The answer, in one line.</returns>
    Task<string> AnswerAsync(string request);
}

/// <summary>
/// Runs in a server that a parent process supervises. Stops the server when its standard input ends, which happens even when the parent is
/// killed, and reports the server's status in the root tree on standard output.
/// </summary>
internal sealed class SupervisedChild(
    ServerConfiguration configuration,
    IGrainFactory grains,
    IHostApplicationLifetime lifetime,
    AdminServer admin,
    IParentRequestHandler? requests = null) : BackgroundService
{
    /// <summary>The prefix of a status line, <c>@status ROLE PHASE LEADER EPOCH</c>. LEADER is 0 when there is no leader.</summary>
    public const string StatusPrefix = "@status ";
    public const string AnswerPrefix = "@answer ";
    private static readonly TimeSpan StartingInterval = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan ServingInterval = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan WarmUp = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(2);

    /// <returns>The status of a replica; null while it is starting or stopping.</returns>
    public static async Task<ServerStatus?> TryReadAsync(IZNodeTreeGrain replica, CancellationToken token)
    {
        try
        {
            return await replica.GetStatus().WaitAsync(Timeout, token);
        }
        catch (Exception)
        {
            // No failure of a report may stop the server. The caller tries again.
            return null;
        }
    }

    public static string Format(ServerStatus status) => string.Create(
        CultureInfo.InvariantCulture,
        $"{StatusPrefix}{status.Role} {status.Phase} {status.Leader ?? 0} {status.CurrentEpoch}");

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        new Thread(WaitForEndOfInput) { IsBackground = true, Name = "end of standard input" }.Start();
        using var started = lifetime.ApplicationStarted.Register(
            () => Console.Out.WriteLine(DevServerAddresses.Of(configuration, admin.Address).ToLine()));
        await ReportAsync(stoppingToken);
    }

    private void WaitForEndOfInput()
    {
        using (var input = new StreamReader(Console.OpenStandardInput()))
        {
            try
            {
                while (input.ReadLine() is { } line)
                {
                    if (requests is not null)
                    {
                        Console.Out.WriteLine(AnswerPrefix + requests.AnswerAsync(line).GetAwaiter().GetResult());
                    }
                }
            }
            catch (IOException)
            {
            }
        }

        lifetime.StopApplication();
    }

    private async Task ReportAsync(CancellationToken stoppingToken)
    {
        var replica = grains.GetGrain<IZNodeTreeGrain>(ServerGrainKey.Format(TreeName.Root, configuration.Self));
        var last = string.Empty;
        var watch = Stopwatch.StartNew();
        while (!stoppingToken.IsCancellationRequested)
        {
            var status = await TryReadAsync(replica, stoppingToken);
            if (status is not null && Format(status) is var line && line != last)
            {
                Console.Out.WriteLine(line);
                last = line;
            }

            // The demo freezes threads on purpose, so its servers never report them.
            if (requests is null && watch.Elapsed > WarmUp)
            {
                ThreadPoolStarvationGuard.OfProcess.ExpectsBlocking = false;
            }

            var serves = status?.Phase == ServerPhase.Broadcast;
            await Task.Delay(serves ? ServingInterval : StartingInterval, stoppingToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }
}
