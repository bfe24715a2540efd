using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Common;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Commands.Dev;

/// <summary>A durable ensemble of several server processes on this machine.</summary>
internal sealed class DevEnsemble(DevOptions options, TextWriter output)
{
    private static readonly TimeSpan LongStart = TimeSpan.FromMinutes(1);
    private readonly DevOutputFilter _filter = new(output, isEnabled: DevLogging.Defaults(options).Length > 0);
    private readonly Lock _lock = new();
    private readonly Stopwatch _watch = Stopwatch.StartNew();
    private string _lastReport = string.Empty;
    private bool _ready;
    private bool _hasShownAddresses;
    private string? _administrator;
    private bool _stopping;

    /// <summary>Runs until cancelled, or until a server fails permanently.</summary>
    /// <returns>The exit code.</returns>
    /// <exception cref="ServerStartException">The ensemble cannot be started.</exception>
    public async Task<int> RunAsync(CancellationToken cancellationToken)
    {
        using var directory = DevDirectory.Open(options);
        _administrator = directory.AdministratorFile;
        DevPortCheck.Check(options);
        output.WriteLine($"Starting {options.Servers} server{(options.Servers == 1 ? string.Empty : "s")}; data in {options.Directory}");
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        var servers = new List<DevServer>();
        for (var n = 1; n <= options.Servers; n++)
        {
            var number = n;
            servers.Add(new DevServer(
                number,
                () => DevServerStartInfo.Create(options, directory, number),
                _filter.WriteLine,
                () => Report(servers)));
        }

        using var slow = new Timer(_ => _filter.EndStart(isHealthy: false), null, LongStart, Timeout.InfiniteTimeSpan);
        var running = servers.Select(s => Task.Run(() => s.RunAsync(stop.Token), CancellationToken.None)).ToList();
        var asked = Task.Delay(Timeout.Infinite, cancellationToken);
        var first = await Task.WhenAny(running.Append(asked));
        lock (_lock)
        {
            _stopping = true;
        }

        _filter.BeginStop();
        output.WriteLine("Stopping all servers.");
        await stop.CancelAsync();
        var codes = await Task.WhenAll(running);
        output.WriteLine("All servers have stopped.");
        return first == asked ? ExitCodes.Stopped : codes.FirstOrDefault(c => c is not null) ?? ExitCodes.Stopped;
    }

    private void ShowCommands(DevServerAddresses[] servers)
    {
        if (Array.Find(servers, s => s.Dashboard.Length > 0) is { } first)
        {
            output.WriteLine($"Dashboard: {first.Dashboard}");
        }

        var gateways = ShellWord.Quote(string.Join(',', servers.Select(s => s.Gateway).Where(g => g.Length > 0)));
        var cluster = servers[0].ClusterId is not "grainkeeper" and var id ? $" --cluster {ShellWord.Quote(id)}" : null;
        var gk = $"{DevOptions.ConsoleCommand} --server {gateways}{cluster}";
        output.WriteLine($"Connect with: {gk} status");
        output.WriteLine($"To omit --server: export GK_SERVER={gateways}");
        output.WriteLine("To create trees as the administrator: "
            + $"GK_AUTH=digest:super:$(cat {ShellWord.Quote(_administrator!)}) {gk} trees create NAME");
    }

