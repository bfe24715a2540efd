using System.CommandLine;
using System.Globalization;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Storage.ZooKeeper;

namespace GrainKeeper.Console.Migration;

/// <summary>
/// The command that copies a service which implements only ZooKeeper's client protocol, such as ClickHouse Keeper. It reads every node as a client, and writes
/// the files that <c>grainkeeper import</c> reads. This preserves the stats, and new sequence numbers are higher than the existing ones.
/// </summary>
internal static class MigrateCopyCommand
{
    internal static Command Make(CommandContext context)
    {
        var servers = MigrationSource.ServersArgument();
        var to = new Argument<string>("directory") { Description = "The directory to write, for 'grainkeeper import --from'" };
        var auth = MigrationSource.AuthOption();
        var output = OutputFormat.Make("text");
        var command = new Command("copy", "Copy all nodes of ClickHouse Keeper, or of another service for ZooKeeper's clients. Stop its clients first") { servers, to, auth, output };
        command.SetAction(async (parsed, token) =>
        {
            var source = MigrationSource.Parse(parsed.GetValue(servers)!, parsed.GetValue(auth));
            TreeCopy copy;
            ZooKeeperExportReport report;
            try
            {
                ZooKeeperExport.CheckEmpty(parsed.GetValue(to)!);
                await using var connection = await source.ConnectAsync(token);
                copy = new TreeCopy(connection, await ReadVersionAsync(connection, token));
                await ConsoleProgressBar.ShowAsync(context.Terminal, $"copy of {connection.Server}", async bar =>
                {
                    await copy.RunAsync(bar.Report, token);
                    return 0;
                });
                report = ZooKeeperExport.Write(copy.Complete(), new Epoch(1), parsed.GetValue(to)!);
            }
            catch (ExportException e)
            {
                throw new IOException(e.Message, e);
            }

            var warnings = copy.Warnings().ToList();
            await context.Terminal.WarnAsync(warnings);
            if (OutputFormat.IsJson(parsed, output))
            {
                var zxid = OutputFormat.Zxid(report.Last.Value);
                string[] notKept = ["ephemeral nodes", "containers", "times to live"];
                context.Terminal.Json(
                    new { nodes = report.Nodes, ephemerals = copy.Ephemerals, zxid, notKept, warnings });
            }
            else
            {
                context.Terminal.Line(
                    $"{report.Nodes} nodes in {parsed.GetValue(to)}; {copy.Ephemerals} ephemeral nodes omitted. "
                    + "Containers and nodes with a time to live are permanent in the copy. Next, for every new server, "
                    + $"run: grainkeeper import --from {ShellWord.Quote(parsed.GetValue(to)!)}");
            }

            return ExitCode.Ok;
        });
        return command;
    }

    private static async Task<string> ReadVersionAsync(ZooKeeperConnection connection, CancellationToken token)
    {
        try
        {
            return await ZooKeeperConnection.AskWordAsync(connection.Server, "srvr", token);
        }
        catch (IOException)
        {
            return string.Empty;
        }
    }
}

/// <summary>Reads all nodes of a service over one connection, and builds a tree with their data, ACLs and stats.</summary>
/// <param name="connection">The connection.</param>
/// <param name="version">The server's answer to <c>srvr</c>.</param>
internal sealed class TreeCopy(ZooKeeperConnection connection, string version)
{
    private const string Keeper = "/keeper";
    private const string ServerList = "/zookeeper/config";
    private const string TreeList = "/zookeeper/trees";
    private const int DefaultMaxFrame = 0xfffff;

    /// <summary>The children of ClickHouse Keeper's own node.</summary>
    private static readonly string[] _ofKeeper = ["api_version", "feature_flags", "config", "availability_zone"];

    private readonly TreeBuilder _builder = new();
    private readonly InaccessibleNodes _locked = new();
    private readonly List<string> _warnings = [];
    private readonly List<string> _missing = ["/zookeeper", "/zookeeper/quota"];
    private readonly HashSet<string> _omitted = new(StringComparer.Ordinal) { ServerList, TreeList };
    private (string Path, int Bytes) _largest = (string.Empty, 0);
    private bool _isZooKeeper;
    private long _last;

