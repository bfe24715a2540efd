using System.CommandLine;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Transactions;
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
            var found = await ReadAsync(context, parsed, parsed.GetValue(id)!, token);
            var (timeline, isReached, outcome, history, branches) = found;
            if (TxCommand.IsJson(parsed, output))
            {
                context.Terminal.Json(Object(timeline, outcome, history, branches, found.Probe));
            }
            else if (found.IsKnown)
            {
                foreach (var line in outcome is null ? [$"{timeline.Id}: {(isReached ? "the coordinator no longer has the outcome" : "the outcome is unknown at present, because the coordinator cannot be reached")}"] : TxOutput.Lines(outcome))
                {
                    context.Terminal.Line(line);
                }

                context.Terminal.Lines(Details(found));
                context.Terminal.Table(Table(timeline), "the servers have no messages of this transaction");
            }

            await TxCommand.ReportProblemsAsync(context, timeline.Problems);
            if (timeline.Incomplete.Count > 0)
            {
                await context.Terminal.Error.WriteLineAsync(
                    $"gk: some events of {string.Join(", ", timeline.Incomplete)} are missing: servers keep them in memory, and a server has restarted since");
            }

            if (!found.IsKnown)
            {
                await context.Terminal.Error.WriteLineAsync(
                    $"gk: no server knows transaction {timeline.Id}: it never started, or it has finished and its "
                    + "record was removed. To search the log for a program's record, name its tree and chroot. A "
                    + "work with only one connection has no record, even if it has committed: look at its rows");
                return ExitCode.Failed;
            }

            return timeline.Problems.Count == 0 ? ExitCode.Ok : ExitCode.Failed;
        });
        return command;
    }

    /// <summary>Returns the lines on the request, on unfinished databases, and on the caller or the branches.</summary>
    private static IEnumerable<string> Details(Findings found)
    {
        var kind = found.History?.IsOpenBranch == true ? "an open branch" : "a branch";
        IEnumerable<string> caller = found.History?.Caller is { } id
            ? [$"it is {kind} of {EnlistedTransactionReader.Plain(id)}"]
            : [];
        var branches = found.Branches.SelectMany((branch, i) => Request(branch)
            .Concat(Locks(branch, branch.Outcome)).Concat(Xids(branch)).Concat(Grains(branch))
            .Select(line => "  " + line)
            .Prepend($"branch {i + 1}: {branch.Id} {StateOf(branch)}, in {TransactionBranches.ProgramOf(branch)}"));
        var waiting = found.Records.Where(each => Locks(each, each.Outcome).Any());
        return caller.Concat(Request(found.History)).Concat(Locks(found.History, found.Outcome))
            .Concat(Xids(found.History)).Concat(Grains(found.History)).Concat(branches).Concat(Remedies([.. waiting]))
            .Concat(found.Probe?.Lines ?? []).Select(line => "  " + line);

        static IEnumerable<string> Request(EnlistedTransactionHistory? history) =>
            from part in new[] { (Name: "endpoint", Text: history?.Route), (Name: "trace", Text: history?.Trace) }
            where part.Text is not null
            select $"its {part.Name} is {EnlistedTransactionReader.Plain(part.Text!)}";

        // After a restore, PostgreSQL can state whether it has these. Other databases have longer ids.
        static IEnumerable<string> Xids(EnlistedTransactionHistory? history) =>
            from database in history?.Committed ?? []
            from xid in database.Xids
            where ulong.TryParse(xid, NumberStyles.None, CultureInfo.InvariantCulture, out _)
            select $"its xid in {EnlistedTransactionReader.Plain(database.Name)} is {xid}";

        // No storage lists its prepared grains, so an operator must know which ones to look at.
        static IEnumerable<string> Grains(EnlistedTransactionHistory? history) =>
            from database in history is { Outcome: TransactionOutcome.InDoubt } ? history.Named : []
            where database.IsOfGrains
            from state in database.Xids.SelectMany(xid => xid.Split(' ').Skip(2))
            let name = string.Join('/', state.Split(',').Take(2).Select(Uri.UnescapeDataString))
            select $"it changes the grain {EnlistedTransactionReader.Plain(name)}";

        static string StateOf(EnlistedTransactionHistory branch) =>
            branch.IsOpenBranch ? "open for further calls"
            : branch.IsRunning ? "running"
            : branch.IsDeciding ? TransactionState.Deciding
            : TxOutput.NameOf(branch.Outcome);

        static IEnumerable<string> Locks(EnlistedTransactionHistory? history, TransactionOutcome? outcome) =>
            from database in outcome is TransactionOutcome.InDoubt ? [] : history?.Locked ?? []
            select $"{database} has not finished, and may hold locks: "
                + $"its prepared transactions are named {history!.Id}/…";
    }

    /// <summary>A record does not show why a database has not finished, so this names all causes.</summary>
    private static string[] Remedies(List<EnlistedTransactionHistory> waiting) => waiting is [] ? [] :
    [
        "a recovery worker normally finishes a database within seconds. If it does not:",
        "- start the database if it is down",
        "- run a program that passes it to Recover in AddGrainKeeperTransactions; for grains, start a silo",
        "- if it has a new identity, as after pg_upgrade, no worker recognizes it. When a record waits only for such",
        "  databases, and none has it prepared, compare their data. Then remove it, in its tree and chroot:",
        .. waiting.Select(each => $"  gk deleteall {RecordStore.PathOf(each.Id!)}"),
    ];

    /// <summary>Reads what the servers know, and the record of a transaction over a program's own connections.</summary>
    private static async Task<Findings> ReadAsync(
        CommandContext context, ParseResult parsed, string id, CancellationToken token)
    {
        EnlistedTransactionHistory? history = null;
        IReadOnlyList<EnlistedTransactionHistory> branches = [];
        if (Guid.TryParseExact(id.Split('/')[0], "D", out var record))
        {
            await context.WithClientAsync(
                parsed,
                async client =>
                {
                    history = await EnlistedTransactionReader.FindAsync(context.Terminal, client, record.ToString(), null, isInHistory: true, token);
                    await FindBranchesAsync(client, record.ToString());
                    return ExitCode.Ok;
                },
                token,
                await RecordLocations.SelectAsync(context, parsed, record, token));

            // A branch has the id of its caller's transaction, but its own outcome.
            if (history is not { Caller: null, Record.Transaction: { } transaction }
                || !TransactionId.TryParse(transaction, out _))
            {
                var own = new TransactionTimeline(
                    record.ToString(), TransactionBranches.Merge(history, branches), new Dictionary<int, string>());
                return new(own, true, history?.Outcome, history, branches);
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
                context,
                parsed,
                async (session, limited) =>
                {
                    history = await EnlistedTransactionReader.FindAsync(
                        context.Terminal, session, null, timeline.Id, isUnknown, isUnknown ? token : limited);
                    await (history is null ? Task.CompletedTask : FindBranchesAsync(session, history.Id!));
                },
                token);
        }

        if (history is not null)
        {
            var lines = TimelineMerger.Merge([.. timeline!.Lines, .. TransactionBranches.Merge(history, branches)]);
            timeline = new TransactionTimeline(timeline.Id, lines, timeline.Problems);
        }

        return new(timeline!, isReached, outcome ?? history?.Outcome, history, branches);

        async Task FindBranchesAsync(GrainKeeperClient session, string caller) =>
            branches = await TransactionBranches.FindAsync(context.Terminal, session, caller, history, token);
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

    private static object Object(
        TransactionTimeline timeline,
        TransactionOutcome? outcome,
        EnlistedTransactionHistory? history,
        IReadOnlyList<EnlistedTransactionHistory> branches,
        MarkerProbe? probe) => new
    {
        id = timeline.Id,
        outcome = outcome is null ? null : TxOutput.Object(outcome),
        record = history?.Id,
        locked = history?.Locked,
        caller = history?.Caller,
        route = history?.Route,
        trace = history?.Trace,
        decidedBy = probe?.Address ?? history?.LastAddress,
        probe = probe?.Statements,
        branches = branches.Select(b => new
        {
            record = b.Id,
            program = TransactionBranches.ProgramOf(b),
            route = b.Route,
            trace = b.Trace,
            open = b.IsOpenBranch,
            outcome = b.Outcome is { } own ? TxOutput.Object(own) : null,
            locked = b.Locked,
        }),
        incomplete = timeline.Incomplete,
        lines = timeline.Lines.Select(l => new { at = DateTimeOffset.FromUnixTimeMilliseconds(l.At), server = l.Server >= 0 ? l.Server : (int?)null, host = l.Host, party = l.Party, what = l.What }),
    };

    /// <param name="Timeline">The events of the servers, of the program and of its branches.</param>
    /// <param name="IsReached">Whether the coordinator has answered.</param>
    /// <param name="Outcome">The outcome; null if it is unknown.</param>
    /// <param name="History">The history of a program's record; null without one.</param>
    /// <param name="Branches">The histories of its branches.</param>
    private sealed record Findings(
        TransactionTimeline Timeline,
        bool IsReached,
        TransactionOutcome? Outcome,
        EnlistedTransactionHistory? History,
        IReadOnlyList<EnlistedTransactionHistory> Branches)
    {
        public bool IsKnown => Timeline.Lines.Count > 0 || Outcome is not null || Branches.Count > 0;

        public IReadOnlyList<EnlistedTransactionHistory> Records => History is null ? Branches : [History, .. Branches];

        public MarkerProbe? Probe => MarkerProbe.Of(Records);
    }
}
