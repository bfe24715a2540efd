using System.CommandLine;
using GrainKeeper.Client.Status;
using GrainKeeper.Console.Live;
using GrainKeeper.Console.Standby;
using GrainKeeper.Core.Zab;
using Spectre.Console;

namespace GrainKeeper.Console.Commands;

/// <summary>The command that shows the state of every server.</summary>
internal static class StatusCommand
{
    internal static Command Make(CommandContext context)
    {
        var all = new Option<bool>("--all-trees", "-a") { Description = "Show all trees instead of the one selected by --tree" };
        var json = new Option<bool>("--json") { Description = "The same as --output json" };
        var output = OutputFormat.Make();
        var command = new Command(
            "status",
            "Show every server: role, epoch, zxid, lag, leader, sessions, trees. "
            + "Exits with 1 if a tree shown accepts no writes, or has two histories") { all, json, output };
        command.SetAction(async (parsed, token) =>
        {
            var standby = await context.SelectActiveAsync(parsed, token, asksSingleServer: true);
            var report = await EnsembleStatusPoller.ReadAsync(context, parsed, parsed.GetValue(all), token);
            if (parsed.GetValue(json) || OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(ServerRow.Of(report));
            }
            else
            {
                Show(context.Terminal, report);
                await ExplainAsync(context, report);
            }

            await WarnAsync(context.Terminal, report);
            var isWritable = standby is null || await CheckStandbyAsync(context, parsed, standby, token);
            isWritable &= await CheckPermissionAsync(context.Terminal, report);
            var isUnited = await CheckHistoriesAsync(context.Terminal, report);
            return report.AllTreesServe && isWritable && isUnited ? ExitCode.Ok : ExitCode.Failed;
        });
        return command;
    }

    private static void Show(Terminal terminal, EnsembleReport report)
    {
        var rows = ServerRow.Of(report);
        foreach (var tree in report.Servers.GroupBy(s => s.Tree, StringComparer.Ordinal))
        {
            terminal.Render(new Markup(StatusText.Headline(tree.Key, [.. tree]) + "\n"));
            terminal.Render(StatusText.Servers(rows.Where(r => r.Tree == tree.Key), terminal.Width));
        }

        terminal.Render(new Markup($"trees: {string.Join(", ", report.Trees.Select(Name))}\n"));
        foreach (var obstacle in rows.Select(r => r.KeeperFeaturesObstacle).OfType<string>().Distinct(StringComparer.Ordinal))
        {
            terminal.Render(new Markup(TerminalText.Cell(
                $"ClickHouse gets only ZooKeeper's operations, not the extensions of ClickHouse Keeper: {obstacle}")
                + "\n"));
        }

        string Name(string tree)
        {
            var notes = report.Servers
                .GroupBy(s => s.Status?.DamagedTrees.Contains(tree) == true ? "damaged"
                    : s.Status?.IncompleteTrees.Contains(tree) == true ? "incomplete"
                    : null)
                .Where(g => g.Key is not null)
                .Select(g => $"{g.Key} on server {string.Join(", ", g.Select(s => s.Server.Id).Distinct().Order())}")
                .Order(StringComparer.Ordinal)
                .ToList();
            return notes.Count > 0
                ? $"[red]{TerminalText.Cell(tree)} ({string.Join("; ", notes)})[/]"
                : TerminalText.Cell(tree);
        }
    }

    /// <returns>Whether the active ensemble is known to run, and is merely not named on the command line.</returns>
    private static async Task<bool> CheckStandbyAsync(
        CommandContext context, ParseResult parsed, OnlyStandby standby, CancellationToken token)
    {
        var runs = await standby.IsActiveRunningAsync(context.ClientOptions(parsed), token);
        await context.Terminal.Error.WriteLineAsync(
            $"gk: {(runs ? "warning:" : "the active ensemble cannot be reached:")} only a standby answers, and it "
            + "accepts no writes: see 'gk standby status'");
        return runs;
    }

    /// <returns>Whether no leader waits for the standby.</returns>
    private static async Task<bool> CheckPermissionAsync(Terminal terminal, EnsembleReport report)
    {
        var waiting = report.Servers.Where(s => s.Status is { AwaitsPermission: true }).ToList();
        foreach (var leader in waiting)
        {
            await terminal.Error.WriteLineAsync(
                $"gk: tree {leader.Tree} waits until the standby permits it to serve: see 'gk standby status'");
        }

        return waiting.Count == 0;
    }

    /// <returns>Whether each tree has only one history.</returns>
    private static async Task<bool> CheckHistoriesAsync(Terminal terminal, EnsembleReport report)
    {
        var split = report.Servers.Where(s => s.Status is not null).GroupBy(s => s.Tree, s => s.Status!.Summary)
            .Where(tree => RecoveryPlan.For([.. tree]) is { HasSeveralHistories: true })
            .ToList();
        foreach (var tree in split)
        {
            await terminal.Error.WriteLineAsync($"gk: tree {tree.Key} has two histories: run 'gk recover'");
        }

        return split.Count == 0;
    }

    private static async Task WarnAsync(Terminal terminal, EnsembleReport report)
    {
        var warnings = report.Servers.GroupBy(s => s.Status?.SecurityWarning, s => s.Server.Id)
            .Concat(report.Servers.GroupBy(s => s.Status?.SetAsideWarning, s => s.Server.Id))
            .Concat(report.Servers.GroupBy(s => s.Status?.ServerListWarning, s => s.Server.Id));
        foreach (var servers in warnings.Where(w => w.Key is not null))
        {
            var ids = string.Join(", ", servers.Distinct());
            await terminal.Error.WriteLineAsync($"gk: warning: server {ids}: {servers.Key}");
        }
    }

    private static async Task ExplainAsync(CommandContext context, EnsembleReport report)
    {
        foreach (var server in report.Servers.Where(s => s.Problem is not null))
        {
            await context.Terminal.Error.WriteLineAsync($"gk: server {server.Server.Id}, tree {server.Tree}: {server.Problem}");
        }

        foreach (var server in report.Servers.Where(s => s.Status?.Damage is not null))
        {
            if (server.Status!.Summary.Condition == ReplicaCondition.Foreign)
            {
                await context.Terminal.Error.WriteLineAsync(
                    $"gk: server {server.Server.Id} cannot join tree {server.Tree}: {server.Status.Damage}");
                continue;
            }

            await context.Terminal.Error.WriteLineAsync(
                $"gk: server {server.Server.Id}, tree {server.Tree}: the replica is damaged and excluded from the quorum until it has received a copy from a leader: {server.Status!.Damage!.ReplaceLineEndings(" ")}");
        }

        foreach (var problem in ServerRow.Of(report).Select(r => r.LeadershipProblem).OfType<string>())
        {
            await context.Terminal.Error.WriteLineAsync($"gk: {problem}");
        }

        if (!report.AllTreesServe && report.Servers.All(s => s.Status?.LeadershipObstacle is null))
        {
            await context.Terminal.Error.WriteLineAsync(
                "gk: not every tree has a leader that serves: start more servers until a majority runs, or wait for "
                + "the election to end. If too many have lost their data, run 'gk recover'");
        }
    }
}
