using System.CommandLine;
using System.Globalization;
using System.Runtime.CompilerServices;
using System.Text;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Inspection;
using GrainKeeper.Console.Live;
using GrainKeeper.Console.Transfer;
using Spectre.Console;

namespace GrainKeeper.Console.History;

/// <summary>The command that lists the changes of a node: session, time, old and new data.</summary>
internal static class HistoryCommand
{
    internal static Command Make(CommandContext context)
    {
        var path = context.PathArgument("The node's path; the node may have been deleted");
        var recursive = new Option<bool>("--recursive", "-r") { Description = "Also list the changes of all nodes below" };
        var maxOption = new Option<int>("--most", "-n") { Description = "Maximum number of changes, of which the last are shown, 1 to 100000", DefaultValueFactory = _ => 100, CustomParser = NumberParser.Between(1, 100_000) };
        var output = OutputFormat.Make();
        var command = new Command(
            "history",
            "List the changes of a node with client, time, old and new data. "
            + "The list reaches back as far as the servers' log") { path, recursive, maxOption, output };
        command.SetAction((parsed, token) => context.WithClientAsync(
            parsed,
            async client =>
            {
                var node = Common.Tree.PathValidator.Check(Encoding.UTF8.GetBytes(context.PathOf(parsed, path))).IsValid ? context.PathOf(parsed, path) : throw new UsageException($"'{context.PathOf(parsed, path)}' is not a valid path");
                var pages = new HistoryPageReader(client, node, parsed.GetValue(recursive));
                var (rows, leftOut) = await ReadAsync(context.Terminal, pages, node, parsed.GetValue(maxOption), token);
                await FindClientsAsync(context, parsed, rows, token);
                if (OutputFormat.IsJson(parsed, output))
                {
                    context.Terminal.Json(new { path = node, since = OutputFormat.Zxid(pages.Since), changes = rows.Select(Object) });
                }
                else
                {
                    context.Terminal.Table(Table(rows, parsed.GetValue(recursive), context.Terminal.Width), $"no changes of {node} are known");
                    await context.Terminal.Error.WriteLineAsync(pages.Since == 0 ? "gk: the list is complete since the creation of the tree" : $"gk: changes up to {OutputFormat.Zxid(pages.Since)} are no longer in the log, or only the administrator may read them");
                }

                if (leftOut > 0)
                {
                    await context.Terminal.Error.WriteLineAsync($"gk: {leftOut} earlier changes are not shown: raise --most");
                }

                return ExitCode.Ok;
            },
            token));
        return command;
    }

    private static async Task<(IReadOnlyList<HistoryRow> Rows, long LeftOut)> ReadAsync(Terminal terminal, HistoryPageReader pages, string node, int maxOption, CancellationToken token)
    {
        var rows = new Queue<HistoryRow>();
        var values = new Dictionary<string, ReadOnlyMemory<byte>>(StringComparer.Ordinal);
        long leftOut = 0;
        await ConsoleProgressBar.ShowAsync(terminal, $"history of {node}", async progress =>
        {
            await foreach (var change in pages.ReadAsync(progress.Report, token))
            {
                rows.Enqueue(new HistoryRow(change, values.TryGetValue(change.Path, out var before) ? before : (ReadOnlyMemory<byte>?)null));
                if (change.Type == NodeChangeType.Deleted)
                {
                    values.Remove(change.Path);
                }
                else if (change.Type != NodeChangeType.AclChanged)
                {
                    values[change.Path] = change.Data;
                }

                if (rows.Count > maxOption)
                {
                    rows.Dequeue();
                    leftOut++;
                }
            }

            return 0;
        });
        return ([.. rows], leftOut);
    }

    private static async Task FindClientsAsync(
        CommandContext context, ParseResult parsed, IReadOnlyList<HistoryRow> rows, CancellationToken token)
    {
        var warnings = new List<string>();
        try
        {
            await context.SelectActiveAsync(parsed, token);
            var client = InspectionCommands.ClientOf(context, parsed);
            foreach (var part in rows.Chunk(InspectionQuery.MaxLimit))
            {
                var query = new InspectionQuery(InspectionTopic.Authors)
                {
                    Sessions = [.. part.Select(r => r.Change.Session)], Zxids = [.. part.Select(r => r.Change.Zxid)],
                };
                var report = await client.AskAsync(query, token);
                warnings.AddRange(report.Warnings!);
                foreach (var (row, author) in part.Zip(report.Authors!))
                {
                    row.Client = author;
                }
            }
        }
        catch (GrainKeeperException e)
        {
            warnings.Add($"the clients of the sessions are not shown: {e.Message}");
        }

        await context.Terminal.WarnAsync(warnings.Distinct());
    }

    /// <summary>Creates the table. A narrow screen omits the session first, then the old data.</summary>
    private static Table Table(IReadOnlyList<HistoryRow> rows, bool recursive, int width)
    {
        var table = new ResponsiveTable<HistoryRow>()
            .Add("zxid", 2, false, r => OutputFormat.Zxid(r.Change.Zxid))
            .Add("time (UTC)", 0, false, r => r.Change.Time.UtcDateTime.ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture))
            .Add("session", 4, false, r => OutputFormat.Zxid(r.Change.Session))
            .Add("change", 0, false, r => NameOf(r.Change.Type))
            .Add("from", 3, false, r => string.Join('\n', r.Excerpts.Select(e => TerminalText.Cell(e.From))))
            .Add("to", 0, false, r => string.Join('\n', r.Excerpts.Select(e => TerminalText.Cell(e.To))));
        table = recursive ? table.Add("path", 0, false, r => TerminalText.Cell(r.Change.Path)) : table;
        var needsAddress = rows.Any(r => r.Client is { Claimed.Application: null, Identities: [] });
        AddIfKnown("client (claimed)", 0, ClientColumns.Claim);
        AddIfKnown("address", needsAddress ? 0 : 5, c => c?.Address ?? string.Empty);
        AddIfKnown("identity", 1, ClientColumns.Identities);
        return table.Make(rows, width);

