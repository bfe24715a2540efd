using System.CommandLine;
using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Status;
using GrainKeeper.Common.Standby;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Standby;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Console.Administration;

/// <summary>Commands that show and change the ensemble's server list: config, reconfig.</summary>
internal static class ReconfigCommands
{
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(500);

    internal static IEnumerable<Command> All(CommandContext context) => [Config(context), Reconfig(context)];

    private static Command Config(CommandContext context)
    {
        var stat = new Option<bool>("--stat", "-s") { Description = "Also print the stat of the node that stores the list" };
        var clients = new Option<bool>("--connect-string", "-c") { Description = "Print the connect string for ZooKeeper's clients" };
        var output = OutputFormat.Make();
        var command = new Command("config", "Print the ensemble's server list and the zxid that activated it") { stat, clients, output };
        command.SetAction((parsed, token) => context.OperateAsync(
            parsed,
            async (client, limited) =>
            {
                var found = await client.GetConfigurationAsync(limited);
                var json = OutputFormat.IsJson(parsed, output);
                var settings = await client.ReadSettingsAsync(limited);
                if (settings.GetValueOrDefault("reconfigured") == "true")
                {
                    await context.Terminal.Error.WriteLineAsync(
                        "gk: this list is stored in ensemble.dynamic, which overrides the configured server lines");
                }

                if (parsed.GetValue(clients))
                {
                    var addresses = string.Join(',', Read(found).Servers.Where(s => s.ClientPort is not null).Select(s => $"{AddressOf(s)}:{s.ClientPort}"));
                    if (addresses.Length == 0 && settings.GetValueOrDefault("clientPort") is { } port and not "-1")
                    {
                        var serving = Read(found).Servers.Where(s => s.Role != MemberRole.Witness);
                        addresses = string.Join(',', serving.Select(s => $"{s.Host}:{port}").Distinct());
                        await context.Terminal.Error.WriteLineAsync(
                            "gk: the list has no client ports, so this assumes the same clientPort on all servers");
                    }

                    if (json)
                    {
                        context.Terminal.Json(new { connectString = addresses });
                    }
                    else
                    {
                        context.Terminal.Line(addresses);
                    }

                    return;
                }

                Show(context, found, json, withStat: parsed.GetValue(stat));
            },
            token,
            context.InRootTree(parsed)));
        return command;
    }

    private static Command Reconfig(CommandContext context)
    {
        var add = new Option<string[]>("--add", "-add") { Description = "Add a server or change its role: server.4=host:siloPort:gatewayPort:participant;clientPort, or :witness without a client port" };
        var remove = new Option<string[]>("--remove", "-remove") { Description = "Remove a server by its number" };
        var members = new Option<string?>("--members", "-members") { Description = "The complete new list, separated by commas" };
        var file = new Option<string?>("--file", "-file") { Description = "Read the complete new list from the server lines of a file" };
        var version = new Option<string?>("--version-is", "-v") { Description = "Change the list only if it has this version, which 'gk config' prints in its last line" };
        var yes = Confirmation.Option();
        var output = OutputFormat.Make();
        var command = new Command("reconfig", "Add and remove servers while the ensemble runs, and wait until new servers serve. Retries while too few of the new servers run; requires the administrator's credentials") { add, remove, members, file, version, yes, output };
        command.SetAction(async (parsed, token) =>
        {
            if (parsed.GetValue(members) is not null && parsed.GetValue(file) is not null)
            {
                throw new UsageException("--members and --file both specify the complete list: omit one of them");
            }

            var list = parsed.GetValue(members)
                ?? (parsed.GetValue(file) is { } name ? LimitedFile.ReadText(name, maxBytes: 1024 * 1024) : null);
            var reconfigArguments = new ReconfigArguments(
                ServerListChange.Parse(parsed.GetValue(add) ?? [], parsed.GetValue(remove) ?? [], list), VersionOf(parsed.GetValue(version)), parsed.GetValue(yes), OutputFormat.IsJson(parsed, output));
            await using var detached = await StandbyConnection.OpenDetachedAsync(context, parsed, token);
            if (detached is not null)
            {
                return await ChangeDetachedAsync(context.Terminal, detached, reconfigArguments, token);
            }

            return await context.WithClientAsync(parsed, client => ChangeAsync(context, parsed, client, reconfigArguments, token), token, context.InRootTree(parsed));
        });
        return command;
    }

