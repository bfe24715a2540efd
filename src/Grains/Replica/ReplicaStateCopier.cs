using System.Buffers;
using System.Runtime.CompilerServices;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;

namespace GrainKeeper.Grains.Replica;

/// <summary>Copies the whole state of a replica for consumers other than servers.</summary>
internal static class ReplicaStateCopier
{
    private const int BytesOfSlice = 256 * 1024;
    private const int BytesOfLog = 4 * 1024 * 1024;

    /// <summary>The maximum wait for the disk, in milliseconds. If a server serves clients, the transactions that a quorum has are on its disk too, or will be soon.</summary>
    private const int DiskTimeout = 10_000;

    /// <summary>Copies the state as of one transaction. Reads it in slices between client requests, and then replays the log on the copy up to that transaction. From any thread.</summary>
    /// <param name="replica">The replica.</param>
    /// <param name="cancellationToken">Cancels the copy.</param>
    /// <param name="needsClients">Whether the replica must serve clients. If false, it is enough that the replica has an established leader.</param>
    /// <returns>Null when clients are not served, or the data is replaced during the copy.</returns>
    public static async Task<ReplicaState?> CopyAsync(ReplicaHost replica, CancellationToken cancellationToken, bool needsClients = true)
    {
        var source = await replica.InspectAsync(core =>
            core is { Status: { Phase: ZabPhase.Broadcast } seen, IsStateReleased: false }
            && (seen.Serving || !needsClients)
                ? new CopySource(core, core.OpenState(), replica.Storage!)
                : null);
        if (source is not var (owner, reader, storage))
        {
            return null;
        }

        using var log = storage.LeaseLog(reader.Zxid);
        var copy = new ReplicaState();
        var writer = copy.BeginRestore();
        var slice = new ArrayBufferWriter<byte>(2 * BytesOfSlice);
        for (var more = true; more;)
        {
            cancellationToken.ThrowIfCancellationRequested();
            slice.ResetWrittenCount();
            if (await replica.InspectAsync(core => core == owner ? new StrongBox<bool>(reader.ReadNext(slice, BytesOfSlice)) : null) is not { } read)
            {
                return null;
            }

            more = read.Value;
            writer.Write(slice.WrittenSpan);
        }

        writer.Complete(reader.Zxid);
        return await replica.InspectAsync(core => core == owner ? core.Status : null) is { } status && await TryReplayAsync(copy, status.LastApplied, storage, cancellationToken) ? copy : null;
    }

    private static async Task<bool> TryReplayAsync(ReplicaState copy, Zxid last, ReplicaStorage storage, CancellationToken cancellationToken)
    {
        var deadline = Environment.TickCount64 + DiskTimeout;
        while (copy.LastApplied < last)
        {
            var txns = await storage.ReadLogAsync(copy.LastApplied, last, BytesOfLog);
            if (txns is null || (txns.Count == 0 && Environment.TickCount64 > deadline))
            {
                return false;
            }

            if (txns.Count == 0)
            {
                await Task.Delay(10, cancellationToken);
            }

            foreach (var txn in txns)
            {
                copy.Replay(txn);
            }
        }

        return true;
    }

    private sealed record CopySource(ReplicaCore Core, IStateReader Reader, ReplicaStorage Storage);
}
