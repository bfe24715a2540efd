using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Replica;

/// <summary>Logs lasting problems of a replica, for which no effect occurs. Used by the event loop only.</summary>
internal sealed class ReplicaWarnings(TreeContext context, ILogger logger)
{
    /// <summary>In ms. It is below the time after which a server withdraws, and may take no further step.</summary>
    private const int SlowWrite = 1_500;

    /// <summary>The minimum time in ms between two warnings about the disk.</summary>
    private const int DiskInterval = 30_000;

    private long _nextDiskWarning;
    private string? _difference;
    private string? _rollback;

    /// <summary>Logs each new difference between replicas, and each new sign of a rollback.</summary>
    public void CheckReplicas(ReplicaStatus? status)
    {
        var difference = status is null ? _difference : status.StateDifference;
        if (difference is not null && difference != _difference)
        {
            logger.LogError("Tree {Tree}: {Difference}", context.Tree, difference);
        }

        _difference = difference;
        if (status?.Rollback is { } rollback && rollback != _rollback)
        {
            _rollback = rollback;
            logger.LogCritical("Tree {Tree}: {Evidence}. {Remedy}", context.Tree, rollback, RollbackEvidence.Remedy);
        }
    }

    /// <param name="unfinished">The time in ms for which the present write has not finished.</param>
    public void CheckDisk(long unfinished)
    {
        if (unfinished >= SlowWrite && Environment.TickCount64 >= _nextDiskWarning)
        {
            _nextDiskWarning = Environment.TickCount64 + DiskInterval;
            logger.LogWarning(
                "Tree {Tree}: a write to the disk of {Directory} has not finished for {Time} ms. Check the disk",
                context.Tree,
                context.Directory,
                unfinished);
        }
    }
}
