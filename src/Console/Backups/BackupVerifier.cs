using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;

namespace GrainKeeper.Console.Backups;

/// <summary>Reads a whole backup as a restore does, and checks all that does not depend on the servers.</summary>
internal static class BackupVerifier
{
    /// <summary>Every tree has these nodes, so a backup may omit them.</summary>
    private static readonly string[] _initial = ["/", ExportCommand.Reserved, "/zookeeper/quota", "/zookeeper/trees"];

    /// <exception cref="FormatException">The file cannot be restored.</exception>
    internal static async Task<(BackupHeader Header, List<VerifiedTree> Trees)> VerifyAsync(
        FileStream file, CancellationToken token)
    {
        file.Seek(0, SeekOrigin.Begin);
        var header = await BackupFile.CheckAsync(file, token);
        file.Seek(0, SeekOrigin.Begin);
        await using var lines = new BoundedLineReader(file, ExportReader.MaxLineLength);
        await lines.ReadAsync(token);
        var trees = new List<VerifiedTree>();
        foreach (var tree in header.Trees)
        {
            try
            {
                trees.Add(await VerifyAsync(tree, new ExportReader(lines), token));
            }
            catch (Exception e) when (e is FormatException or UsageException)
            {
                throw new FormatException($"tree {tree.Tree}: {e.Message}", e);
            }
        }

        return (header, trees);
    }

    private static async Task<VerifiedTree> VerifyAsync(
        BackupTreeEntry tree, ExportReader reader, CancellationToken token)
    {
        var zxid = OutputFormat.Zxid(OutputFormat.ParseZxid("the zxid", tree.Zxid));
        await reader.BeginAsync(token);

        // The paths themselves could take as much memory as the tree. A collision never rejects a valid file.
        var hashes = _initial.Select(StringComparer.Ordinal.GetHashCode).ToHashSet();
        var (nodes, bytes) = (0L, 0L);
        while (await reader.NextAsync(token) is { } node)
        {
            if (!hashes.Contains(StringComparer.Ordinal.GetHashCode(SequenceNumbers.ParentOf(node.Path))))
            {
                throw new FormatException($"node {node.Path}: its parent does not precede it");
            }

            hashes.Add(StringComparer.Ordinal.GetHashCode(node.Path));
            bytes += Importer.CopyOf(reader, node, node.Path, persistent: false).Data.Length;
            nodes++;
        }

        return new VerifiedTree(tree.Tree, zxid, nodes, bytes);
    }
}

/// <summary>The content of a tree in a backup.</summary>
/// <param name="Tree">Its name.</param>
/// <param name="Zxid">Its last transaction.</param>
/// <param name="Nodes">The number of its nodes.</param>
/// <param name="DataBytes">The size of their data.</param>
internal sealed record VerifiedTree(string Tree, string Zxid, long Nodes, long DataBytes);
