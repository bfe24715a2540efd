using System.Diagnostics;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Restore;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Platform.Calls;

/// <summary>
/// The phases of every restore, in their order. Backups, exports, snapshots and the history supply those that they
/// need. They compare nodes by <see cref="NodeDifference"/>, and send changes in <see cref="RestoreBatches{T}"/>.
/// </summary>
internal sealed class RestorePipeline
{
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(50);

    /// <summary>Throws if sizes, quotas or permissions would stop the restore halfway. Changes nothing.</summary>
    public Func<Task>? Check { get; init; }

    /// <summary>Raises the fencing tokens, before a client can act on restored data.</summary>
    public Func<Task>? RaiseTokens { get; init; }

    /// <summary>Deletes, creates and changes the nodes.</summary>
    public required Func<Task> WriteNodes { get; init; }

    /// <summary>Raises sequence numbers. Before it has its children, that would delete a container.</summary>
    public Func<Task>? RaiseSequences { get; init; }

    /// <summary>Writes the limits of quotas, which the nodes may exceed.</summary>
    public Func<Task>? WriteQuotas { get; init; }

    /// <summary>Raises the versions of data and ACLs. It comes last, because other writes increment them.</summary>
    public Func<Task>? RaiseVersions { get; init; }

    /// <summary>Writes the <see cref="EpochFloor"/> of a tree, and waits for a leader that has reached it.</summary>
    /// <returns>Ok, NoAuth or OperationTimeout.</returns>
    public static async Task<ErrorCode> RaiseEpochAsync(
        IRestoreSession session, Epoch floor, TimeSpan timeout, CancellationToken token)
    {
        var written = ErrorCode.ConnectionLoss;
        for (var begun = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(begun) < timeout;)
        {
            var present = await session.ReadEpochAsync(token).ConfigureAwait(false);
            if (present >= floor)
            {
                return ErrorCode.Ok;
            }

            if (present is not null && written != ErrorCode.Ok)
            {
                written = await session.WriteFloorAsync(EpochFloor.Encode(floor), token).ConfigureAwait(false);
            }

            if (written == ErrorCode.NoAuth)
            {
                return written;
            }

            await Task.Delay(_pause, token).ConfigureAwait(false);
        }

        return ErrorCode.OperationTimeout;
    }

    /// <summary>Runs the phases until one throws.</summary>
    public async Task RunAsync()
    {
        foreach (var phase in new[] { Check, RaiseTokens, WriteNodes, RaiseSequences, WriteQuotas, RaiseVersions })
        {
            await (phase?.Invoke() ?? Task.CompletedTask).ConfigureAwait(false);
        }
    }
}

/// <summary>The requests that raise the epoch of a tree. The election closes all connections.</summary>
internal interface IRestoreSession
{
    /// <summary>Returns the leader's epoch; null without a connection.</summary>
    Task<Epoch?> ReadEpochAsync(CancellationToken token);

    /// <summary>Creates or replaces the node of the <see cref="EpochFloor"/>.</summary>
    Task<ErrorCode> WriteFloorAsync(byte[] data, CancellationToken token);
}

/// <summary>Groups consecutive changes into transactions. A change above the size limit stays alone.</summary>
/// <param name="maxCount">The maximum number of changes in a batch.</param>
/// <param name="maxBytes">Their maximum size.</param>
internal sealed class RestoreBatches<T>(int maxCount, int maxBytes)
{
    private List<T> _open = [];
    private long _bytes;

    /// <summary>Adds a change. Returns the earlier changes if it does not fit beside them; otherwise null.</summary>
    public List<T>? Add(T change, int size)
    {
        var full = _open.Count == maxCount || _bytes + size > maxBytes ? Take() : null;
        _open.Add(change);
        _bytes += size;
        return full;
    }

    /// <summary>Ends the current batch; null if it is empty.</summary>
    public List<T>? Take()
    {
        var batch = _open;
        (_open, _bytes) = ([], 0);
        return batch.Count > 0 ? batch : null;
    }

    /// <summary>Groups all changes, while the result is enumerated.</summary>
    public IEnumerable<List<T>> Of(IEnumerable<T> changes, Func<T, int> sizeOf)
    {
        foreach (var full in changes.Select(change => Add(change, sizeOf(change))).OfType<List<T>>())
        {
            yield return full;
        }

        if (Take() is { } last)
        {
            yield return last;
        }
    }
}
