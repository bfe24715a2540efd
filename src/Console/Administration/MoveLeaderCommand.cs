using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Status;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Live;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Console.Administration;

/// <summary>The command that transfers leadership to another server.</summary>
internal static class MoveLeaderCommand
{
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(20);

    internal static Command Make(CommandContext context)
    {
        var to = new Argument<int?>("server") { Description = "The number of the new leader. Default: the server that leads the fewest trees", Arity = ArgumentArity.ZeroOrOne, CustomParser = NumberParser.OptionalBetween(0, ServerId.Max) };
        var from = new Option<int?>("--from") { Description = "Transfer all trees that this server leads, for example before it is stopped for maintenance", CustomParser = NumberParser.OptionalBetween(0, ServerId.Max) };
        var output = OutputFormat.Make();
        var command = new Command("move-leader", "Transfer the tree's leadership to another server. Clients wait for one election, and no acknowledged write is lost; requires the administrator's credentials") { to, from, output };
        command.SetAction(async (parsed, token) =>
        {
            var moves = new List<CompletedTransfer>();
            await context.SelectActiveAsync(parsed, token);
            var before = await EnsembleStatusPoller.ReadAsync(context, parsed, allTrees: parsed.GetValue(from) is not null, token);
            var trees = Led(before, parsed.GetValue(from));
            await context.WithClientAsync(
                parsed,
                client => ConsoleProgressBar.ShowAsync(context.Terminal, $"handing over {(trees.Count == 1 ? $"tree {trees[0].Tree}" : $"{trees.Count} trees")}", async progress =>
                {
                    foreach (var (tree, leader) in trees)
                    {
                        await context.LimitAsync(parsed, async limited => moves.Add(await MoveAsync(context, parsed, client, tree, leader, parsed.GetValue(to), limited)), token);
                        progress.Report(moves.Count, trees.Count);
                    }

                    return ExitCode.Ok;
                }),
                token);
            Show(context.Terminal, moves, OutputFormat.IsJson(parsed, output), parsed.GetValue(from));
            return ExitCode.Ok;
        });
        return command;
    }

    /// <summary>Returns the trees that get a new leader, with their current leaders.</summary>
    private static List<(string Tree, int Leader)> Led(EnsembleReport report, int? from)
    {
        if (from is { } server && report.Servers.All(s => s.Server.Id != server))
        {
            throw new UsageException($"--from {server}: the ensemble has no such server; 'gk status' lists the servers");
        }

        var trees = report.Servers.GroupBy(s => s.Tree, StringComparer.Ordinal).Select(t => (Tree: t.Key, Leader: LeaderOf(report, t.Key))).ToList();
        return from is null && trees.Find(t => t.Leader is null) is { Tree: { } leaderless }
            ? throw new ConnectionLossException($"tree {leaderless} has no leader that could transfer its leadership: check 'gk status'")
            : [.. trees.Where(t => t.Leader == (from ?? t.Leader)).Select(t => (t.Tree, t.Leader!.Value))];
    }

    private static int? LeaderOf(EnsembleReport report, string tree) =>
        report.Servers.Where(s => s.Tree == tree && s.Status is { Role: ServerRole.Leading, Phase: ServerPhase.Broadcast }).MaxBy(s => s.Status!.CurrentEpoch)?.Server.Id;

    private static async Task<CompletedTransfer> MoveAsync(CommandContext context, ParseResult parsed, GrainKeeperClient client, string tree, int leader, int? to, CancellationToken token)
    {
        var begun = Stopwatch.GetTimestamp();
        await client.Administration.HandOverAsync(tree, to, context.TimeoutOf(parsed) / 2, token);
        while (true)
        {
            // The previous leader may still report that it leads until it learns of its successor.
            var report = await EnsembleStatusReader.ReadAsync(context.ClientOptions(parsed) with { Tree = tree }, cancellationToken: token);
            if (LeaderOf(report, tree) is { } next && next != leader)
            {
                return new(tree, leader, next, (long)Stopwatch.GetElapsedTime(begun).TotalMilliseconds);
            }

            await Task.Delay(_pause, token);
        }
    }

    private static void Show(Terminal terminal, List<CompletedTransfer> moves, bool json, int? from)
    {
        if (json)
        {
            terminal.Json(moves);
            return;
        }

        foreach (var (tree, leader, next, milliseconds) in moves)
        {
            terminal.Line(string.Create(CultureInfo.InvariantCulture, $"tree {tree}: server {next} leads, previously server {leader} ({milliseconds} ms)"));
        }

        if (moves.Count == 0)
        {
            terminal.Line($"server {from} leads no tree");
        }
    }

    /// <param name="Tree">The tree.</param>
    /// <param name="From">The previous leader.</param>
    /// <param name="To">The new leader.</param>
    /// <param name="Milliseconds">The duration of the transfer.</param>
    private sealed record CompletedTransfer(string Tree, int From, int To, long Milliseconds);
}
