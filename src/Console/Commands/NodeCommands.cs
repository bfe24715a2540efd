using System.CommandLine;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Administration;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Console.Commands;

/// <summary>Commands that create and change nodes: create, set.</summary>
internal static class NodeCommands
{
    private const long MaxTtl = (1L << 40) - 1;

    internal static IEnumerable<Command> All(CommandContext context) => [Create(context), Set(context)];

    private static Command Create(CommandContext context)
    {
        var path = context.PathArgument();
        var data = DataArgument("The data, as UTF-8 text; omit it for an empty node");
        var acl = new Argument<string?>("acl")
        {
            Description = "The ACL in the format of 'gk setAcl', or 'inherit' for a copy of the parent's. "
                + "Default: see --default-acl",
            Arity = ArgumentArity.ZeroOrOne,
        };
        var file = FileOption();
        var parents = new Option<bool>("--parents", "-p")
        {
            Description = "Also create missing parents: persistent, without data, and with the default ACL "
                + "unless the ACL is 'inherit'",
        };
        var ephemeral = new Option<bool>("--ephemeral", "-e") { Description = "Create an ephemeral node. The command keeps its session open until Ctrl-C" };
        var sequential = new Option<bool>("--sequential", "-s") { Description = "Append a number to the name" };
        var container = new Option<bool>("--container", "-c") { Description = "Create a container: the servers delete it some time after its last child" };
        var ttl = new Option<long?>("--ttl", "-t") { Description = "Time to live in ms, or with a unit: 90s, 5m, 1h. The servers delete the node when it has been unchanged and without children for this time", CustomParser = NumberParser.OptionalBetween(1, MaxTtl, NumberUnit.Milliseconds) };
        var missing = new Option<bool>("--if-missing", "-m") { Description = "Succeed without a change if the node exists" };
        var output = OutputFormat.Make();
        var command = new Command("create", "Create a node and print its path") { path, data, acl, file, parents, ephemeral, sequential, container, ttl, missing, output };
        command.Add(DefaultAclOption.Make());
        command.SetAction(async (parsed, token) =>
        {
            var mode = ModeOf(parsed.GetValue(ephemeral), parsed.GetValue(sequential), parsed.GetValue(container), parsed.GetValue(ttl) is not null);
            if (parsed.GetValue(missing) && (parsed.GetValue(sequential) || parsed.GetValue(ephemeral)))
            {
                throw new UsageException("--if-missing cannot be combined with --ephemeral or --sequential: omit one of them");
            }

            var timeToLive = parsed.GetValue(ttl) is { } ms ? TimeSpan.FromMilliseconds(ms) : (TimeSpan?)null;
            var bytes = await ReadDataAsync(context, parsed, parsed.GetValue(data), parsed.GetValue(file), token);
            var nodeAcl = parsed.GetValue(acl) is { } text ? AclText.Parse(text) : DefaultAclOption.Of(parsed);
            var parentAcl = AclList.Inherited.Equals(nodeAcl) ? nodeAcl : DefaultAclOption.Of(parsed);
            return await context.WithClientAsync(
                parsed,
                async client =>
                {
                    CreatedNode? created = null;
                    await context.LimitAsync(
                        parsed,
                        async limited => created = await CreateAsync(
                            context.Terminal,
                            client,
                            new TreeOperation.Create(context.NewPathOf(parsed, path), bytes, mode, nodeAcl, timeToLive),
                            parsed.GetValue(parents),
                            parentAcl,
                            parsed.GetValue(missing),
                            limited),
                        token);
                    if (OutputFormat.IsJson(parsed, output))
                    {
                        context.Terminal.Json(new { path = created!.Path, stat = OutputFormat.Object(created.Stat) });
                    }
                    else
                    {
                        context.Terminal.Line(created!.Path);
                    }

                    // A shell keeps its session open, and with it the ephemeral node.
                    return parsed.GetValue(ephemeral) && client != context.Shell?.Client ? await HoldAsync(context, client, created.Path, token) : ExitCode.Ok;
                },
                token);
        });
        return command;
    }

    private static async Task<CreatedNode> CreateAsync(
        Terminal terminal,
        GrainKeeperClient client,
        TreeOperation.Create node,
        bool withParents,
        AclList parentAcl,
        bool ifMissing,
        CancellationToken token)
    {
        await AclCommands.WarnOfIdentitiesAsync(terminal, client, node.Acl, token);
        for (var isFirst = true; ; isFirst = false)
        {
            try
            {
                return await client.CreateAsync(node.Path, node.Data, node.Mode, node.Acl, node.TimeToLive, token);
            }
            catch (NodeExistsException) when (ifMissing)
            {
                if (await client.ExistsAsync(node.Path, cancellationToken: token) is { } stat)
                {
                    return new CreatedNode(node.Path, stat);
                }
            }
            catch (NoNodeException) when (withParents && isFirst)
            {
                for (var slash = node.Path.IndexOf('/', 1); slash > 0; slash = node.Path.IndexOf('/', slash + 1))
                {
                    await EnsureAsync(client, node.Path[..slash], parentAcl, token);
                }
            }
        }
    }

