using System.CommandLine;
using System.Globalization;
using System.Security.Cryptography;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Restore;
using GrainKeeper.Common.Standby;
using GrainKeeper.Console.Backups;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;

namespace GrainKeeper.Console.Standby;

/// <summary>The commands that make an ensemble the standby of another one, and switch between the two.</summary>
internal static class StandbyCommands
{
    /// <summary>The maximum replication delay for a switch, in ms. Writes are paused until the standby has caught up.</summary>
    private const long MaxDelay = 1_000;

    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan _catchUp = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan _commandTimeout = TimeSpan.FromSeconds(30);

    internal static Command Make(CommandContext context) => new("standby", "Keep a second ensemble, for example in another region, that can take over")
    {
        Follow(context), Status(context), Switch(context), Promote(context), Detach(context),
    };

    /// <summary>Formats an upper bound in seconds, rounded up to tenths.</summary>
    internal static string FormatBound(long milliseconds) => (Math.Ceiling(Math.Max(0, milliseconds) / 100.0) / 10).ToString("0.0", CultureInfo.InvariantCulture);

    private static Command Follow(CommandContext context)
    {
        var servers = new Argument<string>("servers") { Description = "The ensemble to follow: host:port,host:port (gateway or client ports)" };
        var cluster = new Option<string?>("--source-cluster") { Description = "Its name (clusterId), if it is not the same as --cluster" };
        var replace = new Option<bool>("--replace") { Description = "Replace the nodes, trees and sessions that this ensemble has" };
        var yes = Confirmation.Option();
        var command = new Command("follow", "Make this ensemble the standby of another one; returns when the first copy is complete. GK_AUTH applies to both ensembles, GK_SOURCE_AUTH overrides it for the other one") { servers, cluster, replace, yes };
        command.SetAction(async (parsed, token) =>
        {
            await using var own = await StandbyConnection.OpenAsync(context, parsed, token);
            await using var source = await StandbyConnection.OpenRemoteAsync(context, parsed, parsed.GetValue(servers)!, parsed.GetValue(cluster), token);
            if (own.Servers.Any(s => s.Report is { } report && source.Servers.Any(o => o.Report?.Process == report.Process)))
            {
                throw new UsageException($"{source.Options.Servers} is this ensemble itself: name the servers of another one");
            }

            await FoundIfEmptyAsync(context, parsed, own, source, token);
            var migrating = own.Servers.FirstOrDefault(s => s.Report?.Role == PairRole.Migrating)?.Report;
            var standby = own.Leader ?? migrating ?? throw own.NoLeader();
            if (standby is { Pair: 0 } or { Role: PairRole.Detached }
                || standby.Pair != (source.Leader ?? throw source.NoLeader()).Pair)
            {
                await EmptyRegionCheck.RequireAsync(own, source, token);
                await context.Terminal.WarnAsync(FindDangers(own, source));
                var isNamed = own.Options.ClusterId != source.Options.ClusterId;
                Task<StandbyEnsemble> DescribeAsync(StandbyConnection ensemble) => ensemble.DescribeAsync(
                    isNamed ? ensemble.Options.ClusterId : ensemble.Options.Servers.Servers[0].ToString(), token);
                Task<bool> ConfirmAsync() => Confirmation.AskAsync(
                    context.Terminal, parsed.GetValue(yes), DescribeReplaced(own, own.Leader!), token);
                var procedure = new FollowProcedure(
                    await DescribeAsync(own),
                    await DescribeAsync(source),
                    parsed.GetValue(replace),
                    RandomNumberGenerator.GetBytes);
                if (!await new PairProcedureRunner(own, source).RunAsync(procedure, ConfirmAsync, token))
                {
                    return ExitCode.Failed;
                }
            }
            else if (standby is { IsActive: true, Serves: true } && source.Leader is { IsActive: false })
            {
                throw new UsageException($"{standby.Name} is the active ensemble of this pair, and {standby.RemoteName} follows it: 'gk standby switch' exchanges their roles");
            }
            else if (own.Options.Tls is not null && !standby.RemoteUsesTls)
            {
                throw new UsageException(
                    "this pair exists, and was formed without TLS: end it with 'gk standby detach --closed', and "
                    + "repeat this command with --replace");
            }

            var complete = await AwaitFirstCopyAsync(own, context.Terminal, token);
            context.Terminal.Line($"{complete.Name} follows {complete.RemoteName}, and has everything up to 0x{complete.LastCommitted:x}");
            return ExitCode.Ok;
        });
        return command;
    }

