using System.CommandLine;
using GrainKeeper.Client.Status;
using GrainKeeper.Console.Live;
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
        var command = new Command("status", "Show every server: role, epoch, zxid, lag, leader, sessions, trees. Exits with 1 unless every tree shown has a leader that serves") { all, json, output };
        command.SetAction(async (parsed, token) =>
        {
            if (await context.SelectActiveAsync(parsed, token))
            {
                await context.Terminal.Error.WriteLineAsync(
                    "gk: warning: only a standby answers, and it accepts no writes: see 'gk standby status'");
            }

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
            return report.AllTreesServe ? ExitCode.Ok : ExitCode.Failed;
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

        var damaged = rows.SelectMany(r => r.DamagedTrees.Select(t => (r.Server, Tree: t))).Distinct().ToLookup(d => d.Tree, d => d.Server);
        terminal.Render(new Markup($"trees: {string.Join(", ", report.Trees.Select(Name))}\n"));
        foreach (var obstacle in rows.Select(r => r.KeeperFeaturesObstacle).OfType<string>().Distinct(StringComparer.Ordinal))
        {
            terminal.Render(new Markup(Markup.Escape($"ClickHouse gets only ZooKeeper's operations, not the extensions of ClickHouse Keeper: {obstacle}") + "\n"));
        }

        string Name(string tree) => damaged.Contains(tree)
            ? $"[red]{Markup.Escape(tree)} (damaged on server {string.Join(", ", damaged[tree].Order())})[/]"
            : Markup.Escape(tree);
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
            if (HistoryOrigin.IsConflict(server.Status!.Damage))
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
            await context.Terminal.Error.WriteLineAsync("gk: not every tree has a leader that serves: start more servers until a majority runs, or wait for the election to end");
        }
    }
}
