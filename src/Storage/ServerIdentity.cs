using GrainKeeper.Core.Quorum;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage;

/// <summary>
/// Identifies the owner of a data directory: ensemble, server and tree. A server that used another server's directory by mistake would vote with the wrong history, so it refuses to start.
/// </summary>
internal static class ServerIdentity
{
    private const string Magic = "GKSERVER1";
    private const string WitnessMagic = "GKWITNESS1";
    private const string Cluster = "cluster ";
    private const string Server = "server ";
    private const string Tree = "tree ";

    /// <summary>Compares the directory's identity file with the options. Returns false if the file does not exist.</summary>
    /// <exception cref="WrongDirectoryException">The directory belongs to another server, tree or ensemble, or the file is damaged.</exception>
    public static bool Check(IFileSystem files, StorageOptions options)
    {
        var path = Path.Combine(options.Directory, FileNames.Identity);
        if (!files.FileExists(path))
        {
            return false;
        }

        var found = SmallFiles.Identity.Find(files, options.Directory) ?? string.Empty;
        if (found == Format(options))
        {
            return true;
        }

        var lines = found.Split('\n');
        if (found == Format(options with { IsWitness = !options.IsWitness }))
        {
            throw new WrongDirectoryException(
                options.IsWitness
                    ? $"data directory {options.Directory} belongs to a server with a tree, but this server is a witness: give it an empty dataDir, while all other voting servers run"
                    : $"data directory {options.Directory} belongs to a witness, which has no tree: give this server an empty dataDir, while all other voting servers run",
                isDamaged: false);
        }

        var intact = lines is [Magic or WitnessMagic, _, _, _, _];
        throw new WrongDirectoryException(
            intact
                ? $"data directory {options.Directory} belongs to {lines[1]}, {lines[2]}, {lines[3]}, but this server is " +
                  $"cluster {options.ClusterId}, server {options.Server}, tree {options.Tree}. " +
                  "Correct the server id, the cluster's name or dataDir; to start with an empty directory, move its content away first"
                : $"the identity file {path} is damaged. Compare it with that of another server and check the disk; " +
                  StorageCorruptException.TakeFromLeader,
            isDamaged: !intact);
    }

    /// <summary>Whether the directory has a valid identity file that matches the options.</summary>
    public static bool IsSound(IFileSystem files, StorageOptions options)
    {
        try
        {
            return Check(files, options);
        }
        catch (WrongDirectoryException e) when (e.IsDamaged)
        {
            return false;
        }
    }

    /// <summary>Returns the directory's owner; null if the identity file is missing or damaged.</summary>
    public static StorageOptions? Read(IFileSystem files, string directory)
    {
        var path = Path.Combine(directory, FileNames.Identity);
        if (!files.FileExists(path) || AtomicFile.Read(files, path).Split('\n') is not [Magic or WitnessMagic, var cluster, var server, var tree, ..]
            || !cluster.StartsWith(Cluster, StringComparison.Ordinal) || !server.StartsWith(Server, StringComparison.Ordinal) || !tree.StartsWith(Tree, StringComparison.Ordinal)
            || !ServerId.TryParse(server.AsSpan(Server.Length), out var id))
        {
            return null;
        }

        var options = new StorageOptions { Directory = directory, ClusterId = cluster[Cluster.Length..], Server = id, Tree = tree[Tree.Length..] };
        options = options with { IsWitness = AtomicFile.Read(files, path).StartsWith(WitnessMagic, StringComparison.Ordinal) };
        return IsSound(files, options) ? options : null;
    }

    /// <summary>Writes the identity file, durably.</summary>
    public static void Write(IFileSystem files, StorageOptions options) =>
        SmallFiles.Identity.Write(files, options.Directory, Format(options));

    /// <summary>Returns the content of the file.</summary>
    public static string Format(StorageOptions options) => $"{(options.IsWitness ? WitnessMagic : Magic)}\n"
        + $"{Cluster}{options.ClusterId}\n{Server}{options.Server}\n{Tree}{options.Tree}\n";
}
