using System.Globalization;

namespace GrainKeeper.Testing.Shared;

/// <summary>An ensemble of real ZooKeeper servers. Its ports are known before it starts, so that clients can have them in their connect string.</summary>
public sealed class ZooKeeperEnsemble : IDisposable
{
    /// <summary>The administrator, as <c>user:password</c>.</summary>
    public const string Administrator = "super:secret";

    /// <summary>The digest of <see cref="Administrator"/>.</summary>
    public const string SuperDigest = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

    private readonly string _directory;
    private readonly string[] _settings;
    private readonly string[] _properties;
    private readonly int _heap;
    private readonly int[] _clientPorts;
    private readonly int[] _peerPorts;
    private readonly RealZooKeeper?[] _servers;

    /// <summary>Chooses the ports. <see cref="StartAsync()"/> starts the servers.</summary>
    /// <param name="directory">The directory of all servers.</param>
    /// <param name="servers">The number of servers.</param>
    /// <param name="settings">Additional lines of every zoo.cfg.</param>
    /// <param name="properties">Additional Java system properties.</param>
    /// <param name="heap">The maximum heap of each server in MiB.</param>
    public ZooKeeperEnsemble(string directory, int servers = 3, string[]? settings = null, string[]? properties = null, int heap = 256)
    {
        (_directory, _settings, _properties, _heap) = (directory, settings ?? ["reconfigEnabled=true", "standaloneEnabled=false"], properties ?? [], heap);
        (_clientPorts, _peerPorts, _servers) = (LoopbackPorts.Take(servers), LoopbackPorts.Take(2 * servers), new RealZooKeeper?[servers]);
    }

    /// <summary>The number of servers.</summary>
    public int Count => _servers.Length;

    /// <summary>A connect string for clients.</summary>
    public string Hosts => string.Join(',', _clientPorts.Select(p => $"127.0.0.1:{Text(p)}"));

    /// <summary>The logs of the running servers.</summary>
    public string Log => string.Join('\n', _servers.Select((s, i) => $"--- ZooKeeper {i + 1}\n{s?.Log}"));

    /// <summary>Returns the <c>dataDir</c> of a server; the first is 1.</summary>
    public string DataDirectory(int server) => Path.Combine(_directory, Text(server), "data");

    /// <summary>Returns the client port of a server.</summary>
    public int Port(int server) => _clientPorts[server - 1];

    /// <summary>Returns the processor time that each server has used; zero if it does not run.</summary>
    public IReadOnlyList<TimeSpan> ProcessorTimes() => [.. _servers.Select(s => s?.ProcessorTime ?? TimeSpan.Zero)];

    /// <summary>Starts all servers, and waits until they serve.</summary>
    public Task StartAsync() => Task.WhenAll(Enumerable.Range(1, Count).Select(server => StartAsync(server)));

    /// <summary>Starts a server with its data, and waits until it serves.</summary>
    /// <exception cref="TimeoutException">It does not serve.</exception>
    /// <exception cref="OperationCanceledException">The wait was cancelled, and the server killed.</exception>
    public async Task StartAsync(int server, CancellationToken token = default)
    {
        Directory.CreateDirectory(DataDirectory(server));
        await File.WriteAllTextAsync(Path.Combine(DataDirectory(server), "myid"), Text(server), token);
        var members = Enumerable.Range(1, Count).Select(s =>
            $"server.{Text(s)}=127.0.0.1:{Text(_peerPorts[2 * (s - 1)])}:{Text(_peerPorts[(2 * s) - 1])};127.0.0.1:{Text(Port(s))}");
        _servers[server - 1] = await RealZooKeeper.StartAsync(
            Path.Combine(_directory, Text(server)), ["zookeeper.DigestAuthenticationProvider.superDigest=" + SuperDigest, .. _properties], ["initLimit=10", "syncLimit=5", .. members, .. _settings], Port(server), _heap, token);
    }

    /// <summary>Replaces the data of all servers, and resets their configuration to the original one. The servers must be stopped.</summary>
    /// <param name="version2">A directory with the new files.</param>
    public void Replace(string version2)
    {
        for (var server = 1; server <= Count; server++)
        {
            var own = Path.Combine(_directory, Text(server));
            if (Directory.Exists(own))
            {
                Directory.Delete(own, recursive: true);
            }

            var target = Directory.CreateDirectory(Path.Combine(DataDirectory(server), "version-2")).FullName;
            foreach (var file in Directory.GetFiles(version2))
            {
                File.Copy(file, Path.Combine(target, Path.GetFileName(file)));
            }
        }
    }

    /// <summary>Kills a server like <c>kill -9</c>.</summary>
    public void Kill(int server)
    {
        _servers[server - 1]?.Dispose();
        _servers[server - 1] = null;
    }

    /// <summary>Kills all servers.</summary>
    public void Dispose()
    {
        for (var server = 1; server <= Count; server++)
        {
            Kill(server);
        }
    }

    private static string Text(int number) => number.ToString(CultureInfo.InvariantCulture);
}
