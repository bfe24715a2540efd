using System.CommandLine;
using System.Text;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Core.Quorum;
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
                copy = new TreeCopy(connection);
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

            if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(new { nodes = report.Nodes, ephemerals = copy.Ephemerals, zxid = OutputFormat.Zxid(report.Last.Value) });
            }
            else
            {
                context.Terminal.Line($"{report.Nodes} nodes in {parsed.GetValue(to)}; {copy.Ephemerals} ephemeral nodes omitted. Containers and nodes with a time to live are permanent in the copy. Next, run 'grainkeeper import --from {parsed.GetValue(to)}' for every new server.");
            }

            return ExitCode.Ok;
        });
        return command;
    }
}

/// <summary>Reads all nodes of a service over one connection, and builds a tree with their data, ACLs and stats.</summary>
internal sealed class TreeCopy(ZooKeeperConnection connection)
{
    /// <summary>Nodes that describe the ensemble itself.</summary>
    private static readonly string[] _own = ["/keeper", "/zookeeper/config", "/zookeeper/trees"];

    private readonly TreeBuilder _builder = new();
    private bool _hasQuota;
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
        var begin = (await reader.ReadAsync(["/"], token))[0].Zxid;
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
                foreach (var child in node.Children.Select(c => ZooKeeperTreeReader.ChildOf(node.Path, c)).Where(c => !_own.Contains(c)))
                {
                    pending.Push(child);
                }
            }
        }
    }

    /// <summary>Returns the tree.</summary>
    internal ReplicaState Complete()
    {
        if (!_hasQuota)
        {
            _builder.Add("/zookeeper"u8, [], AclList.Open, NodeKind.Persistent, 0, default);
            _builder.Add("/zookeeper/quota"u8, [], AclList.Open, NodeKind.Persistent, 0, default);
        }

        _builder.AddSystemNodes();
        return ReplicaState.Of(_builder.Complete(new Zxid(Math.Max(_last, 1))));
    }

    private void Add(ZooKeeperNode node)
    {
        var owner = EphemeralOwner.Of(node.Stat.EphemeralOwner);
        if (owner.Kind == NodeKind.Ephemeral)
        {
            Ephemerals++;
            return;
        }

        _hasQuota |= node.Path == "/zookeeper/quota";
        var stat = node.Stat;
        _last = Math.Max(_last, Math.Max(stat.Czxid, Math.Max(stat.Mzxid, stat.Pzxid)));

        // The next sequence number is the number of children ever created. As the cversion, ZooKeeper reports twice that number minus the current
        // number of children; /zookeeper does not count as created. ClickHouse Keeper reports the number itself, or a higher one.
        var creates = Math.Max(stat.CVersion, (int)(((long)stat.CVersion + stat.NumChildren + 1) / 2));
        _builder.Add(
            Encoding.UTF8.GetBytes(node.Path), node.Data, node.Acl, owner.Kind, owner.Kind == NodeKind.Ttl ? owner.Value : 0,
            new PersistedStat(stat.Czxid, stat.Mzxid, stat.Pzxid, stat.Ctime, stat.Mtime, stat.Version, creates, stat.AVersion));
    }
}