    private static async Task<int> ChangeAsync(CommandContext context, ParseResult parsed, GrainKeeperClient client, ReconfigArguments reconfigArguments, CancellationToken token)
    {
        NodeData? present = null;
        await context.LimitAsync(parsed, async limited => present = await client.GetConfigurationAsync(limited), token);
        var before = Read(present!);
        reconfigArguments.Change.CheckClientPorts(before);
        var isSure = reconfigArguments.IsSure
            || (context.Terminal.Ask is null && reconfigArguments.Change.RemovesSpareVoter(before));
        if (reconfigArguments.Change.GetRemovedServers(before) is { Count: > 0 } lost
            && !await Confirmation.AskAsync(
                context.Terminal,
                isSure,
                $"this removes {NamesOf(lost)} from the ensemble of {before.Servers.Count}",
                token))
        {
            return ExitCode.Failed;
        }

        NodeData? changed = null;
        await context.LimitAsync(parsed, async limited => changed = await SendAsync(context.Terminal, client, reconfigArguments, limited), token);
        Show(context, changed!, reconfigArguments.IsJson, withStat: false);
        await ServerReadiness.WaitAsync(context, parsed, reconfigArguments.Change.GetAddedServers(before), token);
        return ExitCode.Ok;
    }

    /// <summary>A detached standby opens no sessions, so the change is a request to its leader.</summary>
    private static async Task<int> ChangeDetachedAsync(
        Terminal terminal, StandbyConnection ensemble, ReconfigArguments arguments, CancellationToken token)
    {
        if (arguments.Version != -1 || arguments.IsJson)
        {
            throw new UsageException("a detached standby does not show its list: omit --version-is and -o json");
        }

        var change = arguments.Change;
        if ((change.Leaving.Count > 0 || change.Members is not null)
            && !await Confirmation.AskAsync(terminal, arguments.IsSure, "this can remove servers", token))
        {
            return ExitCode.Failed;
        }

        var request = new StandbyRequest
        {
            Action = StandbyAction.Reconfigure,
            Joining = Encoding.UTF8.GetBytes(change.JoiningText ?? string.Empty),
            Leaving = Encoding.UTF8.GetBytes(change.LeavingText ?? string.Empty),
            Members = Encoding.UTF8.GetBytes(change.MembersText ?? string.Empty),
        };
        await ensemble.SendToLeaderAsync(request, token);
        terminal.Line("the detached standby has the new server list");
        return ExitCode.Ok;
    }

    /// <summary>Sends the change, and retries while the ensemble cannot apply it yet: new servers may still be starting.</summary>
    private static async Task<NodeData> SendAsync(Terminal terminal, GrainKeeperClient client, ReconfigArguments reconfigArguments, CancellationToken token)
    {
        for (var isReported = false; ; isReported = true)
        {
            try
            {
                return await client.ReconfigureAsync(reconfigArguments.Change.JoiningText, reconfigArguments.Change.LeavingText, reconfigArguments.Change.MembersText, reconfigArguments.Version, token);
            }
            catch (GrainKeeperException e) when (e.Code is ErrorCode.NewConfigNoQuorum or ErrorCode.ReconfigInProgress)
            {
                if (!isReported)
                {
                    await terminal.Error.WriteLineAsync($"gk: {e.Message}; retrying");
                    await terminal.Error.WriteLineAsync(
                        "gk: if another tree or the standby is not ready, the log of root's leader names it");
                }

                await Task.Delay(_pause, token);
            }
            catch (UnimplementedException)
            {
                throw new UnimplementedException(
                    "reconfig: this change is not possible; the log of root's leader names the obstacle. With trees "
                    + "other than root or with a standby, add or remove one voter at a time. With other trees, also "
                    + "keep three voters: add the new server before you remove the old one. A pair has no groups, "
                    + "weights or witness. The list of a standalone server cannot be changed");
            }
            catch (BadVersionException)
            {
                throw new BadVersionException("reconfig: the server list has changed and has another version: 'gk config' prints it");
            }
            catch (BadArgumentsException)
            {
                throw new BadArgumentsException("reconfig: the new list is invalid: it needs at least two participants, remaining servers must keep their hosts and ports, and no port of a host may be used twice. A witness must have been started as one, and needs two participants beside it");
            }
        }
    }

    private static void Show(CommandContext context, NodeData found, bool json, bool withStat)
    {
        if (!json)
        {
            context.Terminal.Text(Encoding.UTF8.GetString(found.Data.Span));
            if (withStat)
            {
                context.Terminal.Lines(ReadCommands.Describe(found.Stat));
            }

            return;
        }

        var list = Read(found);
        context.Terminal.Json(new
        {
            version = OutputFormat.Zxid(list.Version.Value),
            servers = list.Servers.Select(s => new
            {
                id = s.Id.Value, host = s.Host, siloPort = s.SiloPort, gatewayPort = s.GatewayPort, observer = s.Role == MemberRole.Observer, witness = s.Role == MemberRole.Witness, clientAddress = s.ClientAddress, clientPort = s.ClientPort, weight = s.Weight, group = s.Group,
            }),
            stat = withStat ? OutputFormat.Object(found.Stat) : null,
        });
    }