        void AddIfKnown(string name, int rank, Func<SessionClient?, string> text)
        {
            if (rows.Any(r => text(r.Client).Length > 0))
            {
                table.Add(name, rank, false, r => TerminalText.Cell(text(r.Client)));
            }
        }
    }

    private static string NameOf(NodeChangeType type) => type switch
    {
        NodeChangeType.Created => "created",
        NodeChangeType.DataChanged => "data",
        NodeChangeType.AclChanged => "ACL",
        _ => "deleted",
    };

    private static object Object(HistoryRow historyRow) => new
    {
        zxid = OutputFormat.Zxid(historyRow.Change.Zxid),
        time = OutputFormat.Time(historyRow.Change.Time.ToUnixTimeMilliseconds()),
        session = OutputFormat.Zxid(historyRow.Change.Session),
        client = JsonSerializer.SerializeToNode(historyRow.Client!, InspectionJson.Default.SessionClient),
        change = NameOf(historyRow.Change.Type),
        path = historyRow.Change.Path,
        from = historyRow.Change.Type switch { NodeChangeType.AclChanged => null, NodeChangeType.Created => ReadOnlyMemory<byte>.Empty, _ => historyRow.Before },
        to = historyRow.Change.Type is NodeChangeType.Created or NodeChangeType.DataChanged ? historyRow.Change.Data : (ReadOnlyMemory<byte>?)null,
        acl = historyRow.Change.Acl?.Select(ExportAclEntry.Of),
    };

    /// <param name="Change">The change.</param>
    /// <param name="Before">The data before the change; null when there was none, or when the log no longer contains it.</param>
    private sealed record HistoryRow(NodeChange Change, ReadOnlyMemory<byte>? Before)
    {
        public SessionClient? Client { get; set; }

        public List<(string From, string To)> Excerpts => field ??= Change.Type switch
        {
            NodeChangeType.AclChanged => [(string.Empty, Change.Acl!.ToString())],
            NodeChangeType.Deleted => DataExcerpts.Of(Before, null),
            _ => DataExcerpts.Of(Before, Change.Data),
        };
    }
}

/// <summary>Reads all past changes of a node page by page.</summary>
/// <param name="client">The session.</param>
/// <param name="path">The node.</param>
/// <param name="recursive">Whether to include all nodes below.</param>
/// <param name="after">Reads only changes after this zxid.</param>
/// <param name="upTo">Reads only changes up to this zxid; 0 for no limit.</param>
internal sealed class HistoryPageReader(GrainKeeperClient client, string path, bool recursive, long after = 0, long upTo = 0)
{
    private const int MaxAttemptsWithoutProgress = 200;
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(20);

    private bool _hasBegun;

    /// <summary>Changes up to and including this zxid are unknown.</summary>
    internal long Since { get; private set; }

    /// <summary>The zxid up to which it reads, once it has begun.</summary>
    internal long End { get; private set; }

    /// <summary>The zxid of the last change that ACLs have hidden; 0 without one.</summary>
    internal long LastWithheld { get; private set; }

    /// <summary>The same among the paths whose other changes may be visible.</summary>
    internal long LastGap { get; private set; }

    /// <summary>Whether only nodes with <see cref="NodeChange.MayHaveGaps"/> can have gaps.</summary>
    internal bool MarksGaps { get; private set; } = true;

    /// <summary>Reads the changes, oldest first.</summary>
    /// <param name="reported">Called after each page with the progress and the total.</param>
    /// <param name="token">Cancels the reading.</param>
    /// <exception cref="IOException">The log was purged during the reading, or cannot be read.</exception>
    internal async IAsyncEnumerable<NodeChange> ReadAsync(Action<long, long> reported, [EnumeratorCancellation] CancellationToken token)
    {
        var (position, end, attemptsWithoutProgress) = (after, upTo, 0);
        while (true)
        {
            var page = await client.GetHistoryPageAsync(
                path, recursive, position, end, limit: 10_000, cancellationToken: token);
            if (!_hasBegun)
            {
                (_hasBegun, Since, end) = (true, page.Since, end == 0 ? page.LastZxid : end);
                End = end;
            }
            else if (page.Since > Since && page.Since > position)
            {
                throw new IOException($"the servers purged the log from 0x{position:x} to 0x{page.Since:x} while it was being read: try again");
            }

            // A server that has since forgotten former ACLs no longer knows what they have hidden.
            MarksGaps &= page.MarksGaps && page.Since <= Since;
            (LastWithheld, LastGap) = (Math.Max(LastWithheld, page.LastWithheld), Math.Max(LastGap, page.LastGap));
            foreach (var change in page.Changes)
            {
                yield return change;
            }

            reported(page.Position, end);
            if (page.Position >= end)
            {
                yield break;
            }

            attemptsWithoutProgress = page.Position > position ? 0 : attemptsWithoutProgress + 1;
            if (attemptsWithoutProgress > 0)
            {
                // The server may not have written the end of the log to its disk yet.
                await Task.Delay(_pause, token);
            }

            position = attemptsWithoutProgress <= MaxAttemptsWithoutProgress ? page.Position : throw new IOException($"server {client.Server} cannot read its log after 0x{position:x}: check its log file, or connect to another server");
        }
    }
}
