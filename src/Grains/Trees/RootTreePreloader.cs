using GrainKeeper.Contracts;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Replica;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Trees;

/// <summary>Loads the root tree's replica before the tree is started, and owns it until then. Needs no service that requires a started silo.</summary>
internal sealed class RootTreePreloader(GrainKeeperServerOptions options, EnsembleDirectory ensemble, MigrationStore migration) : IRootTreePreloader, IAsyncDisposable
{
    private readonly BootstrapLoggerFactory _loggers = new();
    private readonly Lock _gate = new();
    private ReplicaLoadTask? _begun;
    private bool _ended;

    /// <summary>Forwards log entries to the host's loggers, which exist from now on.</summary>
    public RootTreePreloader ForwardLogsTo(ILoggerFactory loggers)
    {
        _loggers.ForwardTo(loggers);
        return this;
    }

    /// <inheritdoc/>
    public void BeginLoading()
    {
        lock (_gate)
        {
            if (!_ended)
            {
                _begun ??= new ReplicaLoadTask(new TreeLoadContext(TreeName.Root, migration.Root, options, ensemble, _loggers));
            }
        }
    }

    /// <summary>Returns the load task and transfers its ownership; null if loading was never started, or the task was already taken or disposed.</summary>
    public ReplicaLoadTask? Take()
    {
        lock (_gate)
        {
            var taken = _begun;
            (_begun, _ended) = (null, true);
            return taken;
        }
    }

    /// <summary>Releases the data if it was never taken.</summary>
    public ValueTask DisposeAsync() => Take()?.DisposeAsync() ?? ValueTask.CompletedTask;
}
