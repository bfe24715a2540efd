using System.CommandLine;
using System.Globalization;
using System.Text;
using System.Text.Unicode;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Shell;
using GrainKeeper.Core.Jute;
using Spectre.Console;

namespace GrainKeeper.Console.Commands;

/// <summary>Commands that read nodes: get, ls, stat.</summary>
internal static class ReadCommands
{
    internal static IEnumerable<Command> All(CommandContext context) => [Get(context), List(context), ShowStat(context)];

    /// <summary>Formats a stat with ZooKeeper's field names, one field per line.</summary>
    internal static IEnumerable<string> Describe(Stat stat) =>
    [
        $"cZxid = 0x{stat.Czxid:x}",
        $"ctime = {OutputFormat.Time(stat.Ctime)}",
        $"mZxid = 0x{stat.Mzxid:x}",
        $"mtime = {OutputFormat.Time(stat.Mtime)}",
        $"pZxid = 0x{stat.Pzxid:x}",
        $"cversion = {stat.CVersion}",
        $"dataVersion = {stat.Version}",
        $"aclVersion = {stat.AVersion}",
        $"ephemeralOwner = 0x{stat.EphemeralOwner:x}",
        $"dataLength = {stat.DataLength}",
        $"numChildren = {stat.NumChildren}",
    ];

    private static Command Get(CommandContext context)
    {
        var path = context.PathArgument();
        var stat = new Option<bool>("--stat", "-s") { Description = "Also print the node's stat" };
        var raw = new Option<bool>("--raw", "-r") { Description = "Write only the data, without a trailing line feed" };
        var output = OutputFormat.Make();
        var consistency = Consistency();
        var command = new Command("get", "Print a node's data") { path, stat, raw, consistency, output };
        var once = Watch(context, command);
        command.SetAction((parsed, token) => context.OperateAsync(
            parsed,
            async (client, limited) =>
            {
                var name = context.PathOf(parsed, path);
                var node = await client.GetDataAsync(name, CreateWatchCallback(context, client, parsed, once), cancellationToken: limited);
                Remark(context.Terminal, node.Source);
                if (OutputFormat.IsJson(parsed, output))
                {
                    context.Terminal.Json(new { path = name, data = node.Data, text = TextOf(node.Data.Span), stat = OutputFormat.Object(node.Stat) });
                    return;
                }

                context.Terminal.Bytes(node.Data.Span);
                if (!parsed.GetValue(raw))
                {
                    context.Terminal.Line(string.Empty);
                }

                if (parsed.GetValue(stat))
                {
                    context.Terminal.Lines(Describe(node.Stat));
                }
            },
            token,
            With(parsed, consistency)));
        return command;
    }

    private static Command List(CommandContext context)
    {
        var path = context.PathArgument(isOptional: true);
        var stat = new Option<bool>("--long", "-l") { Description = "Print a table with version, data length, number of children and time of the last change" };
        var data = new Option<bool>("--data", "-d") { Description = "Print the name and the data of each child" };
        var own = new Option<bool>("--stat", "-s") { Description = "Also print the stat of the node itself" };
        var recursive = new Option<bool>("--recursive", "-R") { Description = "Print the paths of the node and of all nodes below, sorted" };
        var output = OutputFormat.Make();
        var consistency = Consistency();
        var command = new Command("ls", "List a node's children, sorted") { path, stat, data, own, recursive, consistency, output };
        var once = Watch(context, command);
        command.SetAction((parsed, token) => parsed.GetValue(recursive) ? ListRecursivelyAsync(parsed, token) : ListChildrenAsync(parsed, token));
        return command;

        Task<int> ListRecursivelyAsync(ParseResult parsed, CancellationToken token)
        {
            if (once is not null && parsed.GetValue(once))
            {
                context.Terminal.Error.WriteLine("gk: no watch is set with --recursive: use 'watch -r'");
            }

            return context.WithClientAsync(parsed, client => ListBelowAsync(context, parsed, client, context.PathOf(parsed, path), OutputFormat.IsJson(parsed, output), token), token, With(parsed, consistency));
        }

        Task<int> ListChildrenAsync(ParseResult parsed, CancellationToken token) => context.OperateAsync(
            parsed,
            async (client, limited) =>
            {
                var node = context.PathOf(parsed, path);
                if (parsed.GetValue(data))
                {
                    await ListDataAsync(context, client, node, OutputFormat.IsJson(parsed, output), CreateWatchCallback(context, client, parsed, once), limited);
                    return;
                }

                var children = await client.GetChildrenAsync(node, CreateWatchCallback(context, client, parsed, once), cancellationToken: limited);
                Remark(context.Terminal, children.Source);
                var names = children.Names.Order(StringComparer.Ordinal).ToList();
                if (parsed.GetValue(stat))
                {
                    var stats = await StatsAsync(client, node, names, limited);
                    if (OutputFormat.IsJson(parsed, output))
                    {
                        context.Terminal.Json(stats.Select(s => new { name = s.Name, stat = OutputFormat.Object(s.Stat) }));
                    }
                    else
                    {
                        context.Terminal.Table(Table(stats), $"{node} has no children");
                    }
                }
                else if (OutputFormat.IsJson(parsed, output))
                {
                    context.Terminal.Json(names);
                }
                else
                {
                    names.ForEach(context.Terminal.Line);
                    if (parsed.GetValue(own))
                    {
                        context.Terminal.Lines(Describe(children.Stat));
                    }
                }
            },
            token,
            With(parsed, consistency));
    }

