using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Commands.Tx;
using GrainKeeper.Console.DataDirectory;
using GrainKeeper.Console.Live;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Storage;
using GrainKeeper.Storage.ZooKeeper;

namespace GrainKeeper.Console.Migration;

/// <summary>
/// The command that migrates back to ZooKeeper. While the servers run, it gives all clients session passwords that
/// ZooKeeper accepts. After the servers have stopped, it writes the data files for ZooKeeper's servers.
/// </summary>
internal static class MigrateBackCommand
{
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(100);

    /// <summary>A session timeout above any server's maximum, so that the session gets the longest possible timeout.</summary>
    private static readonly TimeSpan _maxSessionTimeout = TimeSpan.FromDays(1);

    internal static Command Make(CommandContext context)
    {
        var from = new Option<string?>("--from") { Description = "The dataDir (dataLogDir if set) of a stopped server" };
        var to = new Option<string?>("--to") { Description = "ZooKeeper's dataDir, in which the files are written" };
        var undo = new Option<bool>("--undo") { Description = "Cancel the return: give the clients this ensemble's session passwords again, and refuse ZooKeeper's passwords after the longest session timeout" };
        var output = OutputFormat.Make("text");
        var command = new Command(
            "back", "Go back to ZooKeeper with all sessions. Without options, prepares the clients of the running servers. With --from and --to, writes ZooKeeper's files from the data of a stopped server") { from, to, undo, output };
        command.SetAction(async (parsed, token) =>
        {
            var isJson = OutputFormat.IsJson(parsed, output);
            return (parsed.GetValue(from), parsed.GetValue(to), parsed.GetValue(undo)) switch
            {
                (null, null, var isUndone) => await PrepareAsync(context, parsed, isUndone, isJson, token),
                ({ } source, { } target, false) => await ExportAsync(context, source, target, isJson),
                _ => throw new UsageException("give --from and --to to write files, --undo to cancel the return, or none of them to prepare the clients"),
            };
        });
        return command;
    }

    /// <summary>Returns why the list does not prove that all transactions have finished, or null.</summary>
    internal static string? FindObstacle(TransactionList list) =>
        list.Transactions.FirstOrDefault(t => !t.IsFinished) is { Id: var unfinished } ? $"{unfinished} is in progress. Stop the programs that use them, and wait until 'gk tx list' is empty"
        : list.Problems.FirstOrDefault() is { Key: var server, Value: { } reason } ? $"server {server} did not list them ({reason}). Repeat the command when 'gk tx list' succeeds"
        : list.Leaderless is [{ Tree: var tree }, ..] ? $"those of tree '{tree}' are unknown while it has no leader. Repeat the command when 'gk tx list' succeeds"
        : null;

    /// <summary>Whether every session has a connection. Only a serving leader knows all sessions.</summary>
    internal static bool AreAllConnected(IReadOnlyList<ServerStatus> servers) =>
        servers.Any(s => s is { Role: ServerRole.Leading, Phase: ServerPhase.Broadcast }) && servers.Max(s => s.Sessions) <= servers.Sum(s => s.Connections);

    /// <summary>Whether a server may serve clients without a change. A server that is not serving receives the change before it serves again.</summary>
    /// <param name="server">Null if the server has not answered.</param>
    /// <param name="changed">The zxid of the change.</param>
    /// <param name="needsAnswer">False to assume that a server that does not answer has stopped.</param>
    internal static bool MayLack(ServerStatus? server, long changed, bool needsAnswer) =>
        server is null ? needsAnswer : server.Phase == ServerPhase.Broadcast && server.LastCommitted < changed;