    private static async Task EnsureAsync(GrainKeeperClient client, string path, AclList acl, CancellationToken token)
    {
        try
        {
            if (await client.ExistsAsync(path, cancellationToken: token) is not null)
            {
                return;
            }
        }
        catch (NoAuthException)
        {
            // With existsRequiresRead, this is the reply for an existing node that the client may not read.
            return;
        }

        await client.CreateIfMissingAsync(path, acl: acl, cancellationToken: token);
    }

    private static Command Set(CommandContext context)
    {
        var path = context.PathArgument();
        var data = DataArgument("The data, as UTF-8 text; '' for an empty node");
        var file = FileOption();
        var version = VersionOption();
        var showStat = new Option<bool>("--stat", "-s") { Description = "Print the node's complete stat" };
        var output = OutputFormat.Make();
        var command = new Command("set", "Replace a node's data and print its new version") { path, data, file, version, showStat, output };
        command.SetAction(async (parsed, token) =>
        {
            if (parsed.GetValue(data) is null && parsed.GetValue(file) is null)
            {
                // An unset shell variable expands to no argument. Without this check it would erase the node's data.
                throw new UsageException("the data is missing: give it after the path or by --file; '' (nothing between quotes) empties the node");
            }

            var bytes = await ReadDataAsync(context, parsed, parsed.GetValue(data), parsed.GetValue(file), token);
            return await context.OperateAsync(
                parsed,
                async (client, limited) =>
                {
                    var node = NodeToChange(context, parsed, path);
                    var stat = await client.SetDataAsync(node, bytes, parsed.GetValue(version), limited);
                    if (OutputFormat.IsJson(parsed, output))
                    {
                        context.Terminal.Json(new { path = node, stat = OutputFormat.Object(stat) });
                    }
                    else
                    {
                        context.Terminal.Lines(
                            parsed.GetValue(showStat) ? ReadCommands.Describe(stat) : [$"version {stat.Version}"]);
                    }
                },
                token);
        });
        return command;
    }

    // In a shell an empty path means the current node. Commands that change nodes reject it, because it usually comes from an unset variable.
    internal static string NodeToChange(CommandContext context, ParseResult parsed, Argument<string> path) =>
        parsed.GetValue(path) is { Length: 0 } ? throw new UsageException("the path is empty: name the node") : context.PathOf(parsed, path);

    private static Argument<string?> DataArgument(string description) =>
        new("data") { Description = description, Arity = ArgumentArity.ZeroOrOne };

    private static Option<string?> FileOption() => new("--file", "-f") { Description = "Read the data from a file; - for standard input" };

    internal static Option<int> VersionOption() =>
        new("--version-is", "-v")
        {
            Description = "Change the node only if its data has this version",
            DefaultValueFactory = _ => -1,
            CustomParser = NumberParser.Between(int.MinValue, int.MaxValue),
        };

    private static CreateMode ModeOf(bool ephemeral, bool sequential, bool container, bool ttl)
    {
        if ((ephemeral ? 1 : 0) + (container ? 1 : 0) + (ttl ? 1 : 0) > 1 || (container && sequential))
        {
            throw new UsageException("ephemeral (-e), container (-c) and time to live (-t) exclude each other, and a container cannot be sequential (-s): use only one of them");
        }

        return (ephemeral, sequential, ttl) switch
        {
            _ when container => CreateMode.Container,
            (true, false, _) => CreateMode.Ephemeral,
            (true, true, _) => CreateMode.EphemeralSequential,
            (_, false, true) => CreateMode.PersistentTtl,
            (_, true, true) => CreateMode.PersistentSequentialTtl,
            (_, true, _) => CreateMode.PersistentSequential,
            _ => CreateMode.Persistent,
        };
    }

    private static async Task<byte[]> ReadDataAsync(
        CommandContext context, ParseResult parsed, string? data, string? file, CancellationToken token)
    {
        if (file is null)
        {
            return Encoding.UTF8.GetBytes(data ?? string.Empty);
        }

        if (data is not null)
        {
            throw new UsageException("data is given twice, as an argument and with --file: omit one of them");
        }

        await using var stream = file == "-" ? context.Terminal.In() : File.OpenRead(file);
        var max = context.MaxFrameOf(parsed);
        return await Task.Run(() => LimitedFile.TryRead(stream, max), token).WaitAsync(token) ?? throw new IOException(
            $"{(file == "-" ? "the input" : file)} has more than {max} bytes, the limit of a request: store less data, "
            + "or raise jute.maxbuffer on all servers and --max-frame");
    }

    private static async Task<int> HoldAsync(CommandContext context, GrainKeeperClient client, string path, CancellationToken token)
    {
        await context.Terminal.Error.WriteLineAsync($"gk: {path} exists until Ctrl-C");
        while (client.State is ClientState.Connected or ClientState.Connecting)
        {
            try
            {
                await Task.Delay(200, token);
            }
            catch (OperationCanceledException)
            {
                return ExitCode.Ok;
            }
        }

        await context.Terminal.Error.WriteLineAsync($"gk: the session has expired, and {path} was deleted with it: run the command again");
        return ExitCode.Failed;
    }
}
