using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Console.Tests;

[Trait("Tier", "Full")]
public sealed class RevocationTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Revocation_ends_only_the_connections_of_that_certificate(bool isKeyStoreEmptied)
    {
        using var folder = new TemporaryDirectory();
        await Gk.RunAsync(["certs", "init", "--dir", folder.Path, "--servers", "a", "--clients", "shop", "billing"]);
        var (own, trust, lists) = (folder.Below("a.pem"), folder.Below("ca.pem"), new TlsRestrictions(true, null));
        var (secure, admin) = (LoopbackPorts.Take(), LoopbackPorts.Take());
        await using var silo = await TestSilo.StartNewAsync(
            tls: new(own, null, trust, null, ClientCertificateRule.Need) { Restrictions = lists },
            change: c => c with
            {
                Clients = c.Clients with { SecureClientPort = secure, AdminPort = admin, HandshakeTimeout = 600_000 },
                Admin = c.Admin with
                {
                    Tls = new(own, null, trust, null, IsForced: true) { Restrictions = lists }, IdleTimeout = 600_000,
                },
            });
        int[] ports = [secure, silo.GatewayPort, admin];
        var leaked = await Task.WhenAll(ports.Select(port => ConnectAsync(port, folder.Below("shop.pem"))));
        var others = await Task.WhenAll(ports.Select(port => ConnectAsync(port, folder.Below("billing.pem"))));

        if (isKeyStoreEmptied)
        {
            await File.WriteAllTextAsync(own, string.Empty);
        }

        await Gk.RunAsync(["certs", "revoke", "shop", "--dir", folder.Path]);
        foreach (var stream in leaked)
        {
            await Assert.ThrowsAnyAsync<IOException>(() => ReadAsync(stream));
        }

        foreach (var (stream, port) in others.Zip(ports))
        {
            await stream.WriteAsync(port == admin ? "GET /livez HTTP/1.0\r\n\r\n"u8.ToArray() : "srvr"u8.ToArray());
            await ReadAsync(stream);
        }
    }

    private static async Task ReadAsync(SslStream stream)
    {
        await using (stream)
        {
            await stream.ReadExactlyAsync(new byte[1]).AsTask().WaitAsync(TimeSpan.FromSeconds(60));
        }
    }

    private static async Task<SslStream> ConnectAsync(int port, string file)
    {
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(IPAddress.Loopback, port);
        var stream = new SslStream(new NetworkStream(socket, true), false, (_, shown, _, _) => shown is not null);
        await stream.AuthenticateAsClientAsync("localhost", [X509Certificate2.CreateFromPemFile(file)], false);
        return stream;
    }
}
