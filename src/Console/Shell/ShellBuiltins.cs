using System.CommandLine;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Commands;

namespace GrainKeeper.Console.Shell;

/// <summary>Commands that exist only in a shell.</summary>
internal static class ShellBuiltins
{
    internal static IEnumerable<Command> All(CommandContext context) => 
    [
        Enter(context), Show(context), AddWatch(context), Unwatch(context), AddAuth(context), new Command("exit", "Exit the shell; this closes its session and deletes its ephemeral nodes"),
    ];

    private static Command Enter(CommandContext context)
    {
        var path = context.PathArgument("The node, absolute or relative; .. is the parent", isOptional: true);
        path.DefaultValueFactory = _ => "/";
        var command = new Command("cd", "Change the current node, at which relative paths start") { path };
        command.SetAction((parsed, token) => context.OperateAsync(
            parsed,
            async (client, limited) =>
            {
                var node = context.PathOf(parsed, path);
                if (await client.ExistsAsync(node, cancellationToken: limited) is null)
                {
                    throw await client.MissingNodeAsync("cd", node, limited);
                }

                context.Shell!.Enter(node);
            },
            token));
        return command;
    }

    private static Command Show(CommandContext context)
    {
        var command = new Command("pwd", "Print the current node, and the shell's session, server and watches");
        command.SetAction(_ =>
        {
            var shell = context.Shell!;
            context.Terminal.Line(shell.CurrentPath);
            context.Terminal.Line($"session 0x{shell.Client.SessionId:x} at server {shell.Client.Server}");
            foreach (var watched in shell.Notifications.Paths)
            {
                context.Terminal.Line($"watches {watched}");
            }

            return ExitCode.Ok;
        });
        return command;
    }

    private static Command AddWatch(CommandContext context)
    {
        var path = context.PathArgument("The node's path; it need not exist");
        var mode = new Option<string>("--mode", "-m") { Description = "PERSISTENT: the node and its children; PERSISTENT_RECURSIVE: everything below", DefaultValueFactory = _ => "PERSISTENT_RECURSIVE" };
        mode.AcceptOnlyFromAmong("PERSISTENT", "PERSISTENT_RECURSIVE");
        var command = new Command("addWatch", "The same as 'watch -r'; with --mode PERSISTENT the same as 'watch'") { path, mode };
        command.SetAction((parsed, token) => context.OperateAsync(
            parsed,
            (client, limited) => WatchCommand.AddShellWatchAsync(
                context.Shell!.Notifications, client, context.PathOf(parsed, path), parsed.GetValue(mode) == "PERSISTENT" ? WatchMode.Persistent : WatchMode.PersistentRecursive, limited),
            token));
        return command;
    }

    private static Command AddAuth(CommandContext context)
    {
        var scheme = new Argument<string>("scheme") { Description = "The authentication scheme, for example digest" };
        var auth = new Argument<string>("credentials") { Description = "The credentials, for digest user:password. The line is not saved in the history" };
        var command = new Command("addauth", "Add credentials for all later commands of the shell") { scheme, auth };
        command.SetAction((parsed, token) => context.OperateAsync(
            parsed,
            async (client, limited) =>
            {
                var credentials = new ClientCredentials(parsed.GetValue(scheme)!, Encoding.UTF8.GetBytes(parsed.GetValue(auth)!));

                // Rejected credentials end a session, so they are tested with a separate one first.
                await using (var trial = await context.ConnectAsync(parsed, context.ClientOptions(parsed), limited))
                {
                    await trial.AddAuthAsync(credentials.Scheme, credentials.Auth, limited);
                }

                await client.AddAuthAsync(credentials.Scheme, credentials.Auth, limited);
                context.Shell!.Credentials.Add(credentials);
            },
            token));
        return command;
    }

    private static Command Unwatch(CommandContext context)
    {
        var path = context.PathArgument();
        var command = new Command("unwatch", "Stop showing events of a node") { path };
        command.Aliases.Add("removewatches");
        command.SetAction(async (parsed, token) =>
        {
            var node = context.PathOf(parsed, path);
            await context.LimitAsync(
                parsed,
                async limited =>
                {
                    var kept = context.Shell!.Notifications.RemoveWatch(node);
                    await (kept?.DisposeAsync().AsTask() ?? Task.CompletedTask).WaitAsync(limited);
                    try
                    {
                        // Also removes one-time watches on the node.
                        await context.Shell.Client.RemoveWatchesAsync(node, cancellationToken: limited);
                    }
                    catch (NoWatcherException) when (kept is not null)
                    {
                        return;
                    }
                    catch (NoWatcherException)
                    {
                        throw new UsageException($"{node} is not watched: 'pwd' lists the watched nodes");
                    }
                },
                token);
            return ExitCode.Ok;
        });
        return command;
    }
}
