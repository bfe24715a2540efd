using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.ZooKeeper;

/// <summary>
/// Writes a state as the data directory of a server that has never run. The directory gets its final name only after it is completely written and
/// verified. Otherwise a server could start with incomplete data, and would vote as if it were a new, empty server.
/// </summary>
internal static class ImportWriter
{
    private const int SliceBytes = 256 * 1024;
    private const string Final = "trees";
    private const string Unfinished = "trees.import";

    /// <exception cref="ImportException">The directory has data of a server.</exception>
    public static void CheckEmpty(string directory)
    {
        if (!Directory.Exists(directory))
        {
            return;
        }

        // Other entries, such as myid or the lost+found of a new volume, do not affect a server.
        var found = Directory.EnumerateFileSystemEntries(directory)
            .Select(e => Path.GetFileName(e))
            .Order(StringComparer.Ordinal)
            .FirstOrDefault(IsOfServer);
        if (found is not null)
        {
            throw new ImportException(
                $"{directory} is not empty: it holds {found}. Name a new directory with --data, or move its content away" +
                (found == Unfinished ? "; this is the remainder of an interrupted import" : string.Empty));
        }
    }

    /// <summary>Whether an entry has data of a GrainKeeper, ZooKeeper or ClickHouse Keeper server.</summary>
    private static bool IsOfServer(string name) =>
        name is Final or Unfinished or "ensemble.dynamic" or "server" or "version-2" or "snapshots" or "coordination"
        || (name.Split('.') is ["log" or "snapshot", { Length: > 0 } zxid, ..] && zxid.All(char.IsAsciiHexDigit));

    /// <returns>A warning if other users may read the files; otherwise null.</returns>
    public static async Task<string?> WriteAsync(
        string directory, StorageOptions options, ReplicaState state, Epoch epoch)
    {
        var files = DiskFileSystem.Instance;
        var staging = Path.Combine(directory, Unfinished);
        var staged = options with { Directory = Path.Combine(staging, options.Tree) };
        var warning = DirectoryAccess.ExcludeOthers(staging);
        files.CreateDirectory(staged.Directory);
        await WriteAsync(staged, state, epoch);
        await CheckAsync(staged, state, epoch);
        BusyFiles.MoveDirectory(staging, Path.Combine(directory, Final));
        files.FlushDirectory(directory);
        return warning;
    }

    private static async Task WriteAsync(StorageOptions options, ReplicaState state, Epoch epoch)
    {
        var listener = new ImportListener(lastToken: 4);
        await using var storage = ReplicaStorage.Open(options, new ReplicaRecoveryTarget(), listener);
        var zxid = state.LastApplied;
        storage.Execute(new ZabEffect.BeginSnapshotInstall(zxid));
        var reader = state.OpenState();
        bool more;
        do
        {
            var slice = new ArrayBufferWriter<byte>(SliceBytes * 2);
            more = reader.ReadNext(slice, SliceBytes);
            storage.Execute(new ZabEffect.SnapshotInstallChunk(slice.WrittenMemory));
        }
        while (more);

        storage.Execute(new ZabEffect.CommitSnapshotInstall(zxid, Token: 1));
        storage.Execute(new ZabEffect.WriteAcceptedEpoch(epoch, Token: 2));
        storage.Execute(new ZabEffect.WriteCurrentEpoch(epoch, Token: 3));
        storage.Execute(new ZabEffect.WriteHistoryId(ImportIdentity.Of(state), Token: 4));
        await listener.Done;
    }

    private static async Task CheckAsync(StorageOptions options, ReplicaState state, Epoch epoch)
    {
        var loaded = new ReplicaRecoveryTarget();
        await using var storage = ReplicaStorage.Open(options, loaded, new ImportListener(lastToken: 0));
        var (found, history) = (loaded.State, storage.Recovered);
        if (found.LastApplied != state.LastApplied || found.Tree.Count != state.Tree.Count || found.Tree.DataBytes != state.Tree.DataBytes
            || history.LastLogged != state.LastApplied || history.CurrentEpoch != epoch || history.AcceptedEpoch != epoch)
        {
            throw new ImportException(
                $"{options.Directory} does not contain the written data ({found.Tree.Count} of {state.Tree.Count} nodes, zxid {found.LastApplied} of {state.LastApplied}): check the disk");
        }
    }
}

/// <summary>Waits for the last of a few disk effects.</summary>
internal sealed class ImportListener(long lastToken) : IStorageListener
{
    private readonly TaskCompletionSource _done = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Completes when all effects are durable; fails if the disk fails.</summary>
    public Task Done => _done.Task;

    public void Persisted(long token)
    {
        if (token >= lastToken)
        {
            _done.TrySetResult();
        }
    }

    public void Failed(Exception error) => _done.TrySetException(error);
}
