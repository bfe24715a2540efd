using System.CommandLine;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary>Decides a transaction manually for participants in doubt. It first asks all servers for an existing decision, which makes a manual one unnecessary.</summary>
internal static class TxResolveCommand
{
    internal static Command Make(CommandContext context)
    {
        var id = new Argument<string>("id") { Description = "The transaction's id" };
        var decision = new Argument<string>("decision") { Description = "commit or abort" };
        decision.AcceptOnlyFromAmong("commit", "abort");
        var participant = new Option<string?>("--participant", "-p") { Description = "Decide only for this participant instead of for all in doubt" };
        var branches = new Option<string?>("--branches")
        {
            Description = "For a program's commit: the branches that count, where its records cannot show that. IDs "
                + "with commas between them, or none",
        };
        var withoutStandby = new Option<bool>("--without-standby")
        {
            Description = "Decide a program's transaction although a promotion of the standby could undo that",
        };
        var yes = Confirmation.Option();
        var output = TxCommand.Output();
        var command = new Command(
            "resolve",
            "Manually decide a transaction whose coordinator or decision is lost permanently. Requires the "
            + "administrator's credentials; for a program's transaction, the right to write its record")
        {
            id, decision, participant, branches, withoutStandby, yes, output,
        };
        command.SetAction((parsed, token) => ResolveAsync(
            context,
            parsed,
            new ResolveArguments(
                parsed.GetValue(id)!,
                parsed.GetValue(decision) == "commit" ? Decision.Commit : Decision.Abort,
                parsed.GetValue(participant),
                parsed.GetValue(yes))
            {
                Branches = parsed.GetValue(branches),
                IgnoresStandby = parsed.GetValue(withoutStandby),
            },
            TxCommand.IsJson(parsed, output),
            token));
        return command;
    }

    private static async Task<int> ResolveAsync(CommandContext context, ParseResult parsed, ResolveArguments resolveArguments, bool json, CancellationToken token)
    {
        if (Guid.TryParseExact(resolveArguments.Id.Split('/')[0], "D", out var record))
        {
            var decision = new OperatorDecision(record.ToString(), resolveArguments.Decision)
            {
                Branches = ParseBranches(resolveArguments),
            };
            return resolveArguments.Participant is not null
                ? throw new UsageException($"{record} has one decision for all its databases: omit --participant")
                : await new RecordResolution(context, parsed, decision)
                {
                    IsSure = resolveArguments.IsSure,
                    IsJson = json,
                    IgnoresStandby = resolveArguments.IgnoresStandby,
                }.RunAsync(token);
        }

        if (resolveArguments is { Branches: not null } or { IgnoresStandby: true })
        {
            throw new UsageException("--branches and --without-standby apply only to the ID of a program's record");
        }

        if (!TransactionId.TryParse(resolveArguments.Id, out var id))
        {
            throw new UsageException($"'{resolveArguments.Id}' is not a transaction id: the format is tree:incarnation:sequence, for example root:7:42");
        }

        await context.SelectActiveAsync(parsed, token);
        await using var client = TxCommand.Client(context, parsed);
        TransactionList? list = null;
        await context.LimitAsync(parsed, async limited => list = await client.ListAsync(10_000, limited), token);
        var known = list!.Transactions.FirstOrDefault(t => t.Id == resolveArguments.Id);
        var doubtful = known?.Parties.Where(p => p.InDoubt && (resolveArguments.Participant is null || resolveArguments.Participant == p.Party)).ToList() ?? [];
        if (doubtful.Count == 0)
        {
            var subject = resolveArguments.Participant is { } participant ? $"{participant} is not" : "no participant is";
            await context.Terminal.Error.WriteLineAsync($"gk: {subject} in doubt about {resolveArguments.Id} on any server that answers: check 'gk tx list --all'");
            return ExitCode.Failed;
        }

        if (list.IsStandby)
        {
            throw new UsageException("nothing was decided: this ensemble is a standby. Use the active one");
        }

        if (list.Leaderless.FirstOrDefault(t => doubtful.Exists(p => p.IsFromLog && p.Host == t.Tree)) is { } leaderless)
        {
            await context.Terminal.Error.WriteLineAsync(
                $"gk: nothing was decided: tree '{leaderless.Tree}', which stores the log records of {string.Join(", ", doubtful.Where(p => p.Host == leaderless.Tree).Select(p => p.Party))}, has no leader, and a decision must be replicated to a majority. "
                + "Start more servers until it has one; the new leader may already know the decision");
            return ExitCode.Failed;
        }

        if (await ObjectionAsync(client, known!, resolveArguments, token) is { } objection)
        {
            await context.Terminal.Error.WriteLineAsync($"gk: nothing was decided: {objection}");
            return ExitCode.Failed;
        }

        await TxCommand.ReportProblemsAsync(context, list.Problems);
        var unlisted = known!.Participants.Except(known.Parties.Select(p => p.Party), StringComparer.Ordinal).ToList();
        if (list.IsCut && unlisted.Count > 0)
        {
            // A truncated list may omit finished parties, which know the decision, so check the timeline too.
            var timeline = await client.ShowAsync(resolveArguments.Id, token);
            if (FindOtherDecision(timeline.Lines, resolveArguments.Decision) is { } other)
            {
                await context.Terminal.Error.WriteLineAsync($"gk: nothing was decided: {other.Party} {other.What}: deciding {resolveArguments.Decision} would make the participants inconsistent");
                return ExitCode.Failed;
            }

            await context.Terminal.Error.WriteLineAsync($"gk: the servers remember more transactions than they list, so a decision of {string.Join(", ", unlisted)} may be missing");
        }

        var what = $"this decides {resolveArguments.Decision} manually for {string.Join(", ", doubtful.Select(TxListCommand.Describe))}. Neither the leader of its coordinator tree '{id.Home}' nor any participant that answers knows a decision. "
            + "If a server that cannot be reached now has a different decision, the participants will stay inconsistent permanently. If the coordinator tree is permanently lost, make the same decision for all participants";
        if (!await Confirmation.AskAsync(context.Terminal, resolveArguments.IsSure, what, token))
        {
            return ExitCode.Failed;
        }

        return await DecideAsync(context, client, doubtful, resolveArguments, json, token);
    }

