using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Storage;

/// <summary>Marks a replica as an older copy, if the servers cannot detect that because a quorum has data.</summary>
internal static class RestoredReplica
{
    /// <summary>Declares a loss, which the next leader records.</summary>
    /// <param name="directory">The replica's directory, which must not be open.</param>
    /// <exception cref="StorageException">It is in use, damaged or of a standby; or the clock is wrong.</exception>
    public static void Mark(string directory) => Mark(directory, Epoch.None);

    /// <summary>The same, if the operator knows the epoch of the highest token.</summary>
    /// <returns>The accepted epoch. In a pair it does not depend on <paramref name="above"/>.</returns>
    public static Epoch Mark(string directory, Epoch above)
    {
        var time = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        return Declare(directory, LossEpoch.Choose(time, above: above), above == Epoch.None ? time : null);
    }

    /// <summary>Declares a loss with the epoch of <see cref="LossEpoch"/>. A given clock is checked first.</summary>
    internal static Epoch Declare(string directory, Epoch chosen, long? clock = null)
    {
        var files = DiskFileSystem.Instance;
        using var held = files.Lock(directory);
        var options = ServerIdentity.Read(files, directory)
            ?? throw new StorageException($"{directory} has no valid file '{FileNames.Identity}': name a replica");
        var loaded = new ReplicaRecoveryTarget();
        var history = StorageRecovery.Run(files, options, loaded, NullLogger.Instance).History;
        if (clock is { } time && RestoreEpoch.FindClockProblem(loaded.State, [time]) is { } problem)
        {
            throw new StorageException($"nothing was changed, because {problem}");
        }

        chosen = clock is { } now ? LossEpoch.Choose(now, history.LastLogged.Epoch) : chosen;
        var unused = new[] { chosen, history.AcceptedEpoch.Next() }.Max();
        var later = RestoreEpoch.Find(loaded.State, history.LastLogged.Epoch, unused);
        if (later == Epoch.None)
        {
            throw new StorageException(
                $"{directory} belongs to a standby, or its pair has no epochs left for a restore. Nothing was changed: "
                + "start the server, and use 'gk standby promote' if its ensemble must serve");
        }

        var epoch = history.AcceptedEpoch > later ? history.AcceptedEpoch : later;
        OriginFiles.WriteLoss(files, directory, new LossRecord(history.Id, later, LossStage.Declared));
        EpochFile.Write(files, directory, FileNames.AcceptedEpoch, epoch);
        return epoch;
    }
}
