using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client.Connections;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests connections to a server of the first release, which closes every connection that does not start like that of an Orleans client.</summary>
[Trait("Tier", "Full")]
public sealed class ServerDialerTests : IDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);

    public ServerDialerTests() => _listener.Start();

    public void Dispose() => _listener.Dispose();

    [Fact]
    public async Task Error_for_an_old_server_names_the_package_with_Orleans_support()
    {
        var endpoint = new ServerEndpoint("127.0.0.1", ((IPEndPoint)_listener.LocalEndpoint).Port);
        var dialer = new ServerDialer(new GrainKeeperClientOptions { Servers = new ConnectString([endpoint], string.Empty) }, orleans: null);
        var dialing = dialer.DialAsync(endpoint, CancellationToken.None);
        (await _listener.AcceptTcpClientAsync()).Dispose();
        Assert.Contains("GrainKeeper.Client.Orleans", (await Assert.ThrowsAsync<ServerConnectionException>(() => dialing)).Message, StringComparison.Ordinal);
    }
}
