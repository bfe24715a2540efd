using System.Text;
using GrainKeeper.Client.Administration;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Migration;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Replica.Clients;

namespace GrainKeeper.Console.Migration;

/// <summary>Carries out the steps of a <see cref="SwitchProcedure"/> on real servers.</summary>
/// <param name="terminal">The terminal.</param>
/// <param name="client">The new servers.</param>
/// <param name="start">Their state at the start.</param>
/// <param name="auth">The credentials for ZooKeeper.</param>
internal sealed class SwitchProcedureRunner(
    Terminal terminal, MigrationClient client, MigrationProgress start, string? auth)
{
    private const string NoReconfig = "nothing was changed: ZooKeeper does not allow reconfig. Either set "
        + "reconfigEnabled=true in zoo.cfg, restart ZooKeeper's servers one by one, and repeat the command. Or, with a "
        + "longer pause:\n"
        + "  1. Close ZooKeeper's client ports to all machines but the new servers by a firewall, stop clients that "
        + "run on the new servers' machines, and restart ZooKeeper's servers: nothing more is written.\n"
        + "  2. Wait until 'gk migrate status' shows that no server is behind. Finish within the session timeout of "
        + "the clients, or their sessions expire.\n"
        + "  3. Stop all ZooKeeper servers, and use 'gk migrate switch --stopped'.";

    private readonly string[] _source = start.Answers.FirstOrDefault(s => s.Source.Length > 0)?.Source ?? [];
    private MigrationProgress _progress = start;

    /// <summary>Runs the switch, and returns the exit code.</summary>
    /// <exception cref="IOException">The procedure has failed.</exception>
    internal async Task<int> RunAsync(bool isSourceStopped, bool isSure, TimeSpan timeout, CancellationToken token)
    {
        var wasComplete = _progress.HasReached(MigrationState.Completed);
        var procedure = new SwitchProcedure(_progress.View, isSourceStopped, (long)timeout.TotalMilliseconds);
        var step = procedure.Next(Environment.TickCount64);
        while (step is not SwitchStep.End)
        {
            if (step is SwitchStep.Confirm(var text) && !await Confirmation.AskAsync(terminal, isSure, text, token))
            {
                return ExitCode.Failed;
            }

            var result = await RunAsync(step, isSourceStopped, token);
            step = procedure.Next(Environment.TickCount64, result);
        }

        if (step is SwitchStep.End { Failure: null } or SwitchStep.End { IsPending: true })
        {
            MigrateFollowCommands.Print(terminal, _progress);
        }

        if (step is SwitchStep.End { Failure: { } failure })
        {
            throw new IOException(failure);
        }

        if (!wasComplete)
        {
            terminal.Line("Stop and disable ZooKeeper's servers, and keep their data until you are sure that you "
                + "will not go back.");
        }

        return ExitCode.Ok;
    }

    private async Task<SwitchResult> RunAsync(SwitchStep step, bool isSourceStopped, CancellationToken token)
    {
        switch (step)
        {
            case SwitchStep.Await(var condition, var milliseconds):
                var timeout = TimeSpan.FromMilliseconds(milliseconds);
                (_progress, _) = await MigrationProgress.WaitAsync(
                    client, terminal, p => condition(p.View), timeout, token, isSourceStopped);
                return new SwitchResult(_progress.View);
            case SwitchStep.FindServing:
                return new SwitchResult(Serving: await FindServingAsync(token));
            case SwitchStep.Reconfigure(var voters):
                return new SwitchResult(Error: await ReconfigureAsync(voters, token));
            case SwitchStep.Wait(var milliseconds):
                await Task.Delay(TimeSpan.FromMilliseconds(milliseconds), token);
                break;
            case SwitchStep.CheckPermission:
                await RequirePermissionAsync(token);
                break;
            case SwitchStep.Join:
                await client.SendAsync(new() { Action = MigrationAction.Join }, token);
                break;
            case SwitchStep.Finish(var last):
                await client.SendAsync(new() { Action = MigrationAction.Finish, LastZxid = last.Value }, token);
                break;
            case SwitchStep.Abandon(var reason):
                await terminal.Error.WriteLineAsync($"gk: {reason}");
                await client.SendAsync(new() { Action = MigrationAction.Follow, Source = _source }, token);
                break;
            default:
                break;
        }

        return default;
    }

    private Task<ZooKeeperConnection> ConnectAsync(string? credentials, CancellationToken token) =>
        MigrationSource.Parse(string.Join(',', _source), credentials).ConnectAsync(token);

    /// <returns>Null if no server accepts a session, or if a new server has taken over the address.</returns>
    private async Task<(string Address, Zxid Last)?> FindServingAsync(CancellationToken token)
    {
        try
        {
            await using var connection = await ConnectAsync(null, token);
            var path = Encoding.ASCII.GetBytes(ZooKeeperPasswords.Path);
            var (error, _) = await connection.AskAsync(
                OpCode.Exists, w => new PathWatchRequest(path, watch: false).Write(w), token);
            return error == ErrorCode.NoNode ? (connection.Server.ToString(), new Zxid(connection.Zxid)) : null;
        }
        catch (IOException)
        {
            return null;
        }
    }

    private async Task RequirePermissionAsync(CancellationToken token)
    {
        await using var connection = await ConnectAsync(auth, token);
        var support = await MigrationSource.TestReconfigAsync(connection, token);
        if (support != ReconfigSupport.Allowed)
        {
            throw support != ReconfigSupport.Forbidden ? new IOException(NoReconfig) : new UnauthorizedAccessException(
                "nothing was changed: ZooKeeper does not allow these credentials to replace its servers. "
                + "Put digest:super:PASSWORD of its superDigest into the variable GK_SOURCE_AUTH");
        }
    }

    private async Task<ErrorCode> ReconfigureAsync(IReadOnlyList<int> voters, CancellationToken token)
    {
        try
        {
            await using var connection = await ConnectAsync(auth, token);

            // Curator replaces its connect string with the client addresses in the server list. If the list has none,
            // Curator keeps the addresses of both ensembles, which also allows migrating back.
            var hasClientPorts = (await ZooKeeperMembers.ReadAsync(connection, token)).Any(m => m.Client is not null);
            var members = Encoding.UTF8.GetBytes(string.Join(',', voters.Select(v => LineOf(v, hasClientPorts))));
            await Task.Delay((await client.SendAsync(new MigrationRequest(), token)).ReconfigDelay, token);
            return (await connection.AskAsync(
                OpCode.Reconfig, w => new ReconfigRequest(default, default, members, -1).Write(w), token)).Error;
        }
        catch (IOException)
        {
            return ErrorCode.ConnectionLoss;
        }
    }

    private string LineOf(int voter, bool hasClientPort)
    {
        var (server, status, _) = _progress.Servers.Single(s => s.Server.Id == voter);
        var host = server.Host.Contains(':', StringComparison.Ordinal) ? $"[{server.Host}]" : server.Host;
        var port = hasClientPort ? $";{MigrationProgress.AddressOf(server, status!).Port}" : string.Empty;
        return $"server.{status!.SourceId}={host}:{server.SiloPort}:{server.GatewayPort}:participant{port}";
    }
}
