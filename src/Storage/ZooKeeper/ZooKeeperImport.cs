using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Storage.ZooKeeper;

/// <summary>Creates a server's data directory from that of a stopped ZooKeeper server, 3.4 to 3.9. See docs/use/from-zookeeper.md.</summary>
/// <remarks>
/// It accepts a dataDir or the version-2 in it, and snapshots compressed by gzip. Without a snapshot, it needs the
/// whole log from the first transaction. The parents of dropped ephemeral nodes count them as deleted children, but
/// keep their pzxid. /zookeeper/config is that of the new ensemble, and nodes at /zookeeper/trees are omitted with a
/// warning. Other entries of the target directory, such as myid, stay.
/// </remarks>
internal static class ZooKeeperImport
{
    /// <summary>The maximum epoch of an imported server: the ensemble needs further epochs of its own.</summary>
    private const int LastEpoch = int.MaxValue - 1_000_000;

    private static readonly string[] ReservedNodes = ["/zookeeper/config", "/zookeeper/trees"];

    /// <summary>Imports the data and verifies the result. Never writes to the source.</summary>
    /// <param name="from">ZooKeeper's dataDir, or the version-2 directory in it.</param>
    /// <param name="logDirectory">Its dataLogDir; null if it is the same.</param>
    /// <param name="directory">The new server's dataDir (dataLogDir if it has one): missing, or without data.</param>
    /// <param name="clusterId">The ensemble's name.</param>
    /// <param name="server">The server that will use the directory.</param>
    /// <param name="isOmitted">Selects subtrees that are not imported; null for none.</param>
    /// <exception cref="ImportException">The source is damaged or incomplete, or the target is not empty.</exception>
    /// <exception cref="StorageException">The disk fails.</exception>
    /// <exception cref="ArgumentException">The name or the id of the server is out of range.</exception>
    public static async Task<ImportReport> RunAsync(string from, string? logDirectory, string directory, string clusterId, ServerId server, Func<string, bool>? isOmitted = null)
    {
        var options = new StorageOptions { Directory = directory, ClusterId = clusterId, Server = server };
        options.Validate();
        ImportWriter.CheckEmpty(directory);
        var source = new ZooKeeperDirectory(from, logDirectory);
        var imported = source.Load();
        if (source.Last.Value < 0 || Math.Max(source.Last.Epoch.Value, source.Epoch.Value) > LastEpoch)
        {
            throw new ImportException($"zxid {source.Last} or epoch {source.Epoch} is above {LastEpoch}: there are not enough epochs left for this ensemble");
        }

        // A ZooKeeper ensemble that has just entered an epoch has a zxid with counter 0, which belongs to no transaction. A leader that runs an
        // earlier GrainKeeper version would reject a server with such a zxid. So the import itself counts as the first transaction of that epoch.
        var last = source.Last.Counter == 0 && source.Last != Zxid.Zero ? source.Last.Next() : source.Last;
        var warnings = new List<string>(source.Warnings);
        if (!source.HasLog)
        {
            warnings.Add("no transaction log was found, so all changes after the snapshot are missing. If ZooKeeper has a dataLogDir, remove the imported data, and import again with --log-dir");
        }

        var tree = Build(imported, last, isOmitted, warnings, out var ephemerals);

        // ZooKeeper may have entered this epoch without a transaction. The next epoch guarantees that no zxid of ZooKeeper is reused.
        var epoch = (source.Epoch > last.Epoch ? source.Epoch : last.Epoch).Next();
        if (await ImportWriter.WriteAsync(directory, options, ReplicaState.Of(tree), epoch) is { } readable)
        {
            warnings.Add(readable);
        }

        return new ImportReport(source.Last, epoch, tree.Count, source.Replayed, imported.Sessions.Count, ephemerals, warnings);
    }

    private static DataTree Build(ImportedTree imported, Zxid last, Func<string, bool>? isOmitted, List<string> warnings, out int ephemerals)
    {
        var builder = new TreeBuilder();
        var kept = new HashSet<string>(StringComparer.Ordinal) { "/" };
        ephemerals = 0;
        var orphans = new List<string>();
        var locked = new InaccessibleNodes();

        // In this order parents precede their children.
        foreach (var (path, node) in imported.Nodes.OrderBy(n => n.Key, StringComparer.Ordinal))
        {
            if (node.Owner.Kind == NodeKind.Ephemeral)
            {
                ephemerals++;
            }
            else if (IsOwn(path))
            {
                NoteOwn(path, warnings);
            }
            else if (isOmitted?.Invoke(path) == true)
            {
                if (path.EndsWith("/transactions", StringComparison.Ordinal) && !AclList.Open.Equals(node.Acl)
                    && kept.Contains(ImportedTree.ParentOf(path)))
                {
                    // The parent of the omitted records keeps its protection.
                    builder.Add(Encoding.UTF8.GetBytes(path), [], node.Acl!, NodeKind.Persistent, 0, node.Stat);
                }
            }
            else if (!kept.Contains(ImportedTree.ParentOf(path)))
            {
                CheckParent(imported, path);
                orphans.Add(path);
            }
            else
            {
                kept.Add(path);
                locked.Add(path, node.Acl!);
                builder.Add(
                    Encoding.UTF8.GetBytes(path), node.Data, node.Acl!, node.Owner.Kind, node.Owner.Kind == NodeKind.Ttl ? node.Owner.Value : 0, node.Stat);
            }
        }

        if (orphans.Count > 0)
        {
            warnings.Add($"{orphans.Count} nodes without a parent are skipped, {orphans[0]} the first");
        }

        warnings.AddRange(locked.Warnings());
        if (!kept.Contains("/zookeeper") || !kept.Contains("/zookeeper/quota"))
        {
            throw new ImportException("the tree has no /zookeeper/quota, which every ZooKeeper server has: the directory is not that of a server");
        }

        builder.AddSystemNodes();
        return builder.Complete(last);
    }

