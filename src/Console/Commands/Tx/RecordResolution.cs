using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Standby;
using GrainKeeper.Console.Standby;
using static GrainKeeper.Console.Commands.Tx.EnlistedTransactionReader;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary><c>gk tx resolve</c> for a program's transaction with its branches.</summary>
/// <param name="context">The command.</param>
/// <param name="parsed">Its command line.</param>
/// <param name="decision">The decision. Its <see cref="OperatorDecision.HasStandby"/> is not known yet.</param>
internal sealed class RecordResolution(CommandContext context, ParseResult parsed, OperatorDecision decision)
{
    private const string WithoutStandby =
        "add --without-standby, and then do not promote the standby before it has caught up";

    // Has the tree and chroot of the records.
    private GrainKeeperClientOptions _options = null!;

    internal bool IsSure { get; init; }

    internal bool IsJson { get; init; }

    internal bool IgnoresStandby { get; init; }

    internal async Task<int> RunAsync(CancellationToken token)
    {
        var location = await RecordLocations.SelectAsync(context, parsed, Guid.Parse(decision.Id), token);
        _options = (location ?? (own => own))(context.ClientOptions(parsed));
        return await context.WithClientAsync(parsed, session => RunAsync(session, token), token, location);
    }

    private static string DatabasesOf(IEnumerable<OperatorVerdict> verdicts) =>
        string.Join(", ", verdicts.SelectMany(v => v.Found.Record.Unfinished).Select(d => Plain(d.Name)).Distinct());

    private static async Task<ReadOnlyMemory<byte>> ReadCopyAsync(
        GrainKeeperClient standby, string path, CancellationToken token)
    {
        try
        {
            return (await standby.GetDataAsync(path, cancellationToken: token)).Data;
        }
        catch (Exception e) when (e is NoNodeException or ConnectionLossException or OperationTimeoutException)
        {
            return default;
        }
    }

    private async Task<int> RunAsync(GrainKeeperClient session, CancellationToken token)
    {
        var history = await ReadHistoryAsync(session, decision.Id, token);
        if (Array.Find(history, r => r.Id == decision.Id)?.Origin.Caller is { } caller
            && !Array.Exists(await ReadHistoryAsync(session, caller, token), r => r.Id == decision.Id))
        {
            // The log is too short to lead from the caller to this branch, so it is decided as one without a record.
            history = [];
        }

        var planner = new OperatorDecisions(session, decision) { History = history };
        var plan = await planner.PlanAsync(token);
        if (plan is OperatorStep.Refuse)
        {
            return await ReportAsync(session, plan, token);
        }

        if (planner.Unreadable > 0 && plan is OperatorStep.Plan)
        {
            await context.Terminal.Error.WriteLineAsync($"gk: this user or version cannot read {planner.Unreadable} of "
                + "the records. If one is a branch, it stays in doubt: repeat the command as a user who can read it");
        }

        if (plan is OperatorStep.Plan { Verdicts: [{ Commits: true, Found.Origin.IsOfWorker: true }] })
        {
            await context.Terminal.Error.WriteLineAsync("gk: the part of the log that this user can read does not "
                + $"show a caller of {decision.Id}. If it is a branch, commit at most one attempt of each call");
        }

        var pair = IgnoresStandby || plan is OperatorStep.DeleteOwner ? null : await FindPairAsync(token);
        if (pair is { IsStandbyConnected: false })
        {
            return await FailAsync($"nothing was decided: the standby {Plain(pair.RemoteName)} is not copying, so its "
                + $"promotion could undo the decision. Start it, or {WithoutStandby}");
        }

        if (!await Confirmation.AskAsync(context.Terminal, IsSure, Describe(plan), token))
        {
            return ExitCode.Failed;
        }

        if (plan is OperatorStep.DeleteOwner)
        {
            // The operator has confirmed no decision of a doubt, so this does not begin again.
            return await session.EnlistedTransactions.DeleteOwnerAsync(decision.Id, token)
                ? await ReportAsync(session, plan, token)
                : await FailAsync($"nothing was decided: {decision.Id} has ended: see 'gk tx show'");
        }

        await using var standby = pair is null ? null : GrainKeeperClient.Start(OptionsOf(pair));
        var host = new OperatorDecisions(session, decision with { HasStandby = pair is not null })
        {
            History = history,
            ReadCopyAsync = (path, limited) => ReadCopyAsync(standby!, path, limited),
        };
        try
        {
            await context.LimitAsync(parsed, async limited => plan = await host.RunAsync(limited), token);
        }
        catch (Exception e) when (pair is not null && e is TimeoutException or NoAuthException or AuthFailedException)
        {
            return await FailAsync($"{decision.Id} may still be in doubt, because the standby {Plain(pair.RemoteName)} "
                + $"has not shown the decision ({Plain(standby!.ConnectFailures ?? e.Message)}). Repeat the same "
                + $"command when this machine can read the record at {Plain(string.Join(',', pair.RemoteServers))}"
                + $"{(pair.RemoteUsesTls ? " with --tls" : null)}, or {WithoutStandby}");
        }

        return await ReportAsync(session, plan, token);
    }

