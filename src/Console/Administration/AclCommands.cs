using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Administration;

/// <summary>Commands that read and replace ACLs: getAcl, setAcl.</summary>
internal static class AclCommands
{
    /// <summary>Maximum number of concurrent changes.</summary>
    private const int Width = 500;

    internal static IEnumerable<Command> All(CommandContext context) => [Get(context), Set(context)];

    /// <summary>Warns if <c>auth</c> admits a certificate besides a password, because teams may share it.</summary>
    internal static async Task WarnOfIdentitiesAsync(
        Terminal terminal, GrainKeeperClient client, AclList? acl, CancellationToken token)
    {
        if (acl?.Any(e => e.Scheme == "auth") == true && client.Session.Options.Tls is not null
            && await client.WhoAmIAsync(token) is var identities && identities.Any(i => i.Scheme == "digest"))
        {
            await terminal.WarnAsync(identities.Where(i => i.Scheme == "x509").Select(certificate =>
                $"auth also admits every client with the certificate {certificate.User}, even without your password: "
                + "if other teams have it, name your identity in the ACL instead"));
        }
    }

    private static Command Get(CommandContext context)
    {
        var path = context.PathArgument();
        var stat = new Option<bool>("--stat", "-s") { Description = "Also print the node's stat" };
        var output = OutputFormat.Make();
        var command = new Command("getAcl", "Print a node's ACL, one entry per line, in the format of setAcl") { path, stat, output };
        command.SetAction((parsed, token) => context.OperateAsync(
            parsed,
            async (client, limited) =>
            {
                var node = context.PathOf(parsed, path);
                var found = await client.GetAclAsync(node, cancellationToken: limited);
                if (OutputFormat.IsJson(parsed, output))
                {
                    context.Terminal.Json(new { path = node, acl = found.Acl.Select(ExportAclEntry.Of), stat = OutputFormat.Object(found.Stat) });
                    return;
                }

                foreach (var entry in found.Acl)
                {
                    context.Terminal.Line(AclText.Of(entry));
                }

                if (parsed.GetValue(stat))
                {
                    context.Terminal.Lines(ReadCommands.Describe(found.Stat));
                }
            },
            token));
        return command;
    }

    private static Command Set(CommandContext context)
    {
        var path = context.PathArgument();
        var acl = new Argument<string>("acl") { Description = "scheme:id:permissions, separated by commas: world:anyone:r,auth::cdrwa. c creates children, d deletes them, r reads, w writes, a sets the ACL. auth stands for your identities, which 'gk whoami' prints" };
        var version = new Option<int>("--version-is", "-v")
        {
            Description = "Replace the ACL only if it has this version",
            DefaultValueFactory = _ => -1,
            CustomParser = NumberParser.Between(int.MinValue, int.MaxValue),
        };
        var recursive = new Option<bool>("--recursive", "-R") { Description = "Also replace the ACLs of all nodes below; asks for confirmation" };
        var stat = new Option<bool>("--stat", "-s") { Description = "Print the node's stat" };
        var yes = Confirmation.Option();
        var output = OutputFormat.Make();
        var command = new Command("setAcl", "Replace a node's ACL") { path, acl, version, recursive, stat, yes, output };
        command.SetAction((parsed, token) =>
        {
            var node = NodeCommands.NodeToChange(context, parsed, path);
            var newAcl = AclText.Parse(parsed.GetValue(acl)!);
            if (parsed.GetValue(recursive))
            {
                return parsed.GetValue(version) == -1
                    ? context.WithClientAsync(parsed, client => SetBelowAsync(context, client, node, newAcl, parsed.GetValue(yes), OutputFormat.IsJson(parsed, output), token), token)
                    : throw new UsageException("--version-is applies to one node and cannot be combined with --recursive: omit one of them");
            }

            return context.OperateAsync(
                parsed,
                async (client, limited) =>
                {
                    await WarnOfIdentitiesAsync(context.Terminal, client, newAcl, limited);
                    var changed = await client.SetAclAsync(node, newAcl, parsed.GetValue(version), limited);
                    if (OutputFormat.IsJson(parsed, output))
                    {
                        context.Terminal.Json(new { path = node, stat = OutputFormat.Object(changed) });
                    }
                    else
                    {
                        context.Terminal.Lines(parsed.GetValue(stat)
                            ? ReadCommands.Describe(changed)
                            : [$"ACL version {changed.AVersion}"]);
                    }
                },
                token);
        });
        return command;
    }

    private static async Task<int> SetBelowAsync(CommandContext context, GrainKeeperClient client, string node, AclList acl, bool isSure, bool json, CancellationToken token)
    {
        await WarnOfIdentitiesAsync(context.Terminal, client, acl, token);

        // All nodes are listed before the first ACL is changed, because the new ACL may make them unreadable.
        var paths = new List<string> { node };
        await foreach (var path in client.GetSubtreeAsync(node, pageSize: 10_000, cancellationToken: token))
        {
            paths.Add(path);
        }

        if (paths.Count > 1 && !await Confirmation.AskAsync(context.Terminal, isSure, $"this replaces the ACLs of {node} and {paths.Count - 1} nodes below it", token))
        {
            return ExitCode.Failed;
        }

        var changed = 0;
        await ConsoleProgressBar.ShowAsync(context.Terminal, $"ACLs below {node}", async progress =>
        {
            foreach (var part in paths.Chunk(Width))
            {
                changed += (await Task.WhenAll(part.Select(p => SetAsync(client, p, acl, token)))).Count(done => done);
                progress.Report(changed, paths.Count);
            }

            return changed;
        });
        if (json)
        {
            context.Terminal.Json(new { path = node, nodes = changed });
        }
        else
        {
            context.Terminal.Line($"{changed} {(changed == 1 ? "ACL" : "ACLs")} replaced");
        }

        return ExitCode.Ok;
    }

    /// <returns>False when the node has been deleted.</returns>
    private static async Task<bool> SetAsync(GrainKeeperClient client, string path, AclList acl, CancellationToken token)
    {
        try
        {
            await client.SetAclAsync(path, acl, cancellationToken: token);
            return true;
        }
        catch (NoNodeException)
        {
            return false;
        }
    }
}

/// <summary>ACLs in the format of ZooKeeper's shell: <c>scheme:id:permissions</c>, separated by commas.</summary>
internal static class AclText
{
    /// <exception cref="UsageException">The text is not an ACL; the message names the invalid entry.</exception>
    internal static AclList Parse(string text)
    {
        try
        {
            return AclParser.Parse(text);
        }
        catch (FormatException e)
        {
            throw new UsageException($"'{text}': {e.Message}");
        }
    }

    /// <summary>Formats an entry so that <see cref="Parse"/> can read it.</summary>
    internal static string Of(AclEntry entry) => $"{entry.Scheme}:{entry.Id}:{ExportAclEntry.Of(entry).Perms}";
}
