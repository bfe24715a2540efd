using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Console.Tests;

[Trait("Tier", "Full")]
public sealed class RevocationTests
{
    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    public async Task Revocation_ends_only_the_connections_of_that_certificate(
        bool isKeyStoreEmptied, bool removesAuthority)
    {
        using var folder = new TemporaryDirectory();
        await Gk.RunAsync(["certs", "init", "--dir", folder.Path, "--servers", "a", "--clients", "shop", "billing"]);
        var (own, trust, lists) = (folder.Below("a.pem"), folder.Below("ca.pem"), new TlsRestrictions(true, null));
        var (shop, remaining) = (folder.Below("shop.pem"), await File.ReadAllTextAsync(trust));
        if (removesAuthority)
        {
            await Gk.RunAsync(["certs", "init", "--dir", folder.Below("old"), "--clients", "shop"]);
            await File.AppendAllTextAsync(trust, await File.ReadAllTextAsync(folder.Below("old", "ca.pem")));
            (shop, lists) = (folder.Below("old", "shop.pem"), default);
        }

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
        var leaked = await Task.WhenAll(ports.Select(port => ConnectAsync(port, shop)));
        var others = await Task.WhenAll(ports.Select(port => ConnectAsync(port, folder.Below("billing.pem"))));

        if (isKeyStoreEmptied)
        {
            await File.WriteAllTextAsync(own, string.Empty);
        }

        await (removesAuthority
            ? File.WriteAllTextAsync(trust, remaining)
            : Gk.RunAsync(["certs", "revoke", "shop", "--dir", folder.Path]));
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

    [Fact]
    public async Task Check_follows_a_revocation_and_a_change_of_authority()
    {
        var ensemble = new FirstEnsemble();
        try
        {
            await ensemble.InitializeAsync();
            var (trust, port) = (ensemble.CertificateOf("ca"), LoopbackPorts.TakeRange(3));
            var (folder, copy) = (Path.GetDirectoryName(trust)!, ensemble.CertificateOf("copy"));
            var withoutList = await File.ReadAllTextAsync(trust);
            File.Copy(trust, copy);
            await using (await ensemble.StartAsync(
                1,
                "id=4",
                $"server.4=127.0.0.1:{port}:{port + 1}:observer",
                $"secureClientPort={port + 2}",
                $"ssl.trustStore.location={copy}"))
            {
                await Gk.RunAsync(["certs", "revoke", "shop", "--dir", folder]);
                await ensemble.FindsAsync("different-lists (server 4): ssl.trustStore uses no revocation list");
                File.Copy(trust, copy, overwrite: true);
                await ensemble.PassesAsync();
                await File.WriteAllTextAsync(copy, withoutList);
                await ensemble.FindsAsync("missing-list (server 4)", "different-lists (server 4)");
            }

            // A server that reloads the trust store after the others has no old connection left to close.
            var log = new RecordingLoggerProvider();
            foreach (var id in (int[])[1, 2, 3])
            {
                (await ensemble.ServerAsync(id)).Services.GetRequiredService<ILoggerFactory>().AddProvider(log);
            }

            string[] names = ["127.0.0.1", "127.0.0.2", "127.0.0.3", "admin"];
            var next = Path.Combine(folder, "new");
            await Gk.RunAsync(["certs", "init", "--dir", next, "--servers", .. names[..3], "--clients", names[3]]);
            await File.AppendAllTextAsync(trust, await File.ReadAllTextAsync(Path.Combine(next, "ca.pem")));
            await ensemble.PassesAsync();
            Array.ForEach(names, Install);
            await ensemble.PassesAsync();
            Assert.DoesNotContain(log.Lines, IsClosed);

            Install("ca");
            await Eventually.Is(() => log.Lines.Any(IsClosed), () => string.Join('\n', log.Lines));
            await ensemble.ExpectAsync("admin", "set /shop new", result => result.Code == 0);
            await ensemble.PassesAsync();

            void Install(string name) =>
                File.Move(Path.Combine(next, name + ".pem"), ensemble.CertificateOf(name), true);

            static bool IsClosed(string line) =>
                line.Contains("the authority of CN=127.0.0.", StringComparison.Ordinal);
        }
        finally
        {
            await ensemble.DisposeAsync();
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