    /// <summary>Founds servers that wait for that. They refuse clients until a copy replaces their root tree.</summary>
    private static async Task FoundIfEmptyAsync(
        CommandContext context, ParseResult parsed, StandbyConnection own, StandbyConnection source,
        CancellationToken token)
    {
        if (own.Leader is not null
            || !ClosedFounding.IsAwaited(await EpochCommand.ReadRootAsync(context, parsed, token)))
        {
            return;
        }

        if (EnsembleRoles.FindProblem((source.Leader ?? throw source.NoLeader()).Role, PairRole.Active) is { } problem)
        {
            throw new IOException($"{source.Options.Servers}: {problem}");
        }

        await source.SendToLeaderAsync(new StandbyRequest { Action = StandbyAction.Authorize }, token);
        await EmptyRegionCheck.RequireAsync(own, source, token);
        await ClosedFounding.RunAsync(context, parsed, secretFile: null, _ => Epoch.None, default, token);
        for (var left = _commandTimeout; left > TimeSpan.Zero && !IsReady(); left -= _pause)
        {
            await Task.Delay(_pause, token);
            await own.RefreshAsync(token);
        }

        bool IsReady() => own.Leader is not null && own.Servers.All(s => s.Report is not { Serves: false, Pair: 0 });
    }

    private static IEnumerable<string> FindDangers(StandbyConnection own, StandbyConnection source)
    {
        if (HasLargeTokens(own) && !HasLargeTokens(source))
        {
            yield return $"the fencing tokens of {source.Options.Servers} will exceed 2^53 permanently, because this "
                + "ensemble has used such. To avoid that, give its servers empty data directories before they follow";
        }

        static bool HasLargeTokens(StandbyConnection ensemble) =>
            ensemble.Servers.Any(s => s.Report?.HighestEpoch >= HighestToken.FirstLargeEpoch);
    }

    private static string DescribeReplaced(StandbyConnection own, StandbyReport leader) =>
        $"this replaces all data of ensemble '{own.Options.ClusterId}' ({string.Join(", ", own.Servers.Select(s => $"{s.Server.Host}:{s.Server.GatewayPort}"))}): "
            + $"{leader.Nodes} nodes in tree root, all other trees, and {leader.Sessions} sessions. Its clients are refused from then on";

    private static async Task<StandbyReport> AwaitFirstCopyAsync(StandbyConnection own, Terminal terminal, CancellationToken token)
    {
        var problems = new LastingProblems();
        var wasPaired = false;
        try
        {
            while (own.Leader is not { IsComplete: true, IsActive: false })
            {
                if (problems.Observe(own.Leader?.Problem, Environment.TickCount64) is { } reason)
                {
                    await terminal.Error.WriteLineAsync($"waits: {reason}");
                }

                wasPaired |= own.Leader is { Pair: not 0, Role: not PairRole.Detached };
                await Task.Delay(_pause, token);
                await own.RefreshAsync(token);
                if (wasPaired && own.Leader is { Pair: 0 } or { Role: PairRole.Detached })
                {
                    throw new IOException("the pair was ended ('gk standby detach') before the first copy was complete");
                }
            }

            // A promotion needs no consent once all trees have caught up with the last copy.
            var (complete, until) = (own.Leader, Environment.TickCount64 + (long)_catchUp.TotalMilliseconds);
            while (own.Servers.Any(s => RefusalCodec.ReadReport(s.Report?.Inconsistency) == RefusalKind.NewerTree)
                && Environment.TickCount64 < until)
            {
                await Task.Delay(_pause, token);
                await own.RefreshAsync(token);
            }

            return complete;
        }
        catch (Exception e) when (e is GrainKeeperException or OperationCanceledException)
        {
            await terminal.Error.WriteLineAsync("gk: the ensemble continues to copy without this command, and refuses its clients: 'gk standby detach' ends that");
            throw;
        }
    }