    private static async Task ListDataAsync(CommandContext context, GrainKeeperClient client, string node, bool json, Action<WatchEvent>? watch, CancellationToken token)
    {
        var found = await client.GetChildNodesAsync(node, watch: watch, cancellationToken: token);
        Remark(context.Terminal, found.Source);
        var children = found.Children.OrderBy(c => c.Name, StringComparer.Ordinal).ToList();
        if (json)
        {
            context.Terminal.Json(children.Select(c => new { name = c.Name, data = c.Data, text = TextOf(c.Data.Span), stat = OutputFormat.Object(c.Stat) }));
            return;
        }

        var table = new Table().Border(TableBorder.Simple).AddColumns("name", "data");
        children.ForEach(c => table.AddRow(
            TerminalText.Cell(c.Name),
            TerminalText.Cell(TextOf(c.Data.Span) ?? $"({c.Data.Length} bytes that are not text)")));
        context.Terminal.Table(table, $"{node} has no children");
    }

    private static async Task<int> ListBelowAsync(CommandContext context, ParseResult parsed, GrainKeeperClient client, string node, bool json, CancellationToken token)
    {
        List<string> unprinted = [node];
        SubtreePage? page = null;
        do
        {
            // Each page has its own timeout, because the reader of the output may take any time.
            await context.LimitAsync(parsed, async limited => page = await client.GetSubtreePageAsync(node, page?.Paths[^1], 10_000, cancellationToken: limited), token);
            unprinted.AddRange(page!.Paths);
            if (!json && unprinted.Count > 0)
            {
                context.Terminal.Lines(unprinted);
                unprinted.Clear();
            }
        }
        while (page.HasMore);

        if (json)
        {
            context.Terminal.Json(unprinted);
        }

        return ExitCode.Ok;
    }

    private static Command ShowStat(CommandContext context)
    {
        var path = context.PathArgument();
        var consistency = Consistency();
        var output = OutputFormat.Make();
        var command = new Command("stat", "Print a node's stat") { path, consistency, output };
        var once = Watch(context, command);
        command.SetAction((parsed, token) => context.OperateAsync(
            parsed,
            async (client, limited) =>
            {
                var node = context.PathOf(parsed, path);
                var found = await client.GetStatAsync(node, CreateWatchCallback(context, client, parsed, once), cancellationToken: limited);
                Remark(context.Terminal, found.Source);
                var stat = found.Stat ?? throw await client.MissingNodeAsync("stat", node, limited);
                if (OutputFormat.IsJson(parsed, output))
                {
                    context.Terminal.Json(OutputFormat.Object(stat));
                }
                else
                {
                    context.Terminal.Lines(Describe(stat));
                }
            },
            token,
            With(parsed, consistency)));
        return command;
    }

    /// <summary>Creates the option that sets a watch. It exists only in a shell, because a single command ends before the event.</summary>
    private static Option<bool>? Watch(CommandContext context, Command command)
    {
        if (context.Shell is null)
        {
            return null;
        }

        var once = new Option<bool>("--watch", "-w") { Description = "Set a one-time watch on what was read, and show its event" };
        command.Add(once);
        return once;
    }

