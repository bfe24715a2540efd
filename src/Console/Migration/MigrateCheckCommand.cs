using System.CommandLine;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;

namespace GrainKeeper.Console.Migration;

/// <summary>Checks whether this ensemble can replace a running ZooKeeper ensemble, and what its operator has to prepare. Changes nothing.</summary>
internal static class MigrateCheckCommand
{
    private static readonly Version _oldest = new(3, 5);
    private static readonly Version _newest = new(3, 9);

    internal static Command Make(CommandContext context)
    {
        var servers = MigrationSource.ServersArgument();
        var auth = MigrationSource.AuthOption();
        var quick = new Option<bool>("--quick") { Description = "Do not read the nodes of ZooKeeper" };
        var all = new Option<bool>("--all") { Description = $"Read all nodes of ZooKeeper, not only a sample of {TreeSurvey.SampleSize}" };
        var output = OutputFormat.Make("text");
        var command = new Command("check", "Check whether a running ZooKeeper can be replaced, and print what to prepare. Changes nothing. Exits with 1 if there is a problem, not for warnings") { servers, auth, quick, all, output };
        command.SetAction(async (parsed, token) =>
        {
            var report = new CheckReport();
            var source = MigrationSource.Parse(parsed.GetValue(servers)!, parsed.GetValue(auth));
            var members = Array.Empty<ZooKeeperMember>() as IReadOnlyList<ZooKeeperMember>;
            var timeout = 0;
            try
            {
                await using var connection = await source.ConnectAsync(token);
                members = await ZooKeeperMembers.ReadAsync(connection, token);
                timeout = await source.ReadMaxTimeoutAsync(token);
                await CheckAsync(context, source, connection, members, report, parsed.GetValue(quick) ? 0 : parsed.GetValue(all) ? long.MaxValue : TreeSurvey.SampleSize, token);
            }
            catch (IOException e)
            {
                report.Problem(e.Message);
            }

            var addresses = AddressesOf(source, members, report);
            var ours = await CheckClientsAsync(context, parsed, addresses, timeout, report, token);
            if (timeout > 0)
            {
                await new SourceSettings(source).CompareAsync(ours, report, token);
            }

            report.Print(context.Terminal, OutputFormat.IsJson(parsed, output));
            return report.HasProblems ? ExitCode.Failed : ExitCode.Ok;
        });
        return command;
    }

    private static async Task CheckAsync(
        CommandContext context, MigrationSource source, ZooKeeperConnection connection, IReadOnlyList<ZooKeeperMember> members, CheckReport report, long maxNodes, CancellationToken token)
    {
        var support = await MigrationSource.TestReconfigAsync(connection, token);
        if (support == ReconfigSupport.Standalone || members.Count == 0)
        {
            report.Problem("this is a standalone server, which others cannot follow: add a second server to it, or use 'grainkeeper import'");
            return;
        }

        await CheckVersionsAsync(source, members, report, token);
        var (leader, problem) = await MigrationSource.FindLeaderAsync(members, token);
        if (leader is null)
        {
            // These ports are often closed to an administrator's machine.
            report.Warning(problem!);
        }
        else if (problem is not null)
        {
            report.Warning($"{problem}: give these settings to 'gk migrate follow'");
        }
        else
        {
            report.Good($"server {leader.Id} leads, and accepts observers at {leader.QuorumAddresses[0]}");
        }

        CheckReconfig(support, report);
        if (members.Any(m => m.Client is not null))
        {
            report.Warning("ZooKeeper's server lines have client ports, and Curator replaces its connect string with them: build its clients with ensembleTracker(false)");
        }

        if (maxNodes > 0)
        {
            // The first session sends no pings, and may have expired while closed ports were probed.
            await using var reading = await source.ConnectAsync(token);
            var survey = await ConsoleProgressBar.ShowAsync(context.Terminal, "check of the nodes", bar => TreeSurvey.RunAsync(reading, maxNodes, bar.Report, token));
            report.Good(string.Create(CultureInfo.InvariantCulture, $"{survey.Nodes} nodes with {survey.Bytes} bytes, {survey.Ephemerals} of them ephemeral")
                + (survey.IsSample ? ": a random sample; --all checks every node" : string.Empty));
            report.Add(survey.Problems(), survey.Warnings());
        }
    }

    private static async Task CheckVersionsAsync(MigrationSource source, IReadOnlyList<ZooKeeperMember> members, CheckReport report, CancellationToken token)
    {
        var versions = new SortedSet<string>(StringComparer.Ordinal);
        foreach (var server in members.Select(m => m.Client).OfType<ServerEndpoint>().Union(source.Servers))
        {
            try
            {
                var answer = await ZooKeeperConnection.AskWordAsync(server, "srvr", token);
                const string Title = "Zookeeper version: ";
                versions.Add(answer.StartsWith(Title, StringComparison.Ordinal) ? answer[Title.Length..].Split('-', ',', '\n')[0] : "unknown");
            }
            catch (IOException e)
            {
                report.Warning($"server {server} does not answer: {e.Message}");
            }
        }

        foreach (var version in versions)
        {
            if (!Version.TryParse(version, out var number))
            {
                report.Warning("a server does not report its version: allow the command srvr (4lw.commands.whitelist)");
            }
            else if (number < _oldest)
            {
                report.Problem($"version {version} cannot be followed, only {_oldest} to {_newest}: upgrade ZooKeeper first, or use 'grainkeeper import'");
            }
            else if (new Version(number.Major, number.Minor) > _newest)
            {
                report.Warning($"version {version} has not been tested, only {_oldest} to {_newest}");
            }
        }

        report.Good($"ZooKeeper {string.Join(", ", versions)} with {members.Count} servers");
    }

