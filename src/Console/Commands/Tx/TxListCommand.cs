using System.CommandLine;
using System.Globalization;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Transactions;
using Spectre.Console;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary>Lists transactions.</summary>
internal static class TxListCommand
{
    private const int NarrowWidth = 120;
    private const int MaxLocks = 10;

    internal static Command Make(CommandContext context)
    {
        var doubt = new Option<bool>("--in-doubt") { Description = "List only transactions with a participant in doubt" };
        var all = new Option<bool>("--all", "-a") { Description = "Also list finished transactions that the servers still remember" };
        var limit = new Option<int>("--limit", "-n") { Description = "Maximum number of parties per server, 1 to 10000", DefaultValueFactory = _ => 1_000, CustomParser = NumberParser.Between(1, 10_000) };
        var output = TxCommand.Output();
        var command = new Command("list", "List the transactions in progress on all servers. Exits with 1 if a server does not answer, or a tree has no leader") { doubt, all, limit, output };
        command.SetAction(async (parsed, token) =>
        {
            TransactionList? list = null;
            await context.SelectActiveAsync(parsed, token);
            await using var client = TxCommand.Client(context, parsed);
            await context.LimitAsync(parsed, async limited => list = await client.ListAsync(parsed.GetValue(limit), limited), token);
            var (enlisted, isEnlistedCut, isRead) = (default(IReadOnlyList<TransactionInfo>), false, true);
            if (!list!.IsStandby && list.Leaderless.All(t => t.Tree != context.Tree(parsed)))
            {
                (enlisted, isEnlistedCut, isRead) = await EnlistedTransactionReader.ListAllAsync(
                    context, parsed, parsed.GetValue(limit), parsed.GetValue(all), token);
            }

            var shown = list!.Transactions.Concat(enlisted ?? [])
                .Where(t => parsed.GetValue(doubt) ? t.IsInDoubt : parsed.GetValue(all) || !t.IsFinished || t.IsContradictory)
                .OrderBy(t => t.IsFinished)
                .ThenBy(t => t.Since)
                .ToList();
            if (TxCommand.IsJson(parsed, output))
            {
                context.Terminal.Json(shown.Select(Object));
            }
            else
            {
                context.Terminal.Table(Table(shown, context.Terminal.Width), $"no transactions {(parsed.GetValue(doubt) ? "in doubt" : parsed.GetValue(all) ? "in progress or remembered" : "in progress")}");
            }

            await TxCommand.ReportProblemsAsync(context, list.Problems);
            if (list.IsStandby)
            {
                await context.Terminal.Error.WriteLineAsync(
                    "gk: this ensemble is a standby: the list shows what it has copied from the active one");
            }

            foreach (var tree in list.Leaderless)
            {
                await context.Terminal.Error.WriteLineAsync("gk: " + Describe(tree));
            }

            if ((list.IsCut && (parsed.GetValue(all) || !list.HasAllUnfinished)) || isEnlistedCut)
            {
                await context.Terminal.Error.WriteLineAsync($"gk: there are more than {parsed.GetValue(limit)} parties, and the list is incomplete: raise --limit");
            }

            return list.Problems.Count == 0 && list.Leaderless.Count == 0 && (isRead || parsed.GetValue(doubt))
                ? ExitCode.Ok
                : ExitCode.Failed;
        });
        return command;
    }

    internal static string StateOf(TransactionInfo transaction) => transaction.IsContradictory ? transaction.State.ToUpperInvariant() : transaction.State;

    internal static string Describe(TransactionSummary role) =>
        string.Create(CultureInfo.InvariantCulture, $"{role.Party}{(role.Server >= 0 ? $" on {role.Server}" : string.Empty)}: {role.State}{(role.ByHand ? " by hand" : string.Empty)}{(role.IsFromLog ? ", from its log" : string.Empty)}");

    /// <summary>Explains why a tree's part of the list comes from only one server's log.</summary>
    internal static string Describe(TreeStanding tree) => tree.IsLoading
        ? $"server {tree.Server} has just started and is still reading the log of tree '{tree.Tree}': try again"
        : string.Create(
            CultureInfo.InvariantCulture,
            $"server {tree.Server} has had no quorum for tree '{tree.Tree}' for {TxOutput.Age(tree.LeaderlessFor)}: the list shows only its own log, up to 0x{tree.LastLogged:x}. Other servers may have later entries; no transaction can be decided there until a majority runs");

    private static string Locks(TransactionSummary role)
    {
        var shown = role.Locks.Length > MaxLocks ? role.Locks[..MaxLocks] : role.Locks;
        var what = (shown.Length, role.LockCount - shown.Length) switch
        {
            (0, var all) => $"{role.Party}: {all} {(all == 1 ? "path" : "paths")}",
            (_, 0) => role.Locks is [var only] && only == role.Party ? only : $"{role.Party}: {string.Join(' ', shown)}",
            (_, var more) => $"{role.Party}: {string.Join(' ', shown)} and {more} more",
        };
        return role.Age is { } age ? $"{what}, for {(role.IsOlder ? "more than " : string.Empty)}{TxOutput.Age(age)}" : what;
    }

    private static Table Table(IEnumerable<TransactionInfo> transactions, int width)
    {
        // On a narrow screen, details of the parties are omitted so that ids and states are not truncated.
        var isNarrow = width < NarrowWidth;
        var table = new Table().Border(TableBorder.Simple).AddColumn("transaction", c => c.NoWrap()).AddColumn("state", c => c.NoWrap());
        if (!isNarrow)
        {
            table.AddColumns("protocol", "since (UTC)", "participants");
        }

        table.AddColumns("parties", "locked");
        foreach (var transaction in transactions)
        {
            string[] first = [TerminalText.Cell(transaction.Id), StateOf(transaction)];
            string[] wide =
            [
                TxOutput.NameOf(transaction.Protocol), TxOutput.Date(transaction.Since),
                TerminalText.Cell(string.Join(' ', transaction.Participants)),
            ];
            string[] last =
            [
                TerminalText.Cell(string.Join("; ", transaction.Parties.Select(Describe))),
                TerminalText.Cell(string.Join("; ", transaction.Parties.Where(p => p.LockCount > 0).Select(Locks))),
            ];
            table.AddRow([.. first, .. isNarrow ? [] : wide, .. last]);
        }

        return table;
    }

    private static object Object(TransactionInfo transaction) => new
    {
        id = transaction.Id,
        protocol = TxOutput.NameOf(transaction.Protocol),
        state = StateOf(transaction),
        inDoubt = transaction.IsInDoubt,
        since = transaction.Since,
        participants = transaction.Participants,
        parties = transaction.Parties.Select(p => new
        {
            party = p.Party,
            server = p.Server >= 0 ? p.Server : (int?)null,
            host = p.Host,
            state = p.State,
            inDoubt = p.InDoubt,
            finished = p.Finished,
            byHand = p.ByHand,
            fromLog = p.IsFromLog,
            locks = p.Locks,
            lockCount = p.LockCount,
            ageMs = p.Age,
            older = p.IsOlder,
        }),
    };
}
