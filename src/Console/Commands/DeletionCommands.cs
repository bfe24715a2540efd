using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Console.Transfer;

namespace GrainKeeper.Console.Commands;

/// <summary>Commands that delete nodes: delete, and deleteall as in ZooKeeper's shell.</summary>
internal static class DeletionCommands
{
    /// <summary>Limits the size of messages: a request contains the path of each node, and its answer one result per node.</summary>
    private const int DefaultBatch = 500;

    /// <summary>Nodes that the servers maintain. The command rejects them before it starts. Otherwise it would delete their descendants before the servers refuse the node itself.</summary>
    private static readonly string[] _permanent = ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config", "/zookeeper/trees"];

    internal static IEnumerable<Command> All(CommandContext context) => [Delete(context), DeleteAll(context)];

    private static Command Delete(CommandContext context)
    {
        var path = context.PathArgument();
        var version = NodeCommands.VersionOption();
        var recursive = new Option<bool>("--recursive", "-r") { Description = "Also delete all nodes below, in several transactions unless --limit is given; asks for confirmation" };
        var limit = new Option<int?>("--limit")
        {
            Description = "With -r: delete all nodes in one transaction, or none if there are more than this, 1 to 100000", CustomParser = NumberParser.OptionalBetween(1, IGrainKeeperClient.MaxDeletedNodes),
        };
        var yes = Confirmation.Option();
        var output = OutputFormat.Make();
        var command = new Command("delete", "Delete a node without children, or with -r a whole subtree") { path, version, recursive, limit, yes, output };
        command.SetAction((parsed, token) =>
        {
            var node = NodeCommands.NodeToChange(context, parsed, path);
            if (parsed.GetValue(recursive))
            {
                return parsed.GetValue(version) == -1
                    ? DeleteAllAsync(context, parsed, new DeleteArguments(node, DefaultBatch, parsed.GetValue(yes), OutputFormat.IsJson(parsed, output), parsed.GetValue(limit)), token)
                    : throw new UsageException("--version-is applies to one node and cannot be combined with --recursive: omit one of them");
            }

            if (parsed.GetValue(limit) is not null)
            {
                throw new UsageException("--limit applies to a subtree: add --recursive");
            }

            return context.OperateAsync(
                parsed,
                async (client, limited) =>
                {
                    await client.DeleteAsync(node, parsed.GetValue(version), limited);
                    if (OutputFormat.IsJson(parsed, output))
                    {
                        context.Terminal.Json(new { path = node, deleted = true });
                    }
                },
                token);
        });
        return command;
    }

    private static Command DeleteAll(CommandContext context)
    {
        var path = context.PathArgument();
        var batch = new Option<int>("--batch", "-b") { Description = "Nodes per transaction, 1 to 10000", DefaultValueFactory = _ => DefaultBatch, CustomParser = NumberParser.Between(1, 10_000) };
        var yes = Confirmation.Option();
        var output = OutputFormat.Make();
        var command = new Command("deleteall", "Delete a subtree; the same as delete -r") { path, batch, yes, output };
        command.Aliases.Add("rmr");
        command.SetAction((parsed, token) => DeleteAllAsync(
            context, parsed, new DeleteArguments(NodeCommands.NodeToChange(context, parsed, path), parsed.GetValue(batch), parsed.GetValue(yes), OutputFormat.IsJson(parsed, output)), token));
        return command;
    }

    private static Task<int> DeleteAllAsync(CommandContext context, ParseResult parsed, DeleteArguments deleteArguments, CancellationToken token) => context.WithClientAsync(
        parsed,
        async client =>
        {
            if (context.ClientOptions(parsed).Servers.Chroot.Length == 0 && _permanent.Contains(deleteArguments.Node))
            {
                throw new UsageException($"{deleteArguments.Node} is maintained by the servers and cannot be deleted: name a node below it");
            }

            var below = 0;
            await context.LimitAsync(parsed, async limited => below = await CountAsync(client, deleteArguments.Node, limited), token);
            if (below > 0 && !await Confirmation.AskAsync(context.Terminal, deleteArguments.IsSure, $"this deletes {deleteArguments.Node} and {below} {(below == 1 ? "node" : "nodes")} below it", token))
            {
                return ExitCode.Failed;
            }

            long deleted = below + 1;
            if (deleteArguments.Limit is { } limit)
            {
                await context.LimitAsync(parsed, limited => client.DeleteSubtreeAsync(deleteArguments.Node, limit, limited), token);
            }
            else
            {
                await context.AdoptFrameLimitAsync(parsed, client, token);
                await ConsoleProgressBar.ShowAsync(context.Terminal, $"deletion of {deleteArguments.Node}", async progress =>
                {
                    var deletion = new SubtreeDeletion(client, deleteArguments.Node, deleteArguments.Batch, done => progress.Report(done, below + 1));
                    await deletion.RunAsync(token);
                    return deleted = deletion.Deleted;
                });
            }

            if (deleteArguments.IsJson)
            {
                context.Terminal.Json(new { path = deleteArguments.Node, deleted = true, nodes = deleted });
            }
            else
            {
                context.Terminal.Line($"{deleted} {(deleted == 1 ? "node" : "nodes")} deleted");
            }

            return ExitCode.Ok;
        },
        token);

    private static async Task<int> CountAsync(GrainKeeperClient client, string node, CancellationToken token) =>
        await client.ExistsAsync(node, cancellationToken: token) is { } stat
            ? stat.NumChildren == 0 ? 0 : await client.GetAllChildrenNumberAsync(node, cancellationToken: token)
            : throw await client.MissingNodeAsync("delete", node, token);

    private sealed record DeleteArguments(string Node, int Batch, bool IsSure, bool IsJson, int? Limit = null);
}
