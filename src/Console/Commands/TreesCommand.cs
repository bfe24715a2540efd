using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Contracts;

namespace GrainKeeper.Console.Commands;

/// <summary>The command that lists, creates and deletes trees.</summary>
internal static class TreesCommand
{
    internal static Command Make(CommandContext context)
    {
        var trees = new Command("trees", "List, create and delete the ensemble's named trees. Without a subcommand it lists them");
        ListWith(context, trees);
        trees.Add(List(context));
        trees.Add(Create(context));
        trees.Add(Delete(context));
        return trees;
    }

    /// <summary>The error of a client that may not change the list of trees.</summary>
    internal static UnauthorizedAccessException AdministratorRequired() => new(
        "only the administrator may create and delete trees: put digest:USER:PASSWORD into the variable GK_AUTH. The servers' DigestAuthenticationProvider.superDigest must be the digest of these credentials ('gk digest USER')");

    private static Command List(CommandContext context)
    {
        var list = new Command("list", "List the trees");
        ListWith(context, list);
        return list;
    }

    private static void ListWith(CommandContext context, Command list)
    {
        var output = OutputFormat.Make();
        list.Add(output);
        list.SetAction((parsed, token) => OperateAsync(context, parsed, async (directory, limited) =>
        {
            var names = await directory.ListAsync(limited);
            if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(names);
                return;
            }

            foreach (var name in names)
            {
                context.Terminal.Line(name);
            }
        }, token));
    }

    private static Command Create(CommandContext context)
    {
        var created = new Argument<string>("name") { Description = "The tree's name: lower-case letters, digits and -" };
        var output = OutputFormat.Make();
        var create = new Command("create", "Create a tree, with a leader of its own") { created, output };
        create.SetAction((parsed, token) => OperateAsync(context, parsed, async (directory, limited) =>
        {
            await directory.CreateAsync(parsed.GetValue(created)!, limited);
            if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(new { tree = parsed.GetValue(created), created = true });
            }
        }, token));
        return create;
    }

    private static Command Delete(CommandContext context)
    {
        var deleted = new Argument<string>("name") { Description = "The tree's name" };
        var yes = Confirmation.Option();
        var force = new Option<bool>("--force") { Description = "Delete the tree even if it has unfinished transactions; their prepared changes are lost" };
        var output = OutputFormat.Make();
        var delete = new Command("delete", "Delete a tree with all its nodes") { deleted, yes, force, output };
        delete.SetAction(async (parsed, token) =>
        {
            if (!await Confirmation.AskAsync(context.Terminal, parsed.GetValue(yes), $"deleting tree '{parsed.GetValue(deleted)}' destroys all its nodes on all servers", token))
            {
                return ExitCode.Failed;
            }

            return await OperateAsync(context, parsed, async (directory, limited) =>
            {
                await directory.DeleteAsync(parsed.GetValue(deleted)!, parsed.GetValue(force), limited);
                if (OutputFormat.IsJson(parsed, output))
                {
                    context.Terminal.Json(new { tree = parsed.GetValue(deleted), deleted = true });
                }
            }, token);
        });
        return delete;
    }

    private static Task<int> OperateAsync(CommandContext context, ParseResult parsed, Func<TreeDirectory, CancellationToken, Task> operation, CancellationToken token) =>
        context.WithClientAsync(
            parsed,
            async client =>
            {
                try
                {
                    await context.LimitAsync(parsed, limited => operation(new TreeDirectory(client), limited), token);
                }
                catch (NoAuthException)
                {
                    throw AdministratorRequired();
                }

                return ExitCode.Ok;
            },
            token,
            // Trees are listed in nodes of the root tree, independent of the selected tree and chroot.
            options => options with { Tree = TreeName.Root, Servers = options.Servers with { Chroot = string.Empty } });
}
