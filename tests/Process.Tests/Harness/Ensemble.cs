using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Process.Tests.Harness;

/// <summary>An ensemble of real server processes with data in a temporary directory. The settings are the defaults, except that the admin port is disabled.</summary>
internal sealed class Ensemble : ITestEnsemble, IAsyncDisposable
{
    private const int PortsPerServer = 5;
    private readonly int _first;
    private readonly ChildProcess?[] _servers;
    private readonly ServerState[] _states;
    private readonly string[] _settings;
    private readonly List<ChildProcess> _ended = [];
    private readonly bool _networked;

    public Ensemble(int count, params string[] settings)
        : this(count, networked: false, settings)
    {
    }

    private Ensemble(int count, bool networked, string[] settings)
    {
        _networked = networked;
        Count = count;
        _first = LoopbackPorts.TakeRange(count * PortsPerServer);
        _servers = new ChildProcess?[count + 1];
        _states = [.. Enumerable.Repeat(ServerState.Unknown, count + 1)];
        _settings = settings;
        Root = Directory.CreateTempSubdirectory("gk-process-").FullName;
        var text = new StringBuilder("clusterId=process-tests\nsecret=a secret of the process tests\nadmin.enableServer=false\nmaxClientCnxns=0\n");
        for (var n = 1; n <= count; n++)
        {
            text.Append(CultureInfo.InvariantCulture, $"server.{n}=127.0.0.1:{(networked ? KnownPort(n) : SiloPort(n))}:{GatewayPort(n)};127.0.0.1:{ClientPort(n)}\n");
        }

        ConfigurationFile = Path.Combine(Root, "zoo.cfg");
        File.WriteAllText(ConfigurationFile, text.ToString());
        Network = new ServerNetwork(networked ? Ids.Select(n => (n, KnownPort(n), SiloPort(n))) : [], () => Running.Select(n => (n, this[n].Id)));
    }

    /// <summary>Creates an ensemble with servers that communicate through <see cref="Network"/>.</summary>
    public static Ensemble Networked(int count, params string[] settings) => new(count, networked: true, settings);

    public ServerNetwork Network { get; }

    public int Count { get; }

    public string Root { get; }

    public string ConfigurationFile { get; }

    public IEnumerable<int> Ids => Enumerable.Range(1, Count);

    public IEnumerable<int> Running => Ids.Where(n => _servers[n] is { HasExited: false });

    /// <summary>Returns additional settings of a server, as <c>key=value</c>.</summary>
    public Func<int, IEnumerable<string>> SettingsOf { get; init; } = _ => [];

    /// <summary>Returns the program of a server.</summary>
    public Func<int, string> ProgramOf { get; init; } = _ => ServerProgram.Executable;

    /// <summary>The option of the clients.</summary>
    public AclList? DefaultAcl { get; init; }

    /// <summary>Called for each output line of each server, on several threads concurrently.</summary>
    public Action<int, string> LineReceived { get; init; } = (_, _) => { };

    /// <summary>Environment variables for all servers.</summary>
    public (string Name, string Value)[] Variables { get; set; } = [];

    public int SiloPort(int server) => _first + ((server - 1) * PortsPerServer);

    public int GatewayPort(int server) => SiloPort(server) + 1;

    public int ClientPort(int server) => SiloPort(server) + 2;

    /// <summary>Returns a free port, for tests that enable the admin port.</summary>
    public int AdminPort(int server) => SiloPort(server) + 4;

    public string DataOf(int server) => Path.Combine(Root, server.ToString(CultureInfo.InvariantCulture));

    public ChildProcess this[int server] => _servers[server] ?? throw new InvalidOperationException($"server {server} was never started");

    public ServerState StateOf(int server) => Volatile.Read(ref _states[server]);

    /// <summary>The last output of all processes.</summary>
    public string Tails => string.Join(Environment.NewLine, _ended.TakeLast(3).Concat(_servers.OfType<ChildProcess>()).Select(s => s.Tail));

    public GrainKeeperClientOptions ClientOf(params int[] servers) => new()
    {
        Servers = ConnectString.Parse(string.Join(',', servers.Select(n => string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{GatewayPort(n)}")))),
        ClusterId = "process-tests",
        DefaultAcl = DefaultAcl,
        ConnectTimeout = TimeSpan.FromMinutes(2),
        QueueTimeout = TimeSpan.FromMinutes(2),
    };

    public GrainKeeperClientOptions ClientOfAll() => ClientOf([.. Ids]);

    public ChildProcess Start(int server)
    {
        if (_servers[server] is { } old)
        {
            Assert.True(old.HasExited, $"server {server} is still running");
            _ended.Add(old);
        }

        Volatile.Write(ref _states[server], ServerState.Unknown);
        void OnOutput(string line)
        {
            LineReceived(server, line);
            if (ServerState.Parse(line) is { } state)
            {
                Volatile.Write(ref _states[server], state);
            }
        }

        // With --supervised, the servers stop by themselves if this test process is killed.
        string[] arguments =
        [
            "serve", "--supervised", "--id", server.ToString(CultureInfo.InvariantCulture), "--config", ConfigurationFile, "--set", "dataDir=" + DataOf(server),
            .. _settings.Concat(_networked ? [$"listen.siloPort={SiloPort(server)}"] : []).Concat(SettingsOf(server)).SelectMany(s => new[] { "--set", s }),
        ];
        return _servers[server] = ServerProgram.Start(ProgramOf(server), arguments, OnOutput, Variables);
    }

    /// <summary>Starts all servers that are not running.</summary>
    /// <returns>The leader that all servers then follow.</returns>
    public async Task<int> StartAllAsync()
    {
        foreach (var server in Ids.Except(Running).ToArray())
        {
            Start(server);
        }

        return await AllServeAsync();
    }

    /// <summary>Returns the server that reports to be the leader, if exactly one of the considered servers does.</summary>
    public int? Leader(params int[] except)
    {
        var leaders = Ids.Except(except).Where(n => _servers[n] is { HasExited: false } && StateOf(n).Leads).ToArray();
        return leaders.Length == 1 ? leaders[0] : null;
    }

    public async Task<int> LeaderAsync(double seconds, params int[] except)
    {
        int? leader = null;
        await Eventually.Is(() => (leader = Leader(except)) is not null, "a server leads", (int)(1_000 * seconds), () => Tails);
        return leader!.Value;
    }

    /// <returns>The leader that all servers then follow.</returns>
    public async Task<int> AllServeAsync(double seconds = 120)
    {
        int? leader = null;
        await Eventually.Is(
            () => (leader = Leader()) is not null && Ids.All(n => StateOf(n) is { Serves: true } state && state.Leader == leader && !this[n].HasExited), "all servers serve", (int)(1_000 * seconds), () => Tails);
        return leader!.Value;
    }

    public async Task KillAsync(int server)
    {
        await this[server].KillAsync();
        Volatile.Write(ref _states[server], ServerState.Unknown);
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var server in _servers.OfType<ChildProcess>().Concat(_ended))
        {
            server.Dispose();
        }

        await Network.DisposeAsync();
        Directory.Delete(Root, recursive: true);
    }

    // The port that the peers connect to. It differs from the listening port if there is a forwarder in between.
    private int KnownPort(int server) => SiloPort(server) + 3;
}