    private void Report(List<DevServer> servers)
    {
        lock (_lock)
        {
            if (_stopping)
            {
                return;
            }

            // A suspended leader cannot report that it was replaced.
            var leader = servers.Where(s => s.Status.Leads).MaxBy(s => s.Status.Epoch);
            var down = servers.Where(s => !s.Status.Serves).Select(s => s.Number).ToArray();
            var line = leader is null ? "No server leads."
                : string.Create(CultureInfo.InvariantCulture, $"Server {leader.Number} leads (epoch {leader.Status.Epoch}).");
            if (_ready && down.Length > 0)
            {
                line += $" Not serving: {string.Join(", ", down)}.";
            }

            if (!_ready)
            {
                // Servers that wait for 'gk init' become ready only after that command has used an address.
                if (!_hasShownAddresses && servers.TrueForAll(s => s.Addresses is not null))
                {
                    _hasShownAddresses = true;
                    servers.ForEach(s => output.WriteLine($"  server {s.Number}: {s.Addresses!.Summary}"));
                }

                if (leader is null || !_hasShownAddresses || servers.Exists(s => !s.Status.Serves))
                {
                    return;
                }

                _ready = true;
                _filter.EndStart(isHealthy: true);
                output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"Ready after {_watch.Elapsed.TotalSeconds:0.0} s. {line}"));
                ShowCommands([.. servers.Select(s => s.Addresses!)]);
                _lastReport = line;
                return;
            }

            if (line != _lastReport)
            {
                _lastReport = line;
                output.WriteLine(line);
            }
        }
    }
}

/// <summary>The options of a development ensemble.</summary>
/// <param name="Servers">The number of servers, 1 to <see cref="MaxServers"/>.</param>
/// <param name="Directory">The directory for all data, as a full path.</param>
/// <param name="BasePort">The first port of server 1. Server N uses the ports from this number + 10 × (N − 1).</param>
/// <param name="LogLevel">The servers' minimum log level; null for the one of their configuration.</param>
/// <param name="Settings">Further settings for every server, each <c>key=value</c>.</param>
internal sealed record DevOptions(int Servers, string Directory, int BasePort, LogLevel? LogLevel, IReadOnlyList<string> Settings)
{
    public const int MaxServers = 9;

    public const int DefaultBasePort = 21800;

    public const int PortsPerServer = 10;

    /// <summary>The console's command: the script of a clone, or the installed program.</summary>
    public static string ConsoleCommand => File.Exists("gk") && File.Exists("Orleans.sln") ? "./gk" : "gk";

    public IEnumerable<ServerEntry> Entries => Enumerable.Range(1, Servers).Select(n =>
    {
        var first = BasePort + (PortsPerServer * (n - 1));
        return new ServerEntry(new ServerId(n), "127.0.0.1", first, first + 1, ClientAddress: "127.0.0.1", ClientPort: first + 2);
    });

    /// <summary>The administration port of a server. Servers are numbered from 1.</summary>
    public int AdminPortOf(int server) => BasePort + (PortsPerServer * (server - 1)) + 3;

    public string DashboardOf(int server) => $"http://127.0.0.1:{AdminPortOf(server)}";
}

/// <summary>Checks that the ports of a development ensemble are free before any server process is started.</summary>
internal static class DevPortCheck
{
    /// <exception cref="ServerStartException">Ports are in use; the message lists all of them.</exception>
    public static void Check(DevOptions options, bool needsDashboards = false)
    {
        var taken = new List<string>();
        foreach (var entry in options.Entries)
        {
            foreach (var (port, use) in new[] { (entry.SiloPort, "silo"), (entry.GatewayPort, "gateway"), (entry.ClientPort!.Value, "ZooKeeper") })
            {
                if (!IsFree(port) && !(AdminPortFallback.RequestRelease(port) && IsFree(port)))
                {
                    taken.Add(string.Create(CultureInfo.InvariantCulture, $"{port} ({use} port of server {entry.Id})"));
                }
            }

            if (needsDashboards && options.AdminPortOf(entry.Id.Value) is var admin && !IsFree(admin))
            {
                taken.Add($"{admin} (dashboard of server {entry.Id})");
            }
        }

        if (taken.Count > 0)
        {
            throw new ServerStartException(
                ExitCodes.CannotStart, $"already in use: {string.Join(", ", taken)}; stop what uses them, or choose other ports with --base-port");
        }
    }

    private static bool IsFree(int port)
    {
        try
        {
            using var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            socket.Bind(new IPEndPoint(IPAddress.Loopback, port));
            socket.Listen();
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