    /// <summary>Returns the line of a timeline in which a party makes the opposite decision, or null.</summary>
    internal static TransactionLine? FindOtherDecision(IEnumerable<TransactionLine> lines, Decision decision) =>
        lines.FirstOrDefault(l => TransactionReportCodec.ReadDecision(l.What) is { } made && made != decision);

    private static string[]? ParseBranches(ResolveArguments arguments) => arguments switch
    {
        { Branches: null } => null,
        { Decision: Decision.Abort } => throw new UsageException("an abort includes all branches: omit --branches"),
        { Branches: "none" } => [],
        _ => Array.ConvertAll(arguments.Branches.Split(',', StringSplitOptions.TrimEntries), each =>
            Guid.TryParseExact(each, "D", out var id) ? id.ToString() : throw new UsageException(
                $"'{each}' is not the ID of a branch: --branches takes IDs with commas between them, or none")),
    };

    /// <returns>The reason why no manual decision is needed or allowed; null when it is.</returns>
    private static async Task<string?> ObjectionAsync(TransactionClient client, TransactionInfo known, ResolveArguments resolveArguments, CancellationToken token)
    {
        if (known.Parties.FirstOrDefault(p => p.Decision != 0 && p.Decision != (int)resolveArguments.Decision) is { } other)
        {
            return $"{TxListCommand.Describe(other)}: deciding {resolveArguments.Decision} would make the participants inconsistent";
        }

        TransactionOutcome? reported;
        try
        {
            reported = await client.GetAsync(resolveArguments.Id, TimeSpan.FromSeconds(3), token);
        }
        catch (ConnectionLossException)
        {
            return null;
        }

        return reported switch
        {
            TransactionOutcome.InDoubt doubt when TransactionReportCodec.IsDecisionLost(doubt.Reason) => null,
            TransactionOutcome.InDoubt => "its coordinator is active: wait for its decision",
            TransactionOutcome.Committed when resolveArguments.Decision == Decision.Abort => "its coordinator has committed it; the participants will receive the decision",
            TransactionOutcome.Aborted when resolveArguments.Decision == Decision.Commit => "its coordinator has aborted it; the participants will receive the decision",
            null when known.Protocol == CommitProtocol.TwoPhase && resolveArguments.Decision == Decision.Commit =>
                "the leader of its coordinator tree has no record of it, which with 2PC means that it is aborted; the participants will receive the decision",
            _ => null,
        };
    }

    private static async Task<int> DecideAsync(CommandContext context, TransactionClient client, List<TransactionSummary> doubtful, ResolveArguments resolveArguments, bool json, CancellationToken token)
    {
        var code = ExitCode.Ok;
        foreach (var role in doubtful)
        {
            var outcome = await client.ResolveAsync(role, resolveArguments.Decision, token);
            var done = outcome is TransactionOutcome.InDoubt ? "being decided" : $"{TxOutput.NameOf(outcome)} by hand";
            context.Terminal.Line(json
                ? ResultJson.Write(new { id = resolveArguments.Id, participant = role.Party, server = role.Server, result = done }, System.Text.Json.JsonSerializerOptions.Default)
                : $"{resolveArguments.Id} {role.Party}: {done}");
            if (outcome is TransactionOutcome.InDoubt || (outcome is TransactionOutcome.Committed) != (resolveArguments.Decision == Decision.Commit))
            {
                code = ExitCode.Failed;
            }
        }

        return code;
    }

    private sealed record ResolveArguments(string Id, Decision Decision, string? Participant, bool IsSure)
    {
        public string? Branches { get; init; }

        public bool IgnoresStandby { get; init; }
    }
}