    private static MembershipList Read(NodeData found)
    {
        try
        {
            return MembershipListFormat.Parse(Encoding.UTF8.GetString(found.Data.Span));
        }
        catch (FormatException e)
        {
            throw new IOException($"the ensemble's server list cannot be read: {e.Message}", e);
        }
    }

    private static string AddressOf(ServerEntry server) => server.ClientAddress is { } address and not ("0.0.0.0" or "::") ? address : server.Host;

    private static string NamesOf(IReadOnlyList<ServerId> servers) => $"{(servers.Count == 1 ? "server" : "servers")} {string.Join(", ", servers)}";

    private static long VersionOf(string? text) => text switch
    {
        null or "-1" => -1,
        _ when long.TryParse(text.StartsWith("0x", StringComparison.OrdinalIgnoreCase) ? text.AsSpan(2) : text, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var version) => version,
        _ => throw new UsageException($"--version-is {text}: copy the version from the last line of 'gk config'"),
    };

    private sealed record ReconfigArguments(ServerListChange Change, long Version, bool IsSure, bool IsJson);
}

/// <summary>A change of the ensemble's servers in the format of ZooKeeper's shell: either servers to add and remove, or a complete list.</summary>
/// <param name="Joining">Servers that are added or get a new role.</param>
/// <param name="Leaving">Servers to remove.</param>
/// <param name="Members">The complete new list; null for an incremental change.</param>
internal sealed record ServerListChange(IReadOnlyList<ServerEntry> Joining, IReadOnlyList<ServerId> Leaving, MembershipList? Members)
{
    /// <summary>Parses the arguments of a command line.</summary>
    /// <param name="add">Servers to add; the prefix <c>server.</c> of a number is optional.</param>
    /// <param name="remove">Numbers of servers to remove.</param>
    /// <param name="members">The complete list, separated by commas or line feeds; null for an incremental change.</param>
    /// <exception cref="UsageException">The arguments are empty, contradictory, or contain an invalid server.</exception>
    internal static ServerListChange Parse(IEnumerable<string> add, IEnumerable<string> remove, string? members)
    {
        try
        {
            var joining = Parts(add).Select(ParseServer).ToList();
            var leaving = Parts(remove).Select(ParseId).ToList();
            return (joining.Count + leaving.Count, members) switch
            {
                (0, null) => throw new UsageException("no servers are given: use --add, --remove, or --members or --file for the complete list"),
                (> 0, not null) => throw new UsageException("--members and --file specify the complete list: omit --add and --remove"),
                (_, null) => new ServerListChange(joining, leaving, null),
                _ => new ServerListChange([], [], MembershipListFormat.Parse(string.Join('\n', Lines(members).Select(WithKey)))),
            };
        }
        catch (FormatException e)
        {
            throw new UsageException($"{e.Message}. The format of a server is server.4=host:siloPort:gatewayPort:participant;clientPort");
        }
    }

    /// <summary>Throws if a joining server lacks a client port, although all present servers have one.</summary>
    internal void CheckClientPorts(MembershipList present)
    {
        if (!present.Servers.Any(LacksPort) && Joining.FirstOrDefault(LacksPort) is { } server)
        {
            throw new UsageException($"server.{server.Id} has no client port, unlike the present servers: "
                + "append ;clientPort, or replace the whole list with --members");
        }

        static bool LacksPort(ServerEntry entry) => entry is { ClientPort: null, Role: not MemberRole.Witness };
    }

    /// <summary>Returns the servers that the change removes from the ensemble.</summary>
    internal IReadOnlyList<ServerId> GetRemovedServers(MembershipList present) =>
        [.. present.Servers.Select(s => s.Id).Where(id => Members is null ? Leaving.Contains(id) && Joining.All(j => j.Id != id) : Members.Find(id) is null)];

    /// <summary>
    /// Whether the change only removes one of an even number of equal voters, as the last step of a replacement does.
    /// The ensemble then survives as many failures as before.
    /// </summary>
    internal bool RemovesSpareVoter(MembershipList present)
    {
        var voters = present.Servers.Where(s => s.Role != MemberRole.Observer).ToList();
        return Members is null && Joining.Count == 0 && Leaving.Count == 1 && voters.Exists(v => Leaving.Contains(v.Id))
            && voters.Count >= 4 && voters.Count % 2 == 0
            && voters.TrueForAll(v => v is { Role: MemberRole.Participant, Weight: 1, Group: null });
    }

