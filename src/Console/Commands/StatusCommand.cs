using System.CommandLine;
using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Status;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Standby;
using GrainKeeper.Console.Live;
using GrainKeeper.Console.Standby;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Quorum;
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
        var retired = new Option<int[]>("--not-voting")
        {
            Description = "Also exit with 1 if this server is a voter. For scripts that delete servers",
        };
        var output = OutputFormat.Make();
        var command = new Command(
            "status",
            "Show every server: role, epoch, zxid, lag, leader, sessions, trees. "
            + "Exits with 1 if a tree shown accepts no writes, or has two leaders or two histories")
        {
            all, json, retired, output,
        };
        command.SetAction(async (parsed, token) =>
        {
            if (parsed.GetValue(retired) is [_, ..] && TlsOptions.Variable(RollbackCheck.Variable) is not null)
            {
                var obstacle = await RollbackCheck.FindObstacleAsync(
                    TlsOptions.Variable,
                    async () => (await EnsembleStatusPoller.ReadAsync(context, parsed, allTrees: true, token))
                        .Servers.ToLookup(s => s.Tree, s => s.Status?.Summary));
                await context.Terminal.Error.WriteLineAsync($"gk: {obstacle ?? "the rollback removes no voter"}");
                return obstacle is null ? ExitCode.Ok : ExitCode.Failed;
            }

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

            var isPaired = standby is not null || report.Servers.Any(s => s.Status?.Summary.HasStandby == true);
            var pair = isPaired ? await FindPairAsync(context, parsed, token) : null;
            var isHealthy = await DiagnoseAsync(context.Terminal, report, pair);
            var isWritable = standby is null || await CheckStandbyAsync(context, parsed, standby, token);
            var voters = (parsed.GetValue(retired) ?? [])
                .Intersect(report.Servers.Where(s => !s.Server.Observer).Select(s => s.Server.Id)).ToList();
            foreach (var id in voters)
            {
                await context.Terminal.Error.WriteLineAsync(
                    $"gk: server {id} still votes: first run 'gk reconfig --remove {id}'");
            }

            return isHealthy && isWritable && voters is [] ? ExitCode.Ok : ExitCode.Failed;
        });
        return command;
    }

    /// <summary>Prints the problems that the dashboard shows too.</summary>
    /// <returns>Whether each tree has one history, and one leader that serves.</returns>
    internal static async Task<bool> DiagnoseAsync(Terminal terminal, EnsembleReport report, StandbyReport? pair)
    {
        var trees = report.Servers
            .GroupBy(s => s.Tree, s => new ObservedServer(new(s.Server.Id), s.Status, 0, s.Status is null ? 0 : null))
            .Select(tree => new ObservedTree(tree.Key, [.. tree]))
            .ToList();
        var findings = trees is [] ? [] : EnsembleDiagnostics.Diagnose(trees, QuorumOf(report), pair).Findings;
        foreach (var finding in findings)
        {
            var level = finding is { IsFailure: false, Condition: not HealthLevel.Down } ? "warning: " : null;
            var what = char.ToLowerInvariant(finding.What[0]) + finding.What[1..].ReplaceLineEndings(" ").TrimEnd('.');
            await terminal.Error.WriteLineAsync($"gk: {level}{what}. {finding.Remedy}");
        }

        return report.AllTreesServe && !findings.Any(f => f.IsFailure);
    }

    /// <summary>Returns the voters of the server that has answered. Without its status, all weigh 1.</summary>
    private static QuorumConfiguration QuorumOf(EnsembleReport report) =>
        report.Servers.FirstOrDefault(s => s.Server.Id == report.AnsweredBy)?.Status?.Summary.Configuration
        ?? new(Zxid.Zero, report.Servers.Select(s => s.Server).DistinctBy(s => s.Id)
            .Select(s => new Member(new(s.Id), s.Observer ? MemberRole.Observer : MemberRole.Participant)));

    private static async Task<StandbyReport?> FindPairAsync(
        CommandContext context, ParseResult parsed, CancellationToken token)
    {
        try
        {
            await using var client = new StandbyClient(context.ClientOptions(parsed), []);
            return (await client.GetReportsAsync(token)).Select(s => s.Report)
                .Where(r => r is { Leads: true, Pair: not 0 } or { Leads: true, Role: PairRole.Detached })
                .MaxBy(r => r!.HighestEpoch);
        }
        catch (ConnectionLossException e)
        {
            await context.Terminal.WarnAsync([$"the state of the pair is unknown: {e.Message}"]);
            return null;
        }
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
        if (report.Servers.Select(s => s.Status?.Summary).MaxBy(s => s?.CurrentEpoch) is { Clock: > 0 } highest
            && LossEpoch.TimeOf(highest.CurrentEpoch) is var end && end - highest.Clock > LossEpoch.ClockTolerance)
        {
            terminal.Line($"Tokens are ahead of the clock: a restore before {LossEpoch.Format(end)} needs --above.");
        }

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

    private static async Task ExplainAsync(CommandContext context, EnsembleReport report)
    {
        foreach (var server in report.Servers.Where(s => s.Problem is not null))
        {
            await context.Terminal.Error.WriteLineAsync($"gk: server {server.Server.Id}, tree {server.Tree}: {server.Problem}");
        }
    }
}
