using System.Globalization;
using System.Security.Cryptography;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Standby;

/// <summary>
/// Writes the transactions that exist only in a replaced ensemble to a human-readable file, before the ensemble's log is replaced. The file has one JSON object per operation.
/// </summary>
internal static class AloneFile
{
    private const int BatchBytes = 1024 * 1024;
    private const int MaxFiles = 1_000;

    /// <summary>Writes the file durably.</summary>
    /// <param name="storage">The tree's log.</param>
    /// <param name="directory">The directory for the file.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="after">The start of the range of transactions, exclusive.</param>
    /// <param name="upTo">The end of the range, inclusive.</param>
    /// <param name="copyState">
    /// Copies the tree. Called if the start of the range is not in the log, because the log was purged or this server has
    /// received a snapshot. The file then begins with the nodes whose last change was made by one of the missing transactions.
    /// </param>
    /// <returns>The path of the file, and whether transactions were missing.</returns>
    /// <exception cref="IOException">The file cannot be written now.</exception>
    public static async Task<(string Path, bool WasPurged)> WriteAsync(ReplicaStorage storage, string directory, string tree, Zxid after, Zxid upTo, Func<Task<ReplicaState?>> copyState)
    {
        var path = Enumerable.Range(1, MaxFiles).Select(n => Path.Combine(directory, string.Create(CultureInfo.InvariantCulture, $"alone-{tree}-{n}.jsonl"))).FirstOrDefault(p => !File.Exists(p))
            ?? throw new IOException($"{directory} has {MaxFiles} files alone-{tree}-*.jsonl: remove some");
        var wasPurged = storage.Oldest > after;
        var output = new FileStream(path + ".tmp", FileMode.Create, FileAccess.Write);
        await using (output.ConfigureAwait(false))
        {
            if (wasPurged)
            {
                var state = await copyState().ConfigureAwait(false) ?? throw new IOException("the tree cannot be copied now");
                var oldest = storage.Oldest;
                OperationLines.Write(output, AloneOperation.Of(state.Tree, after, oldest));
                after = oldest;
            }

            while (after < upTo)
            {
                var txns = await storage.ReadLogAsync(after, upTo, BatchBytes).ConfigureAwait(false);
                if (txns is null or { Count: 0 })
                {
                    throw new IOException($"the log cannot be read after {after} now");
                }

                OperationLines.Write(output, txns.SelectMany(AloneOperation.Of));
                after = txns[^1].Zxid;
            }

            DiskFile.Flush(output);
        }

        if (FindEqual(path + ".tmp", directory, tree) is { } earlier)
        {
            // An interrupted copy has saved the same writes. A second file could make the operator apply them twice.
            BusyFiles.Change(() => File.Delete(path + ".tmp"));
            path = earlier;
        }
        else
        {
            BusyFiles.Change(() => File.Move(path + ".tmp", path));
        }

        DiskFileSystem.Instance.FlushDirectory(directory);
        return (path, wasPurged);
    }

    /// <summary>Returns the tree's saved file that has the same content as a new one, or null.</summary>
    private static string? FindEqual(string path, string directory, string tree)
    {
        var length = new FileInfo(path).Length;
        return Directory.EnumerateFiles(directory, $"alone-{tree}-*.jsonl").FirstOrDefault(other =>
            Path.GetFileNameWithoutExtension(other)[$"alone-{tree}-".Length..].All(char.IsAsciiDigit)
            && new FileInfo(other).Length == length
            && Hash(other).SequenceEqual(Hash(path)));

        static byte[] Hash(string file)
        {
            using var stream = File.OpenRead(file);
            return SHA256.HashData(stream);
        }
    }
}
