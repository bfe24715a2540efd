using System.CommandLine;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Contracts;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Console.DataDirectory;

/// <summary>The command that saves the records which a replica has set aside.</summary>
internal static class LogExportCommand
{
    internal static Command Make(CommandContext context, Argument<string> directory)
    {
        var file = new Argument<string>("file") { Description = "The new file, or - for standard output" };
        var all = new Option<bool>("--all")
        {
            Description = "Include the records without an alarm: uncommitted proposals, and replaced copies",
        };
        var remove = new Option<bool>("--remove")
        {
            Description = "Then delete the exported records, which ends the alarm",
        };
        var command = new Command("export", "Save the writes that a replica has set aside, one JSON object per line")
        {
            directory, file, all, remove,
        };
        command.SetAction(async (parsed, token) =>
        {
            var (files, error) = (DiskFileSystem.Instance, context.Terminal.Error);
            var replica = FindReplica(parsed.GetValue(directory)!, context.Tree(parsed));
            var records = new SetAsideRecords(files, replica, NullLogger.Instance);
            var found = records.ListForExport();
            var sets = found.FindAll(s => s.HasAlarm || parsed.GetValue(all));
            if (sets.Count == 0)
            {
                await error.WriteLineAsync(found.Count == 0
                    ? $"gk: {replica} has set nothing aside"
                    : $"gk: {replica} has set aside only records without an alarm: add --all to export them");
                return ExitCode.Failed;
            }

            await using var target = await OutputFile.OpenAsync(context.Terminal, NewFile(parsed, file), false, token);
            foreach (var set in sets)
            {
                var export = new SetAsideExport(files, records, set);
                var count = OperationLines.Write(target.Stream, export.Read());
                await error.WriteLineAsync($"gk: {count} operations from {Path.Join(replica, set.Prefix + "*")}");
                foreach (var damaged in export.Damaged)
                {
                    await error.WriteLineAsync($"gk: warning: a damaged part of {damaged} is omitted");
                }
            }

            await target.CompleteAsync(token);
            if (parsed.GetValue(remove))
            {
                sets.ForEach(records.Remove);
            }

            return ExitCode.Ok;
        });
        return command;
    }

    /// <summary>Prefers a lost tree of that name, until its alarm has ended.</summary>
    private static string FindReplica(string directory, string tree) =>
        new[] { Path.Combine(directory, "trees"), directory }.SelectMany(SetAsideRecords.FindLostTrees)
            .FirstOrDefault(lost => TreeName.OfDirectory(Path.GetFileName(lost)) == tree)
        ?? ReplicaDirectory.Find(directory, tree);

    private static string NewFile(ParseResult parsed, Argument<string> file) =>
        parsed.GetValue(file)! is var name && new FileInfo(name) is { Exists: true, LinkTarget: null, Length: > 0 }
            ? throw new UsageException($"{name} already exists: choose another file")
            : name;
}
