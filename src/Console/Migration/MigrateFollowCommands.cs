using System.CommandLine;
using GrainKeeper.Common.Migration;
using GrainKeeper.Console.Commands;

namespace GrainKeeper.Console.Migration;

/// <summary>The commands that begin, show and end the copying from ZooKeeper: follow, status, cancel.</summary>
internal static class MigrateFollowCommands
{
    private const string PeerVariable = "GK_SOURCE_PEER_AUTH";

    /// <summary>How long a command waits without progress. The servers continue after the command has exited.</summary>
    private static readonly TimeSpan _progressTimeout = TimeSpan.FromMinutes(1);

    internal static Command Follow(CommandContext context)
    {
        var servers = MigrationSource.ServersArgument();
        var replace = new Option<bool>("--replace") { Description = "Follow even if this ensemble has nodes or sessions of its own. They are restored by 'gk migrate cancel', and lost by the switch" };
        var tls = new Option<bool>("--peer-tls") { Description = "ZooKeeper's servers use TLS between each other (sslQuorum). The new servers then use their own certificates for it" };
        var user = new Option<string?>("--peer-auth") { Description = $"USER:PASSWORD with which ZooKeeper's servers authenticate to each other (quorum.auth). Prefer the variable {PeerVariable}" };
        var yes = Confirmation.Option();
        var command = new Command("follow", "Copy a running ZooKeeper, and every change of it from now on. Returns when the first copy is complete") { servers, replace, tls, user, yes };
        command.SetAction(async (parsed, token) =>
        {
            var source = MigrationSource.Parse(parsed.GetValue(servers)!, null);
            if (parsed.GetValue(replace)
                && !await Confirmation.AskAsync(context.Terminal, parsed.GetValue(yes), "the nodes and sessions of this ensemble are replaced; its clients are disconnected", token))
            {
                return ExitCode.Failed;
            }

            var peer = (parsed.GetValue(user) ?? Environment.GetEnvironmentVariable(PeerVariable) ?? string.Empty).Split(':', 2);
            await using var client = MigrationProgress.Connect(context, parsed);
            await client.SendAsync(
                new MigrationRequest
                {
                    Action = MigrationAction.Follow,
                    Source = [.. source.Servers.Select(s => s.ToString())],
                    Replace = parsed.GetValue(replace),
                    UsesTls = parsed.GetValue(tls),
                    User = peer[0],
                    Password = peer.Length > 1 ? peer[1] : string.Empty,
                },
                token);
            var (progress, isReached) = await MigrationProgress.WaitAsync(client, context.Terminal, p => p.HasReached(MigrationState.Following), _progressTimeout, token, isCopying: true);
            return await ReportAsync(context.Terminal, progress, isReached);
        });
        return command;
    }

    internal static Command Status(CommandContext context)
    {
        var output = OutputFormat.Make("text");
        var command = new Command("status", "Show what the new servers follow, and how far they are behind. Exits with 1 if a server does not follow") { output };
        command.SetAction(async (parsed, token) =>
        {
            await using var client = MigrationProgress.Connect(context, parsed);
            var progress = await MigrationProgress.ReadAsync(client, token);
            if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(progress.ToJson());
            }
            else
            {
                Print(context.Terminal, progress);
                foreach (var problem in progress.Problems())
                {
                    await context.Terminal.Error.WriteLineAsync($"gk: {problem}");
                }
            }

            return progress.HasReached(MigrationState.Following) && progress.Answers.Count == progress.Servers.Count ? ExitCode.Ok : ExitCode.Failed;
        });
        return command;
    }

    internal static Command Cancel(CommandContext context)
    {
        var yes = Confirmation.Option();
        var command = new Command("cancel", "Stop following ZooKeeper, and return to the nodes that this ensemble had before") { yes };
        command.SetAction(async (parsed, token) =>
        {
            if (!await Confirmation.AskAsync(context.Terminal, parsed.GetValue(yes), "this deletes the copy of ZooKeeper on the new servers, and they serve clients with their own nodes again. First remove them from the connect strings of all clients", token))
            {
                return ExitCode.Failed;
            }

            await using var client = MigrationProgress.Connect(context, parsed);
            await client.SendAsync(new MigrationRequest { Action = MigrationAction.Cancel }, token);
            var (progress, isReached) = await MigrationProgress.WaitAsync(client, context.Terminal, p => p.Answers.All(s => s.State == MigrationState.None), _progressTimeout, token);
            return await ReportAsync(context.Terminal, progress, isReached);
        });
        return command;
    }

    internal static void Print(Terminal terminal, MigrationProgress progress)
    {
        foreach (var line in progress.Lines())
        {
            terminal.Line(line);
        }
    }

    private static async Task<int> ReportAsync(Terminal terminal, MigrationProgress progress, bool isReached)
    {
        Print(terminal, progress);
        if (!isReached)
        {
            await terminal.Error.WriteLineAsync($"gk: no progress for {_progressTimeout.TotalSeconds:0} s; the servers continue to try: see 'gk migrate status'");
        }

        return isReached ? ExitCode.Ok : ExitCode.Failed;
    }
}
