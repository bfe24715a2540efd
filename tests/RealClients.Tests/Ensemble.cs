namespace GrainKeeper.RealClients.Tests;

/// <summary>The ensemble of three servers that all real clients share, started as described in the README.</summary>
public sealed class Ensemble : IAsyncLifetime, IDisposable
{
    /// <summary>The administrator's credentials.</summary>
    internal const string Super = "digest:" + ZooKeeperEnsemble.Administrator;

    // A long timeout avoids leader changes, after which most of these clients abandon their interrupted operations. It does not delay
    // failover: failed servers are detected immediately by their closed connections, so a long silence only means that the machine is busy.
    private const string Patient = "syncTimeout=8000";

    /// <summary>ZooKeeper's JAAS file, for servers and for Java clients.</summary>
    private const string Jaas = """
        Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="secret" user_super="administrator"; };
        Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="bob" password="secret"; };
        """;

    private readonly TemporaryDirectory _directory = new();
    private DevEnsemble? _servers;

    /// <summary>The servers.</summary>
    internal DevEnsemble Servers => _servers!;

    /// <summary>The users that may authenticate by SASL, and the user of Java clients.</summary>
    internal string JaasFile => _directory.Below("jaas.conf");

    /// <inheritdoc/>
    public async Task InitializeAsync()
    {
        await File.WriteAllTextAsync(JaasFile, Jaas);
        _servers = await DevEnsemble.StartAsync(
            3, _directory.Below("ensemble"), "maxClientCnxns=0", "4lw.commands.whitelist=*",
            "enforceQuota=true", "sasl.jaasFile=" + JaasFile, Patient,
            "DigestAuthenticationProvider.superDigest=" + ZooKeeperEnsemble.SuperDigest);
    }

    /// <inheritdoc/>
    public Task DisposeAsync()
    {
        Dispose();
        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _servers?.Dispose();
        _directory.Dispose();
    }

    /// <summary>Returns the path of a file that belongs to the tests.</summary>
    internal static string FileOf(params string[] parts) => Path.Combine([AppContext.BaseDirectory, .. parts]);

    /// <summary>Kills the server with this client port.</summary>
    /// <returns>The server's id. It restarts automatically.</returns>
    internal int KillServerAt(string host)
    {
        var server = Enumerable.Range(1, Servers.Servers).First(n => Servers.Host(n) == host);
        Servers.KillServer(server);
        return server;
    }
}
