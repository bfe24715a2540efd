using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Administration;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts.Migration;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Clients;

namespace GrainKeeper.Console.Migration;

/// <summary>
/// The command that moves all clients to the new servers. First the new servers join ZooKeeper's ensemble as followers. Then a <c>reconfig</c> replaces
/// ZooKeeper's servers with the new ones. It is ZooKeeper's last transaction, and both ensembles commit it. Each step can be repeated.
/// </summary>
internal static class MigrateSwitchCommand
{
    private static readonly TimeSpan _defaultTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(200);

    internal static Command Make(CommandContext context)
    {
        var auth = MigrationSource.AuthOption();
        var stopped = new Option<bool>("--stopped") { Description = "ZooKeeper's servers are stopped permanently: continue with the data that the new servers have" };
        var yes = Confirmation.Option();
        var command = new Command("switch", "Replace ZooKeeper with the new servers, and move all clients to them. The switch either completes or changes nothing") { auth, stopped, yes };
        command.SetAction(async (parsed, token) =>
        {
            await using var client = MigrationProgress.Connect(context, parsed);
            var progress = await MigrationProgress.ReadAsync(client, token);
            if (progress.HasReached(MigrationState.Completed))
            {
                await RequireStoppedAsync(progress, token);
                MigrateFollowCommands.Print(context.Terminal, progress);
                return ExitCode.Ok;
            }

            if (parsed.GetValue(stopped))
            {
                return await FinishAsync(context.Terminal, client, progress, parsed.GetValue(yes), token);
            }

            if (!progress.Answers.Any(s => s.Source.Length > 0))
            {
                throw new IOException("the new servers do not follow ZooKeeper: use 'gk migrate follow', and wait until it returns");
            }

            return await ReplaceAsync(context.Terminal, client, progress, parsed.GetValue(auth), parsed.GetValue(yes), context.ExplicitTimeoutOf(parsed) ?? _defaultTimeout, token);
        });
        return command;
    }

    /// <summary>After a migration, checks that ZooKeeper no longer serves.</summary>
    /// <exception cref="IOException">ZooKeeper serves: the operator has migrated back to it, or started it by mistake.</exception>
    internal static async Task RequireStoppedAsync(MigrationProgress progress, CancellationToken token)
    {
        if (await FindServingAsync(progress, token) is var (serving, last))
        {
            throw new IOException(new Zxid(progress.SourceZxid).Epoch.Value - last.Epoch.Value > MigrationStatus.EpochsOfMigration / 2
                ? $"the new servers have replaced ZooKeeper, but it serves again with its old data at {serving}: stop all its servers at once, because both ensembles serve clients"
                : $"nothing was changed: an earlier move is complete, but ZooKeeper serves at {serving}. To move again, use 'gk migrate follow' first");
        }
    }

    /// <summary>
    /// Finds a ZooKeeper server that accepts a new session. A new session needs a commit, so it proves that ZooKeeper works without the new
    /// servers. Returns null if no server accepts a session, or if the one that does is a new server that has taken over an old address.
    /// </summary>
    private static async Task<(ServerEndpoint Server, Zxid Last)?> FindServingAsync(MigrationProgress progress, CancellationToken token)
    {
        try
        {
            await using var connection = await MigrationSource.Parse(string.Join(',', progress.Answers.First(s => s.Source.Length > 0).Source), null).ConnectAsync(token);
            var (error, _) = await connection.AskAsync(OpCode.Exists, w => new PathWatchRequest(Encoding.ASCII.GetBytes(ZooKeeperPasswords.Path), watch: false).Write(w), token);
            return error == ErrorCode.NoNode ? (connection.Server, new Zxid(connection.Zxid)) : null;
        }
        catch (IOException)
        {
            return null;
        }
    }

