using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Platform.Native;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.ZooKeeper;

/// <summary>
/// Converts the data directory of a stopped GrainKeeper server, including all sessions, to a data directory from which ZooKeeper servers can start.
/// See docs/use/from-zookeeper.md.
/// </summary>
internal static class ZooKeeperExport
{
    private const string Final = "version-2";
    private const string Unfinished = "version-2.tmp";

    /// <summary>ZooKeeper's default for <c>jute.maxbuffer</c>, in bytes.</summary>
    private const int DefaultMaxFrame = 0xfffff;

    /// <summary>The first byte of a session id that ZooKeeper confuses with the mark of a TTL node.</summary>
    private const int MarkOfTtl = 0xff;

    /// <summary>Exports the root tree. The directory is recovered first, as by a start of the server; otherwise it does not change.</summary>
    /// <param name="replica">The directory of the root tree of a stopped server.</param>
    /// <param name="target">ZooKeeper's dataDir, which must have no <c>version-2</c>.</param>
    /// <exception cref="ExportException">The data cannot be used by ZooKeeper, or the target is not empty.</exception>
    /// <exception cref="StorageException">The directory is in use or damaged, or the disk fails.</exception>
    public static async Task<ZooKeeperExportReport> RunAsync(string replica, string target)
    {
        CheckEmpty(target);
        var options = ServerIdentity.Read(DiskFileSystem.Instance, replica)
            ?? throw new ExportException($"{replica} has no valid identity file: give the dataDir of a server that has run");
        if (options.IsWitness)
        {
            throw new ExportException($"{replica} belongs to a witness, which has no tree: use the directory of another server");
        }

        var loaded = new ReplicaRecoveryTarget();
        Epoch epoch;
        await using (var storage = ReplicaStorage.Open(options, loaded, new ImportListener(lastToken: 0)))
        {
            var history = storage.Recovered;
            if (history.IsLost || !loaded.State.Tree.IsExact)
            {
                throw new ExportException($"{replica} does not have the whole history: use the directory of another server");
            }

            // ZooKeeper refuses to start with a current epoch below that of the last transaction.
            epoch = new[] { history.AcceptedEpoch, history.CurrentEpoch, history.LastLogged.Epoch }.Max();
        }

        return Write(loaded.State, epoch, target);
    }

    /// <summary>Writes a state.</summary>
    /// <exception cref="ExportException">ZooKeeper cannot use the state, or the target is not empty.</exception>
    internal static ZooKeeperExportReport Write(ReplicaState state, Epoch epoch, string target)
    {
        CheckEmpty(target);
        if (state.TransactionRecordTable.UnfinishedCount is > 0 and var unfinished)
        {
            throw new ExportException($"{unfinished} transactions over several trees or databases are unfinished: start the servers again, and finish them (gk tx list)");
        }

        var last = state.LastApplied;
        var staging = Path.Combine(target, Unfinished);
        if (Directory.Exists(staging))
        {
            // An export was interrupted.
            Directory.Delete(staging, recursive: true);
        }

        DiskFileSystem.CreateDurably(staging);
        var snapshot = new ZooKeeperSnapshotWriter(state);
        WriteFile(staging, string.Create(CultureInfo.InvariantCulture, $"snapshot.{last.Value:x}"), snapshot.Chunks());
        foreach (var name in new[] { "currentEpoch", "acceptedEpoch" })
        {
            WriteFile(staging, name, [Encoding.ASCII.GetBytes(epoch.Value.ToString(CultureInfo.InvariantCulture))]);
        }

        DiskFileSystem.Instance.FlushDirectory(staging);
        BusyFiles.MoveDirectory(staging, Path.Combine(target, Final));
        DiskFileSystem.Instance.FlushDirectory(target);
        return new ZooKeeperExportReport(last, epoch, state.Tree.Count, state.Sessions.Count, state.Tree.EphemeralCount, [.. Warnings(state, snapshot.LargestData)]);
    }

    /// <summary>Checks that a directory has no files of ZooKeeper.</summary>
    /// <exception cref="ExportException">The directory already contains <c>version-2</c>.</exception>
    internal static void CheckEmpty(string target)
    {
        if (Path.Combine(target, Final) is var found && Directory.Exists(found))
        {
            throw new ExportException($"{found} exists: move it away, because ZooKeeper would combine its files with the new ones");
        }
    }

    private static void WriteFile(string directory, string name, IEnumerable<ReadOnlyMemory<byte>> chunks)
    {
        var options = new FileStreamOptions { Mode = FileMode.CreateNew, Access = FileAccess.Write, BufferSize = 0 };

        // Nodes may contain secrets.
        using var file = PrivateFiles.Open(Path.Combine(directory, name), options);
        foreach (var chunk in chunks)
        {
            file.Write(chunk.Span);
        }

        DiskFile.Flush(file);
    }

    private static IEnumerable<string> Warnings(ReplicaState state, int largest)
    {
        var (passwords, trees) = state.Tree.TryFind("/zookeeper/trees"u8, out var node) ? (ZooKeeperPasswords.Parse(node.Data), node.NumChildren) : default;
        if (state.Sessions.Count > 0 && passwords != ZooKeeperPasswordUse.Issued)
        {
            yield return $"ZooKeeper will end the {state.Sessions.Count} sessions, because their clients have passwords of this ensemble: to keep them, start the servers again and run 'gk migrate back' without options first";
        }

        // Placeholders are exported as persistent nodes.
        var expiring = 0;
        foreach (var stored in state.Tree.TtlNodes)
        {
            expiring += stored.Ttl > 0 ? 1 : 0;
        }

        if (expiring > 0)
        {
            yield return "set zookeeper.extendedTypesEnabled=true on every ZooKeeper server before it starts; "
                + $"otherwise it deletes the {expiring} nodes with a time to live";
        }

        if (state.Tree.SessionsWithEphemerals.Count(s => (byte)(s >> 56) == MarkOfTtl) is > 0 and var confused)
        {
            yield return $"{confused} sessions were created by server 255: with extendedTypesEnabled, ZooKeeper does not delete their ephemeral nodes";
        }

        if (largest > DefaultMaxFrame)
        {
            yield return $"set jute.maxbuffer to more than {largest} on every ZooKeeper server and client: that is the size of the largest node in bytes";
        }

        if (trees > 0)
        {
            yield return $"{trees} other trees are not exported, because ZooKeeper has only one: see 'gk export'";
        }
    }
}

/// <summary>The data of a server cannot be exported to ZooKeeper. The message names the problem and the remedy.</summary>
internal sealed class ExportException(string message) : Exception(message);

/// <summary>The result of an export.</summary>
/// <param name="Last">The last transaction.</param>
/// <param name="Epoch">The epoch written. ZooKeeper's first leader starts the following one.</param>
/// <param name="Nodes">The number of nodes.</param>
/// <param name="Sessions">The number of open sessions.</param>
/// <param name="Ephemerals">The number of ephemeral nodes.</param>
/// <param name="Warnings">Warnings for the operator.</param>
internal sealed record ZooKeeperExportReport(Zxid Last, Epoch Epoch, int Nodes, int Sessions, int Ephemerals, IReadOnlyList<string> Warnings);