    /// <summary>After the restore of a database, only the log still shows which records belong together.</summary>
    private async Task<KnownRecord[]> ReadHistoryAsync(GrainKeeperClient session, string id, CancellationToken token)
    {
        try
        {
            if (!Guid.TryParseExact(id, "D", out _)
                || await session.EnlistedTransactions.ReadAsync(id, token) is { State: EnlistedTransactionState.Open }
                || await FindAsync(context.Terminal, session, id, null, isInHistory: true, token) is not { } own)
            {
                return [];
            }

            // A part of the log could show the caller's commit, but not that of a branch.
            EnlistedTransactionHistory[] all =
                [own, .. await TransactionBranches.FindAsync(context.Terminal, session, id, own, token)];
            return all.All(each => each.IsComplete) ? [.. all.Select(each => each.Known).OfType<KnownRecord>()] : [];
        }
        catch (NoAuthException e)
        {
            await context.Terminal.Error.WriteLineAsync($"gk: the history of {id} is missing: {e.Message}");
            return [];
        }
    }

    /// <summary>Returns the report of the active ensemble; null if it has no standby.</summary>
    private async Task<StandbyReport?> FindPairAsync(CancellationToken token)
    {
        await using var own = await StandbyConnection.OpenAsync(context, parsed, token);
        return (own.Leader ?? throw own.NoLeader()) is { Pair: not 0 } leader ? leader : null;
    }

    private GrainKeeperClientOptions OptionsOf(StandbyReport pair) => _options with
    {
        Servers = ConnectString.Parse(string.Join(',', pair.RemoteServers)) with { Chroot = _options.Servers.Chroot },
        ClusterId = pair.RemoteClusterId,
        Credentials = StandbyConnection.RemoteCredentials(context, parsed),
        ReadConsistency = ReadConsistency.Eventual,
    };

    private string Describe(OperatorStep plan)
    {
        if (plan is not OperatorStep.Plan { Verdicts: var verdicts })
        {
            return $"this decides Abort manually for {decision.Id}. Its program can then no longer commit";
        }

        var omitted = verdicts.ToLookup(v => v.Choice == EnlistedTransactionRecord.Omit);
        var parts = omitted.OrderBy(some => some.Key).Select(some => some.Key
            ? $"Abort for {string.Join(", ", some.Select(v => v.Found.Id))}, whose calls do not count"
            : $"{decision.Decision} manually for {DatabasesOf(some)}");
        var evidence = verdicts.Any(v => v.Found.Record.DecidedBy is not null)
            ? $"Its program may still commit, so first run the statements that 'gk tx show {decision.Id}' prints. "
                + "Commit only if they return commit, or if a database or grain has its changes"
            : "Commit only if a database or grain has its changes";
        return $"this decides {string.Join(", and ", parts)}. {evidence}. "
            + "Otherwise abort, or they may stay inconsistent permanently";
    }

    private async Task<int> ReportAsync(GrainKeeperClient session, OperatorStep last, CancellationToken token)
    {
        switch (last)
        {
            case OperatorStep.Refuse refusal:
                var command = $"gk --server {ShellWord.Quote($"{_options.Servers}")} --tree {_options.Tree} tx resolve";
                return await FailAsync($"nothing was decided: {OperatorRefusals.Explain(refusal, decision, command)}");
            case OperatorStep.Plan plan:
                foreach (var verdict in plan.Verdicts)
                {
                    Print(verdict.Found.Id, verdict.Commits, DatabasesOf([verdict]));
                }

                return ExitCode.Ok;
            default:
                if (await session.EnlistedTransactions.ReadAsync(decision.Id, token)
                    is { State: EnlistedTransactionState.InDoubt })
                {
                    return await FailAsync($"{decision.Id} no longer runs, but a promotion or restore may have lost "
                        + "its commit: compare the participants' data, and decide it again");
                }

                Print(decision.Id, commits: false, "its databases");
                return ExitCode.Ok;
        }
    }

    private void Print(string id, bool commits, string databases)
    {
        var result = commits ? "committed by hand" : "aborted by hand";
        context.Terminal.Line(IsJson
            ? ResultJson.Write(new { id, result }, System.Text.Json.JsonSerializerOptions.Default)
            : $"{id}: {result}. A program with AddGrainKeeperTransactions finishes it"
                + (databases.Length > 0 ? $" in {databases}" : null));
    }

    private async Task<int> FailAsync(string message)
    {
        await context.Terminal.Error.WriteLineAsync($"gk: {message}");
        return ExitCode.Failed;
    }
}
