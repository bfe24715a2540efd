using GrainKeeper.Grains.Hosting;
using GrainKeeper.Storage;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Silo.Hosting;

/// <summary>Stops an application's host after a fatal failure of its server.</summary>
internal sealed partial class HostFailureHandler(
    FatalErrorAction action, IHostApplicationLifetime lifetime, IOptions<HostOptions> host, ILogger<HostFailureHandler> logger) : IServerFailureHandler, IDisposable
{
    private static readonly TimeSpan _margin = TimeSpan.FromSeconds(2);
    private readonly Lock _gate = new();
    private Timer? _limit;
    private bool _ending;

    public void Fatal(string message, Exception error)
    {
        lock (_gate)
        {
            if (_ending)
            {
                return;
            }

            _ending = true;
        }

        LogFatal(error, message);
        if (action == FatalErrorAction.EndProcess)
        {
            new ExitingFailureHandler().Fatal(message, error);
        }

        Environment.ExitCode = ExitCodes.Fatal;
        lock (_gate)
        {
            _limit = new Timer(
                _ => ProcessExit.Now(ExitCodes.Fatal, $"the host did not stop within {host.Value.ShutdownTimeout.TotalSeconds} s after its GrainKeeper server had failed, and is terminated"),
                null, host.Value.ShutdownTimeout + _margin, Timeout.InfiniteTimeSpan);
        }

        // StopApplication runs the callbacks of the shutdown on this thread. They may wait for the replica that reports the failure.
        _ = Task.Run(lifetime.StopApplication);
    }

    public void Dispose()
    {
        lock (_gate)
        {
            _ending = true;
            _limit?.Dispose();
        }
    }

    [LoggerMessage(LogLevel.Critical, "{Message}. The GrainKeeper server in this host cannot continue, so the host stops (onFatalError).")]
    private partial void LogFatal(Exception error, string message);
}

/// <summary>
/// Terminates the process with a one-line message: with <see cref="ExitCodes.CannotStart"/> if a tree's data cannot be loaded, else with
/// <see cref="ExitCodes.Fatal"/>. A storage failure in a running replica is wrapped in another exception, so it is not taken for a failed
/// start.
/// </summary>
internal sealed class ExitingFailureHandler : IServerFailureHandler
{
    public void Fatal(string message, Exception error) => ProcessExit.Now(
        error is StorageException ? ExitCodes.CannotStart : ExitCodes.Fatal,
        $"FATAL {message.ReplaceLineEndings(" ")} ({error.GetType().Name}: {error.Message.ReplaceLineEndings(" ")}){(IsOutOfMemory(error) ? Remedy : string.Empty)}");

    private static string Remedy => FormattableString.Invariant($". Its heap is limited to {GC.GetGCMemoryInfo().TotalAvailableMemoryBytes >> 20} MB: give it more memory (docs/use/operations.md#overload)");

    private static bool IsOutOfMemory(Exception? error) => error is OutOfMemoryException || (error is not null && IsOutOfMemory(error.InnerException));
}