    /// <summary>The number of ephemeral nodes, which are omitted.</summary>
    internal long Ephemerals { get; private set; }

    /// <summary>Reads all nodes.</summary>
    /// <param name="report">Called with the number of nodes read and the number of nodes found so far.</param>
    /// <param name="token">Cancels the copy.</param>
    /// <exception cref="IOException">A node cannot be read, or was changed during the copy.</exception>
    internal async Task RunAsync(Action<long, long> report, CancellationToken token)
    {
        var reader = new ZooKeeperTreeReader(connection, withData: true);
        var own = await reader.ReadAsync([Keeper, ServerList, TreeList, SettingsNode.Path], token);
        var begin = _last = own[0].Zxid;

        // Only getData finds the settings, and only in GrainKeeper.
        reader.ReadsSequences = own[3] is { Data: not null, Error: ErrorCode.NoNode };
        Identify(own[0], own[1], own[2], reader.ReadsSequences);
        var pending = new Stack<string>(["/"]);
        for (var nodes = 0L; pending.Count > 0; report(nodes, nodes + pending.Count))
        {
            foreach (var node in await reader.ReadAsync(ZooKeeperTreeReader.TakeBatch(pending), token))
            {
                nodes++;
                if (node.Error != ErrorCode.Ok || Math.Max(node.Stat.Mzxid, node.Stat.Pzxid) > begin)
                {
                    throw new IOException(node.Error == ErrorCode.NoAuth
                        ? $"{node.Path} cannot be read with these credentials: use --source-auth"
                        : $"{node.Path} was changed during the copy: stop all clients, and repeat the command");
                }

                Add(node);
                var children = node.Children.Select(c => ZooKeeperTreeReader.ChildOf(node.Path, c));
                foreach (var child in children.Where(c => !_omitted.Contains(c)))
                {
                    pending.Push(child);
                }
            }
        }
    }

    /// <summary>Returns the tree.</summary>
    internal ReplicaState Complete()
    {
        foreach (var path in _missing)
        {
            _builder.Add(Encoding.UTF8.GetBytes(path), [], AclList.Open, NodeKind.Persistent, 0, default);
        }

        _builder.AddSystemNodes();
        return ReplicaState.Of(_builder.Complete(new Zxid(Math.Max(_last, 1))));
    }

    /// <summary>Returns what the copy lacks, and what the new servers need.</summary>
    internal IEnumerable<string> Warnings() => _warnings.Concat(_locked.Warnings()).Concat(
        _largest.Bytes > DefaultMaxFrame
            ? [$"{_largest.Path} has {_largest.Bytes} bytes: set jute.maxbuffer on the new servers as in the source"]
            : []);

    /// <summary>Determines the kind of the service, and which of its nodes describe only the service itself.</summary>
    private void Identify(ZooKeeperNode keeper, ZooKeeperNode servers, ZooKeeperNode trees, bool hasSequences)
    {
        // No transaction creates Keeper's own node. Any other service may have a user's node at that path.
        var isKeeper = keeper.Children.Contains("api_version")
            && (keeper.Stat.Czxid == 0 || (keeper.Stat.DataLength == 0 && keeper.Children.All(_ofKeeper.Contains)));
        if (isKeeper)
        {
            _omitted.Add(Keeper);
            _warnings.Add($"{Keeper} is omitted, because it describes the ClickHouse Keeper");
        }
        else if (keeper.Error == ErrorCode.Ok)
        {
            _warnings.Add($"{Keeper} is copied. While it exists, ClickHouse gets only ZooKeeper's operations");
        }

        if (trees.Error != ErrorCode.NoNode && (trees.Stat.Czxid != 0 || trees.Children.Count > 0 || trees.Error != 0))
        {
            _warnings.Add($"{TreeList} is omitted with all below it, because GrainKeeper lists its trees there");
        }

        if (servers.Error == ErrorCode.Ok && (!servers.Acl.Equals(AclList.ReadOnly) || servers.Children.Count > 0))
        {
            _warnings.Add($"the ACL and the children of {ServerList} are omitted: the new servers have their own");
        }

        _isZooKeeper = !isKeeper
            && servers.Error != ErrorCode.NoNode
            && version.StartsWith("Zookeeper version:", StringComparison.Ordinal);
        if (!_isZooKeeper)
        {
            _warnings.Add("cversions and new sequence numbers are higher than in the source");
        }

        // ZooKeeper's number stops at the highest int. GrainKeeper has a list of trees, and shows ZooKeeper's version.
        if (!hasSequences && (!_isZooKeeper || trees is { Error: ErrorCode.Ok, Stat.Czxid: 0 }))
        {
            _warnings.Add("if a node has had more than 2,147,483,647 children, and none with a negative number is "
                + "left, its sequence numbers become positive again: create one such child, and repeat the copy");
        }
    }

