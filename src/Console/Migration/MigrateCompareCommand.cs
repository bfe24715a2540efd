using System.CommandLine;
using GrainKeeper.Client.Administration;
using GrainKeeper.Common.Migration;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;

namespace GrainKeeper.Console.Migration;

/// <summary>The command that compares ZooKeeper's tree with its copies: by the hash that ZooKeeper sends with each transaction, or node by node.</summary>
internal static class MigrateCompareCommand
{
    /// <summary>How long the servers may take to receive and check one more transaction.</summary>
    private static readonly TimeSpan _progressTimeout = TimeSpan.FromSeconds(10);

    internal static Command Make(CommandContext context)
    {
        var auth = MigrationSource.AuthOption();
        var nodes = new Option<bool>("--nodes") { Description = "Compare node by node even if the hashes are equal" };
        var output = OutputFormat.Make("text");
        var command = new Command("compare", "Compare the whole tree of ZooKeeper with the copy on each new server. Exits with 1 if they differ") { auth, nodes, output };
        command.SetAction(async (parsed, token) =>
        {
            await using var client = MigrationProgress.Connect(context, parsed);
            var progress = await MigrationProgress.ReadAsync(client, token);
            if (!progress.HasReached(MigrationState.Following) || progress.Answers.Any(s => s.State == MigrationState.Completed))
            {
                MigrateFollowCommands.Print(context.Terminal, progress);
                throw new IOException("there is nothing to compare: the new servers do not follow ZooKeeper");
            }

            var source = MigrationSource.Parse(string.Join(',', progress.Answers[0].Source), parsed.GetValue(auth));
            await using var connection = await source.ConnectAsync(token);

            // The reply to a read carries the zxid that created this session, or a later one.
            await ZooKeeperMembers.ReadAsync(connection, token);
            var (compared, isEqual) = await CompareHashesAsync(client, context.Terminal, connection.Zxid, token);
            var differences = new List<string>();
            var count = compared.Answers[0].Nodes;
            if (!isEqual || parsed.GetValue(nodes))
            {
                (differences, count) = await CompareNodesAsync(context, parsed, compared, connection, token);
            }

            foreach (var (server, _, reason) in compared.Servers.Where(s => s.Status is null))
            {
                await context.Terminal.Error.WriteLineAsync($"gk: server {server.Id} was not compared: {reason}");
            }

            Print(context.Terminal, compared, isEqual, differences, count, OutputFormat.IsJson(parsed, output));
            return differences.Count == 0 ? ExitCode.Ok : ExitCode.Failed;
        });
        return command;
    }

    /// <summary>Waits until each server has verified its hash at a current transaction. Opening this command's session has created such a transaction.</summary>
    private static async Task<(MigrationProgress Progress, bool IsEqual)> CompareHashesAsync(MigrationClient client, Terminal terminal, long zxid, CancellationToken token)
    {
        // ZooKeeper 3.5 sends no hashes, so nothing is ever verified there.
        var (progress, _) = await MigrationProgress.WaitAsync(client, terminal, p => p.Answers.All(s => s.LastZxid >= zxid && (s.VerifiedZxid >= zxid || s.VerifiedZxid == 0)), _progressTimeout, token);
        return (progress, progress.Answers.All(s => s.VerifiedZxid >= zxid));
    }

    /// <returns>The differences, and the number of nodes that were compared on each server.</returns>
    /// <exception cref="IOException">A server that has answered cannot be read.</exception>
    private static async Task<(List<string> Differences, long Nodes)> CompareNodesAsync(CommandContext context, ParseResult parsed, MigrationProgress progress, ZooKeeperConnection source, CancellationToken token)
    {
        var found = new List<string>();
        var nodes = long.MaxValue;
        foreach (var (server, status, _) in progress.Servers.Where(s => s.Status is not null))
        {
            await using var copy = await ZooKeeperConnection.OpenAsync([MigrationProgress.AddressOf(server, status!)], context.Credentials(parsed) is [var administrator, ..] ? administrator : null, isReadOnly: true, token);
            var comparison = new TreeComparison(source, copy);
            await ConsoleProgressBar.ShowAsync(context.Terminal, $"comparison with server {server.Id}", async bar =>
            {
                await comparison.RunAsync(bar.Report, token);
                return 0;
            });
            nodes = Math.Min(nodes, comparison.Nodes - comparison.Changing);
            found.AddRange(comparison.Differences.Select(d => $"server {server.Id}: {d}"));
            if (comparison.Changing > 0)
            {
                await context.Terminal.Error.WriteLineAsync($"gk: {comparison.Changing} nodes could not be compared, because they changed during every attempt");
            }
        }

        return (found, nodes);
    }

    private static void Print(Terminal terminal, MigrationProgress progress, bool isVerified, List<string> differences, long nodes, bool isJson)
    {
        var last = progress.Answers.Min(s => isVerified ? s.VerifiedZxid : s.LastZxid);
        var hash = isVerified ? $"{progress.Answers[0].VerifiedHash:x16}" : null;
        if (isJson)
        {
            terminal.Json(new { equal = differences.Count == 0, zxid = OutputFormat.Zxid(last), hash, nodes, differences });
            return;
        }

        differences.ForEach(terminal.Line);
        terminal.Line(differences.Count > 0
            ? $"{differences.Count} nodes differ"
            : $"equal at {OutputFormat.Zxid(last)}: {nodes} nodes on {progress.Answers.Count} servers{(isVerified ? $", hash {hash}" : ", compared node by node")}");
    }
}
