using System.Net;
using System.Net.Sockets;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>Tests TLS on all connections between silos: those of the handshakes, and those of Orleans.</summary>
public sealed class PeerTlsTests
{
    [Fact]
    public async Task Servers_with_certificates_form_an_ensemble_and_ignore_plaintext_connections()
    {
        using var authority = new TestCertificateAuthority();
        await using var cluster = await Ensemble.StartAsync(3, c => c with { PeerTls = authority.For(c.Self.Value) });
        await cluster.WaitForLeaderAsync();
        await cluster.WaitForFullMeshAsync();
        await using var client = await cluster.ConnectAsync(cluster.Ids);
        await client.CreateAsync("/secret");
        await cluster.WaitUntilSynchronizedAsync();
        Assert.Equal(3, (await cluster[1].Replica(3).GetStatus()).Server);

        // The silo port sends no data to a client without TLS.
        using var plain = new TcpClient();
        await plain.ConnectAsync(IPAddress.Loopback, cluster[1].Configuration.SelfEntry.SiloPort);
        var stream = plain.GetStream();
        await stream.WriteAsync(new byte[64]);
        Assert.DoesNotContain("GrainKeeper", await ReadToEndAsync(stream), StringComparison.OrdinalIgnoreCase);
        Assert.Equal(3, cluster.Running.Count);
    }

    [Theory]
    [InlineData("a certificate of another authority")]
    [InlineData("no TLS at all")]
    [Trait("Tier", "Full")]
    public async Task Server_without_a_trusted_certificate_cannot_join_and_the_others_serve(string untrusted)
    {
        using var authority = new TestCertificateAuthority();
        using var another = new TestCertificateAuthority();
        PeerTlsOptions? Choose(int id) => id != 3 ? authority.For(id) : untrusted == "no TLS at all" ? null : another.For(id) with { TrustFile = authority.For(id).TrustFile };
        await using var cluster = await Ensemble.StartAsync(3, c => c with { PeerTls = Choose(c.Self.Value) });
        await cluster.WaitForLeaderAsync(among: [1, 2]);
        await using var client = await cluster.ConnectAsync([1, 2]);
        await client.CreateAsync("/without-the-stranger");
        await Eventually.Is(() => cluster[1].Log.Contains("Server 3 at 127.0.0.1") || cluster[3].Log.Contains("Server 1 at 127.0.0.1"), () => cluster[3].Log.ToString(), Ensemble.TimeoutMilliseconds);
        await Eventually.Is(() => cluster.Ids.Any(id => cluster[id].Log.Contains("TLS between servers: no connection with 127.0.0.1")), () => cluster[3].Log.ToString(), Ensemble.TimeoutMilliseconds);
        Assert.False(cluster[1].IsConnectedTo(3) || cluster[2].IsConnectedTo(3) || cluster[3].IsConnectedTo(1) || cluster[3].IsConnectedTo(2));
        Assert.Null((await cluster[3].StatusAsync()).Leader);
    }

    private static async Task<string> ReadToEndAsync(NetworkStream stream)
    {
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(20));
        using var reader = new StreamReader(stream);
        try
        {
            return await reader.ReadToEndAsync(timeout.Token);
        }
        catch (IOException)
        {
            // The server has reset the connection.
            return string.Empty;
        }
    }
}