    private static Action<WatchEvent>? CreateWatchCallback(CommandContext context, GrainKeeperClient client, ParseResult parsed, Option<bool>? once)
    {
        if (once is null || !parsed.GetValue(once))
        {
            return null;
        }

        if (client == context.Shell!.Client)
        {
            return happened => context.Shell.Notifications.Add(WatchNotifications.Describe(happened));
        }

        context.Terminal.Error.WriteLine($"gk: {WatchCommand.SeparateSession}");
        return null;
    }

    private static Option<string> Consistency()
    {
        var option = new Option<string>("--consistency")
        {
            Description = "eventual: any server, if configured also one without a quorum; sequential: consistent with the session's own operations; linearizable: includes every write acknowledged before",
            DefaultValueFactory = _ => "sequential",
        };
        option.AcceptOnlyFromAmong("eventual", "sequential", "linearizable");
        return option;
    }

    /// <summary>Returns client options with the requested consistency. The shell's session reads sequentially, so other levels need a separate session.</summary>
    private static Func<GrainKeeperClientOptions, GrainKeeperClientOptions>? With(ParseResult parsed, Option<string> consistency) =>
        Enum.Parse<ReadConsistency>(parsed.GetValue(consistency)!, ignoreCase: true) is not ReadConsistency.Sequential and var wanted ? options => options with { ReadConsistency = wanted } : null;

    private static void Remark(Terminal terminal, ReadSource source)
    {
        if (source.Age is { } age)
        {
            terminal.Error.WriteLine($"server {source.Server} belongs to a standby: this includes everything acknowledged up to {age.TotalSeconds:0.0} s ago");
        }
        else if (source.WithoutQuorum)
        {
            terminal.Error.WriteLine($"server {source.Server} is not connected to a quorum: this is the state after 0x{source.Zxid:x}, other servers may have a newer one");
        }
    }

    /// <summary>Returns the data as text; null when they are not valid UTF-8.</summary>
    private static string? TextOf(ReadOnlySpan<byte> data) => Utf8.IsValid(data) ? Encoding.UTF8.GetString(data) : null;

    /// <summary>Returns the stats of the children that still exist.</summary>
    private static async Task<List<(string Name, Stat Stat)>> StatsAsync(GrainKeeperClient client, string parent, List<string> names, CancellationToken token)
    {
        try
        {
            var children = (await client.GetChildNodesAsync(parent, withData: false, cancellationToken: token)).Children;
            return [.. children.OrderBy(c => c.Name, StringComparer.Ordinal).Select(c => (c.Name, c.Stat))];
        }
        catch (GrainKeeperException e) when (e.Code is ErrorCode.Unimplemented or ErrorCode.NoAuth or ErrorCode.MarshallingError)
        {
            // The server runs an earlier version, the session may not read every child, or there are too many for one answer.
            return await StatsOneByOneAsync(client, parent, names, token);
        }
    }

    private static async Task<List<(string Name, Stat Stat)>> StatsOneByOneAsync(GrainKeeperClient client, string parent, List<string> names, CancellationToken token)
    {
        var found = new List<(string, Stat)>();
        var prefix = parent == "/" ? "/" : parent + "/";
        foreach (var part in names.Chunk(1_000))
        {
            var stats = await Task.WhenAll(part.Select(name => client.ExistsAsync(prefix + name, cancellationToken: token)));
            found.AddRange(part.Zip(stats).Where(n => n.Second is not null).Select(n => (n.First, n.Second!.Value)));
        }

        return found;
    }

    private static Table Table(List<(string Name, Stat Stat)> children)
    {
        var table = new Table().Border(TableBorder.Simple).AddColumns("name", "version", "bytes", "children", "changed", "owner");
        foreach (var (name, stat) in children)
        {
            table.AddRow(
                TerminalText.Cell(name),
                stat.Version.ToString(CultureInfo.InvariantCulture),
                stat.DataLength.ToString(CultureInfo.InvariantCulture),
                stat.NumChildren.ToString(CultureInfo.InvariantCulture),
                OutputFormat.Time(stat.Mtime),
                stat.EphemeralOwner == 0 ? string.Empty : OutputFormat.Zxid(stat.EphemeralOwner));
        }

        return table;
    }
}
