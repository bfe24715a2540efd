using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Endpoint;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests which certificates are trusted, and how messages and logs describe the others.</summary>
public sealed class CertificateValidatorTests
{
    [Fact]
    public void All_trusted_certificates_of_one_name_are_accepted_in_any_order()
    {
        using var old = SelfSigned("CN=kafka", -2, 1);
        using var renewed = SelfSigned("CN=kafka", -1, 2);
        using var untrusted = SelfSigned("CN=kafka", -1, 2);
        foreach (var trusted in new[] { new X509Certificate2Collection { old, renewed }, new X509Certificate2Collection { renewed, old } })
        {
            Assert.Null(CertificateValidator.Validate(old, null, trusted));
            Assert.Null(CertificateValidator.Validate(renewed, null, trusted));
            Assert.Equal("CN=kafka is self-signed and not among the trusted certificates", CertificateValidator.Validate(untrusted, null, trusted));
        }
    }

    [Fact]
    public void Certificates_of_all_authorities_of_one_name_are_accepted_in_any_order()
    {
        using var old = new CertificateAuthority("CN=authority");
        using var renewed = new CertificateAuthority("CN=authority");
        using var third = new CertificateAuthority("CN=authority");
        using var untrusted = new CertificateAuthority("CN=authority");
        using var lower = new CertificateAuthority("CN=lower", third);
        foreach (var order in new[] { old.Pem + renewed.Pem + third.Pem + lower.Pem, lower.Pem + third.Pem + renewed.Pem + old.Pem })
        {
            var trusted = new X509Certificate2Collection();
            trusted.ImportFromPem(order);
            foreach (var issuer in new[] { old, renewed, third, lower })
            {
                using var issued = issuer.Issue("CN=alice");
                Assert.Null(CertificateValidator.Validate(issued, null, trusted));
            }

            using var forged = untrusted.Issue("CN=alice");
            Assert.Equal("CN=alice is signed by CN=authority, which is not trusted", CertificateValidator.Validate(forged, null, trusted));
        }
    }

    [Fact]
    public void Trusted_certificate_need_not_be_a_root_even_if_the_peer_sends_its_whole_chain()
    {
        using var root = new CertificateAuthority("CN=root");
        using var between = new CertificateAuthority("CN=between", root);
        using var impostor = new CertificateAuthority("CN=between");
        using var trusted = X509Certificate2.CreateFromPem(between.Pem);
        using var sent = new X509Chain();
        sent.ChainPolicy.ExtraStore.ImportFromPem(between.Pem + root.Pem);
        using var alice = between.Issue("CN=alice");
        using var bob = between.Issue("CN=bob");
        using var expired = between.Issue("CN=alice", isExpired: true);
        using var forged = impostor.Issue("CN=alice");
        using var outside = root.Issue("CN=alice");

        Assert.Equal([true, false, false, false], new[] { alice, expired, forged, outside }.Select(c => CertificateValidator.Validate(c, sent, [trusted]) is null));
        foreach (var chain in new[] { null, sent })
        {
            Assert.Equal([true, false, false, false], new[] { alice, bob, expired, forged }.Select(c => CertificateValidator.Validate(c, chain, [alice, expired]) is null));
        }
    }

    [Fact]
    public void Expired_certificate_is_refused_with_its_date()
    {
        using var expired = SelfSigned("CN=kafka", -3, -1);
        using var early = SelfSigned("CN=kafka", 1, 2);
        using var renewed = SelfSigned("CN=kafka", -1, 2);
        X509Certificate2Collection trusted = [expired, early, renewed];
        Assert.Null(CertificateValidator.Validate(renewed, null, trusted));
        Assert.Equal($"CN=kafka expired on {expired.NotAfter:yyyy-MM-dd}", CertificateValidator.Validate(expired, null, trusted));
        Assert.StartsWith($"CN=kafka is not valid before {early.NotBefore:yyyy-MM-dd}", CertificateValidator.Validate(early, null, trusted), StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Refused_client_certificate_is_logged_once_with_the_clients_address()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        var (store, trust, _) = TestCertificates.Make(temporaryConfiguration.Directory);
        using var untrusted = SelfSigned("CN=mallory\nERROR", -1, 1);
        using var log = new RecordingLoggerProvider();
        using var loggers = LoggerFactory.Create(b => b.AddProvider(log));
        var rule = ClientCertificateRule.Need;
        var certificates = new ClientCertificates(
            new(store, "opensesame", trust, null, default),
            new(loggers.CreateLogger<Transport.ServerCertificates>()),
            loggers.CreateLogger<ClientCertificates>());
        var validate = certificates.Handshake(rule, new IPEndPoint(IPAddress.Loopback, 4711)).RemoteCertificateValidationCallback!;
        for (var i = 0; i < 2; i++)
        {
            Assert.False(validate(this, null, null, default));
            Assert.False(validate(this, untrusted, null, default));
        }

        var remedy = $"Clients need a valid certificate that is signed by an authority in {trust}, or is in that file itself.";
        Assert.Equal(2, log.Lines.Count);
        Assert.Equal($"Warning: TLS: client 127.0.0.1:4711 is refused: it sent no certificate. {remedy}", log.Lines[0]);
        Assert.Matches("^Warning: TLS: client 127.0.0.1:4711 is refused: .*mallory.* is self-signed and not among the trusted certificates. ", log.Lines[1]);
        Assert.DoesNotContain('\n', log.Lines[1]);
    }

    private static X509Certificate2 SelfSigned(string subject, int from, int until)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        return new CertificateRequest(subject, key, HashAlgorithmName.SHA256).CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(from), DateTimeOffset.UtcNow.AddDays(until));
    }
}