    /// <summary>Asks ZooKeeper to replace its servers with the new ones. Waits a limited time for the new servers at each step.</summary>
    private static async Task<int> ReplaceAsync(Terminal terminal, MigrationClient client, MigrationProgress progress, string? auth, bool isSure, TimeSpan switchTimeout, CancellationToken token)
    {
        var followed = progress.Answers.First(s => s.Source.Length > 0).Source;
        var source = MigrationSource.Parse(string.Join(',', followed), auth);
        if (!progress.Answers.Any(s => s.State == MigrationState.Completed))
        {
            // After an interrupted switch, ZooKeeper may accept no session until the new servers join again.
            var isFollowing = progress.HasReached(MigrationState.Following);
            if (isFollowing)
            {
                await using var connection = await source.ConnectAsync(token);
                RequirePermission(await MigrationSource.TestReconfigAsync(connection, token));
            }

            if (!await Confirmation.AskAsync(terminal, isSure, "all clients move to the new servers, and ZooKeeper's servers stop serving. The connect strings of all clients must contain the new servers", token))
            {
                return ExitCode.Failed;
            }

            await client.SendAsync(new MigrationRequest { Action = MigrationAction.Join }, token);
            (progress, var isJoined) = await MigrationProgress.WaitAsync(client, terminal, p => p.HasReached(MigrationState.Joined), switchTimeout, token);
            if (!isJoined && !isFollowing && await FindServingAsync(progress, token) is null)
            {
                throw new IOException($"the new servers cannot join ZooKeeper, which may still be waiting for them after an interrupted switch. {Remedy(progress)}");
            }

            if (!isJoined)
            {
                return await AbandonAsync(terminal, client, followed, $"server {string.Join(", ", progress.NotYet(MigrationState.Joined))} could not join ZooKeeper's ensemble: its log names the reason", token);
            }
        }

        var begun = Stopwatch.GetTimestamp();
        while (true)
        {
            // Every quorum of the servers in the reconfig must overlap every quorum of the new ensemble, so the reconfig must name all voting servers.
            (progress, var isWhole) = await MigrationProgress.WaitAsync(
                client, terminal, p => p.HasReached(MigrationState.Completed) || p.Servers.All(s => s.Server.Observer || s.Status is not null), switchTimeout, token);
            if (progress.HasReached(MigrationState.Completed))
            {
                return Report(terminal, progress);
            }

            if (!isWhole)
            {
                throw new IOException("the switch needs an answer from every voting server. Nothing is lost: start the missing ones, and repeat the command");
            }

            var error = await ReconfigureAsync(client, source, progress, token);
            if (error is ErrorCode.Ok or ErrorCode.ConnectionLoss)
            {
                // The answer is often lost, because the leader that sends it stops serving. The new servers know whether the transaction is committed.
                (progress, var isComplete) = await MigrationProgress.WaitAsync(client, terminal, p => p.HasReached(MigrationState.Completed), TimeSpan.FromSeconds(5), token);
                if (isComplete)
                {
                    return Report(terminal, progress);
                }
            }
            else if (error is not (ErrorCode.NewConfigNoQuorum or ErrorCode.ReconfigInProgress))
            {
                return await AbandonAsync(terminal, client, followed, $"ZooKeeper refuses the new servers ({error})", token);
            }

            if (Stopwatch.GetElapsedTime(begun) > switchTimeout)
            {
                MigrateFollowCommands.Print(terminal, progress);
                throw new IOException($"the switch is not complete yet: see 'gk migrate status'. {Remedy(progress)}");
            }

            await Task.Delay(_pause, token);
        }
    }

    /// <summary>
    /// Returns the remedy for a ZooKeeper ensemble without a leader. ZooKeeper stores a proposed reconfiguration in zoo.cfg.dynamic.next, and then needs the
    /// new servers for a quorum. But the reconfiguration may already be committed, and in that case ZooKeeper must not serve again.
    /// </summary>
    internal static string Remedy(MigrationProgress progress)
    {
        if (progress.Answers.Any(s => s.State == MigrationState.Completed))
        {
            return $"ZooKeeper has ended: stop its servers, and never start them again. Server {string.Join(", ", progress.NotYet(MigrationState.Completed))} has not stored this yet: start it, or see its log";
        }

        var missing = progress.Servers.Where(s => s.Status is null && !s.Server.Observer).Select(s => s.Server.Id).ToList();
        return missing.Count > 0
            ? $"Nothing is lost: start server {string.Join(", ", missing)}, which may know that the switch is complete, and repeat the command. Until then, change nothing at ZooKeeper"
            : "Nothing is lost: start all of ZooKeeper's servers, and repeat the command. If they exit because they are not in the peer list, the switch is complete: stop them, and use 'gk migrate switch --stopped'. "
                + "If they run but elect no leader, stop them, delete zoo.cfg.dynamic.next beside zoo.cfg on each, and start them again";
    }

