using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client.Connections;
using GrainKeeper.Platform.Certificates;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests rules of the client that matter on Windows, and that Wine cannot show.</summary>
public sealed class OtherPlatformTests : IServerDialer
{
    [Fact]
    public void Connections_to_localhost_begin_with_the_family_that_has_worked()
    {
        var (rotation, name) = (new AddressRotation(), new ServerEndpoint("localhost", 1));
        IPEndPoint[] addresses = [new(IPAddress.Loopback, 1), new(IPAddress.IPv6Loopback, 1)];
        foreach (var address in addresses)
        {
            rotation.Tried(name, address);
            rotation.Connected(name, address.AddressFamily);
            Assert.Equal(addresses.Except([address]).Prepend(address), rotation.Order(name, addresses));
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Slow_refusal_counts_as_a_refusal()
    {
        var options = new GrainKeeperClientOptions { Servers = ConnectString.Parse("127.0.0.1:1") };
        await using var client = GrainKeeperClient.Start(options, this, new Random(1));
        await Eventually.Is(() => client.ConnectionRefusal == "127.0.0.1:1: refused", "the refusal");
    }

    [Fact]
    public void Repeated_loads_of_a_certificate_keep_one_key_and_a_renewal_gets_its_own()
    {
        using var files = new TemporaryDirectory();
        using var authority = new CertificateAuthority("CN=authority");
        var path = files.Below("own.pem");
        File.WriteAllText(path, authority.IssuePem("CN=client"));
        var first = StoredKeys.Share(Load()).Certificate;
        var again = Load();

        Assert.Same(first, StoredKeys.Share(again).Certificate);
        Assert.Equal((true, nint.Zero), (first.HasPrivateKey, again.Certificate.Handle));
        File.WriteAllText(path, authority.IssuePem("CN=client"));
        Assert.NotEqual(first.Thumbprint, StoredKeys.Share(Load()).Certificate.Thumbprint);

        CertificateWithChain Load() => CertificateFileLoader.LoadWithChain(path, password: null);
    }

    async Task<IServerConnection> IServerDialer.DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken)
    {
        await Task.Delay(600, cancellationToken);
        throw new ServerConnectionException("refused", new SocketException((int)SocketError.ConnectionRefused));
    }

    Task<IServerRpcClient> IServerDialer.OpenRpcClientAsync(ServerEndpoint endpoint, CancellationToken token) =>
        throw new NotSupportedException();
}
