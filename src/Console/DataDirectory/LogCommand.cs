using System.CommandLine;
using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using Spectre.Console;

namespace GrainKeeper.Console.DataDirectory;

/// <summary>The commands that inspect a server's data directory. They need no server. They only read, so they can also run while the server does.</summary>
internal static class LogCommand
{
    internal static Command Make(CommandContext context) => new("log", "Inspect the log and snapshots of a server on this machine; needs no server and does not disturb a running one")
    {
        List(context), Show(context),
        LogExportCommand.Make(context, DirectoryArgument()),
    };

    private static Command List(CommandContext context)
    {
        var directory = DirectoryArgument();
        var output = OutputFormat.Make();
        var command = new Command("list", "List log segments and snapshots with their zxids, and verify all checksums. Exits with 1 if a file is damaged") { directory, output };
        command.SetAction(parsed =>
        {
            var files = DataFileScanner.Of(ReplicaDirectory.Find(parsed.GetValue(directory)!, context.Tree(parsed)));
            if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(files);
            }
            else
            {
                context.Terminal.Table(Table(files), "no log segments or snapshots");
                foreach (var file in files.Where(f => f.Problem is not null))
                {
                    context.Terminal.Error.WriteLine($"gk: {file.File}: {file.Problem}");
                }
            }

            return files.Any(f => f.State == DataFileScanner.Damaged) ? ExitCode.Failed : ExitCode.Ok;
        });
        return command;
    }

    private static Command Show(CommandContext context)
    {
        var directory = DirectoryArgument();
        var from = new Option<string?>("--from") { Description = "The first zxid to show, as 0x100000001" };
        var until = new Option<string?>("--until") { Description = "The last zxid to show" };
        var path = new Option<string?>("--path", "-p") { Description = "Show only entries that change this node or a node below it" };
        var maxOption = new Option<int>("--most", "-n") { Description = "Maximum number of entries, of which the last are shown, 1 to 1000000", DefaultValueFactory = _ => 1_000, CustomParser = NumberParser.Between(1, 1_000_000) };
        var output = OutputFormat.Make();
        var command = new Command("show", "Show the log's entries: zxid, time, session, operation, paths, bytes. The data of nodes is not shown. Exits with 1 if a file is damaged") { directory, from, until, path, maxOption, output };
        command.SetAction(parsed =>
        {
            var filter = new LogEntryFilter(ZxidOf(parsed, from) ?? new Zxid(0), ZxidOf(parsed, until) ?? new Zxid(long.MaxValue), parsed.GetValue(path), parsed.GetValue(maxOption));
            var found = filter.Read(ReplicaDirectory.Find(parsed.GetValue(directory)!, context.Tree(parsed)));
            if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(found.Entries.Select(LogRow.Of));
            }
            else
            {
                context.Terminal.Table(Table(found.Entries.Select(LogRow.Of)), "no matching entries");
            }

            if (found.LeftOut > 0)
            {
                context.Terminal.Error.WriteLine($"gk: {found.LeftOut} earlier entries are not shown: raise --most, or use --from and --until");
            }

            found.Problems.ForEach(p => context.Terminal.Error.WriteLine($"gk: {p}"));
            return found.IsDamaged ? ExitCode.Failed : ExitCode.Ok;
        });
        return command;
    }

    private static Argument<string> DirectoryArgument() => new("directory") { Description = "A server's dataDir, of which --tree selects a tree, or a tree's directory in it" };

    private static Zxid? ZxidOf(ParseResult parsed, Option<string?> option) => parsed.GetValue(option) is { } text ? new Zxid(OutputFormat.ParseZxid(option.Name, text)) : null;

    private static Table Table(IEnumerable<DataFileReport> files)
    {
        var table = new Table().Border(TableBorder.Simple).AddColumns("file", "holds", "from", "to", "entries", "bytes", "state");
        foreach (var file in files)
        {
            table.AddRow(
                TerminalText.Cell(Path.GetFileName(file.File)),
                file.Holds,
                file.From ?? "-",
                file.To ?? "-",
                file.Entries?.ToString(CultureInfo.InvariantCulture) ?? "-",
                file.Bytes.ToString(CultureInfo.InvariantCulture),
                file.State == DataFileScanner.Damaged ? $"[bold red]{file.State}[/]" : file.State);
        }

        return table;
    }

    private static Table Table(IEnumerable<LogRow> rows)
    {
        var table = new Table().Border(TableBorder.Simple).AddColumns("zxid", "time (UTC)", "session", "operation", "bytes", "paths");
        foreach (var row in rows)
        {
            table.AddRow(
                row.Zxid, row.Time, row.Session, row.Operation, row.Bytes.ToString(CultureInfo.InvariantCulture),
                TerminalText.Cell(string.Join(' ', row.Paths)));
        }

        return table;
    }
}

/// <summary>Selects the log entries to show.</summary>
internal sealed record LogEntryFilter(Zxid From, Zxid Until, string? Path, int Most)
{
    internal FilteredLog Read(string directory)
    {
        var entries = new Queue<LogInspectionItem.Entry>();
        var found = new FilteredLog();
        LogInspector.Read(directory, summarize: true, item =>
        {
            switch (item)
            {
                case LogInspectionItem.Entry entry when IsWanted(entry):
                    entries.Enqueue(entry);
                    if (entries.Count > Most)
                    {
                        entries.Dequeue();
                        found.LeftOut++;
                    }

                    break;
                case LogInspectionItem.Damage damage:
                    found.IsDamaged = true;
                    found.Problems.Add($"{damage.File} is damaged at offset {damage.Offset}: {damage.What}");
                    break;
                case LogInspectionItem.Torn torn:
                    found.Problems.Add($"{torn.File} ends with an incomplete entry at offset {torn.Offset}: {torn.What}; this entry was never acknowledged: the next start truncates it, or a running server is still writing it");
                    break;
                default:
                    break;
            }
        });
        found.Entries = [.. entries];
        return found;
    }

    private bool IsWanted(LogInspectionItem.Entry entry) =>
        entry.Zxid.Value >= From.Value && entry.Zxid.Value <= Until.Value
        && (Path is null || entry.Summary!.Paths.Any(p => p == Path || Path == "/" || p.StartsWith(Path + "/", StringComparison.Ordinal)));
}

/// <summary>The selected entries of a log, and the problems found in it.</summary>
internal sealed class FilteredLog
{
    internal IReadOnlyList<LogInspectionItem.Entry> Entries { get; set; } = [];

    /// <summary>The number of matching entries that exceeded the limit.</summary>
    internal long LeftOut { get; set; }

    internal bool IsDamaged { get; set; }

    internal List<string> Problems { get; } = [];
}

/// <summary>One transaction of a log.</summary>
internal sealed record LogRow(string Zxid, string Time, string Session, string Operation, int Bytes, IReadOnlyList<string> Paths, string What)
{
    internal static LogRow Of(LogInspectionItem.Entry entry)
    {
        var summary = entry.Summary!;
        var operation = summary.Operation?.ToString() ?? "damaged";
        return new LogRow(
            $"0x{entry.Zxid.Value:x}",
            OutputFormat.Time(summary.Time),
            $"0x{summary.SessionId:x}",
            (entry.Kind == TxnKind.Reconfiguration ? "reconfiguration " : string.Empty) + char.ToLowerInvariant(operation[0]) + operation[1..],
            entry.Length,
            [.. summary.Paths],
            summary.Text);
    }
}