    /// <summary>Continues after the operator has stopped ZooKeeper's servers.</summary>
    private static async Task<int> FinishAsync(Terminal terminal, MigrationClient client, MigrationProgress progress, bool isSure, CancellationToken token)
    {
        var last = OutputFormat.Zxid(progress.SourceZxid);
        if (!await Confirmation.AskAsync(terminal, isSure, $"the new servers continue after {last}, the last transaction that they know. They have all of ZooKeeper's transactions only if ZooKeeper had a leader, and no server was behind, before you stopped it. All ZooKeeper servers must be stopped, and must never start again with their client ports", token))
        {
            return ExitCode.Failed;
        }

        await client.SendAsync(new MigrationRequest { Action = MigrationAction.Finish, LastZxid = progress.SourceZxid }, token);
        (progress, var isComplete) = await MigrationProgress.WaitAsync(client, terminal, p => p.HasReached(MigrationState.Completed), _defaultTimeout, token, isWithoutSource: true);
        return isComplete ? Report(terminal, progress) : throw new IOException("the switch is not complete yet: repeat the command; see 'gk migrate status'");
    }

    private static void RequirePermission(ReconfigSupport support)
    {
        if (support == ReconfigSupport.Forbidden)
        {
            throw new UnauthorizedAccessException("nothing was changed: ZooKeeper does not allow these credentials to replace its servers. Put digest:super:PASSWORD of its superDigest into the variable GK_SOURCE_AUTH");
        }

        if (support != ReconfigSupport.Allowed)
        {
            throw new IOException("""
                nothing was changed: ZooKeeper does not allow reconfig. Either set reconfigEnabled=true in zoo.cfg, restart ZooKeeper's servers one by one, and repeat the command. Or, with a longer pause:
                  1. Close ZooKeeper's client ports to all machines but the new servers by a firewall, stop clients that run on the new servers' machines, and restart ZooKeeper's servers: nothing more is written.
                  2. Wait until 'gk migrate status' shows that no server is behind. Finish within the session timeout of the clients, or their sessions expire.
                  3. Stop all ZooKeeper servers, and use 'gk migrate switch --stopped'.
                """);
        }
    }

    /// <summary>Abandons the switch: the new servers follow ZooKeeper again, as before the command.</summary>
    private static async Task<int> AbandonAsync(Terminal terminal, MigrationClient client, string[] source, string reason, CancellationToken token)
    {
        await terminal.Error.WriteLineAsync($"gk: {reason}");
        await client.SendAsync(new MigrationRequest { Action = MigrationAction.Follow, Source = source }, token);
        await terminal.Error.WriteLineAsync("gk: nothing has changed: ZooKeeper serves, and the new servers follow it");
        return ExitCode.Failed;
    }

    /// <summary>Asks ZooKeeper to replace all of its servers by the new ones.</summary>
    /// <returns>The result; ConnectionLoss if it is unknown.</returns>
    private static async Task<ErrorCode> ReconfigureAsync(MigrationClient client, MigrationSource source, MigrationProgress progress, CancellationToken token)
    {
        try
        {
            await using var connection = await source.ConnectAsync(token);

            // Curator replaces its connect string with the client addresses in the server list. If the list has none, Curator keeps the addresses of both ensembles, which also allows migrating back.
            var hasClientPorts = (await ZooKeeperMembers.ReadAsync(connection, token)).Any(m => m.Client is not null);
            var members = Encoding.UTF8.GetBytes(string.Join(',', progress.Servers.Where(s => s.Status is { Votes: true, SourceId: > 0 }).Select(s => string.Create(
                CultureInfo.InvariantCulture,
                $"server.{s.Status!.SourceId}={HostOf(s.Server.Host)}:{s.Server.SiloPort}:{s.Server.GatewayPort}:participant{(hasClientPorts ? $";{MigrationProgress.AddressOf(s.Server, s.Status).Port}" : string.Empty)}"))));
            await Task.Delay((await client.SendAsync(new MigrationRequest(), token)).ReconfigDelay, token);
            return (await connection.AskAsync(OpCode.Reconfig, w => new ReconfigRequest(default, default, members, -1).Write(w), token)).Error;
        }
        catch (IOException)
        {
            return ErrorCode.ConnectionLoss;
        }
    }

    private static string HostOf(string host) => host.Contains(':', StringComparison.Ordinal) ? $"[{host}]" : host;

    private static int Report(Terminal terminal, MigrationProgress progress)
    {
        MigrateFollowCommands.Print(terminal, progress);
        terminal.Line("Stop and disable ZooKeeper's servers, and keep their data until you are sure that you will not go back.");
        return ExitCode.Ok;
    }
}
