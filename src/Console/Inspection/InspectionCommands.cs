using System.CommandLine;
using System.Diagnostics;
using System.Text.Json;
using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Console.Commands;

namespace GrainKeeper.Console.Inspection;

/// <summary>The commands that show locks, sizes and sessions. They need no session of their own.</summary>
internal static class InspectionCommands
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);

    internal static IEnumerable<Command> All(CommandContext context) =>
        [ProductionCheckCommand.Make(context), Locks(context), Usage(context), Sessions(context)];

    internal static Option<int> MostOption(string what, int initial) => new("--most", "-n")
    {
        Description = $"Maximum number of {what}, 1 to {InspectionQuery.MaxLimit}",
        DefaultValueFactory = _ => initial,
        CustomParser = NumberParser.Between(1, InspectionQuery.MaxLimit),
    };

    internal static InspectionClient ClientOf(CommandContext context, ParseResult parsed) =>
        new(context.ClientOptions(parsed), context.Credentials(parsed).Select(c => (c.Scheme, c.Auth)));

    /// <summary>Prints a report, and then its warnings to standard error.</summary>
    internal static async Task<int> PrintAsync(
        Terminal terminal, InspectionReport report, bool isJson, Func<InspectionText, IEnumerable<string>> format)
    {
        if (isJson)
        {
            terminal.Json(JsonSerializer.SerializeToNode(report, InspectionJson.Default.Report)!);
        }
        else
        {
            terminal.Lines(format(new InspectionText(report, terminal.Width)));
        }

        await terminal.WarnAsync(report.Warnings ?? []);
        return ExitCode.Ok;
    }

    private static Command Locks(CommandContext context)
    {
        var (path, most) = (context.PathArgument("A lock, or a node above locks", true), MostOption("locks", 10));
        return Query(
            context,
            new(
                "locks", "Show the holder and the queue of each lock, and sessions that wait in a cycle")
            {
                path, most,
            },
            parsed => new(InspectionTopic.Locks, FullPath(context, parsed, path), parsed.GetValue(most)),
            (parsed, text) => text.Locks(context.ScopeOf(parsed, path)));
    }

    private static Command Usage(CommandContext context)
    {
        var (path, most) = (context.PathArgument(isOptional: true), MostOption("subtrees", 20));
        var by = new Option<string>("--by") { Description = "The order", DefaultValueFactory = _ => "memory" };
        by.AcceptOnlyFromAmong("memory", "nodes");
        return Query(
            context,
            new("du", "Show the nodes and bytes of each subtree, largest first") { path, by, most },
            parsed => new(InspectionTopic.Usage, FullPath(context, parsed, path), parsed.GetValue(most))
            {
                ByNodes = parsed.GetValue(by) == "nodes",
            },
            (_, text) => text.Usage());
    }

    private static Command Sessions(CommandContext context)
    {
        var (id, most) = (IdArgument(), MostOption("nodes, watches and locks", 20));
        var command = List(context, "sessions", "List sessions with their clients, show one, or end one");
        command.Add(List(context, "list", "List sessions, those with most ephemeral nodes and watches first"));
        command.Add(Query(
            context,
            new("show", "Show a session with its locks, ephemeral nodes and watches") { id, most },
            parsed => new(InspectionTopic.Session, Limit: parsed.GetValue(most), Sessions: [IdOf(parsed, id)]),
            (_, text) => text.Session()));
        command.Add(End(context));
        return command;
    }

    private static Command List(CommandContext context, string name, string description)
    {
        var most = MostOption("sessions", 50);
        var filter = new Option<string?>("--filter", "-f")
        {
            Description = "A part of the application, host, version, address or identity; or a process or session id",
        };
        return Query(
            context,
            new(name, description) { filter, most },
            parsed => new(InspectionTopic.Sessions, Limit: parsed.GetValue(most), Filter: parsed.GetValue(filter)),
            (parsed, text) =>
                text.Sessions(isFiltered: context.Shell is not null && parsed.GetValue(filter) is not null));
    }

    private static Command End(CommandContext context)
    {
        var (id, yes, output) = (IdArgument(), Confirmation.Option(), OutputFormat.Make());
        var command = new Command(
            "end",
            "End a session, as the administrator. Its client is disconnected at once. Its locks pass on after the "
            + "session timeout, for which the command waits") { id, yes, output };
        command.SetAction(async (parsed, token) =>
        {
            var query = new InspectionQuery(InspectionTopic.Session, Sessions: [IdOf(parsed, id)]);
            await context.SelectActiveAsync(parsed, token);
            var client = ClientOf(context, parsed);
            var report = await client.AskAsync(query, token);
            var session = report.Sessions![0];
            var name = $"session 0x{session.Id:x} of {ClientColumns.Describe(session.Client)}";
            var what =
                $"this ends {name}, and deletes its {InspectionText.Count(session.Ephemerals, "ephemeral node")}";
            if (!await Confirmation.AskAsync(context.Terminal, parsed.GetValue(yes), what, token))
            {
                return ExitCode.Failed;
            }

            await client.EndSessionAsync(session.Id, token);
            await context.Terminal.Error.WriteLineAsync(
                $"gk: the session is revoked. Its locks pass on in about {InspectionText.Duration(session.Timeout)}, "
                + "when its client can no longer rely on them");
            await WaitForEndAsync(client, session, context.TimeoutOf(parsed), token);
            var isJson = OutputFormat.IsJson(parsed, output);
            return await PrintAsync(context.Terminal, report, isJson, _ => [$"{name} has ended"]);
        });
        return command;
    }

    private static async Task WaitForEndAsync(
        InspectionClient client, SessionDetails session, TimeSpan timeout, CancellationToken token)
    {
        // A new leader grants the whole session timeout again.
        var (begun, limit) = (Stopwatch.GetTimestamp(), timeout + TimeSpan.FromMilliseconds(3L * session.Timeout));
        var reason = string.Empty;
        while (Stopwatch.GetElapsedTime(begun) < limit)
        {
            await Task.Delay(PollInterval, token);
            try
            {
                var report = await client.EndSessionAsync(session.Id, token);
                if (report.Sessions is [])
                {
                    return;
                }

                reason = report.Warnings is [var first, ..] ? first
                    : "a transaction may lock its nodes: see 'gk tx list'";
            }
            catch (ConnectionLossException e)
            {
                reason = e.Message;
            }
        }

        throw new TimeoutException($"the session still exists after {limit.TotalSeconds:0} s: {reason}");
    }

    private static Command Query(
        CommandContext context,
        Command command,
        Func<ParseResult, InspectionQuery> queryOf,
        Func<ParseResult, InspectionText, IEnumerable<string>> format)
    {
        var output = OutputFormat.Make();
        command.Add(output);
        command.SetAction(async (parsed, token) =>
        {
            var query = queryOf(parsed);
            var standby = await context.SelectActiveAsync(parsed, token);
            var report = (await ClientOf(context, parsed).AskAsync(query, token))
                .WarnIf(standby is not null, "only a standby answers, which does not know the clients");
            return await PrintAsync(
                context.Terminal, report, OutputFormat.IsJson(parsed, output), text => format(parsed, text));
        });
        return command;
    }

    private static string FullPath(CommandContext context, ParseResult parsed, Argument<string> path) =>
        context.PathOf(parsed, path) is not ['/', ..] and var text
            ? throw new UsageException($"'{text}' is not a valid path: write it as /parent/child")
            : "/" + (context.ClientOptions(parsed).Servers.Chroot + context.PathOf(parsed, path)).Trim('/');

    private static Argument<string> IdArgument() => new("session") { Description = "The session's id" };

    private static long IdOf(ParseResult parsed, Argument<string> id) => HexadecimalConverter.Parse(parsed.GetValue(id))
        ?? throw new UsageException($"'{parsed.GetValue(id)}' is not a session id: copy one from 'gk sessions'");
}