    private static Command Status(CommandContext context)
    {
        var output = OutputFormat.Make();
        var command = new Command("status", "Show which ensemble is active, and how far the standby is behind") { output };
        command.SetAction(async (parsed, token) =>
        {
            await using var own = await StandbyConnection.OpenAsync(context, parsed, token);
            var leader = own.Leader ?? throw own.NoLeader();
            var standby = leader is { Pair: not 0, IsActive: true } ? await FindStandbyAsync(context, parsed, leader, token) ?? leader : leader;
            if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(new StandbyState(leader, standby));
                return ExitCode.Ok;
            }

            context.Terminal.Line(leader.Pair == 0 ? "this ensemble belongs to no pair: 'gk standby follow' makes it the standby of another one" : Describe(standby));
            return ExitCode.Ok;
        });
        return command;
    }

    /// <summary>Only the standby knows how far it is behind.</summary>
    private static async Task<StandbyReport?> FindStandbyAsync(CommandContext context, ParseResult parsed, StandbyReport active, CancellationToken token)
    {
        await using var remote = await TryOpenRemoteAsync(context, parsed, active, token);
        return remote?.Leader?.Pair == active.Pair ? remote.Leader : null;
    }

    private static async Task<StandbyConnection?> TryOpenRemoteAsync(CommandContext context, ParseResult parsed, StandbyReport report, CancellationToken token)
    {
        try
        {
            return await OpenRemoteAsync(context, parsed, report, token);
        }
        catch (GrainKeeperException)
        {
            return null;
        }
    }

    private static string Describe(StandbyReport report)
    {
        if (report.Role == PairRole.Detached)
        {
            return $"{report.Name} is detached from {report.RemoteName}: it belongs to no pair, and refuses clients. "
                + "There, 'gk standby follow --replace' makes it a standby, and 'gk standby detach' lets it serve";
        }

        var from = report.IsActive ? report.Name : report.RemoteName;
        var to = report.IsActive ? report.RemoteName : report.Name;
        var state = report.IsActive ? report.IsStandbyConnected ? "the standby is copying, but does not answer this command" : "the standby does not answer"
            : !report.IsComplete ? "the first copy is in progress"
            : report is { ContactAge: < 0 or > 2 * MaxDelay, CompleteUntil: 0 }
                ? $"no contact since {Time(report.LastContact)}; it is unknown which writes are missing here"
            : report.ContactAge is < 0 or > 2 * MaxDelay ? $"no contact since {Time(report.LastContact)}; everything acknowledged before {Time(report.CompleteUntil)} is here"
            : report.Delay < 0 ? "the standby begins to copy"
            : string.Create(CultureInfo.InvariantCulture, $"{report.Delay} ms behind, at 0x{report.LastCommitted:x}");
        state += report is { IsActive: true, Serves: false, IsStandbyConnected: false }
            ? $". {from} refuses clients: start {to}, or run 'gk standby promote' if it is lost"
            : string.Empty;
        var problem = report.ServerListProblem.Length > 0 ? report.ServerListProblem : report.Problem;
        return $"{from} → {to}: {state}{(problem.Length > 0 ? $" ({problem})" : string.Empty)}";
    }

    private static string Time(long milliseconds) => milliseconds == 0 ? "the start of its servers" : DateTimeOffset.FromUnixTimeMilliseconds(milliseconds).ToString("yyyy-MM-dd HH:mm:ss.f'Z'", CultureInfo.InvariantCulture);

    private static Command Switch(CommandContext context)
    {
        var yes = Confirmation.Option();
        var command = new Command("switch", "Make the standby active without data loss. Writes pause for a few round trips") { yes };
        command.SetAction(async (parsed, token) =>
        {
            await using var own = await StandbyConnection.OpenAsync(context, parsed, token);
            var leader = RequirePair(own);
            await using var remote = await OpenRemoteAsync(context, parsed, leader, token);
            var (active, standby) = leader.IsActive ? (own, remote) : (remote, own);
            await AwaitCopyAsync(standby, token);
            if (active.Leader is not { IsActive: true, Serves: true } before || standby.Leader is not { IsComplete: true } after || after.Delay is < 0 or > MaxDelay)
            {
                throw new GrainKeeperException(ErrorCode.SystemError, $"the standby must have a leader, be complete and at most {MaxDelay} ms behind: check 'gk standby status'");
            }

            if (active.Servers.Concat(standby.Servers).FirstOrDefault(s => s.Report?.ServerListProblem.Length > 0)?.Report is { } changed)
            {
                throw new GrainKeeperException(ErrorCode.SystemError, $"{changed.Name}: {changed.ServerListProblem}");
            }

            // Check that the credentials are also valid at the standby, because the operator may have to switch back.
            await standby.SendToLeaderAsync(new StandbyRequest { Action = StandbyAction.Authorize }, token);
            if (!await Confirmation.AskAsync(context.Terminal, parsed.GetValue(yes), $"this makes {after.Name} active; the clients of {before.Name} must connect to it", token))
            {
                return ExitCode.Failed;
            }

            await active.SendToLeaderAsync(new StandbyRequest { Action = StandbyAction.Switch, Number = NewNumber() }, token);
            await AwaitServiceAsync(standby, token);
            context.Terminal.Line($"{before.Name} refuses writes; {after.Name} has everything up to 0x{standby.Leader!.LastCommitted:x} and leads");
            return ExitCode.Ok;
        });
        return command;
    }

    private static Command Promote(CommandContext context)
    {
        var stopped = new Option<string?>("--stopped") { Description = "States that all servers of the named ensemble are stopped, or cut off from clients until they follow this one; for scripts" };
        var command = new Command("promote", "Make this standby active after the loss of the other ensemble. Shows which writes may be missing, then asks for confirmation") { stopped };
        var mixed = MixedTreesOption();
        command.Add(mixed);
        command.SetAction(async (parsed, token) =>
        {
            await using var own = await StandbyConnection.OpenAsync(context, parsed, token);
            var until = Environment.TickCount64 + PromoteProcedure.LeaderTimeout;
            while (own.Leader is null && Environment.TickCount64 < until)
            {
                await Task.Delay(_pause, token);
                await own.RefreshAsync(token);
            }

            var leader = RequirePair(own);
            await using var other = CreateRemote(context, parsed, leader);
            var procedure = new PromoteProcedure(NewNumber(), isStated: parsed.GetValue(stopped) is not null)
            {
                AcceptsMixedHistories = parsed.GetValue(mixed),
            };
            async Task<bool> ConfirmAsync()
            {
                DescribeLoss(context.Terminal, own.Leader!);
                if (procedure.LeaseWait is { } wait)
                {
                    context.Terminal.Line(
                        $"Waits until the lease of {leader.RemoteName} has ended: {FormatBound(wait)} s.");
                }
                else
                {
                    var alternative = $", or cut off from clients until they follow {leader.Name}";
                    await RequireStatementAsync(context, parsed.GetValue(stopped), leader, alternative, token);
                }

                return true;
            }

            await new PairProcedureRunner(own, other).RunAsync(procedure, ConfirmAsync, token);
            await AwaitPromotionAsync(own, procedure.AcceptsMixedHistories, token);
            context.Terminal.Line($"{leader.Name} leads. When {leader.RemoteName} returns, it becomes the standby, and saves the writes that were not copied in alone-*.jsonl");
            return ExitCode.Ok;
        });
        return command;
    }

    private static Option<bool> MixedTreesOption() => new("--accept-mixed-trees")
    {
        Description = "Serve even if a copy of the other ensemble is unfinished, so that writes are partially applied",
    };

    /// <summary>Prints which writes a promotion may lose.</summary>
    private static void DescribeLoss(Terminal terminal, StandbyReport leader)
    {
        if (leader.Inconsistency.Length > 0)
        {
            terminal.Line($"Warning: {leader.Inconsistency}.");
        }

        if (leader.IsActive)
        {
            terminal.Line($"{leader.Name} was active last, as far as it knows. "
                + $"If {leader.RemoteName} was promoted later, it lacks those writes.");
            return;
        }

        if (leader.CompleteUntil == 0 || leader.LastContact == 0)
        {
            terminal.Line($"It is unknown how many writes of {leader.RemoteName} are missing: {leader.Incomplete}.");
            return;
        }

        terminal.Line($"{leader.Name} has every write acknowledged before {Time(leader.CompleteUntil)}. Last contact with {leader.RemoteName}: {Time(leader.LastContact)}.");
        terminal.Line($"If {leader.RemoteName} stopped then, at most {FormatBound(leader.LastContact - leader.CompleteUntil)} s of writes are missing. Otherwise its later writes are missing too.");
    }

    private static async Task RequireStatementAsync(
        CommandContext context, string? stopped, StandbyReport leader, string alternative, CancellationToken token)
    {
        var statement = $"{leader.RemoteName} is stopped";
        var question = $"Are all servers of {leader.RemoteName} stopped{alternative}? Type \"{statement}\":";
        var answer = stopped is not null ? $"{stopped} is stopped"
            : context.Terminal.Ask is { } ask ? await ask(question, token)
            : throw new UsageException($"the other ensemble must be stopped: add --stopped '{leader.RemoteName}' to state that");
        if (answer?.Trim() != statement)
        {
            throw new UsageException($"nothing has changed: the statement was not \"{statement}\"");
        }
    }

    private static Command Detach(CommandContext context)
    {
        var yes = Confirmation.Option();
        var closed = new Option<bool>("--closed") { Description = "The former standby continues to refuse clients" };
        const string Description = "End the pair in both ensembles. Run in the standby without --closed, it makes the "
            + "standby an independent ensemble, with the data that it has copied";
        var stopped = new Option<string?>("--stopped")
        {
            Description = "With a lease: states that all servers of the named standby are stopped; for scripts",
        };
        var mixed = MixedTreesOption();
        const int Usual = StandbyCommand.LeavePair.UsualPromotions;
        var promotions = new Option<int>("--promotions")
        {
            Description = "How often 'promote' may have run in the other ensemble since the last contact with it",
            DefaultValueFactory = _ => Usual,
            CustomParser = NumberParser.Between(Usual, StandbyCommand.LeavePair.MaxPromotions),
        };
        var command = new Command("detach", Description) { closed, stopped, promotions, mixed, yes };
        command.SetAction(async (parsed, token) =>
        {
            await using var own = await StandbyConnection.OpenAsync(context, parsed, token);
            var leader = RequirePair(own);
            await using var other = CreateRemote(context, parsed, leader);
            var procedure = new DetachProcedure(parsed.GetValue(closed))
            {
                UnknownPromotions = parsed.GetValue(promotions),
                AcceptsMixedHistories = parsed.GetValue(mixed),
            };
            async Task<bool> ConfirmAsync()
            {
                if (procedure.NeedsStatement)
                {
                    await context.Terminal.Error.WriteLineAsync(
                        $"gk: {leader.RemoteName} does not answer. While it runs, it trusts the lease, and can be "
                        + "promoted without a question");
                    await RequireStatementAsync(context, parsed.GetValue(stopped), leader, string.Empty, token);
                }

                return await Confirmation.AskAsync(
                    context.Terminal, parsed.GetValue(yes), procedure.Consequence + procedure.Assumption, token);
            }

            if (!await new PairProcedureRunner(own, other).RunAsync(procedure, ConfirmAsync, token))
            {
                return ExitCode.Failed;
            }

            context.Terminal.Line(procedure.Consequence);
            return ExitCode.Ok;
        });
        return command;
    }

    private static StandbyReport RequirePair(StandbyConnection own) => own.Leader switch
    {
        null => throw own.NoLeader(),
        { Pair: 0 } => throw new GrainKeeperException(ErrorCode.SystemError, "this ensemble belongs to no pair"),
        var leader => leader,
    };

    private static Task<StandbyConnection> OpenRemoteAsync(CommandContext context, ParseResult parsed, StandbyReport report, CancellationToken token) =>
        StandbyConnection.OpenRemoteAsync(context, parsed, string.Join(',', report.RemoteServers), report.RemoteClusterId, token);

    private static StandbyConnection CreateRemote(CommandContext context, ParseResult parsed, StandbyReport report) =>
        StandbyConnection.CreateRemote(context, parsed, string.Join(',', report.RemoteServers), report.RemoteClusterId);

    /// <summary>Waits a moment for a standby that has just begun to follow, for example after another switch.</summary>
    private static async Task AwaitCopyAsync(StandbyConnection standby, CancellationToken token)
    {
        for (var left = _catchUp; left > TimeSpan.Zero && standby.Leader is not { IsComplete: true, Delay: >= 0 and <= MaxDelay }; left -= _pause)
        {
            await Task.Delay(_pause, token);
            await standby.RefreshAsync(token);
        }
    }

    /// <summary>Waits until the leaders of all trees have checked them. One that is down checks later.</summary>
    private static async Task AwaitPromotionAsync(StandbyConnection own, bool isAccepted, CancellationToken token)
    {
        try
        {
            await AwaitServiceAsync(own, token);
        }
        catch (TimeoutException) when (FindRefusal() is { } refusal)
        {
            throw refusal;
        }

        var until = Environment.TickCount64 + (long)_catchUp.TotalMilliseconds;
        while (own.Leader is not { Incomplete: "" } && FindRefusal() is null && Environment.TickCount64 < until)
        {
            await Task.Delay(_pause, token);
            await own.RefreshAsync(token);
        }

        if (FindRefusal() is { } late)
        {
            throw late;
        }

        IOException? FindRefusal() => !isAccepted && MixedHistories.IsDescribedBy(own.Leader?.Inconsistency)
            ? new($"{own.Leader!.Inconsistency}. {MixedHistories.Remedy}")
            : null;
    }

    private static async Task AwaitServiceAsync(StandbyConnection ensemble, CancellationToken token)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(_commandTimeout);
        try
        {
            do
            {
                await Task.Delay(_pause, limit.Token);
                await ensemble.RefreshAsync(limit.Token);
            }
            while (ensemble.Leader is not { Serves: true });
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            throw new TimeoutException($"the ensemble does not serve after {_commandTimeout.TotalSeconds:0} s: check 'gk standby status'");
        }
    }

    private static long NewNumber() => RandomNumberGenerator.GetInt32(1, int.MaxValue);

    /// <param name="report">The leader's report.</param>
    /// <param name="standby">The report of the standby's leader, which knows the delay; the same report if the standby does not answer.</param>
    private sealed class StandbyState(StandbyReport report, StandbyReport standby)
    {
        public string Name { get; } = report.Name;

        public string Other { get; } = report.RemoteName;

        public bool Active { get; } = report.IsActive;

        public bool Detached { get; } = report.Role == PairRole.Detached;

        public bool Serves { get; } = report.Serves;

        public int Generation { get; } = report.Generation;

        public bool Complete { get; } = report.IsComplete;

        public long DelayMs { get; } = standby.Delay;

        public long CompleteUntil { get; } = standby.CompleteUntil;

        public long LastContact { get; } = standby.LastContact;

        public string Zxid { get; } = $"0x{report.LastCommitted:x}";

        public string Problem { get; } = report.Problem;
    }
}
