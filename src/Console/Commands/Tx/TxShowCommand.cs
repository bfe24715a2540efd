using System.CommandLine;
using System.Globalization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using Spectre.Console;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary>Shows one transaction.</summary>
internal static class TxShowCommand
{
    internal static Command Make(CommandContext context)
    {
        var id = new Argument<string>("id")
        {
            Description = "The transaction's id, or its ticket, which also shows why participants voted No. For a transaction over a program's own connections also the name of a prepared transaction in the database",
        };
        var output = TxCommand.Output();
        var command = new Command("show", "Show a transaction's outcome, and every message, forced write, vote and decision with its time (UTC)") { id, output };
        command.SetAction(async (parsed, token) =>
        {
            var (timeline, isReached, outcome, history) = await ReadAsync(context, parsed, parsed.GetValue(id)!, token);
            if (TxCommand.IsJson(parsed, output))
            {
                context.Terminal.Json(Object(timeline, outcome, history));
            }
            else if (timeline.Lines.Count > 0 || outcome is not null)
            {
                foreach (var line in outcome is null ? [$"{timeline.Id}: {(isReached ? "the coordinator no longer has the outcome" : "the outcome is unknown at present, because the coordinator cannot be reached")}"] : TxOutput.Lines(outcome))
                {
                    context.Terminal.Line(line);
                }

                foreach (var database in outcome is TransactionOutcome.InDoubt ? [] : history?.Locked ?? [])
                {
                    context.Terminal.Line($"  {database} has not finished, and may hold locks: its prepared transactions are named {history!.Id}/…");
                }

                context.Terminal.Table(Table(timeline), "the servers have no messages of this transaction");
            }

            await TxCommand.ReportProblemsAsync(context, timeline.Problems);
            if (timeline.Incomplete.Count > 0)
            {
                await context.Terminal.Error.WriteLineAsync(
                    $"gk: some events of {string.Join(", ", timeline.Incomplete)} are missing: servers keep them in memory, and a server has restarted since");
            }

            if (timeline.Lines.Count == 0 && outcome is null)
            {
                await context.Terminal.Error.WriteLineAsync($"gk: no server knows transaction {timeline.Id}: it never started, or it has finished and its record was removed");
                return ExitCode.Failed;
            }

            return timeline.Problems.Count == 0 ? ExitCode.Ok : ExitCode.Failed;
        });
        return command;
    }

    /// <summary>Reads what the servers know, and the record of a transaction over a program's own connections.</summary>
    private static async Task<(TransactionTimeline Timeline, bool IsReached, TransactionOutcome? Outcome, EnlistedTransactionHistory? Story)> ReadAsync(
        CommandContext context, ParseResult parsed, string id, CancellationToken token)
    {
        EnlistedTransactionHistory? history = null;
        if (Guid.TryParseExact(id.Split('/')[0], "D", out var record))
        {
            await context.WithClientAsync(
                parsed,
                async client =>
                {
                    history = await EnlistedTransactionReader.FindAsync(context.Terminal, client, record.ToString(), null, isInHistory: true, token);
                    return ExitCode.Ok;
                },
                token,
                await RecordLocations.SelectAsync(context, parsed, record, token));
            if (history?.Record?.Transaction is not { } transaction || !TransactionId.TryParse(transaction, out _))
            {
                return (new TransactionTimeline(record.ToString(), history?.Lines ?? [], new Dictionary<int, string>()), true, history?.Outcome, history);
            }

            id = transaction;
        }

        await context.SelectActiveAsync(parsed, token);
        await using var client = TxCommand.Client(context, parsed);
        TransactionTimeline? timeline = null;
        var (isReached, outcome) = (false, default(TransactionOutcome));
        await context.LimitAsync(
            parsed,
            async limited =>
            {
                try
                {
                    timeline = await client.ShowAsync(id, limited);
                }
                catch (FormatException e)
                {
                    throw new UsageException(e.Message);
                }

                (isReached, outcome) = await AskAsync(context, client, id, limited);
            },
            token);
        if (history is null && isReached)
        {
            var isUnknown = timeline!.Lines.Count == 0 && outcome is null;
            await EnlistedTransactionReader.TryAsync(
                context, parsed, async (session, limited) => history = await EnlistedTransactionReader.FindAsync(context.Terminal, session, null, timeline.Id, isUnknown, isUnknown ? token : limited), token);
        }

        return history is null ? (timeline!, isReached, outcome, null)
            : (new TransactionTimeline(timeline!.Id, TimelineMerger.Merge([.. timeline.Lines, .. history.Lines]), timeline.Problems), isReached, outcome ?? history.Outcome, history);
    }

    // The timeline is useful even without a leader.
    private static async Task<(bool IsReached, TransactionOutcome? Outcome)> AskAsync(CommandContext context, TransactionClient client, string id, CancellationToken token)
    {
        try
        {
            return (true, await client.GetAsync(id, TimeSpan.FromSeconds(2), token));
        }
        catch (ConnectionLossException e)
        {
            await context.Terminal.Error.WriteLineAsync($"gk: {e.Message}");
            return (false, null);
        }
    }

    private static Table Table(TransactionTimeline timeline)
    {
        var table = new Table().Border(TableBorder.Simple).AddColumns("time (UTC)", "server", "party", "what");
        foreach (var line in timeline.Lines)
        {
            table.AddRow(
                TxOutput.Time(line.At), line.Server >= 0 ? line.Server.ToString(CultureInfo.InvariantCulture) : "-",
                TerminalText.Cell(line.Party), TerminalText.Cell(line.What));
        }

        return table;
    }

    private static object Object(TransactionTimeline timeline, TransactionOutcome? outcome, EnlistedTransactionHistory? history) => new
    {
        id = timeline.Id,
        outcome = outcome is null ? null : TxOutput.Object(outcome),
        record = history?.Id,
        locked = history?.Locked,
        incomplete = timeline.Incomplete,
        lines = timeline.Lines.Select(l => new { at = DateTimeOffset.FromUnixTimeMilliseconds(l.At), server = l.Server >= 0 ? l.Server : (int?)null, host = l.Host, party = l.Party, what = l.What }),
    };
}