    private static async Task<int> PrepareAsync(CommandContext context, ParseResult parsed, bool isUndone, bool isJson, CancellationToken token)
    {
        if (context.Tree(parsed) != TreeName.Root)
        {
            throw new UsageException("ZooKeeper's clients use the tree 'root': omit --tree");
        }

        if (!isUndone)
        {
            await using var servers = MigrationProgress.Connect(context, parsed);
            if ((await MigrationProgress.ReadAsync(servers, token)).Servers.FirstOrDefault(s => s.Status is null) is { Server: { } missing, Reason: var reason })
            {
                throw new IOException($"nothing was changed: server {missing.Id} may not know ZooKeeper's passwords, and would end the sessions of clients that have them. Start it with this version first ({reason})");
            }

            await using var transactions = TxCommand.Client(context, parsed);
            if (FindObstacle(await transactions.ListAsync(cancellationToken: token)) is { } obstacle)
            {
                throw new IOException($"nothing was changed: ZooKeeper cannot finish transactions, and {obstacle}");
            }
        }

        await context.WithClientAsync(
            parsed,
            async client =>
            {
                if (!isUndone && await FindUnfinishedAsync(context, parsed, token) is { } open)
                {
                    throw new IOException($"nothing was changed: programs cannot finish transactions over their databases at ZooKeeper, and {open} is in progress. Stop them, and wait until 'gk tx list' is empty");
                }

                // If the command is repeated, it only waits, because each change disconnects all clients.
                if (isUndone || ZooKeeperPasswords.Parse((await client.GetDataAsync(ZooKeeperPasswords.Path, cancellationToken: token)).Data.Span) != ZooKeeperPasswordUse.Issued)
                {
                    // A client that gets a new password may connect to any server next, so all servers must accept both passwords first.
                    await ChangeAsync(context, parsed, client, ZooKeeperPasswordUse.Accepted, needsAllServers: !isUndone, token);
                    await ChangeAsync(context, parsed, client, isUndone ? ZooKeeperPasswordUse.Replaced : ZooKeeperPasswordUse.Issued, needsAllServers: !isUndone, token);
                }

                if (isUndone)
                {
                    // Disconnected clients keep ZooKeeper's passwords until they reconnect or their sessions expire.
                    await context.Terminal.Error.WriteLineAsync(string.Create(CultureInfo.InvariantCulture, $"gk: waiting {client.SessionTimeout.TotalSeconds:0} s, the longest session timeout, until ZooKeeper's passwords can be refused"));
                    await Task.Delay(client.SessionTimeout, token);
                    await ChangeAsync(context, parsed, client, ZooKeeperPasswordUse.Refused, needsAllServers: false, token);
                }
                else
                {
                    await WaitForClientsAsync(context, parsed, client.SessionTimeout, token);
                }

                return ExitCode.Ok;
            },
            token,
            options => options with { Tree = TreeName.Root, Servers = options.Servers with { Chroot = string.Empty }, SessionTimeout = _maxSessionTimeout });
        if (isJson)
        {
            context.Terminal.Json(new { sessionsContinueAtZooKeeper = !isUndone });
        }
        else
        {
            context.Terminal.Line(isUndone
                ? "The clients have passwords of this ensemble again."
                : "The clients' sessions can continue at ZooKeeper. Next, stop all servers, run 'gk migrate back --from DATADIR --to DIR' for each of them. If a majority of the voting servers succeeds, use the result with the highest zxid.");
        }

        return ExitCode.Ok;
    }

    /// <summary>
    /// Waits until every session has reconnected and so has received its new password. ZooKeeper would end a session with the old password. A session whose client does not reconnect expires
    /// within the longest timeout. The wait therefore lasts at most twice that time: all remaining sessions then have the new password, even if newer sessions are disconnected.
    /// </summary>
    private static async Task WaitForClientsAsync(CommandContext context, ParseResult parsed, TimeSpan timeout, CancellationToken token)
    {
        var begun = Stopwatch.GetTimestamp();
        while (Stopwatch.GetElapsedTime(begun) < 2 * timeout)
        {
            var servers = (await EnsembleStatusPoller.ReadAsync(context, parsed, allTrees: false, token)).Servers.Select(s => s.Status).OfType<ServerStatus>().ToList();
            if (AreAllConnected(servers))
            {
                return;
            }

            await Task.Delay(_pause, token);
        }
    }

    private static async Task ChangeAsync(CommandContext context, ParseResult parsed, GrainKeeperClient client, ZooKeeperPasswordUse use, bool needsAllServers, CancellationToken token)
    {
        await context.LimitAsync(parsed, async limited =>
        {
            long changed;
            try
            {
                changed = (await client.SetDataAsync(ZooKeeperPasswords.Path, ZooKeeperPasswords.Format(use), cancellationToken: limited)).Mzxid;
            }
            catch (NoAuthException)
            {
                throw new UnauthorizedAccessException("only the administrator may change the passwords of sessions: put digest:USER:PASSWORD into the variable GK_AUTH");
            }

            while ((await EnsembleStatusPoller.ReadAsync(context, parsed, allTrees: false, limited)).Servers.Any(s => MayLack(s.Status, changed, needsAllServers)))
            {
                await Task.Delay(_pause, limited);
            }
        }, token);
    }

    private static async Task<int> ExportAsync(CommandContext context, string from, string to, bool isJson)
    {
        ZooKeeperExportReport report;
        try
        {
            report = await ZooKeeperExport.RunAsync(ReplicaDirectory.Find(from, TreeName.Root), to);
        }
        catch (Exception e) when (e is ExportException or StorageException)
        {
            throw new IOException(e.Message, e);
        }

        if (isJson)
        {
            context.Terminal.Json(new
            {
                zxid = OutputFormat.Zxid(report.Last.Value), epoch = report.Epoch.Value, nodes = report.Nodes, sessions = report.Sessions, ephemerals = report.Ephemerals, warnings = report.Warnings,
            });
        }
        else
        {
            context.Terminal.Line($"{report.Nodes} nodes, {report.Ephemerals} of them ephemeral, and {report.Sessions} sessions up to zxid 0x{report.Last.Value:x} in {Path.Combine(to, "version-2")}. If a majority of the servers succeeds and none has a higher zxid, copy this directory to every ZooKeeper server before the first of them starts.");
        }

        foreach (var warning in report.Warnings)
        {
            await context.Terminal.Error.WriteLineAsync($"gk: {warning}");
        }

        return ExitCode.Ok;
    }

    private static async Task<string?> FindUnfinishedAsync(
        CommandContext context, ParseResult parsed, CancellationToken token) =>
        await EnlistedTransactionReader.ListAllAsync(context, parsed, limit: 1, includesFinished: false, token) switch
        {
            { Transactions: [var open, ..] } => open.Id,
            { IsRead: true } => null,
            _ => throw new IOException("nothing was changed: transactions may be in progress. Check 'gk tx list'"),
        };
}
