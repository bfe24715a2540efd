using System.Collections.Concurrent;
using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Testing.Members;
using GrainKeeper.Testing.Network;
using Orleans.Hosting;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>
/// An ensemble in the test process. It consists of real silos with the product's hosting, membership and handshakes. Unless a test needs only the
/// membership, each silo also has replicas with their own data on disk. The servers communicate over loopback connections, which tests can interrupt.
/// </summary>
internal sealed class MiniCluster : ITestEnsemble, IAsyncDisposable
{
    private readonly SortedDictionary<int, MiniServer> _running = [];
    private readonly TestFolder _directory = new();
    private readonly Func<ServerConfiguration, ServerConfiguration> _change;
    private readonly List<ServerEntry> _entries = [];
    private readonly bool _withGrains;
    private readonly Action<ISiloBuilder>? _configureSilo;

    public MiniCluster(int servers, Func<ServerConfiguration, ServerConfiguration>? change = null, bool withGrains = false, Action<ISiloBuilder>? configureSilo = null)
        : this([.. Enumerable.Range(1, servers)], change, withGrains, configureSilo)
    {
    }

    public MiniCluster(int[] ids, Func<ServerConfiguration, ServerConfiguration>? change = null, bool withGrains = false, Action<ISiloBuilder>? configureSilo = null)
    {
        _configureSilo = configureSilo;
        _change = change ?? (c => c);
        _withGrains = withGrains;
        var ports = LoopbackPorts.Take(2 * ids.Length);
        for (var i = 0; i < ids.Length; i++)
        {
            _entries.Add(new ServerEntry(new ServerId(ids[i]), "127.0.0.1", ports[2 * i], ports[(2 * i) + 1]));
        }

        Network = new TestNetwork(_entries);
    }

    public static ReadOnlyMemory<byte> Secret { get; } = Encoding.ASCII.GetBytes("the secret of the members");

    public TestNetwork Network { get; }

    public IReadOnlyCollection<MiniServer> Running => _running.Values;

    public MiniServer this[int id] => _running[id];

    public static async Task<MiniCluster> StartAsync(int servers, Func<ServerConfiguration, ServerConfiguration>? change = null)
    {
        var cluster = new MiniCluster(servers, change);
        try
        {
            await cluster.StartAsync([.. Enumerable.Range(1, servers)]);
            await cluster.WaitForFullMeshAsync();
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    /// <summary>Errors that stopped servers because their state was no longer reliable. A test that expects such an error must remove it from this queue.</summary>
    public ConcurrentQueue<string> FatalErrors { get; } = new();

    public IEnumerable<int> Ids => _entries.Select(e => e.Id.Value);

    public string Tails => string.Join(Environment.NewLine, Running.Select(s => $"--- {s.Id}\n{s.Log}"));

    public GrainKeeperClientOptions ClientOf(params int[] servers)
    {
        var configuration = ConfigurationOf(Ids.First());
        var gateways = servers.Select(id => configuration.Servers.Single(s => s.Id.Value == id).GatewayPort);
        return new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse(string.Join(',', gateways.Select(port => $"127.0.0.1:{port}"))),
            ClusterId = configuration.ClusterId,
            SessionTimeout = TimeSpan.FromSeconds(30),
            AttemptTimeout = TimeSpan.FromSeconds(10),
            ConnectTimeout = TimeSpan.FromMinutes(1),
            QueueTimeout = TimeSpan.FromMinutes(3),
        };
    }

    public async Task StartAsync(params int[] ids)
    {
        var starting = ids.Select(id => MiniServer.StartAsync(ConfigurationOf(id), Network, _withGrains, FatalErrors, _configureSilo)).ToArray();
        try
        {
            await Task.WhenAll(starting);
        }
        finally
        {
            // If one server fails to start, the others are stopped with the cluster.
            foreach (var server in starting.Where(s => s.IsCompletedSuccessfully))
            {
                _running.Add(server.Result.Id, server.Result);
            }
        }
    }

    /// <summary>Waits until every running server is connected to every other one and has reported this.</summary>
    public Task WaitForFullMeshAsync() => Eventually.Is(
        () => _running.Values.All(a => _running.Values.All(a.HasReportedUp)),
        () => string.Join(Environment.NewLine, _running.Values.Select(s => $"--- {s.Id} sees {string.Join(',', _running.Keys.Where(s.IsConnectedTo))}\n{s.Log}")));

    /// <summary>Ends a server like SIGKILL: its connections break, and it does not announce its shutdown.</summary>
    public async Task KillAsync(int id)
    {
        Network.Kill(id);
        var server = _running[id];
        _running.Remove(id);
        await server.AbortAsync();
        Network.Revive(id);
    }

    /// <summary>Shuts a server down gracefully, as an operator would.</summary>
    public async Task StopAsync(int id)
    {
        await _running[id].StopAsync();
        _running.Remove(id);
    }

    public ServerConfiguration ConfigurationOf(int id) => _change(new ServerConfiguration
    {
        Self = new ServerId(id),
        Servers = _entries,
        ClusterId = "members",
        DataDirectory = Path.Combine(_directory.Path, $"{id}"),
        LogDirectory = Path.Combine(_directory.Path, $"{id}"),
        Secret = Secret,

        // The timeout is long, so that leaders do not change when the whole process pauses for some seconds. The death of a server is detected at once by its closed connections.
        Replica = new ReplicaOptions { Secret = Secret, Zab = new ZabOptions { SyncTimeout = 10_000 } },
        Election = new ElectionOptions { Secret = Secret },
        SegmentBytes = 1024 * 1024,

        // Tests determine the leaders themselves.
        BalanceLeaders = false,
    });

    /// <summary>Returns the arguments for <c>gk</c> to connect to this cluster.</summary>
    public string[] Address(params string[] args) =>
        ["--server", string.Join(',', _entries.Select(s => string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{s.GatewayPort}"))), "--cluster", ConfigurationOf(1).ClusterId, .. args.Contains("--timeout") ? [] : (string[])["--timeout", "60"], .. args];

    public async ValueTask DisposeAsync()
    {
        Network.ResumeAll();
        await Task.WhenAll(_running.Values.Select(s => s.AbortAsync()));
        _directory.Dispose();
        Assert.True(FatalErrors.IsEmpty, string.Join(Environment.NewLine, FatalErrors));
    }
}
