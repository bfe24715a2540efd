using System.Globalization;
using System.Net;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Testing.Network;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Orleans.Configuration;

namespace GrainKeeper.Testing.Members;

/// <summary>A running server, which uses the product's own host.</summary>
internal sealed class TestServerInstance : IAsyncDisposable
{
    /// <summary>The polling interval while a server is not ready.</summary>
    public static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(5);

    private readonly InProcessServer _host;
    private readonly TreeHosts _trees;
    private readonly LogTail _log;
    private readonly RecordingFailureHandler _failure;

    // Never disposed of: it has no timer, and late waits must still be able to use it.
    private readonly CancellationTokenSource _ended = new();

    private TestServerInstance(int id, InProcessServer host, LogTail log, RecordingFailureHandler failure)
    {
        Id = id;
        _host = host;
        _log = log;
        _failure = failure;
        _trees = host.Services.GetRequiredService<TreeHosts>();
    }

    public int Id { get; }

    /// <summary>The leader of the root tree, as far as this server knows; null while it does not serve clients.</summary>
    public int? Leader => Replica(TreeName.Root)?.Leader?.Value;

    /// <summary>The names of the trees that run on this server.</summary>
    public IReadOnlyList<string> Trees => _trees.Names;

    public static async Task<TestServerInstance> StartAsync(ServerConfiguration configuration, TestNetwork network, GrainKeeperTestOptions options, long ahead)
    {
        var (log, failure) = (new LogTail(), new RecordingFailureHandler());
        var host = new InProcessServer(configuration, new ServerHostOptions
        {
            FatalErrors = failure,
            ConfigureLogging = logging =>
            {
                logging.AddProvider(log);
                options.ConfigureLogging?.Invoke(logging);
            },
            ConfigureSilo = silo => network.Attach(silo.Services, configuration.Self.Value),
            ConfigureServices = services => services.PostConfigure<GrainTypeOptions>(HostOwnGrainsOnly),
        });
        var member = new TestServerInstance(configuration.Self.Value, host, log, failure);
        member.AdvanceClock(ahead);
        await host.StartAsync().ConfigureAwait(false);
        return member;
    }

    /// <summary>Returns the server's replica of a tree; null if it has none.</summary>
    public ReplicaHost? Replica(string tree) => _trees.Find(tree)?.Replica;

    /// <summary>Advances the clock that determines the age of nodes.</summary>
    public void AdvanceClock(long milliseconds) => _trees.Clock.Advance(milliseconds);

    /// <summary>Starts an internal session of the server with a tree. Completes when the server serves: it then has a leader, and has applied everything that was committed before.</summary>
    /// <exception cref="InvalidOperationException">The server was stopped in the meantime.</exception>
    public async Task<InternalSession> BeginSessionAsync(string tree, CancellationToken cancellationToken)
    {
        using var either = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, _ended.Token);
        try
        {
            return await BeginAsync(tree, either.Token).ConfigureAwait(false);
        }
        catch (Exception e) when (_ended.IsCancellationRequested && !cancellationToken.IsCancellationRequested)
        {
            throw new InvalidOperationException($"server {Id} was ended", e);
        }
    }

    /// <summary>Stops the server as an operator does.</summary>
    public async Task StopAsync()
    {
        await _ended.CancelAsync().ConfigureAwait(false);
        await _host.StopAsync().ConfigureAwait(false);
    }

    /// <summary>Ends the server without a shutdown.</summary>
    public async ValueTask DisposeAsync()
    {
        await _ended.CancelAsync().ConfigureAwait(false);
        await _host.DisposeAsync().ConfigureAwait(false);
    }

    public override string ToString() =>
        $"server {Id}: {(_failure.Message is { } failure ? $"failed: {failure}" : Leader is { } leader ? $"serves, server {leader} leads" : "has no leader")}; its last lines:{Environment.NewLine}{_log}";

    private async Task<InternalSession> BeginAsync(string tree, CancellationToken cancellationToken)
    {
        var grain = _host.Services.GetRequiredService<IGrainFactory>().GetGrain<IZNodeTreeGrain>(ServerGrainKey.Format(tree, new ServerId(Id)));
        while (true)
        {
            // The call activates the grain, and waits until its data is loaded.
            await grain.GetStatus().WaitAsync(cancellationToken).ConfigureAwait(false);
            if (Replica(tree) is { } replica && await replica.InspectAsync(core => core.Status).ConfigureAwait(false) is not null)
            {
                var session = new InternalSession();
                try
                {
                    await session.BeginAsync(sink => replica.Open(IPAddress.None, null, sink, caller: Credentials.Server), cancellationToken).ConfigureAwait(false);
                    return session;
                }
                catch (IOException)
                {
                    // The server found no leader within the time that it gives to a client, but may still find one.
                    await session.DisposeAsync().ConfigureAwait(false);
                }
                catch (OperationCanceledException)
                {
                    // The session may still start, so dispose of it without waiting.
                    _ = session.DisposeAsync().AsTask();
                    throw;
                }
            }

            await Task.Delay(Pause, cancellationToken).ConfigureAwait(false);
        }
    }

    // Orleans includes the grains of all assemblies of the process, but the test's grains belong to other silos.
    private static void HostOwnGrainsOnly(GrainTypeOptions types) => types.Classes.RemoveWhere(t => t.Assembly.GetName().Name is { } name && !name.StartsWith("GrainKeeper.", StringComparison.Ordinal) && !name.StartsWith("Orleans.", StringComparison.Ordinal));
}

/// <summary>Keeps the last lines of a server's log.</summary>
internal sealed class LogTail : ILoggerProvider
{
    private const int MaxLines = 40;
    private readonly Queue<string> _lines = new();

    public ILogger CreateLogger(string categoryName) => new TailLogger(_lines);

    public void Dispose()
    {
        // Nothing to dispose of.
    }

    public override string ToString()
    {
        lock (_lines)
        {
            return string.Join(Environment.NewLine, _lines);
        }
    }

    private sealed class TailLogger(Queue<string> lines) : ILogger
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Information;

        public void Log<TState>(LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            if (!IsEnabled(logLevel))
            {
                return;
            }

            var line = string.Create(CultureInfo.InvariantCulture, $"{DateTime.UtcNow:HH:mm:ss.fff} {logLevel}: {formatter(state, exception)}{(exception is null ? string.Empty : $" ({exception.GetType().Name}: {exception.Message})")}");
            lock (lines)
            {
                lines.Enqueue(line);
                if (lines.Count > MaxLines)
                {
                    lines.Dequeue();
                }
            }
        }
    }
}

/// <summary>Records a failure that would have ended a server's process, because the test's process must continue.</summary>
internal sealed class RecordingFailureHandler : IServerFailureHandler
{
    private volatile string? _first;

    /// <summary>The first failure; null if none has occurred.</summary>
    public string? Message => _first;

    public void Fatal(string message, Exception error) => _first ??= $"{message} ({error.GetType().Name}: {error.Message})";
}
