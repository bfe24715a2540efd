using System.CommandLine;
using System.Globalization;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Tree;
using Spectre.Console;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary>The commands for transactions.</summary>
internal static class TxCommand
{
    internal static Command Make(CommandContext context) => new("tx", "Run and inspect transactions over trees, grains and databases")
    {
        TxRunCommand.Make(context), TxListCommand.Make(context), TxShowCommand.Make(context), TxResolveCommand.Make(context), TxDatabasesCommand.Make(context),
    };

    internal static Option<string> Output() => OutputFormat.Make();

    internal static bool IsJson(ParseResult parsed, Option<string> output) => OutputFormat.IsJson(parsed, output);

    /// <summary>Creates the client for transactions, with the credentials of the command line.</summary>
    internal static TransactionClient Client(CommandContext context, ParseResult parsed, AclList? acl = null) => new(
        context.ClientOptions(parsed) with { DefaultAcl = acl },
        [.. context.Credentials(parsed).Select(c => (c.Scheme, c.Auth))]);

    internal static async Task ReportProblemsAsync(CommandContext context, IReadOnlyDictionary<int, string> problems)
    {
        foreach (var (server, problem) in problems)
        {
            await context.Terminal.Error.WriteLineAsync($"gk: server {server} did not answer, so the result may be incomplete: {problem}");
        }
    }
}

/// <summary>Lists the databases that take part in transactions.</summary>
internal static class TxDatabasesCommand
{
    internal static Command Make(CommandContext context)
    {
        var output = TxCommand.Output();
        var command = new Command(
            "databases", "List the databases that take part in transactions, and the number and age of their prepared transactions. Exits with 1 if a database cannot take part, or a server does not answer") { output };
        command.SetAction(async (parsed, token) =>
        {
            DatabaseList? list = null;
            await context.SelectActiveAsync(parsed, token);
            await using var client = TxCommand.Client(context, parsed);
            await context.LimitAsync(parsed, async limited => list = await client.ListDatabasesAsync(limited), token);
            if (TxCommand.IsJson(parsed, output))
            {
                context.Terminal.Json(list!.Databases.Select(Object));
            }
            else
            {
                context.Terminal.Table(Table(list!.Databases), "no database takes part in transactions");
            }

            await TxCommand.ReportProblemsAsync(context, list.Problems);
            return list.Problems.Count == 0 && list.Databases.All(d => d.Problem is null) ? ExitCode.Ok : ExitCode.Failed;
        });
        return command;
    }

    /// <summary>Formats an age.</summary>
    internal static string AgeOf(TimeSpan age) => age.TotalMinutes < 1
        ? string.Create(CultureInfo.InvariantCulture, $"{age.TotalSeconds:0.0} s")
        : age.ToString(age.TotalDays < 1 ? "h\\:mm\\:ss" : "d\\ \\d\\a\\y\\s\\ h\\:mm\\:ss", CultureInfo.InvariantCulture);

    private static Table Table(IEnumerable<DatabaseInfo> databases)
    {
        var table = new Table().Border(TableBorder.Simple).AddColumns("database", "log tree", "driven by", "prepared", "at most", "oldest", "last query (UTC)", "state");
        foreach (var database in databases)
        {
            table.AddRow(
                TerminalText.Cell(database.Participant),
                TerminalText.Cell(database.LogTree),
                NumberOf(database.Server),
                NumberOf(database.Prepared.Count),
                NumberOf(database.MaxPrepared),
                database.OldestAge is { } age
                    ? TerminalText.Cell(
                        $"{AgeOf(age)} {database.Prepared[0].Transaction} {database.Prepared[0].State}")
                    : "-",
                database.LookedAt is { } looked ? TxOutput.Date(looked) : "never",
                TerminalText.Cell(database.Problem ?? "takes part"));
        }

        return table;
    }

    private static string NumberOf(int? number) => number?.ToString(CultureInfo.InvariantCulture) ?? "-";

    private static object Object(DatabaseInfo database) => new
    {
        participant = database.Participant,
        logTree = database.LogTree,
        server = database.Server,
        takesPart = database.Problem is null,
        problem = database.Problem,
        maxPreparedTransactions = database.MaxPrepared,
        lookedAt = database.LookedAt,
        oldestAgeMilliseconds = (long?)database.OldestAge?.TotalMilliseconds,
        prepared = database.Prepared.Select(p => new { gid = p.Gid, transaction = p.Transaction, since = DateTimeOffset.FromUnixTimeMilliseconds(p.Since), ageMilliseconds = p.Age, state = p.State }),
    };
}

/// <summary>Runs a transaction from a file.</summary>
internal static class TxRunCommand
{
    internal static Command Make(CommandContext context)
    {
        var file = new Argument<string>("file")
        {
            Description = """
                The transaction as JSON; - for standard input.
                For example (./gk in a clone):
                echo '{"protocol": "2pc", "participants": [{"tree": "root",
                "operations": [{"create": "/order-", "mode": "sequential"}]}]}' |
                gk tx run -
                """,
        };
        var ticket = new Option<string?>("--ticket") { Description = "Retry an earlier attempt with its ticket and the same file; the transaction is executed only once" };
        var output = TxCommand.Output();
        var command = new Command("run", "Run a transaction and print its outcome: 0 committed, 3 aborted, 4 in doubt") { file, ticket, output };
        command.Add(DefaultAclOption.Make());
        command.SetAction(async (parsed, token) =>
        {
            var name = parsed.GetValue(file)!;
            TransactionFile read;
            await using (var stream = name == "-" ? context.Terminal.In() : File.OpenRead(name))
            {
                read = await TransactionFile.ReadAsync(stream, token);
            }

            TransactionTicket? earlier = null;
            if (parsed.GetValue(ticket) is { } text && !TransactionTicket.TryParse(text, out earlier))
            {
                throw new UsageException("--ticket: the ticket is not valid: copy it from the output of 'gk tx run'");
            }

            await using var client = TxCommand.Client(context, parsed, DefaultAclOption.Of(parsed));
            var settings = read.Settings with { BeginTimeout = context.TimeoutOf(parsed) };
            var transaction = earlier is null ? await client.BeginAsync(settings, token) : client.Continue(earlier, settings);
            read.AddTo(transaction);
            return await RunAsync(context, transaction, TxCommand.IsJson(parsed, output), token);
        });
        return command;
    }

    private static async Task<int> RunAsync(CommandContext context, TransactionBuilder transaction, bool json, CancellationToken token)
    {
        TransactionOutcome outcome;
        try
        {
            outcome = await transaction.TryCommitAsync(token);
        }
        catch (OperationCanceledException)
        {
            outcome = new TransactionOutcome.InDoubt(transaction.Id, "interrupted");
        }

        if (json)
        {
            context.Terminal.Json(TxOutput.Object(outcome, transaction.Ticket));
        }
        else
        {
            foreach (var line in TxOutput.Lines(outcome))
            {
                context.Terminal.Line(line);
            }
        }

        if (outcome is TransactionOutcome.InDoubt)
        {
            await context.Terminal.Error.WriteLineAsync(
                $"gk: the transaction may be committed or aborted; to find out, run it again until {TxOutput.Date(transaction.Ticket.Until)} UTC with --ticket {transaction.Ticket}: it is executed only once");
        }

        return TxOutput.ExitCodeOf(outcome);
    }
}