    /// <summary>
    /// Whether a child's name shows that the next sequence number is negative. A cversion lacks that bit. The name must
    /// end with a negative number that is used up then, and with a positive one that would not be otherwise.
    /// </summary>
    private static bool ShowsOverflow(string name, int lowBits) => name.LastIndexOf('-') is >= 0 and var sign
        && name.Length - sign is 10 or 11
        && int.TryParse(name.AsSpan(sign), NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out var number)
        && number < (lowBits | int.MinValue)
        && (name.Length - sign == 10 || -(long)number >= lowBits);

    private void Add(ZooKeeperNode node)
    {
        var owner = EphemeralOwner.Of(node.Stat.EphemeralOwner);
        if (owner.Kind == NodeKind.Ephemeral)
        {
            Ephemerals++;
            return;
        }

        // A server hides digests from clients that may not change the ACL.
        var isShownWhole = node.Acl.Any(e => e.Scheme == "world" && e.Permissions.HasFlag(Permissions.Admin));
        if (!isShownWhole && node.Acl.Any(e => ExportAclEntry.Of(e).IsHidden))
        {
            throw new IOException($"the ACL of {node.Path} has 'x' in place of a digest, so the copy would lock its "
                + "owner out: give the administrator's credentials with --source-auth. If they are given, the node "
                + "has this entry, which matches no client: remove it");
        }

        _missing.Remove(node.Path);
        _locked.Add(node.Path, node.Acl);
        _largest = node.Stat.DataLength > _largest.Bytes ? (node.Path, node.Stat.DataLength) : _largest;
        var stat = node.Stat;
        _last = Math.Max(_last, Math.Max(stat.Czxid, Math.Max(stat.Mzxid, stat.Pzxid)));

        // The next sequence number is the number of children ever created. As the cversion, ZooKeeper reports twice that number minus the current
        // number of children; /zookeeper does not count as created. ClickHouse Keeper reports the number itself, or a higher one.
        var ofZooKeeper = (int)(unchecked((uint)(stat.CVersion + stat.NumChildren + 1)) / 2);
        var lowBits = _isZooKeeper ? ofZooKeeper : stat.CVersion & int.MaxValue;
        var hasOverflowed = (_isZooKeeper || stat.CVersion < 0) && node.Children.Any(c => ShowsOverflow(c, lowBits));
        var creates = node.Sequence ?? (hasOverflowed ? lowBits | int.MinValue
            : _isZooKeeper ? ofZooKeeper
            : Math.Max(stat.CVersion, ofZooKeeper));
        _builder.Add(
            Encoding.UTF8.GetBytes(node.Path), node.Data, node.Acl, owner.Kind, owner.Kind == NodeKind.Ttl ? owner.Value : 0,
            new PersistedStat(stat.Czxid, stat.Mzxid, stat.Pzxid, stat.Ctime, stat.Mtime, stat.Version, creates, stat.AVersion));
    }
}
