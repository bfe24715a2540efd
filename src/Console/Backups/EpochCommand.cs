using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Restore;
using GrainKeeper.Common.Tree;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Recovery;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Platform.Calls;

namespace GrainKeeper.Console.Backups;

/// <summary>The command that raises the <see cref="EpochFloor"/> of all trees.</summary>
internal static class EpochCommand
{
    internal static Command Make(CommandContext context)
    {
        var by = new Option<int>("--by")
        {
            Description = "The number of epochs to skip. Default: up to the epoch of the clock, or of --above",
            CustomParser = NumberParser.Between(1, EpochFloor.Max),
        };
        var (above, output) = (AboveOption(), OutputFormat.Make());
        const string Description = "Skip epochs in all trees, so that fencing tokens increase after importing "
            + "older files. Each tree elects a leader";
        var command = new Command("raise-epoch", Description) { by, above, output };
        command.SetAction(async (parsed, token) =>
        {
            var options = context.ClientOptions(parsed);
            await using var root = await ConnectAsync(TreeName.Root);
            var (trees, used) = (await new TreeDirectory(root).ListAsync(token), parsed.GetValue(above).Epoch);
            foreach (var tree in trees)
            {
                await using var client = await ConnectAsync(tree);
                used = new[] { used, await ReadEpochAsync(client, token) }.Max();
            }

            var floor = parsed.GetValue(by) > 0
                ? (long)used.Value + parsed.GetValue(by)
                : Choose(await ReadRootAsync(context, parsed, token), used, parsed.GetValue(above), 0).Value;
            var raised = new List<(string Tree, int Epoch)>();
            foreach (var tree in trees)
            {
                await using var client = await ConnectAsync(tree);
                Require(floor > EpochFloor.Max
                    ? $"choose a smaller --by, because the highest epoch is {EpochFloor.Max}"
                    : await RaiseAsync(root, client, new Epoch((int)floor), context.TimeoutOf(parsed), token));
                raised.Add((tree, new Zxid(client.LastZxid).Epoch.Value));
            }

            if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(raised.Select(r => new { tree = r.Tree, epoch = r.Epoch }));
            }
            else
            {
                raised.ForEach(r => context.Terminal.Line($"tree {r.Tree} is in epoch {r.Epoch}"));
            }

            return ExitCode.Ok;

            Task<GrainKeeperClient> ConnectAsync(string tree) =>
                context.ConnectAsync(parsed, BackupCommand.WithoutChroot(options, tree), token);
        });
        return command;
    }

    /// <summary>Creates the option of <see cref="HighestToken"/>. Its default is zero.</summary>
    internal static Option<Zxid> AboveOption() => new(HighestToken.Option)
    {
        Description = HighestToken.Description,
        HelpName = "token",
        CustomParser = result =>
        {
            var token = HighestToken.Parse(result.Tokens[0].Value);
            if (token is null)
            {
                result.AddError(HighestToken.Malformed);
            }

            return token ?? Zxid.Zero;
        },
    };

    /// <summary>Returns the servers' reports of the root tree; none if no server answers such calls.</summary>
    internal static async Task<TreeReports> ReadRootAsync(
        CommandContext context, ParseResult parsed, CancellationToken token)
    {
        try
        {
            await using var client = new RecoveryClient(context.ClientOptions(parsed), [], secret: null);
            return RecoveryRunner.ReportsOf((await client.ReadAsync(onlyRoot: true, token))[0]);
        }
        catch (GrainKeeperException)
        {
            return new TreeReports(TreeName.Root, []);
        }
    }

    /// <summary>Returns a warning if all servers may have one wrong time, unless this machine has it.</summary>
    internal static string[] CompareClocks(TreeReports root) =>
        root.Clocks is [var first, ..]
        && Math.Abs(first - DateTimeOffset.UtcNow.ToUnixTimeMilliseconds()) >= LossEpoch.ClockTolerance
            ? [$"the servers' clock shows {LossEpoch.Format(first)}, unlike this machine's. New fencing tokens follow "
                + "the servers': if that is wrong, correct it, and run 'gk raise-epoch'"]
            : [];

    /// <summary>Applies <see cref="LossEpoch"/>. If no server has answered, it uses this machine's clock.</summary>
    /// <exception cref="IOException">A clock is wrong.</exception>
    internal static Epoch Choose(TreeReports root, Epoch used, Zxid above, long lastWrite)
    {
        var clocks = root.Clocks is [_, ..] known ? known : [DateTimeOffset.UtcNow.ToUnixTimeMilliseconds()];
        return above == Zxid.Zero && LossEpoch.FindClockProblem(clocks, lastWrite) is { } problem
            ? throw new IOException($"nothing was changed, because {problem}")
            : LossEpoch.Choose(clocks.Max(), used, above.Epoch);
    }

    /// <summary>Raises the epoch of a tree. In a pair, no tree passes the root tree, so that is raised first.</summary>
    /// <returns>The remedy if the epoch stays lower; otherwise null.</returns>
    internal static async Task<string?> RaiseAsync(
        GrainKeeperClient root, GrainKeeperClient client, Epoch floor, TimeSpan timeout, CancellationToken token)
    {
        var isPaired = (await root.ReadSettingsAsync(token)).GetValueOrDefault("paired") == "true";
        foreach (var tree in isPaired ? [root, client] : new[] { client })
        {
            switch (await RestorePipeline.RaiseEpochAsync(new EpochSession(tree), floor, timeout, token))
            {
                case ErrorCode.NoAuth:
                    return "give the administrator's credentials in the variable GK_AUTH (without an administrator, an "
                        + "epoch can be raised once a minute)";
                case ErrorCode.OperationTimeout:
                    return "check with 'gk status' that the tree has a leader and that all servers are upgraded"
                        + (isPaired ? ", and with 'gk standby status' that the standby follows" : string.Empty);
                default:
                    continue;
            }
        }

        return null;
    }

    private static void Require(string? remedy)
    {
        if (remedy is not null)
        {
            throw new IOException($"the epoch was not raised: {remedy}");
        }
    }

    // Only a write has a zxid of the present epoch. This one changes nothing.
    private static async Task<Epoch> ReadEpochAsync(GrainKeeperClient client, CancellationToken token)
    {
        await client.TryMultiAsync([new TreeOperation.Check("/", -1)], token);
        return new Zxid(client.LastZxid).Epoch;
    }

    private sealed class EpochSession(GrainKeeperClient client) : IRestoreSession
    {
        public async Task<Epoch?> ReadEpochAsync(CancellationToken token)
        {
            try
            {
                return await EpochCommand.ReadEpochAsync(client, token);
            }
            catch (GrainKeeperException e) when (e is ConnectionLossException or OutcomeUnknownException)
            {
                return null;
            }
        }

        public async Task<ErrorCode> WriteFloorAsync(byte[] data, CancellationToken token)
        {
            try
            {
                try
                {
                    await client.CreateAsync(EpochFloor.Path, data, acl: AclList.ReadOnly, cancellationToken: token);
                }
                catch (NodeExistsException)
                {
                    await client.SetDataAsync(EpochFloor.Path, data, cancellationToken: token);
                }

                return ErrorCode.Ok;
            }
            catch (GrainKeeperException e)
                when (e is ConnectionLossException or OutcomeUnknownException or NoAuthException)
            {
                return e.Code;
            }
        }
    }
}