    private static void CheckReconfig(ReconfigSupport support, CheckReport report)
    {
        switch (support)
        {
            case ReconfigSupport.Allowed:
                report.Good("the administrator may replace the servers by reconfig");
                break;
            case ReconfigSupport.Disabled:
                report.Warning("reconfigEnabled is not set: set it to true and restart ZooKeeper's servers one by one; otherwise all of them must be stopped for the switch");
                break;
            default:
                report.Warning("the credentials may not change ZooKeeper's server list, which the switch needs: put digest:super:PASSWORD of its superDigest into the variable GK_SOURCE_AUTH");
                break;
        }
    }

    /// <summary>
    /// Returns the client addresses of ZooKeeper's servers. If the user has not named all servers, adds the addresses
    /// from ZooKeeper's server list. That list has them only if the server lines include them.
    /// </summary>
    private static IReadOnlyList<ServerEndpoint> AddressesOf(MigrationSource source, IReadOnlyList<ZooKeeperMember> members, CheckReport report)
    {
        if (source.Servers.Count >= members.Count)
        {
            return source.Servers;
        }

        var known = source.Servers.Union(members.Select(m => m.Client).OfType<ServerEndpoint>()).ToList();
        if (known.Count < members.Count)
        {
            report.Warning($"only {known.Count} client addresses of ZooKeeper's {members.Count} servers are known: name all of them, also for 'gk migrate follow'");
        }

        return known;
    }

    /// <summary>Checks the new servers, and prints the connect string that clients need before the switch.</summary>
    /// <returns>The settings of the servers that report them.</returns>
    private static async Task<List<IReadOnlyDictionary<string, string>>> CheckClientsAsync(
        CommandContext context,
        ParseResult parsed,
        IReadOnlyList<ServerEndpoint> source,
        int timeout,
        CheckReport report,
        CancellationToken token)
    {
        var settings = new List<IReadOnlyDictionary<string, string>>();
        MigrationProgress progress;
        try
        {
            await using var client = MigrationProgress.Connect(context, parsed);
            progress = await MigrationProgress.ReadAsync(client, token);
        }
        catch (Exception e) when (e is ConnectionLossException or IOException)
        {
            report.Warning($"the new servers cannot be checked: {e.Message}. Start them, and put their addresses into the variable GK_SERVER and their administrator into GK_AUTH");
            return settings;
        }

        var addresses = source.ToList();
        foreach (var (server, status, reason) in progress.Servers)
        {
            var port = status?.ClientPort ?? server.ClientPort;
            if (port > 0)
            {
                addresses.Add(new ServerEndpoint(server.Host, port));
                var credentials = context.Credentials(parsed) is [var first, ..] ? first : null;
                if (status is not null
                    && await SourceSettings.ReadOursAsync(addresses[^1], credentials, token) is { } own)
                {
                    settings.Add(own);
                }
            }

            if (status is null || port == 0)
            {
                report.Warning($"new server {server.Id} {(status is null ? $"does not run: {reason}" : "has no clientPort, which the migration needs even if clients use the secureClientPort")}");
            }
            else if (status.MaxSessionTimeout < timeout)
            {
                report.Warning(string.Create(CultureInfo.InvariantCulture, $"new server {server.Id} shortens session timeouts to {status.MaxSessionTimeout} ms: set maxSessionTimeout={timeout} as in ZooKeeper"));
            }
        }

        if (progress.Servers.Count(s => !s.Server.Observer) == 1)
        {
            report.Warning("ZooKeeper's reconfig usually demands two voting servers, and the new ensemble has one: start more; otherwise all of ZooKeeper's servers must be stopped for the switch");
        }

        // A client whose connect string lacks some of the new servers might reach no server after the switch.
        report.ConnectString = addresses.Count == source.Count + progress.Servers.Count ? string.Join(',', addresses) : null;
        return settings;
    }
}

/// <summary>The results of a check.</summary>
internal sealed class CheckReport
{
    private readonly List<(string Result, string Text)> _lines = [];

    /// <summary>Whether something prevents the migration.</summary>
    internal bool HasProblems => _lines.Exists(l => l.Result == "problem");

    /// <summary>The connect string that clients need; null if the new servers are unknown.</summary>
    internal string? ConnectString { get; set; }

    internal void Good(string text) => _lines.Add(("ok", text));

    internal void Note(string text) => _lines.Add(("note", text));

    internal void Warning(string text) => _lines.Add(("warning", text));

    internal void Problem(string text) => _lines.Add(("problem", text));

    internal void Add(IEnumerable<string> problems, IEnumerable<string> warnings)
    {
        _lines.AddRange(problems.Select(p => ("problem", p)));
        _lines.AddRange(warnings.Select(w => ("warning", w)));
    }

    internal void Print(Terminal terminal, bool isJson)
    {
        if (isJson)
        {
            terminal.Json(new { results = _lines.Select(l => new { result = l.Result, text = l.Text }), connectString = ConnectString });
            return;
        }

        foreach (var (result, text) in _lines)
        {
            terminal.Line($"{result,-8} {text}");
        }

        if (ConnectString is not null)
        {
            terminal.Line($"After 'gk migrate follow' and before the switch, give all clients this connect string: {ConnectString}");
        }
    }
}
