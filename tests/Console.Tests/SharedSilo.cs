using System.Globalization;
using GrainKeeper.Client;

namespace GrainKeeper.Console.Tests;

/// <summary>A server that all tests of a class share. Each test has its own node as chroot.</summary>
public sealed class SharedSilo : IAsyncLifetime
{
    private TestSilo _silo = null!;
    private int _nodes;

    public async Task InitializeAsync() =>
        _silo = await TestSilo.StartNewAsync(change: c => c with { Replica = c.Replica with { EnforceQuota = true } });

    public async Task DisposeAsync() => await _silo.DisposeAsync();

    /// <summary>Creates a node for a test.</summary>
    /// <returns>The connect string with this node as chroot.</returns>
    internal async Task<string> NewChrootAsync()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(_silo.ClientOptions);
        var node = await client.CreateAsync("/test-" + Interlocked.Increment(ref _nodes).ToString(CultureInfo.InvariantCulture));
        return $"localhost:{_silo.GatewayPort}{node.Path}";
    }

    internal GrainKeeperClientOptions Options(string servers) => _silo.ClientOptions with { Servers = ConnectString.Parse(servers) };

    /// <summary>Runs a command with the node as chroot.</summary>
    internal static Task<(int Code, string Output, string Error)> RunAsync(string servers, string[] args, string input = "") =>
        Gk.RunAsync(["--server", servers, "--cluster", TestSilo.Cluster, .. args], input);
}
