using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Standby;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Storage;

/// <summary>Marks a replica as an older copy, if the servers cannot detect that because a quorum has data.</summary>
public static class RestoredReplica
{
    /// <summary>Raises the accepted epoch, so that the next leader recognizes a restore.</summary>
    /// <param name="directory">The replica's directory, which must not be open.</param>
    /// <exception cref="StorageException">The replica is in use, is damaged, or belongs to a standby.</exception>
    public static void Mark(string directory) => Mark(directory, Epoch.None);

    /// <summary>The same, if the lost history is known to have reached an epoch.</summary>
    /// <returns>The accepted epoch. In a pair it does not depend on <paramref name="lost"/>.</returns>
    public static Epoch Mark(string directory, Epoch lost)
    {
        var files = DiskFileSystem.Instance;
        using var held = files.Lock(directory);
        var options = ServerIdentity.Read(files, directory)
            ?? throw new StorageException($"{directory} has no valid file '{FileNames.Identity}': name a replica");
        var loaded = new ReplicaRecoveryTarget();
        var history = StorageRecovery.Run(files, options, loaded, NullLogger.Instance).History;
        var (isRoot, time) = (options.Tree == "root", DateTimeOffset.UtcNow.ToUnixTimeMilliseconds());
        var later = RestoreEpoch.Find(
            loaded.State, isRoot, history.LastLogged.Epoch, history.AcceptedEpoch, time, lost);
        if (later == Epoch.None)
        {
            throw new StorageException(
                $"{directory} belongs to a standby, or its pair has no epochs left for a restore. Nothing was changed: "
                + "start the server, and use 'gk standby promote' if its ensemble must serve");
        }

        var epoch = history.AcceptedEpoch > later ? history.AcceptedEpoch : later;
        EpochFile.Write(files, directory, FileNames.AcceptedEpoch, epoch);
        return epoch;
    }
}
