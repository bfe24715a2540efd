using System.CommandLine;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Bulk;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Console.Backups;

/// <summary>Creates the trees and nodes of a backup in an ensemble. An interrupted restore continues when it is run again.</summary>
internal static class BackupRestore
{
    internal static async Task<int> RunAsync(CommandContext context, ParseResult parsed, string file, bool isSure, bool json, CancellationToken token)
    {
        if (file != "-" && !File.Exists(file))
        {
            throw new UsageException($"the file {file} does not exist: name a backup, or a node with --at and the zxid to restore");
        }

        try
        {
            await using var stream = await OpenAsync(context.Terminal, file, token);
            var backup = await BackupFile.CheckAsync(stream, token);
            var options = context.ClientOptions(parsed);
            var what = $"this creates all nodes of {string.Join(", ", backup.Trees.Select(t => $"tree '{t.Tree}'"))}, as they were at {backup.Time}, in the ensemble at {options.Servers with { Chroot = string.Empty }}. Existing nodes get the backup's data; nodes that are not in the backup are kept";
            if (!await Confirmation.AskAsync(context.Terminal, isSure, what, token))
            {
                return ExitCode.Failed;
            }

            var obstacle = await CreateTreesAsync(context, parsed, options, backup, token);
            stream.Seek(0, SeekOrigin.Begin);
            await using var lines = new BoundedLineReader(stream, ExportReader.MaxLineLength);
            await lines.ReadAsync(token);
            var nodes = 0L;
            foreach (var tree in backup.Trees)
            {
                await using var client = await context.ConnectAsync(parsed, BackupCommand.WithoutChroot(options, tree.Tree), token);
                await context.AdoptFrameLimitAsync(parsed, client, token);
                var warnings = new List<string>();
                var last = new Zxid(OutputFormat.ParseZxid("the zxid in the backup", tree.Zxid));
                var floor = EpochFloor.After(last, AgeOf(backup));

                // An earlier run of the same restore may have raised the epoch to a slightly lower floor.
                var timeout = context.TimeoutOf(parsed);
                if ((obstacle ?? await EpochCommand.RaiseAsync(client, floor, timeout, token)) is { } reason
                    && new Zxid(client.LastZxid).Epoch < EpochFloor.After(last, TimeSpan.Zero))
                {
                    warnings.Add($"fencing tokens may be lower than those of the backup's ensemble: {reason}, and run "
                        + $"'gk raise-epoch --by {floor}'");
                }

                var reader = new ExportReader(lines);
                await reader.BeginAsync(token);
                var importer = new Importer(client, reader, "/", ExistingNodes.Replace, persistent: false);
                nodes += await ConsoleProgressBar.ShowAsync(context.Terminal, $"restore of tree {tree.Tree}", async progress =>
                {
                    await importer.RunAsync(() => progress.Report(lines.Bytes, stream.Length), token);
                    return importer.Created + importer.Replaced + importer.Same;
                });
                warnings.AddRange(importer.Warnings);
                await context.Terminal.WarnAsync(warnings.Select(w => $"tree {tree.Tree}: {w}"));
            }

            if (json)
            {
                context.Terminal.Json(new { file, nodes, trees = backup.Trees });
            }
            else
            {
                context.Terminal.Line($"{nodes} nodes of {backup.Trees.Count} {(backup.Trees.Count == 1 ? "tree" : "trees")} restored");
            }

            return ExitCode.Ok;
        }
        catch (FormatException e)
        {
            await context.Terminal.Error.WriteLineAsync($"gk: {file}: {e.Message}");
            return ExitCode.Failed;
        }
    }

    /// <summary>Opens a backup as a file that can be read twice.</summary>
    private static async Task<FileStream> OpenAsync(Terminal terminal, string file, CancellationToken token)
    {
        // Opening a named pipe waits for its writer.
        var input = file == "-"
            ? terminal.In()
            : await Task.Run(() => new FileStream(file, FileMode.Open, FileAccess.Read, FileShare.ReadWrite), token)
                .WaitAsync(token);
        if (input is FileStream { CanSeek: true } regular)
        {
            return regular;
        }

        await using (input)
        {
            return await BackupFile.SpoolAsync(input, token);
        }
    }

    private static TimeSpan AgeOf(BackupHeader backup) =>
        DateTimeOffset.TryParse(backup.Time, CultureInfo.InvariantCulture, out var time)
            ? DateTimeOffset.UtcNow - time
            : TimeSpan.Zero;

    /// <returns>The remedy if the ensemble cannot raise its epochs; otherwise null.</returns>
    private static async Task<string?> CreateTreesAsync(
        CommandContext context,
        ParseResult parsed,
        GrainKeeperClientOptions options,
        BackupHeader backup,
        CancellationToken token)
    {
        await using var root = await context.ConnectAsync(parsed, BackupCommand.WithoutChroot(options, TreeName.Root), token);
        var directory = new TreeDirectory(root);
        foreach (var missing in backup.Trees.Select(t => t.Tree).Except(await directory.ListAsync(token)))
        {
            try
            {
                await directory.CreateAsync(missing, token);
            }
            catch (NodeExistsException)
            {
                // Another client has created the tree concurrently.
                continue;
            }
            catch (NoAuthException)
            {
                throw TreesCommand.AdministratorRequired();
            }
        }

        return await EpochCommand.FindObstacleAsync(root, token);
    }
}