    /// <summary>Returns the servers that the change adds to the ensemble.</summary>
    internal IReadOnlyList<ServerId> GetAddedServers(MembershipList present) => [.. (Members?.Servers ?? Joining).Select(s => s.Id).Where(id => present.Find(id) is null)];

    /// <summary>The joining servers in the request's format; null when no server joins.</summary>
    internal string? JoiningText => Joining.Count == 0 ? null : string.Join(',', Joining.Select(s => $"server.{s.Id}={s}"));

    /// <summary>The leaving servers in the request's format; null when no server leaves.</summary>
    internal string? LeavingText => Leaving.Count == 0 ? null : string.Join(',', Leaving);

    /// <summary>The complete list in the request's format; null for an incremental change.</summary>
    internal string? MembersText => Members is null ? null : MembershipListFormat.Format(Members.Servers).Replace('\n', ',');

    private static IEnumerable<string> Parts(IEnumerable<string> texts) => texts.SelectMany(t => t.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries));

    /// <summary>Returns the lines of a file that define a server, group or weight. Other lines are skipped, so a complete configuration file is accepted.</summary>
    private static IEnumerable<string> Lines(string text) => text
        .Split(['\n', ','], StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries)
        .Where(l => IsNumbered(l) || l.StartsWith("server.", StringComparison.Ordinal) || l.StartsWith("group.", StringComparison.Ordinal) || l.StartsWith("weight.", StringComparison.Ordinal) || l.StartsWith("witness=", StringComparison.Ordinal));

    private static string WithKey(string line) => IsNumbered(line) ? "server." + line : line;

    /// <summary>Whether the line has the short form <c>4=host:…</c> from ZooKeeper's help.</summary>
    private static bool IsNumbered(string line) => line.IndexOf('=', StringComparison.Ordinal) is > 0 and var equals && !line.AsSpan(0, equals).ContainsAnyExceptInRange('0', '9');

    private static ServerEntry ParseServer(string text)
    {
        text = WithKey(text);
        var equals = text.IndexOf('=', StringComparison.Ordinal);
        return MembershipListFormat.ParseServer(
            equals < 0 ? text : text[..equals].TrimEnd(), equals < 0 ? string.Empty : text[(equals + 1)..]);
    }

    private static ServerId ParseId(string text) => ServerId.TryParse(text, out var id) ? id : throw new FormatException($"'{text}' is not a server number from 0 to {ServerId.Max.ToString(CultureInfo.InvariantCulture)}");
}

/// <summary>Waits until servers are ready, and reports their progress.</summary>
internal static class ServerReadiness
{
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(500);

    /// <summary>Waits until the servers serve the root tree, or until the timeout. A timeout is not an error, because the change of the list is already committed.</summary>
    internal static async Task WaitAsync(CommandContext context, ParseResult parsed, IReadOnlyList<ServerId> servers, CancellationToken token)
    {
        var reported = servers.ToDictionary(s => s, _ => string.Empty);
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(context.TimeoutOf(parsed));
        try
        {
            while (reported.Values.Any(t => t != Serves))
            {
                var report = await ReadStatusAsync(context, parsed, limit.Token);
                foreach (var server in servers)
                {
                    var state = Describe(report?.Servers.FirstOrDefault(s => s.Server.Id == server.Value));
                    if (state != reported[server])
                    {
                        reported[server] = state;
                        await context.Terminal.Error.WriteLineAsync($"gk: server {server} {state}");
                    }
                }

                await Task.Delay(reported.Values.Any(t => t != Serves) ? _pause : TimeSpan.Zero, limit.Token);
            }
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            await context.Terminal.Error.WriteLineAsync("gk: the new server list is active, but not all new servers serve yet: check 'gk status' and the logs of these servers");
        }
    }

    private const string Serves = "serves";

    private static async Task<EnsembleReport?> ReadStatusAsync(CommandContext context, ParseResult parsed, CancellationToken token)
    {
        try
        {
            return await EnsembleStatusReader.ReadAsync(context.ClientOptions(parsed) with { Tree = Contracts.TreeName.Root }, cancellationToken: token);
        }
        catch (ConnectionLossException)
        {
            // The removed server may be the one that this session was connected to.
            return null;
        }
    }

    private static string Describe(ServerReport? report) => report?.Status switch
    {
        null => "does not answer yet",
        { Role: ServerRole.Stopped } => "is loading its data",
        { Phase: ServerPhase.Broadcast } => Serves,
        { Role: ServerRole.Looking } => "is looking for the leader",
        _ => "is catching up with the leader",
    };
}
