using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Client.Connections;

namespace GrainKeeper.Client.Tests;

/// <summary>A server's certificate names an address from which its issuer can be downloaded. The server chooses that address, so the client must not connect to it.</summary>
public sealed class IssuerDownloadTests : IDisposable
{
    private readonly TcpListener _issuer = new(IPAddress.Loopback, 0);
    private readonly TcpListener _server = new(IPAddress.Loopback, 0);
    private readonly CertificateAuthority _authority = new("CN=authority");
    private readonly X509Certificate2 _certificate;

    public IssuerDownloadTests()
    {
        _issuer.Start();
        _server.Start();
        _certificate = _authority.Issue("CN=server", IPAddress.Loopback, issuerUrl: $"http://{_issuer.LocalEndpoint}/authority.cer");
        _ = AcceptAsync(SslStreamCertificateContext.Create(_certificate, null, offline: true));
    }

    private ServerEndpoint Endpoint => new("127.0.0.1", ((IPEndPoint)_server.LocalEndpoint).Port);

    public void Dispose()
    {
        _server.Dispose();
        _issuer.Dispose();
        _certificate.Dispose();
        _authority.Dispose();
    }

    [Fact]
    public async Task Probe_detects_TLS_without_connecting_to_the_issuer_address()
    {
        string? detected = null;

        // On a busy machine a probe can reach its timeout before the server has answered.
        await Eventually.Is(async () => (detected = await new ProtocolDetector(ConnectAsync).DetectTlsAsync(Endpoint, CancellationToken.None)) is not null || _issuer.Pending(), "a result of the probe");

        Assert.Equal(("it is a port with TLS: enable TLS in the client", false), (detected, _issuer.Pending()));
    }

    [Fact]
    public async Task Client_with_a_trust_file_accepts_the_certificate_without_connecting_to_the_issuer_address()
    {
        using var files = new TemporaryDirectory();
        await File.WriteAllTextAsync(files.Below("trust.pem"), _authority.Pem);
        await using var plain = new NetworkStream(await ConnectAsync(Endpoint, CancellationToken.None), ownsSocket: true);

        await using var secure = (await TlsClient.SecureAsync(plain, new ClientTls { TrustFile = files.Below("trust.pem") }, Endpoint, CancellationToken.None)).Stream;

        Assert.False(_issuer.Pending());
    }

    private static async Task<Socket> ConnectAsync(ServerEndpoint endpoint, CancellationToken cancellationToken)
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(endpoint.Host, endpoint.Port, cancellationToken);
        return socket;
    }

    private async Task AcceptAsync(SslStreamCertificateContext certificate)
    {
        while (true)
        {
            try
            {
                using var client = await _server.AcceptTcpClientAsync();
                await using var secure = new SslStream(client.GetStream());
                await secure.AuthenticateAsServerAsync(new SslServerAuthenticationOptions { ServerCertificateContext = certificate });
            }
            catch (Exception e) when (e is IOException or AuthenticationException)
            {
                // The client has rejected the certificate.
            }
            catch (Exception e) when (e is SocketException or InvalidOperationException)
            {
                return;
            }
        }
    }
}