    private static bool IsOwn(string path) =>
        ReservedNodes.Any(own => path.StartsWith(own, StringComparison.Ordinal) && (path.Length == own.Length || path[own.Length] == '/'));

    private static void NoteOwn(string path, List<string> warnings)
    {
        if (path != ReservedNodes[0] && path is not (EpochFloor.Path or DeletedTreeFloor.Path
            or SystemPaths.RestoreMark))
        {
            warnings.Add($"{path} is skipped: GrainKeeper has a node of its own at this path");
        }
    }

    private static void CheckParent(ImportedTree imported, string path)
    {
        var parent = ImportedTree.ParentOf(path);
        if (imported.Nodes.TryGetValue(parent, out var node) && node.Owner.Kind == NodeKind.Ephemeral)
        {
            throw new ImportException(
                $"{parent} seems to be an ephemeral node of session 0x{node.Owner.Value:x}, but has children: it is a TTL node in the notation of ZooKeeper 3.5.3 " +
                "(emulate353TTLNodes), which is not supported. Create such nodes again with ZooKeeper 3.5.4 or later, then import");
        }
    }
}

/// <summary>A file of the data directory is damaged.</summary>
internal sealed class DamagedFileException(string file, long offset, string what, Exception? inner = null)
    : ImportException($"{file} is damaged at offset {offset}: {what}", inner!);

/// <summary>A ZooKeeper data directory cannot be imported, or the target cannot be written. The message names the file, the problem and the remedy.</summary>
internal class ImportException : Exception
{
    /// <summary>Creates an exception.</summary>
    public ImportException(string message)
        : base(message)
    {
    }

    /// <summary>Creates an exception with its cause.</summary>
    public ImportException(string message, Exception inner)
        : base(message, inner)
    {
    }
}

/// <summary>The maximum lengths in ZooKeeper files, checked before memory is allocated.</summary>
internal static class ImportLimits
{
    /// <summary>The maximum length of a node's data, a path or another string, in bytes.</summary>
    public const int Field = 64 * 1024 * 1024;

    /// <summary>The maximum length of a transaction, in bytes; a multi contains several fields.</summary>
    public const int Txn = 256 * 1024 * 1024;
}

/// <summary>The result of an import.</summary>
/// <param name="Last">The last imported transaction of ZooKeeper.</param>
/// <param name="Epoch">The epoch written. The next leader starts the following one.</param>
/// <param name="Nodes">The number of nodes imported.</param>
/// <param name="Replayed">The number of transactions replayed from the log after the snapshot.</param>
/// <param name="Sessions">The number of open sessions that were dropped.</param>
/// <param name="Ephemerals">The number of ephemeral nodes that were dropped.</param>
/// <param name="Warnings">Warnings for the operator.</param>
internal sealed record ImportReport(Zxid Last, Epoch Epoch, int Nodes, long Replayed, int Sessions, int Ephemerals, IReadOnlyList<string> Warnings);

/// <summary>
/// Finds nodes that no client may be able to change after the import, so that the import can warn about them. The ACL of such a node allows changes
/// only by authentication schemes that GrainKeeper does not support, or supports only if they are configured.
/// </summary>
internal sealed class InaccessibleNodes
{
    private const int MaxNames = 5;
    private const Permissions Changes = Permissions.Create | Permissions.Delete | Permissions.Write | Permissions.Admin;
    private const string Administrator = "set DigestAuthenticationProvider.superDigest and change their ACLs as that user";

    /// <summary>The schemes that are always available.</summary>
    private static readonly string[] Always = ["world", "ip", "digest"];

    private readonly SortedDictionary<string, (int Count, string First, SortedSet<string> Names)> _byScheme = new(StringComparer.Ordinal);

    /// <summary>Checks a node.</summary>
    public void Add(string path, AclList acl)
    {
        string? scheme = null;
        foreach (ref readonly var entry in acl.Entries)
        {
            if ((entry.Permissions & Changes) != 0)
            {
                if (Always.Contains(entry.Scheme))
                {
                    return;
                }

                // Reports the scheme that is easiest to enable.
                scheme = scheme is null || entry.Scheme is "sasl" ? entry.Scheme : scheme;
            }
        }

        if (scheme is null)
        {
            // No client may change the node in ZooKeeper either.
            return;
        }

        var (count, first, names) = _byScheme.TryGetValue(scheme, out var known) ? known : (0, path, new SortedSet<string>(StringComparer.Ordinal));
        foreach (ref readonly var entry in acl.Entries)
        {
            if (entry.Scheme == scheme && names.Count <= MaxNames)
            {
                names.Add(entry.Id);
            }
        }

        _byScheme[scheme] = (count + 1, first, names);
    }

    /// <summary>Returns a warning with the remedy for each scheme.</summary>
    public IEnumerable<string> Warnings() => _byScheme.Select(s => string.Create(
        CultureInfo.InvariantCulture,
        $"{(s.Value.Count == 1 ? s.Value.First : $"{s.Value.Count} nodes, {s.Value.First} the first,")} can be changed only by {s.Key}:{string.Join($", {s.Key}:", s.Value.Names.Take(MaxNames))}{(s.Value.Names.Count > MaxNames ? " and others" : string.Empty)}. {WayOf(s.Key)}"));

    private static string WayOf(string scheme) => scheme switch
    {
        "sasl" => $"To let clients authenticate with these names, set sasl.jaasFile to ZooKeeper's JAAS file on every server. Or {Administrator}",
        "x509" => $"To let clients authenticate with certificates, set secureClientPort on every server. Or {Administrator}",
        _ => $"This scheme is not supported: {Administrator}",
    };
}
